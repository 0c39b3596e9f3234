//! The commands in a shard's log, as the head of a Raft entry encodes them. Version 1.
//!
//! Little endian. The body of an append is its record batch, byte for byte as it came, that of `Base` its base
//! batch, that of `Tables` its writes, and that of `Reconcile` a large saved state. The other commands have none, so
//! that a full disk takes them. In an encrypted stream, the batches are wrapped in envelopes.
//!
//! ```text
//!  0  version u8 = 1      4  record count u32     16  append:  [producer u128 │ sequence u64 [│ previous u64]]
//!  1  kind u8             8  time, ms u64             seal:    reshard u64
//!  2  numbering u16                                   trim:    index u64 │ at, ms u64
//!                                                     place:   placement u64
//!                                                     cursors: changes, see `cursor::codec`
//!                                                     queues:  a change, see `queue::codec`
//!                                                     cut:     index u64 │ at, ms u64 │ from u64 │ records u64 │ bytes u64
//!                                                              [│ generation u32, unless it is 0]
//!                                                     expire:  bytes u64
//!                                                     relocate: generation u32
//!                                                     hide, recall: as a trim; index 0 recalls all hidden records
//!                                                     delete records: start offsets, see `topic::starts`
//!                                                     merged append: batches, see `merged`
//!                                                     append with calls: producer u128 │ sequence u64 │ calls
//!                                                     attempts: calls, see `thalweg_types::calls`
//!                                                     key fence: epoch u64
//!                                                     expire producers: index u64
//!                                                     agreement: a change, as JSON
//!                                                     reconcile: index u64 [│ a small saved state]
//! ```
//! `time` is the arrival of an append, or the moment of a seal. A trim and a cut carry the time and the
//! record count of the last entry that they remove, because a replica that starts there needs them. For cursors, the
//! record count is the number of changes. `numbering` is 0, except in an append with a [`Numbering::Rising`] sequence:
//! 1, or 3 for a retry. [`Numbering::After`] is 4, and adds `previous`.
//!
//! Holds: a command becomes an entry only in [`ShardCommand::to_payload`], which refuses what a node of the cluster may
//! not understand. A replica stops at an entry that it cannot read.

#[cfg(test)]
mod command_test;
mod merged;
mod tag;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use thalweg_catalog::FeatureLevel;
use thalweg_raft::{Payload, ProposeError};
use thalweg_types::calls::BatchCalls;
use thalweg_types::{BatchFormat, ProducerId, UnixMillis, compression, is_encrypted, is_extended};

use crate::agreement::AgreementChange;
use crate::cursor::{Cursor, CursorChange, NAME_BYTES_MAX, Note, codec};
use crate::queue::{self, QueueChange};
use crate::state::TierChange;
use crate::topic::starts::StartOffsets;

pub use merged::{MergedBatch, MergedBatches};
pub use tag::{Numbering, ProducerTag};
use tag::{numbering_code, numbering_of};

const VERSION: u8 = 1;
const KIND_APPEND: u8 = 1;
const KIND_SEAL: u8 = 2;
const KIND_TRIM: u8 = 3;
const KIND_PLACE: u8 = 4;
const KIND_CURSORS: u8 = 5;
const KIND_QUEUES: u8 = 6;
const KIND_TABLES: u8 = 7;
const KIND_CUT: u8 = 8;
const KIND_EXPIRE: u8 = 9;
const KIND_RELOCATE: u8 = 10;
const KIND_HIDE: u8 = 11;
const KIND_RECALL: u8 = 12;
const KIND_DELETE_RECORDS: u8 = 13;
const KIND_APPEND_MERGED: u8 = 14;
const KIND_BASE: u8 = 15;
const KIND_KEY_FENCE: u8 = 16;
const KIND_EXPIRE_PRODUCERS: u8 = 17;
const KIND_APPEND_CALLS: u8 = 18;
const KIND_ATTEMPTS: u8 = 19;
const KIND_AGREEMENT: u8 = 20;
const KIND_RECONCILE: u8 = 21;
const COMMON_BYTES: usize = 16;

