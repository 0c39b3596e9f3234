//! What the replicated state of a shard records about the agreement of its replicas. Pure.
//!
//! It is part of the state so that it survives restarts and changes of the leader. It changes rarely, and is stored as JSON.

use std::collections::BTreeSet;

use bytes::{Buf, BufMut, BytesMut};
use serde::{Deserialize, Serialize};
use thalweg_types::{NodeId, UnixMillis};

use crate::command::EntryFacts;

/// Whether a replica can have started from a snapshot that left it with another state than the others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Standing {
    /// If the shard has been trimmed, that happened below feature level 7.
    #[default]
    Unchecked = 0,
    /// All snapshots since the last repair were whole.
    Sound = 1,
    /// This replica has inherited the effects of entries that a recovery has lost.
    Rewound = 2,
}

/// A comparison in which the replicas differed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dispute {
    /// The log index at which they were compared.
    pub index: u64,
    /// The parts of the state that differed.
    pub parts: Vec<String>,
    /// The nodes, grouped by their states.
    pub sides: Vec<Vec<NodeId>>,
}

/// Some records of a shard. Others may lie between them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    /// The log index of the first one.
    pub first_index: u64,
    /// The earliest arrival.
    pub first_arrived: UnixMillis,
    /// The latest arrival.
    pub last_arrived: UnixMillis,
    /// How many they are.
    pub records: u64,
}

impl Span {
    pub(crate) fn of(batch: EntryFacts) -> Span {
        let EntryFacts { index, arrived, record_count } = batch;
        Span { first_index: index, first_arrived: arrived, last_arrived: arrived, records: record_count.into() }
    }

    pub(super) fn joined(self, other: Span) -> Span {
        Span {
            first_index: self.first_index.min(other.first_index),
            first_arrived: self.first_arrived.min(other.first_arrived),
            last_arrived: self.last_arrived.max(other.last_arrived),
            records: self.records + other.records,
        }
    }
}

/// Records that a repair has restored, and that readers may have missed before.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    /// The records that at least one replica had hidden.
    pub span: Span,
    /// How many of them are appended again, at new positions and out of the order of their keys.
    pub moved_records: u64,
    /// The consumer groups, queues and jobs that may have passed them.
    pub readers: Vec<String>,
    /// The leader's time of the repair.
    pub repaired_at: UnixMillis,
    /// Whether an operator has taken note. The gap stays afterwards, because earlier backups lack its records.
    pub is_acknowledged: bool,
}

impl Gap {
    /// Marks a Kafka group among the readers, because it is moved in another way.
    pub const KAFKA_PREFIX: &str = "kafka:";

    /// This gap, together with an earlier one. Of one that is acknowledged, only the first index still matters, to backups.
    pub(crate) fn after(self, earlier: Option<Gap>) -> Gap {
        let Some(earlier) = earlier else { return self };
        if earlier.is_acknowledged {
            let first_index = self.span.first_index.min(earlier.span.first_index);
            return Gap { span: Span { first_index, ..self.span }, ..self };
        }
        let readers = BTreeSet::from_iter(self.readers.into_iter().chain(earlier.readers));
        Gap {
            span: self.span.joined(earlier.span),
            moved_records: self.moved_records + earlier.moved_records,
            readers: readers.into_iter().collect(),
            ..self
        }
    }
}

/// What the leader has learned or done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AgreementChange {
    /// The first trim is about to follow at feature level 7, so the shard never needs the repair.
    Vouch,
    /// The replicas differ.
    Dispute(Dispute),
    /// They agree again.
    Settle,
    /// The records of the entry at this index have been appended again.
    Copied(u64),
    /// An operator has taken note of the gap.
    Acknowledge,
}

impl AgreementChange {
    pub(crate) fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("it has no maps and no floats")
    }

    pub(crate) fn decode(from: &[u8]) -> Option<AgreementChange> {
        serde_json::from_slice(from).ok()
    }
}

/// The record of one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Agreement {
    pub(crate) standing: Standing,
    pub(crate) dispute: Option<Dispute>,
    pub(crate) gap: Option<Gap>,
    /// The rejected entries whose records have yet to be appended again.
    pub(crate) copies: BTreeSet<u64>,
    /// The last batch of a compaction round that a repair has abandoned. The cut of the next round must follow it.
    pub(crate) abandoned_base_end: u64,
}

impl Agreement {
    pub(crate) fn apply(&mut self, change: &AgreementChange, is_trimmed: bool) {
        match change {
            AgreementChange::Vouch if is_trimmed => {}
            AgreementChange::Vouch => self.standing = Standing::Sound,
            AgreementChange::Dispute(dispute) => self.dispute = Some(dispute.clone()),
            AgreementChange::Settle => self.dispute = None,
            AgreementChange::Copied(index) => _ = self.copies.remove(index),
            AgreementChange::Acknowledge => self.gap.iter_mut().for_each(|gap| gap.is_acknowledged = true),
        }
    }

    /// `length u32 │ JSON`
    pub(crate) fn encode(&self, to: &mut BytesMut) {
        let json = serde_json::to_vec(self).expect("it has no maps and no floats");
        to.put_u32_le(json.len() as u32);
        to.put_slice(&json);
    }

    pub(crate) fn decode(from: &mut &[u8]) -> Option<Agreement> {
        let length = from.try_get_u32_le().ok()?;
        serde_json::from_slice(from.split_off(..length as usize)?).ok()
    }
}
