//! Reports what makes this node unfit to lead, and a wrong clock, so that `thalweg status` names them.
//!
//! Holds: a node that is merely slow, distant or overruled by other clocks is a warning, because every request still succeeds.

use std::time::Duration;

use thalweg_controller::{Problems, Severity, Topic};
use thalweg_input::duration;
use thalweg_raft::{AgreedClock, Findings, RaftGroups, ReadFault};

use super::checks::Checks;
use crate::descriptors::{Refusals, TOO_MANY_FILES};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A disk that completes no write for this long is stalled even if the node has no faster peer.
const WRITE_WAIT_MAX: Duration = Duration::from_secs(30);
/// A port that has let no client in for this long is closed to them. Peers connect more often than that.
const REFUSING_FROM: Duration = Duration::from_millis(2_500);
/// A smaller difference between clocks is not reported, because a slow ping could explain it.
const CLOCK_OFFSET_MAX: Duration = Duration::from_secs(5);
const SLOW_COMMITS: &str = "its shards commit slowly, compared with those of the other nodes, so these lead them where \
                            they can. Check this node's network bandwidth, packet loss and CPU load";
const CUT_OFF: &str = "this node is cut off from most other nodes, and sends its clients away. Check its network, and \
                       whether the other nodes are running";

/// Keeps the problems up to date while the node runs.
pub(crate) async fn watch(
    groups: RaftGroups,
    checks: Checks,
    clock: AgreedClock,
    refusals: Refusals,
    problems: Problems,
) {
    loop {
        let found = groups.findings();
        problems.set_with_severity(Topic::Disk, disk_problem(&found).into_iter().chain(read_problem(&found)));
        problems.set_with_severity(
            Topic::Commits,
            found.are_commits_slow.then(|| (Severity::Warning, SLOW_COMMITS.to_owned())),
        );
        problems.set_with_severity(Topic::Clock, clock_problem(clock.offset_ms(), clock.has_majority()));
        let is_refusing = refusals.clients_refused_for() >= REFUSING_FROM;
        groups.set_refuses_connections(is_refusing);
        problems
            .set(Topic::ClientPort, is_refusing.then(|| format!("new clients are refused, because {TOO_MANY_FILES}")));
        let cut_off = checks.is_cut_off().then(|| (Severity::Error, CUT_OFF.to_owned()));
        problems.set_with_severity(Topic::Link, link_problems(&found).into_iter().chain(cut_off));
        let _ = tokio::time::timeout(CHECK_INTERVAL, checks.isolation().changed()).await;
    }
}

pub(crate) fn is_disk_stalled(found: &Findings) -> bool {
    found.is_disk_stalled || found.write_wait >= WRITE_WAIT_MAX
}

/// Returns once the log has completed no write for a minute.
pub(crate) async fn stalled_for_good(groups: RaftGroups) {
    while groups.findings().write_wait < 2 * WRITE_WAIT_MAX {
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

fn disk_problem(found: &Findings) -> Option<(Severity, String)> {
    if is_disk_stalled(found) {
        let text = "the disk is stalled: the log completes no writes, so this node stores no records, and other nodes \
                    lead its shards where they can. Check the disk. To replace the node, kill it, because an orderly \
                    shutdown waits up to a minute for the disk";
        return Some((Severity::Error, text.to_owned()));
    }
    let text = "the disk is slow: writes take much longer than on the other nodes, so they lead this node's shards where \
                they can. Check the disk; `thalweg_wal_sync_seconds` shows its latency";
    found.is_disk_slow.then(|| (Severity::Warning, text.to_owned()))
}

fn read_problem(found: &Findings) -> Option<(Severity, String)> {
    let what = match found.read_fault? {
        ReadFault::Failing => "fail",
        ReadFault::Hanging => "hang",
    };
    let text = format!(
        "reads from the disk {what}, so other nodes lead its shards where they can. Check the disk and the kernel's log, and \
         restart the node after the repair"
    );
    Some((Severity::Error, text))
}

/// The figure is coarse, because each change of a text is logged and sent to the controller.
fn clock_problem(offset_ms: i64, has_majority: bool) -> Option<(Severity, String)> {
    let offset = Duration::from_millis(offset_ms.unsigned_abs());
    let unit = [86_400, 3_600, 60].into_iter().find(|unit| offset.as_secs() >= *unit).unwrap_or(5);
    let rounded = Duration::from_secs((offset.as_secs() + unit / 2) / unit * unit);
    let others = match has_majority {
        true => "most other nodes. Records get the time of the majority",
        false => "another node. Too few clocks agree to tell which one is right, so reads by time may miss records",
    };
    let text = format!(
        "the clock is about {} {} {others}. Enable time synchronization, such as NTP",
        duration::format(rounded),
        if offset_ms > 0 { "ahead of" } else { "behind" }
    );
    (offset > CLOCK_OFFSET_MAX).then_some((Severity::Warning, text))
}

fn link_problems(found: &Findings) -> Vec<(Severity, String)> {
    let broken = match &Vec::from_iter(found.broken_links.iter().map(ToString::to_string))[..] {
        [] => None,
        [peer] => Some(format!("the link to node {peer} is broken, although that node is running")),
        peers => Some(format!("the links to nodes {} are broken, although those nodes are running", peers.join(", "))),
    };
    let broken = broken.into_iter().map(|what| {
        let text = format!(
            "{what}. Other nodes lead this node's shards where they can. Check the network and the firewall between the \
             peer ports of these nodes"
        );
        (Severity::Error, text)
    });
    let distant = "the links to all other nodes are slow: a round trip takes much longer than between the other nodes, \
                   so they lead this node's shards where they can. Check this node's network and CPU load";
    broken.chain(found.is_distant.then(|| (Severity::Warning, distant.to_owned()))).collect()
}

#[cfg(test)]
mod tests {
    use thalweg_types::NodeId;

    use super::*;

    #[test]
    fn a_disk_that_completes_nothing_for_long_is_stalled_even_without_a_faster_peer() {
        let after = |write_wait| disk_problem(&Findings { write_wait, ..Findings::default() });
        assert_eq!(after(WRITE_WAIT_MAX / 2), None, "a busy disk");
        let (severity, text) = after(WRITE_WAIT_MAX).unwrap();
        assert!(severity == Severity::Error && text.starts_with("the disk is stalled"), "{text}");
    }

    #[test]
    fn a_wrong_clock_is_a_warning_whose_text_ignores_the_jitter_of_pings() {
        assert_eq!(clock_problem(-3_000, true), None);
        assert_eq!(clock_problem(-239_800, true), clock_problem(-240_200, true));
        let (severity, text) = clock_problem(-240_000, true).unwrap();
        assert!(severity == Severity::Warning && text.starts_with("the clock is about 4m"), "{text}");
    }

    #[test]
    fn a_broken_link_is_an_error_that_names_the_peer_and_distance_is_a_warning() {
        let found = Findings { broken_links: [NodeId(3)].into(), is_distant: true, ..Findings::default() };
        let [(Severity::Error, broken), (Severity::Warning, _)] = &link_problems(&found)[..] else { panic!() };
        assert!(broken.starts_with("the link to node 3 is broken"), "{broken}");
    }
}
