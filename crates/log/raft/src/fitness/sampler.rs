//! Measures what the [monitor](super::monitor) judges. It never waits for the disk, which may be stalled.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use thalweg_storage::NodeLog;
use thalweg_types::GroupId;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::monitor::{SAMPLE_INTERVAL, Sample};
use super::recent::lower_median;
use crate::Group;
use crate::groups::Registry;
use crate::log_io::read_entries;

/// How many groups are read from after a read has failed.
const OTHER_READS: usize = 4;

#[derive(Debug, Default)]
pub(super) struct Sampler {
    /// For each awake shard that this node leads.
    timed: BTreeMap<GroupId, TimedEntry>,
    repeated_read: Option<JoinHandle<()>>,
}

/// The entry that ended a leader's log at one sample. The next one is chosen when it is applied.
#[derive(Clone, Copy, Debug)]
struct TimedEntry {
    index: u64,
    seen_at: Instant,
    /// How long the previous timed entry has waited.
    previous_delay: Duration,
}

impl Sampler {
    /// A sample without the declared facts.
    pub(super) fn sample(&mut self, registry: &Registry) -> Sample {
        let node = &registry.node;
        // Checked first, so that the result of a read that has ended is among the following measurements.
        let is_reading = self.repeated_read.as_ref().is_some_and(|read| !read.is_finished());
        let reads = node.log.take_read_pace();
        if !is_reading {
            // A node whose replicas were all rebuilt elsewhere has nothing to read, and must not seem repaired.
            let has_shards = || registry.all().iter().any(|group| group.id() != GroupId::CONTROLLER);
            match reads.failed {
                Some(failed) => self.repeated_read = Some(tokio::spawn(read_again(node.log.clone(), failed))),
                None => drop(self.repeated_read.take_if(|_| has_shards())),
            }
        }
        Sample {
            pace: node.log.take_write_pace(),
            reads,
            repeats_read: self.repeated_read.is_some(),
            commit_delay: self.commit_delay(registry),
            proposed_bytes: node.fitness.proposed_bytes.swap(0, Relaxed),
            is_full: node.is_full(),
            peers: node.peers.links(),
            ..Sample::default()
        }
    }

    fn commit_delay(&mut self, registry: &Registry) -> Option<Duration> {
        let awake = Vec::from_iter(registry.node.awake.lock().iter().copied());
        let is_judged = |group: &Group| group.replica().core.leads() && !group.is_background();
        let before = std::mem::take(&mut self.timed);
        let mut delays = Vec::new();
        for group in awake.into_iter().filter_map(|id| registry.get(id)).filter(is_judged) {
            let core = &group.replica().core;
            let last = core.raft().data_metrics().borrow_watched().last_log.map_or(0, |id| id.index);
            let earlier = before.get(&group.id()).copied();
            let (timed, delay) =
                TimedEntry::after(earlier, last, group.replica().applier.last_applied(), Instant::now());
            tracing::trace!(group = %group.id(), ?delay, "measured the wait for a commit");
            self.timed.insert(group.id(), timed);
            delays.extend(delay.filter(|delay| delay.is_zero() || core.has_fit_majority()));
        }
        lower_median(delays.into_iter())
    }
}

/// The readers leave with the leaders, so only these reads can show whether the disk still fails. The entry that has failed
/// may be repaired or deleted by now, so the oldest entries of some groups are read too.
async fn read_again(log: NodeLog, failed: (GroupId, u64)) {
    let oldest = |group| Some((group, log.known_group(group)?.state().trimmed.map_or(0, |(index, _)| index + 1)));
    let others = Vec::from_iter(log.groups().into_iter().filter_map(oldest).take(OTHER_READS));
    for (group, index) in [failed].into_iter().chain(others) {
        if let Some(log) = log.known_group(group) {
            // The log notes the result.
            drop(read_entries(&log, index, index + 1, 1).await);
        }
    }
}

impl TimedEntry {
    /// The entry to time next, and the present wait for a commit. There is no wait if the shard was idle.
    fn after(earlier: Option<TimedEntry>, last: u64, applied: u64, now: Instant) -> (TimedEntry, Option<Duration>) {
        let next = |previous_delay| TimedEntry { index: last, seen_at: now, previous_delay };
        match earlier {
            None => (next(Duration::ZERO), None),
            Some(timed) if applied < timed.index => (timed, Some(timed.previous_delay.max(now - timed.seen_at))),
            Some(timed) if last == timed.index => (next(Duration::ZERO), None),
            Some(timed) => {
                // The entry was applied at some time since the last sample.
                let waited = (now - timed.seen_at).saturating_sub(SAMPLE_INTERVAL * 5 / 4);
                (next(if applied < last { waited } else { Duration::ZERO }), Some(waited))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The delays at each sample, given the last and the applied index.
    fn delays(logs: impl Iterator<Item = (u64, u64)>) -> Vec<Option<Duration>> {
        let (mut timed, mut now) = (None, Instant::now());
        let sample = |(last, applied)| {
            now += SAMPLE_INTERVAL;
            let (next, delay) = TimedEntry::after(timed, last, applied, now);
            timed = Some(next);
            delay
        };
        logs.map(sample).collect()
    }

    #[test]
    fn a_shard_that_always_has_entries_in_flight_waits_only_as_long_as_each_of_them() {
        assert_eq!(delays((0..3).map(|_| (7, 7))), [None; 3]);
        assert_eq!(delays((1..9).map(|sample| (10 * sample + 1, 10 * sample)))[1..], [Some(Duration::ZERO); 7]);
        let two_seconds_behind = delays((8..40).map(|sample| (10 * sample, 10 * (sample - 8))));
        assert!(two_seconds_behind[8..].iter().all(|delay| (1_600..=2_000).contains(&delay.unwrap().as_millis())));
    }
}
