//! Reports the disk or link that makes this node unfit to lead, so that `thalweg status` names it.
//!
//! Holds: a node that is merely slow or distant is a warning, because every request still succeeds.

use std::time::Duration;

use thalweg_controller::{Problems, Severity, Topic};
use thalweg_raft::{Findings, RaftGroups};

use super::checks::Checks;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A disk that completes no write for this long is stalled even if the node has no faster peer.
const WRITE_WAIT_MAX: Duration = Duration::from_secs(30);
const CUT_OFF: &str = "this node is cut off from most other nodes, and sends its clients away. Check its network, and \
                       whether the other nodes are running";

/// Keeps the problems up to date while the node runs.
pub(crate) async fn watch(groups: RaftGroups, checks: Checks, problems: Problems) {
    loop {
        let found = groups.findings();
        problems.set_with_severity(Topic::Disk, disk_problem(&found));
        let cut_off = checks.is_cut_off().then(|| (Severity::Error, CUT_OFF.to_owned()));
        problems.set_with_severity(Topic::Link, link_problems(&found).into_iter().chain(cut_off));
        let _ = tokio::time::timeout(CHECK_INTERVAL, checks.isolation().changed()).await;
    }
}

pub(crate) fn is_disk_stalled(found: &Findings) -> bool {
    found.is_disk_stalled || found.write_wait >= WRITE_WAIT_MAX
}

fn disk_problem(found: &Findings) -> Option<(Severity, String)> {
    if is_disk_stalled(found) {
        let text = "the disk is stalled: the log completes no writes, so this node stores no records, and other nodes \
                    lead its shards where they can. Check the disk. To replace the node, kill it, because an orderly \
                    shutdown waits for the disk";
        return Some((Severity::Error, text.to_owned()));
    }
    let text = "the disk is slow: writes take much longer than on the other nodes, so they lead this node's shards where \
                they can. Check the disk; `thalweg_wal_sync_seconds` shows its latency";
    found.is_disk_slow.then(|| (Severity::Warning, text.to_owned()))
}

fn link_problems(found: &Findings) -> Vec<(Severity, String)> {
    let broken = found.broken_links.iter().map(|peer| {
        let text = format!(
            "the link to node {peer} is broken, although that node is running. Other nodes lead this node's shards \
             where they can. Check the network and the firewall between the peer ports of the two nodes"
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
    fn a_broken_link_is_an_error_that_names_the_peer_and_distance_is_a_warning() {
        let found = Findings { broken_links: [NodeId(3)].into(), is_distant: true, ..Findings::default() };
        let [(Severity::Error, broken), (Severity::Warning, _)] = &link_problems(&found)[..] else { panic!() };
        assert!(broken.starts_with("the link to node 3 is broken"), "{broken}");
    }
}
