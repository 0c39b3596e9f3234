//! The anomalies that a check can find, and the report of them.
//!
//! Holds: every finding is counted, and the first [`KEPT_MAX`] of each kind are described.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;
use thalweg_types::ShardId;

use crate::history::Position;

/// Maximum number of descriptions of each kind.
const KEPT_MAX: u64 = 100;

/// A kind of anomaly in a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum AnomalyKind {
    /// An acknowledged record is missing: readers went past its position without receiving it, or it was
    /// read before and is gone.
    Lost,
    /// An acknowledged record is missing: a read of everything up to the end did not reach it.
    Unseen,
    /// A record without acknowledgement was read, and is gone at the end.
    Vanished,
    /// A record is at more positions than the number of times it was sent.
    Duplicated,
    /// A record was acknowledged at one position and read at another.
    Moved,
    /// One position has two contents or two arrival times.
    Changed,
    /// A record was read although it was never written, not written yet, or definitely refused.
    Phantom,
    /// The order contradicts real time, a producer's order of a key, or the order of parents and children.
    Reordered,
    /// A record is in a shard that does not own its key.
    Misrouted,
    /// A reader skipped a record.
    Gap,
    /// A reader received a record again, or an observer received an older image.
    Back,
    /// A read reports that it reached the newest record, but lacks records that were known before it began.
    Stale,
    /// The open shards do not cover the hash space exactly once.
    Tiling,
    /// Parents and children do not continue each other.
    Lineage,
    /// A record was removed too early, or was readable for too long.
    Retention,
    /// A queue repeats the receive count of a record, or its counts differ from what it has.
    Miscounted,
    /// A record became a dead letter although it was never called alone, or its receiver was known to fail for all.
    Blamed,
}

impl fmt::Display for AnomalyKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{self:?}").to_lowercase())
    }
}

/// One finding.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Anomaly {
    /// The kind.
    pub kind: AnomalyKind,
    /// The affected shard, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shard: Option<ShardId>,
    /// The affected position, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position: Option<Position>,
    /// The operations that contradict each other.
    pub detail: String,
}

/// How much was judged. A report without anomalies means little if these numbers are low.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Figures {
    /// Records sent.
    pub writes: u64,
    /// Records acknowledged.
    pub acked: u64,
    /// Records definitely refused.
    pub definite: u64,
    /// Records whose outcome is unknown.
    pub indefinite: u64,
    /// Acknowledged records that were read at their position.
    pub acked_read: u64,
    /// Acknowledged records that expired before any reader received them.
    pub acked_expired: u64,
    /// Acknowledged records that cannot be judged, because no reader reached their positions.
    pub acked_unjudged: u64,
    /// Records received by all readers.
    pub records_read: u64,
    /// Shards with records.
    pub shards: u64,
    /// Number of readers.
    pub readers: u64,
}

/// The result of a check.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Report {
    /// Number of findings of each kind.
    pub counts: BTreeMap<AnomalyKind, u64>,
    /// Descriptions of the first findings of each kind.
    pub anomalies: Vec<Anomaly>,
    /// How much was judged.
    pub figures: Figures,
}

impl Report {
    /// Whether there are no findings.
    pub fn is_clean(&self) -> bool {
        self.counts.is_empty()
    }

    /// The kinds that were found.
    pub fn kinds(&self) -> Vec<AnomalyKind> {
        self.counts.keys().copied().collect()
    }
}

/// Collects findings.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    counts: BTreeMap<AnomalyKind, u64>,
    anomalies: Vec<Anomaly>,
}

impl Findings {
    /// Adds a finding about a shard.
    pub(crate) fn add(
        &mut self,
        kind: AnomalyKind,
        shard: ShardId,
        at: Option<Position>,
        detail: impl FnOnce() -> String,
    ) {
        self.note(kind, Some(shard), at, detail);
    }

    /// Adds a finding about the stream.
    pub(crate) fn add_of_stream(&mut self, kind: AnomalyKind, detail: impl FnOnce() -> String) {
        self.note(kind, None, None, detail);
    }

    fn note(
        &mut self,
        kind: AnomalyKind,
        shard: Option<ShardId>,
        position: Option<Position>,
        detail: impl FnOnce() -> String,
    ) {
        let count = self.counts.entry(kind).or_default();
        *count += 1;
        if *count <= KEPT_MAX {
            self.anomalies.push(Anomaly { kind, shard, position, detail: detail() });
        }
    }

    pub(crate) fn report(mut self, figures: Figures) -> Report {
        self.anomalies.sort_by_key(|anomaly| (anomaly.kind, anomaly.shard, anomaly.position));
        Report { counts: self.counts, anomalies: self.anomalies, figures }
    }
}
