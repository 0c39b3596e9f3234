//! Reports the conditions in which a running node accepts no records, so that `thalweg status` names them: a full
//! disk, a failing record store, shards without a leader, and unfinished restores.
//!
//! Holds: the text of a problem contains no value that changes all the time, because each change is logged and sent
//! to the controller.

use std::time::Duration;

use thalweg_controller::{Problems, Topic};
use thalweg_input::size;
use thalweg_shard::ShardHost;
use thalweg_storage::{Health, NodeLog, Stats};
use tokio::time::{Instant, sleep};

use super::checks::Checks;
use crate::data::{NO_INODES, REBUILD_HINT};
use crate::wiring::rest_after;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a shard may wait for its leader, or a restore for its client, before that is a problem.
/// Elections take seconds.
const PATIENCE: Duration = Duration::from_secs(30);

/// The state of a node at one moment.
#[derive(Clone, Debug)]
struct Sample {
    health: Health,
    can_trim_help: bool,
    lacks_inodes: bool,
    store_refusal: Option<String>,
    store_damage: Option<String>,
    /// Counted only by the controller's leader, so that the cluster reports them once.
    shards_without_leader: usize,
    idle_restores: usize,
}

/// Remembers since when the conditions hold that are problems only if they last.
#[derive(Debug, Default)]
struct Outages {
    leaderless_since: Option<Instant>,
}

/// Keeps the problems up to date while the node runs.
pub(crate) async fn watch(log: NodeLog, host: ShardHost, checks: Checks, problems: Problems) {
    let mut outages = Outages::default();
    loop {
        let began = Instant::now();
        let health = log.health().borrow().clone();
        let store_refusal = log.store_refusal().borrow().clone();
        let sample = Sample {
            health,
            can_trim_help: can_trim_help(&log.stats()),
            lacks_inodes: log.lacks_inodes(),
            store_refusal,
            store_damage: log.store_damage(),
            shards_without_leader: if checks.leads_controller() { checks.shards_without_leader() } else { 0 },
            idle_restores: host.idle_restores(PATIENCE),
        };
        problems.set(Topic::Writes, outages.problems(&sample, began));
        sleep(CHECK_INTERVAL.max(rest_after(began.elapsed()))).await;
    }
}

impl Outages {
    /// Adds a sample, and returns the problems at that time.
    fn problems(&mut self, sample: &Sample, now: Instant) -> Vec<String> {
        self.leaderless_since = (sample.shards_without_leader > 0).then(|| self.leaderless_since.unwrap_or(now));
        let has_lasted = |since: Instant| now.duration_since(since) >= PATIENCE;
        let problems = [
            refusal(sample),
            sample.store_refusal.as_ref().map(|why| {
                format!("the record store is rejecting writes, and the write-ahead log is filling up: {why}")
            }),
            sample.store_damage.as_ref().map(|damage| format!("the record store is damaged: {damage}. {REBUILD_HINT}")),
            self.leaderless_since.is_some_and(has_lasted).then(|| leaderless(sample.shards_without_leader)),
            (sample.idle_restores > 0).then(|| unfinished(sample.idle_restores)),
        ];
        problems.into_iter().flatten().collect()
    }
}

/// Whether deleting all records could restore the reserve. The log always keeps its current segment.
fn can_trim_help(stats: &Stats) -> bool {
    let closed_segment_bytes = stats.wal_bytes - stats.wal_bytes % stats.segment_bytes.max(1);
    stats.free_bytes + stats.store_bytes + closed_segment_bytes >= stats.reserve_bytes
}

fn refusal(sample: &Sample) -> Option<String> {
    let remedy = match sample.can_trim_help {
        true => {
            "add a node, or free space with `thalweg stream trim` or `thalweg stream delete`. `thalweg stream ls` shows the sizes"
        }
        false => "remove other files from it, or lower `reserve_bytes`. Deleting records would not free enough",
    };
    match &sample.health {
        Health::Ok => None,
        Health::DiskFull { .. } if sample.lacks_inodes => {
            Some(format!("the disk is full, so this node accepts no records: {NO_INODES}"))
        }
        Health::DiskFull { need_bytes, .. } => Some(format!(
            "the disk is full, so this node accepts no records: free space is below the reserve of {}. Enlarge the \
             disk, or {remedy}",
            size::format(*need_bytes)
        )),
        Health::LogFull { reason } => Some(format!(
            "the log is full, so this node accepts no records until the record store accepts writes again ({reason}). \
             Check the disk and its free space"
        )),
        Health::Failed(why) => Some(format!("the log has failed: {why}. Check the disk, and restart the node")),
    }
}