/// What a log entry asks of the shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShardCommand {
    /// The entry's body is a record batch.
    Append {
        /// When the leader accepted it; never falls within a shard.
        arrived: UnixMillis,
        /// Records in the batch.
        record_count: u32,
        /// Present when the producer wants retries recognised.
        tag: Option<ProducerTag>,
    },
    /// The entry's body is one record batch with the records of several producer batches. The shard accepts all of them
    /// or none, and remembers each under its own tag.
    AppendMerged {
        /// As in an append.
        arrived: UnixMillis,
        /// The producer batches.
        batches: MergedBatches,
    },
    /// An append whose records belong to calls of AWS SDKs.
    AppendCalls {
        /// As in an append.
        arrived: UnixMillis,
        /// Records in the batch.
        record_count: u32,
        /// The node's producer, which numbers its batches consecutively.
        producer: ProducerId,
        /// The number of the batch.
        sequence: u64,
        /// The calls.
        calls: BatchCalls,
    },
    /// These attempts have reached the shard, in a batch that was not appended.
    Attempts {
        /// The calls of that batch.
        calls: BatchCalls,
        /// The leader's time.
        at: UnixMillis,
    },
    /// The entry's body is a base batch of a compacted topic. It is not an append, so ordinary readers never see it.
    Base {
        /// The leader's time.
        at: UnixMillis,
    },
    /// The entry's body has writes to the lease tables.
    Tables {
        /// The leader's time.
        at: UnixMillis,
    },
    /// The end of the shard: no later entry contains data.
    Seal {
        /// The reshard that asked for it.
        reshard: u64,
        /// The leader's time.
        at: UnixMillis,
    },
    /// Everything up to the named append is past retention.
    Trim {
        /// The last append that is removed.
        last: EntryFacts,
        /// The leader's time.
        at: UnixMillis,
    },
    /// The records of some partitions are deleted.
    DeleteRecords {
        /// The offsets below which they are.
        starts: StartOffsets,
        /// The leader's time.
        at: UnixMillis,
    },
    /// Object storage has records of the shard.
    Tier {
        /// Which.
        change: TierChange,
        /// The leader's time.
        at: UnixMillis,
    },
    /// From here on, the voters are those of this placement or a later one.
    Place {
        /// Its number.
        placement: u64,
        /// The leader's time.
        at: UnixMillis,
    },
    /// From here on, batches are written under this key epoch or a later one.
    KeyFence {
        /// The number of a change of the stream's encryption key.
        epoch: u64,
        /// The leader's time.
        at: UnixMillis,
    },
    /// The shard remembers less of the producers that have been idle.
    ExpireProducers {
        /// The index after which they have written nothing.
        through: u64,
        /// The leader's time.
        at: UnixMillis,
    },
    /// Cursors of consumer groups have moved.
    Cursors {
        /// Of a number and size that [`codec::entries`] allows.
        changes: Vec<CursorChange>,
        /// The leader's time.
        at: UnixMillis,
    },
    /// A queue has changed.
    Queues {
        /// How.
        change: QueueChange,
        /// The leader's time, from which records are hidden.
        at: UnixMillis,
    },
    /// The leader has learned something about the agreement of the replicas.
    Agreement {
        /// What.
        change: AgreementChange,
        /// The leader's time.
        at: UnixMillis,
    },
    /// Every replica adopts a saved state.
    Reconcile {
        /// The last entry that the state includes. The command has no effect unless it directly follows that entry.
        after: u64,
        /// Empty if the state is the entry's body, because it does not fit into the head.
        state: Bytes,
        /// The leader's time.
        at: UnixMillis,
    },
}

/// What is still needed of an append once its body is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryFacts {
    /// Its place in the log.
    pub index: u64,
    /// When it arrived.
    pub arrived: UnixMillis,
    /// Records it had.
    pub record_count: u32,
}

