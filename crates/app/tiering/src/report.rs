//! What tiering on this node has done, how far it is behind, and what is wrong: for metrics, sizes and operators.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_backup::tiered::ShardKey;
use thalweg_types::UnixMillis;
use tokio::sync::watch;

/// Counters since the start of the node.
#[derive(Debug, Default)]
pub struct Counts {
    /// Bytes of the objects that were written and read back.
    pub written_bytes: AtomicU64,
    /// Bytes that were fetched for readers.
    pub read_bytes: AtomicU64,
    /// Objects that were deleted.
    pub deleted_objects: AtomicU64,
    /// Attempts to tier records that failed.
    pub write_errors: AtomicU64,
    /// Fetches for readers that failed.
    pub read_errors: AtomicU64,
}

/// What a problem is about. Each has one text at most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Topic {
    Claim,
    Uploads,
    Deletions,
    Definitions,
    /// Objects are not copied from the previous location.
    Move,
    /// Damage that the catalog has recorded.
    Recorded,
    /// Damage that the listing shows, and that the catalog does not have.
    Listing,
    /// Damage that a reader has met.
    Reads,
    /// Readers wait for the storage.
    Outage,
}

/// The state of tiering on one node.
#[derive(Debug, Default)]
pub struct Report {
    /// The counters.
    pub counts: Counts,
    /// For each shard with records that are due: since when.
    due_since: Mutex<BTreeMap<ShardKey, UnixMillis>>,
    /// For each shard with tiered records: the horizons for which their size need not be counted again.
    counted: Mutex<BTreeMap<ShardKey, Range<u64>>>,
    problems: watch::Sender<BTreeMap<Topic, String>>,
}

impl Report {
    /// How long the oldest record of a shard has been waiting to be tiered.
    pub fn behind(&self, shard: ShardKey, now: UnixMillis) -> Duration {
        let since = self.due_since.lock().get(&shard).copied();
        Duration::from_millis(since.map_or(0, |since| now.0.saturating_sub(since.0)))
    }

    pub(crate) fn set_due(&self, due_since: BTreeMap<ShardKey, UnixMillis>) {
        *self.due_since.lock() = due_since;
    }

    /// Whether the tiered bytes of a shard that this node leads exclude all objects before this horizon.
    pub fn has_counted(&self, shard: ShardKey, horizon: u64) -> bool {
        self.counted.lock().get(&shard).is_some_and(|horizons| horizons.contains(&horizon))
    }

    pub(crate) fn retain_counted(&self, is_led: impl Fn(&ShardKey) -> bool) {
        self.counted.lock().retain(|shard, _| is_led(shard));
    }

    pub(crate) fn set_counted(&self, shard: ShardKey, horizons: Range<u64>) {
        self.counted.lock().insert(shard, horizons);
    }

    /// Texts for operators, with the remedies. They name no stream.
    pub fn problems(&self) -> Vec<String> {
        let problems = self.problems.borrow();
        // The catalog, the listing and a reader may report the same object.
        let mut causes = BTreeSet::new();
        problems.values().filter(|text| causes.insert(text.split(';').next())).cloned().collect()
    }

    /// Calls `show` with the problems whenever they have changed, in the form that every access key may read.
    pub async fn follow_problems(&self, show: impl Fn(Vec<String>)) {
        let mut changes = self.problems.subscribe();
        changes.mark_changed();
        while changes.changed().await.is_ok() {
            show(self.problems().into_iter().map(without_request).collect());
        }
    }

    /// Whether this node knows of an object that is missing or damaged.
    pub fn has_damage(&self) -> bool {
        self.has(Topic::Recorded) || self.has(Topic::Listing) || self.has(Topic::Reads)
    }

    /// Whether this node should delete expired objects and cannot.
    pub fn are_deletions_stopped(&self) -> bool {
        self.has(Topic::Claim) || self.has(Topic::Deletions)
    }

    pub(crate) fn has(&self, topic: Topic) -> bool {
        self.problems.borrow().contains_key(&topic)
    }

    pub(crate) fn set_problem(&self, topic: Topic, text: Option<String>) {
        self.problems.send_if_modified(|problems| match text {
            Some(text) => problems.insert(topic, text.clone()) != Some(text),
            None => problems.remove(&topic).is_some(),
        });
    }
}

/// The errors of the storage's library have the address of the server, and are too long for a list of problems.
fn without_request(problem: String) -> String {
    match problem.split_once(": ") {
        Some((what, why)) if why.contains("http://") || why.contains("https://") => {
            format!(
                "{what}: the storage rejects requests or is unreachable; `thalweg tiering describe` shows the error"
            )
        }
        _ => problem,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_administrators_see_the_server_of_the_storage() {
        let failed = "tiered records cannot be read: Generic S3 error: GET https://minio:9000/lake?list-type=2: 403";
        let shown = without_request(failed.to_owned());
        assert!(shown.starts_with("tiered records cannot be read: ") && !shown.contains("minio"), "{shown}");
        let damaged = "the object s3://lake/a.records with tiered records is damaged: a checksum differs; copy it back";
        assert_eq!(without_request(damaged.to_owned()), damaged);
    }
}