/// The text names no stream, because every access key may read the problems of the cluster.
fn leaderless(shards: usize) -> String {
    let what = match shards {
        1 => "1 shard has no leader and accepts no records".to_owned(),
        _ => format!("{shards} shards have no leader and accept no records"),
    };
    format!("{what}. `thalweg stream check` shows the affected streams, and the nodes that they need")
}

fn unfinished(restores: usize) -> String {
    let what = match restores {
        1 => "1 restore may have stopped. Until it is complete, its stream".to_owned(),
        _ => format!("{restores} restores may have stopped. Until they are complete, their streams"),
    };
    format!(
        "{what} cannot be read or written. `thalweg stream ls` shows such a stream as creating. If the restore command \
         is still running, wait for it. Otherwise, repeat it to resume, or cancel with `thalweg stream delete`"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const WELL: Sample = Sample {
        health: Health::Ok,
        can_trim_help: true,
        lacks_inodes: false,
        store_refusal: None,
        store_damage: None,
        shards_without_leader: 0,
        idle_restores: 0,
    };

    /// The problems after these samples, which are taken at intervals of half the patience.
    fn after(samples: &[Sample]) -> String {
        let mut outages = Outages::default();
        let start = Instant::now();
        let problems = (0..).zip(samples).map(|(step, sample)| outages.problems(sample, start + step * PATIENCE / 2));
        problems.collect::<Vec<_>>().pop().unwrap().join("\n")
    }

    #[test]
    fn a_full_disk_is_a_problem_at_once_whose_text_does_not_follow_the_free_space() {
        let full = |free_bytes| Sample { health: Health::DiskFull { free_bytes, need_bytes: 256 << 20 }, ..WELL };
        assert!(after(&[full(5)]).starts_with("the disk is full") && after(&[full(5)]).contains("256.00 MiB"));
        assert_eq!(after(&[full(5)]), after(&[full(6)]));
        assert_eq!(after(&[full(5), WELL]), "");
    }

    #[test]
    fn trimming_is_advised_only_if_it_can_free_enough() {
        let advises_trim = |store_bytes, wal_bytes| {
            let stats = Stats { free_bytes: 200, reserve_bytes: 256, segment_bytes: 64, ..Stats::default() };
            let can_trim_help = can_trim_help(&Stats { store_bytes, wal_bytes, ..stats });
            let health = Health::DiskFull { free_bytes: 200, need_bytes: 256 };
            after(&[Sample { health, can_trim_help, ..WELL }]).contains("stream trim")
        };
        assert_eq!([advises_trim(1, 60), advises_trim(1, 70), advises_trim(60, 1)], [false, true, true]);
    }

    #[test]
    fn a_failing_record_store_is_a_problem_before_and_after_the_log_is_full() {
        let refusing = Sample { store_refusal: Some("no space".to_owned()), ..WELL };
        let full = Sample { health: Health::LogFull { reason: "no space".to_owned() }, ..refusing.clone() };
        assert!(after(&[refusing]).starts_with("the record store is rejecting writes"));
        assert!(after(&[full]).starts_with("the log is full"));
        assert!(after(&[Sample { store_damage: Some("a table".to_owned()), ..WELL }]).contains("is damaged: a table"));
    }

    #[test]
    fn an_election_is_not_a_problem_and_a_shard_that_stays_without_a_leader_is() {
        let without = |shards_without_leader| Sample { shards_without_leader, ..WELL };
        assert_eq!(after(&[without(1), WELL, without(1), without(1)]), "");
        assert!(after(&[without(1), without(3), without(2)]).starts_with("2 shards have no leader"));
    }
}