/// The head of an entry that this version does not understand.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a shard command: {0}")]
pub struct CommandError(&'static str);

/// A command needs a higher feature level than the cluster has. It was not proposed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{what} need a newer version on all nodes")]
pub struct NotUpgraded {
    /// The feature, in the plural.
    pub what: &'static str,
}

impl From<NotUpgraded> for ProposeError {
    fn from(refused: NotUpgraded) -> ProposeError {
        ProposeError::Unavailable { reason: refused.to_string() }
    }
}

impl ShardCommand {
    /// The arrival time and the record count, if the entry's body is a record batch.
    pub fn appended(&self) -> Option<(UnixMillis, u32)> {
        match self {
            ShardCommand::Append { arrived, record_count, .. }
            | ShardCommand::AppendCalls { arrived, record_count, .. } => Some((*arrived, *record_count)),
            ShardCommand::AppendMerged { arrived, batches } => Some((*arrived, batches.record_count())),
            _ => None,
        }
    }

    /// The producer batches of an append, each with its record count.
    pub(crate) fn batches(&self) -> Vec<(ProducerTag, u32)> {
        match self {
            ShardCommand::Append { tag, record_count, .. } => tag.iter().map(|tag| (*tag, *record_count)).collect(),
            ShardCommand::AppendCalls { producer, sequence, record_count, .. } => {
                vec![(ProducerTag::consecutive(*producer, *sequence), *record_count)]
            }
            ShardCommand::AppendMerged { batches, .. } => {
                batches.as_slice().iter().map(|batch| (batch.tag(), batch.record_count)).collect()
            }
            _ => Vec::new(),
        }
    }

    /// The feature level that replicas need for this command with this body, and the feature that demands it.
    ///
    /// The patterns name every field, so that a new one cannot be added without its level.
    pub fn needs(&self, body: &[u8]) -> (FeatureLevel, &'static str) {
        match self {
            ShardCommand::Append { arrived: _, record_count: _, tag } => match tag {
                Some(ProducerTag { producer: _, sequence: _, numbering: Numbering::After { previous: _ } }) => {
                    (FeatureLevel::PIPELINED_APPENDS, "pipelined batches")
                }
                _ if is_encrypted(body) => (FeatureLevel::OWNERSHIP, "encrypted streams"),
                _ if BatchFormat::of(body) == BatchFormat::LargeHeaders => {
                    (FeatureLevel::OWNERSHIP, BatchFormat::LargeHeaders.feature())
                }
                _ if is_extended(body) => (FeatureLevel::MANAGED_JOBS, "records with headers"),
                Some(ProducerTag { producer: _, sequence: _, numbering: Numbering::Rising { is_retry: _ } }) => {
                    (FeatureLevel::NAMED_PEERS, "producers with gaps in their batch numbers")
                }
                _ if compression::is_compressed(body) => (FeatureLevel::NAMED_PEERS, "compressed batches"),
                Some(ProducerTag { producer: _, sequence: _, numbering: Numbering::Consecutive }) | None => {
                    (FeatureLevel::FIRST, "appends")
                }
            },
            ShardCommand::AppendMerged { arrived: _, batches } if batches.is_pipelined() => {
                (FeatureLevel::PIPELINED_APPENDS, "pipelined batches")
            }
            ShardCommand::AppendMerged { arrived: _, batches: _ } => (FeatureLevel::OWNERSHIP, "merged batches"),
            ShardCommand::AppendCalls { arrived: _, record_count: _, producer: _, sequence: _, calls: _ }
            | ShardCommand::Attempts { calls: _, at: _ } => (FeatureLevel::SDK_RETRIES, "deduplicated SDK retries"),
            ShardCommand::Base { at: _ } => (FeatureLevel::OWNERSHIP, "compacted topics"),
            ShardCommand::Tables { at: _ } => (FeatureLevel::JOBS, "lease tables"),
            ShardCommand::Seal { reshard: _, at: _ } => (FeatureLevel::FIRST, "seals"),
            ShardCommand::Trim { last: _, at: _ } => (FeatureLevel::FIRST, "trims"),
            ShardCommand::DeleteRecords { starts: _, at: _ } => (FeatureLevel::OWNERSHIP, "deletions of records"),
            ShardCommand::Tier { change, at: _ } => match change {
                TierChange::Cut { from: _, last: _, records: _, bytes: _, generation: 0 }
                | TierChange::Expire { bytes: _ } => (FeatureLevel::MANAGED_JOBS, "tiered streams"),
                TierChange::Cut { .. } | TierChange::Relocate { generation: _ } => {
                    (FeatureLevel::OWNERSHIP, "moves of tiered objects")
                }
                TierChange::Hide { last: _ } | TierChange::Recall { last: _ } => {
                    (FeatureLevel::OWNERSHIP, "hidden records")
                }
            },
            ShardCommand::Place { placement: _, at: _ } => (FeatureLevel::FIRST, "placements"),
            ShardCommand::ExpireProducers { through: _, at: _ } => (FeatureLevel::AGEING, "expiring producers"),
            ShardCommand::KeyFence { epoch: _, at: _ } => (FeatureLevel::OWNERSHIP, "encrypted streams"),
            ShardCommand::Cursors { changes, at: _ } => changes.iter().map(cursor_needs).max().unwrap_or(CURSORS),
            ShardCommand::Queues { change: QueueChange::Reopen(_), at: _ } => {
                (FeatureLevel::MANAGED_JOBS, "queue restores")
            }
            ShardCommand::Queues { change: QueueChange::Turn(turn), at: _ } if turn.counts_answers() => {
                (FeatureLevel::MANAGED_JOBS, "counts of unanswered receives")
            }
            ShardCommand::Queues { change: _, at: _ } => (FeatureLevel::JOBS, "queues"),
            ShardCommand::Agreement { change: _, at: _ } | ShardCommand::Reconcile { after: _, state: _, at: _ } => {
                (FeatureLevel::AGREEMENT, "comparisons of replicas")
            }
        }
    }

    /// The content of the log entry, if a cluster at this feature level understands it.
    pub fn to_payload(&self, body: Bytes, level: FeatureLevel) -> Result<Payload, NotUpgraded> {
        match self.needs(&body) {
            (needed, what) if needed > level => Err(NotUpgraded { what }),
            _ => Ok(Payload { head: self.encode(), body }),
        }
    }

    /// The bytes for the head of the entry.
    fn encode(&self) -> Bytes {
        let (kind, record_count, time) = match self {
            ShardCommand::Append { arrived, record_count, .. } => (KIND_APPEND, *record_count, *arrived),
            ShardCommand::AppendMerged { arrived, batches } => (KIND_APPEND_MERGED, batches.record_count(), *arrived),
            ShardCommand::AppendCalls { arrived, record_count, .. } => (KIND_APPEND_CALLS, *record_count, *arrived),
            ShardCommand::Attempts { at, .. } => (KIND_ATTEMPTS, 0, *at),
            ShardCommand::Base { at } => (KIND_BASE, 0, *at),
            ShardCommand::Tables { at } => (KIND_TABLES, 0, *at),
            ShardCommand::Seal { at, .. } => (KIND_SEAL, 0, *at),
            ShardCommand::Trim { last, .. } => (KIND_TRIM, last.record_count, last.arrived),
            ShardCommand::DeleteRecords { at, .. } => (KIND_DELETE_RECORDS, 0, *at),
            ShardCommand::Tier { change: TierChange::Cut { last, .. }, .. } => {
                (KIND_CUT, last.record_count, last.arrived)
            }
            ShardCommand::Tier { change: TierChange::Expire { .. }, at } => (KIND_EXPIRE, 0, *at),
            ShardCommand::Tier { change: TierChange::Relocate { .. }, at } => (KIND_RELOCATE, 0, *at),
            ShardCommand::Tier { change: TierChange::Hide { last }, .. } => {
                (KIND_HIDE, last.record_count, last.arrived)
            }
            ShardCommand::Tier { change: TierChange::Recall { last }, .. } => {
                last.map_or((KIND_RECALL, 0, UnixMillis(0)), |last| (KIND_RECALL, last.record_count, last.arrived))
            }
            ShardCommand::Place { at, .. } => (KIND_PLACE, 0, *at),
            ShardCommand::ExpireProducers { at, .. } => (KIND_EXPIRE_PRODUCERS, 0, *at),
            ShardCommand::KeyFence { at, .. } => (KIND_KEY_FENCE, 0, *at),
            ShardCommand::Cursors { changes, at } => (KIND_CURSORS, changes.len() as u32, *at),
            ShardCommand::Queues { at, .. } => (KIND_QUEUES, 0, *at),
            ShardCommand::Agreement { at, .. } => (KIND_AGREEMENT, 0, *at),
            ShardCommand::Reconcile { at, .. } => (KIND_RECONCILE, 0, *at),
        };
        let mut to = BytesMut::with_capacity(COMMON_BYTES + 32);
        to.put_u8(VERSION);
        to.put_u8(kind);
        to.put_u16_le(match self {
            ShardCommand::Append { tag: Some(tag), .. } => numbering_code(tag.numbering),
            _ => 0,
        });
        to.put_u32_le(record_count);
        to.put_u64_le(time.0);
        match self {
            ShardCommand::Append { tag: None, .. } | ShardCommand::Base { .. } | ShardCommand::Tables { .. } => {}
            ShardCommand::Append { tag: Some(tag), .. } => {
                to.put_u128_le(tag.producer.0);
                to.put_u64_le(tag.sequence);
                if let Numbering::After { previous } = tag.numbering {
                    to.put_u64_le(previous);
                }
            }
            ShardCommand::AppendMerged { batches, .. } => batches.encode(&mut to),
            ShardCommand::AppendCalls { producer, sequence, calls, .. } => {
                to.put_u128_le(producer.0);
                to.put_u64_le(*sequence);
                to.put_slice(calls.bytes());
            }
            ShardCommand::Attempts { calls, .. } => to.put_slice(calls.bytes()),
            ShardCommand::Seal { reshard, .. } => to.put_u64_le(*reshard),
            ShardCommand::Place { placement, .. } => to.put_u64_le(*placement),
            ShardCommand::ExpireProducers { through, .. } => to.put_u64_le(*through),
            ShardCommand::KeyFence { epoch, .. } => to.put_u64_le(*epoch),
            ShardCommand::DeleteRecords { starts, .. } => starts.encode(&mut to),
            ShardCommand::Trim { last, at } | ShardCommand::Tier { change: TierChange::Hide { last }, at } => {
                to.put_u64_le(last.index);
                to.put_u64_le(at.0);
            }
            ShardCommand::Tier { change: TierChange::Cut { from, last, records, bytes, generation }, at } => {
                [last.index, at.0, *from, *records, *bytes].into_iter().for_each(|number| to.put_u64_le(number));
                if *generation > 0 {
                    to.put_u32_le(*generation);
                }
            }
            ShardCommand::Tier { change: TierChange::Relocate { generation }, .. } => to.put_u32_le(*generation),
            ShardCommand::Tier { change: TierChange::Recall { last }, at } => {
                to.put_u64_le(last.map_or(0, |last| last.index));
                to.put_u64_le(at.0);
            }
            ShardCommand::Tier { change: TierChange::Expire { bytes }, .. } => to.put_u64_le(*bytes),
            ShardCommand::Cursors { changes, .. } => changes.iter().for_each(|change| codec::put(&mut to, change)),
            ShardCommand::Queues { change, .. } => queue::codec::put_change(&mut to, change),
            ShardCommand::Agreement { change, .. } => to.put_slice(&change.encode()),
            ShardCommand::Reconcile { after, state, .. } => {
                to.put_u64_le(*after);
                to.put_slice(state);
            }
        }
        to.freeze()
    }

    /// The command in the head of an entry.
    pub fn decode(mut head: &[u8]) -> Result<ShardCommand, CommandError> {
        if head.len() < COMMON_BYTES {
            return Err(CommandError("too short"));
        }
        let (version, kind, code) = (head.get_u8(), head.get_u8(), head.get_u16_le());
        let has_tag = kind == KIND_APPEND && head.len() >= 12 + 24;
        if version != VERSION || (code != 0 && !has_tag) {
            return Err(CommandError("unknown version"));
        }
        let (record_count, time) = (head.get_u32_le(), UnixMillis(head.get_u64_le()));
        match (kind, head.len()) {
            (KIND_APPEND, 0) => Ok(ShardCommand::Append { arrived: time, record_count, tag: None }),
            (KIND_APPEND, 24 | 32) => {
                let (producer, sequence) = (ProducerId(head.get_u128_le()), head.get_u64_le());
                let numbering = numbering_of(code, head).ok_or(CommandError("unknown version"))?;
                let tag = ProducerTag { producer, sequence, numbering };
                Ok(ShardCommand::Append { arrived: time, record_count, tag: Some(tag) })
            }
            (KIND_APPEND_MERGED, _) => {
                let batches = MergedBatches::decode(head).filter(|batches| batches.record_count() == record_count);
                let batches = batches.ok_or(CommandError("malformed merged batches"))?;
                Ok(ShardCommand::AppendMerged { arrived: time, batches })
            }
            (KIND_APPEND_CALLS, 24..) => {
                let producer = ProducerId(head.get_u128_le());
                let sequence = head.get_u64_le();
                let calls = BatchCalls::parse(head).ok_or(CommandError("malformed calls"))?;
                Ok(ShardCommand::AppendCalls { arrived: time, record_count, producer, sequence, calls })
            }
            (KIND_ATTEMPTS, _) => {
                let calls = BatchCalls::parse(head).ok_or(CommandError("malformed calls"))?;
                Ok(ShardCommand::Attempts { calls, at: time })
            }
            (KIND_BASE, 0) => Ok(ShardCommand::Base { at: time }),
            (KIND_TABLES, 0) => Ok(ShardCommand::Tables { at: time }),
            (KIND_SEAL, 8) => Ok(ShardCommand::Seal { reshard: head.get_u64_le(), at: time }),
            (KIND_PLACE, 8) => Ok(ShardCommand::Place { placement: head.get_u64_le(), at: time }),
            (KIND_EXPIRE_PRODUCERS, 8) => Ok(ShardCommand::ExpireProducers { through: head.get_u64_le(), at: time }),
            (KIND_KEY_FENCE, 8) => Ok(ShardCommand::KeyFence { epoch: head.get_u64_le(), at: time }),
            (KIND_TRIM, 16) => {
                let last = EntryFacts { index: head.get_u64_le(), arrived: time, record_count };
                Ok(ShardCommand::Trim { last, at: UnixMillis(head.get_u64_le()) })
            }
            (KIND_DELETE_RECORDS, _) => {
                let starts = StartOffsets::decode(&mut head).filter(|_| head.is_empty());
                Ok(ShardCommand::DeleteRecords {
                    starts: starts.ok_or(CommandError("malformed start offsets"))?,
                    at: time,
                })
            }
            (KIND_CUT, 40 | 44) => {
                let [index, at, from, records, bytes] = std::array::from_fn(|_| head.get_u64_le());
                let last = EntryFacts { index, arrived: time, record_count };
                let generation = head.try_get_u32_le().unwrap_or(0);
                Ok(ShardCommand::Tier {
                    change: TierChange::Cut { from, last, records, bytes, generation },
                    at: UnixMillis(at),
                })
            }
            (KIND_RELOCATE, 4) => {
                Ok(ShardCommand::Tier { change: TierChange::Relocate { generation: head.get_u32_le() }, at: time })
            }
            (KIND_HIDE | KIND_RECALL, 16) => {
                let last = EntryFacts { index: head.get_u64_le(), arrived: time, record_count };
                let change = match kind {
                    KIND_HIDE => TierChange::Hide { last },
                    _ => TierChange::Recall { last: (last.index > 0).then_some(last) },
                };
                Ok(ShardCommand::Tier { change, at: UnixMillis(head.get_u64_le()) })
            }
            (KIND_EXPIRE, 8) => {
                Ok(ShardCommand::Tier { change: TierChange::Expire { bytes: head.get_u64_le() }, at: time })
            }
            (KIND_CURSORS, _) => {
                let changes = cursor_changes(head, record_count).ok_or(CommandError("malformed cursors"))?;
                Ok(ShardCommand::Cursors { changes, at: time })
            }
            (KIND_QUEUES, _) => {
                let change = queue::codec::get_change(head).ok_or(CommandError("malformed queue change"))?;
                Ok(ShardCommand::Queues { change, at: time })
            }
            (KIND_AGREEMENT, _) => {
                let change = AgreementChange::decode(head).ok_or(CommandError("malformed agreement change"))?;
                Ok(ShardCommand::Agreement { change, at: time })
            }
            (KIND_RECONCILE, 8..) => {
                Ok(ShardCommand::Reconcile { after: head.get_u64_le(), state: Bytes::copy_from_slice(head), at: time })
            }
            _ => Err(CommandError("unknown kind or wrong length")),
        }
    }
}

const CURSORS: (FeatureLevel, &str) = (FeatureLevel::NAMED_PEERS, "consumer groups");

fn cursor_needs(change: &CursorChange) -> (FeatureLevel, &'static str) {
    match change {
        CursorChange::Set { cursor, .. } if cursor.note.destination != 0 => {
            (FeatureLevel::CURSOR_DESTINATIONS, "checkpoints with a destination")
        }
        CursorChange::Set { group: _, cursor } => {
            let Cursor { generation: _, token: _, owner: _, released: _, done: _, finished: _, note } = cursor;
            if *note == Note::default() { CURSORS } else { (FeatureLevel::JOBS, "checkpoints with metadata") }
        }
        CursorChange::Remove { group: _, generation: _ } => CURSORS,
        CursorChange::Commit { reader: _, partition: _, commit } if commit.leader_epoch.is_some() => {
            (FeatureLevel::COMMIT_EPOCHS, "leader epochs of commits")
        }
        CursorChange::Commits { reader: _, commits } if commits.iter().any(|(_, it)| it.leader_epoch.is_some()) => {
            (FeatureLevel::COMMIT_EPOCHS, "leader epochs of commits")
        }
        CursorChange::Commit { reader, partition: _, commit: _ } if reader.group.len() > NAME_BYTES_MAX => {
            (FeatureLevel::OWNERSHIP, "long group names")
        }
        CursorChange::Commit { reader: _, partition: _, commit: _ } => (FeatureLevel::MANAGED_JOBS, "topics"),
        CursorChange::Commits { reader: _, commits: _ } => (FeatureLevel::OWNERSHIP, "packed commits"),
        CursorChange::Count { reader: _, counts: _ } | CursorChange::DropCounts { reader: _ } => {
            (FeatureLevel::MANAGED_JOBS, "reader statistics")
        }
    }
}

fn cursor_changes(mut from: &[u8], count: u32) -> Option<Vec<CursorChange>> {
    let count = Some(count as usize).filter(|count| *count <= from.len() / codec::CHANGE_BYTES_MIN)?;
    let changes = (0..count).map(|_| codec::get(&mut from)).collect::<Option<Vec<_>>>()?;
    from.is_empty().then_some(changes)
}
