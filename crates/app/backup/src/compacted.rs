//! The rules for the copy of a compacted topic. Pure.
//!
//! Compaction appends the surviving records of a shard to its log as a *base*, and then removes the log up to the *cut*:
//!
//! ```text
//!   removed  │cut  a a B a B B* a a        a: records    B: base batch    B*: closing batch
//!                  └── needed ┘
//! ```
//! A base also replaces the shard's ancestors. [`salvage`] repairs a base that has lost batches.
//!
//! Holds: a copy counts as complete only if it has every batch from the cut to the closing batch.

pub(crate) mod salvage;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use thalweg_catalog::ShardDefinition;
use thalweg_client::backup::StoredBatch;
use thalweg_client::{ShardId, StreamDefinition};
use thalweg_proto::v1;
use thalweg_types::{BaseSummary, is_base};

use crate::BackupError;
use crate::manifest::StreamContent;

/// How often a copy starts from scratch because compaction has removed what it was about to read.
pub(crate) const ATTEMPTS_MAX: u32 = 10;
/// What is wrong with a shard whose base is incomplete.
pub(crate) const LACKS_BASE: &str =
    "the backup lacks some of its compacted records, so keys are missing; use another backup, or make a new one";

/// A complete base of a shard. Later bases compare as greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct SavedBase {
    /// The last log index that it replaces.
    pub(crate) cut_index: u64,
    /// The log index of its last batch.
    pub(crate) closing_index: u64,
    pub(crate) records: u64,
}

impl SavedBase {
    /// The first log index that it does not replace.
    pub(crate) fn horizon(&self) -> u64 {
        self.cut_index + 1
    }

    /// Whether `parts`, in the order of the log, contain all its batches. Like a shard, it ignores repeated numbers.
    pub(crate) fn is_among(&self, parts: &[BasePart]) -> bool {
        let mut next = 0;
        for part in parts.iter().filter(|part| part.cut_index == self.cut_index) {
            if part.index == self.closing_index {
                return part.number == next;
            }
            next += u32::from(part.number == next);
        }
        false
    }
}

impl From<v1::ShardBase> for SavedBase {
    fn from(base: v1::ShardBase) -> SavedBase {
        SavedBase { cut_index: base.cut_index, closing_index: base.closing_index, records: base.records }
    }
}

/// The position of a base batch in the log and in its base.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BasePart {
    index: u64,
    pub(crate) cut_index: u64,
    number: u32,
}

impl BasePart {
    /// `None` for any other batch.
    pub(crate) fn of(stored: &StoredBatch) -> Option<BasePart> {
        let summary = is_base(&stored.batch).then(|| BaseSummary::of(&stored.batch))?.ok()?;
        Some(BasePart { index: stored.index, cut_index: summary.cut.index, number: summary.number })
    }
}

/// The error for a shard whose base is incomplete.
pub(crate) fn missing_base(shard: ShardId) -> BackupError {
    BackupError::Damaged { object: shard.to_string(), what: LACKS_BASE.to_owned() }
}

/// The error after [`ATTEMPTS_MAX`] attempts to copy `object`.
pub(crate) fn overtaken(object: String) -> BackupError {
    let what = format!(
        "compaction removed records before they were copied, {ATTEMPTS_MAX} times in a row; try again, or raise the \
         topic's `min.compaction.lag.ms`"
    );
    BackupError::Damaged { object, what }
}

/// The shards whose entries alone show that a base is missing.
///
/// That includes a shard that could not be read after its first base had replaced its ancestors.
pub(crate) fn without_base(content: &StreamContent) -> BTreeSet<ShardId> {
    let stream = &content.definition;
    let mut lacking = BTreeSet::new();
    if stream.settings.kafka.is_compacted() && content.shards.iter().any(|shard| shard.complete_until_ms.is_some()) {
        // Children have higher ids than their parents.
        for (shard, entry) in stream.shards.iter().zip(&content.shards) {
            let have_parents_expired = shard.opened_at <= stream.trimmed_until;
            let is_lost = |id: &ShardId| lacking.contains(id) || !have_parents_expired && !has_shard(stream, *id);
            if entry.compacted.is_none() && shard.parents.iter().any(is_lost) {
                lacking.insert(shard.id);
            }
        }
        lacking = stream.leaves().map(|leaf| leaf.id).filter(|id| lacking.contains(id)).collect();
    }
    lacking.extend(content.shards.iter().filter(|shard| shard.lacks_base()).map(|shard| shard.shard));
    lacking
}

/// Whether a copy that began with the definition `before` has to be repeated. A shard that was deleted meanwhile may be
/// in no copied base, and its copy may have values whose tombstones are gone.
pub(crate) fn is_outdated(before: &StreamDefinition, now: &StreamDefinition) -> bool {
    before.settings.kafka.is_compacted() != now.settings.kafka.is_compacted()
        || before.shards.iter().any(|shard| !has_shard(now, shard.id))
}

/// Whether compaction explains why `stream` no longer has this shard: only later shards have its hash keys.
pub(crate) fn is_absorbed(gone: &ShardDefinition, stream: &StreamDefinition) -> bool {
    let overlaps =
        |shard: &&ShardDefinition| shard.range.contains(gone.range.start()) || gone.range.contains(shard.range.start());
    stream.settings.kafka.is_compacted() && stream.shards.iter().filter(overlaps).all(|shard| shard.id > gone.id)
}

fn has_shard(stream: &StreamDefinition, id: ShardId) -> bool {
    stream.shards.binary_search_by_key(&id, |shard| shard.id).is_ok()
}

#[cfg(test)]
pub(crate) mod compacted_test;
