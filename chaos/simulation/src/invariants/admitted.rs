//! A leader admits only valid commands into a shard's log: no append after the seal, no batch twice, no
//! arrival time below an earlier one, and no placement older than an earlier one. Applying would drop
//! such an entry, but its writer would have received a success.

use std::collections::BTreeMap;

use thalweg_shard::command::{Numbering, ProducerTag, ShardCommand};
use thalweg_storage::LogEntry;
use thalweg_types::{GroupId, ProducerId, UnixMillis};

use crate::world::World;

/// The first byte of an entry's head if the entry contains a command, as `thalweg_raft` writes it.
const KIND_COMMAND: u8 = 1;

/// State of each shard according to its committed entries.
#[derive(Default)]
pub struct Admitted(BTreeMap<GroupId, Shard>);

#[derive(Default)]
struct Shard {
    next: u64,
    arrived: UnixMillis,
    sealed: bool,
    trimmed: bool,
    placement: u64,
    /// For each producer its last batch and the log index of that batch.
    producers: BTreeMap<ProducerId, (u64, u64)>,
}

/// The command in an entry of a shard's log, if it has one.
pub(super) fn command_of(entry: &LogEntry) -> Option<ShardCommand> {
    ShardCommand::decode(entry.head.strip_prefix(&[KIND_COMMAND])?).ok()
}

impl Admitted {
    /// Checks an entry that no replica had applied before.
    pub(crate) fn applied(&mut self, world: &World, group: GroupId, entry: &LogEntry) {
        let shard = self.0.entry(group).or_default();
        if entry.index != shard.next {
            // Entries were trimmed before they could be checked, so their effect is unknown.
            *shard = Shard { trimmed: true, ..Shard::default() };
        }
        shard.next = entry.index + 1;
        let Some(command) = command_of(entry) else { return };
        if let ShardCommand::Trim { last, .. } = command {
            super::trims::trimmed(world, group, last);
        }
        if let ShardCommand::Reconcile { .. } = command {
            world.cover("replicas reconciled");
        }
        if let Some(wrong) = shard.take(entry.index, &command) {
            world.violated("admitted", format!("group {group}, index {}: {wrong}: {command:?}", entry.index));
        }
    }
}

impl Shard {
    /// Applies one producer batch. Returns what is wrong with it, if anything.
    fn append(&mut self, index: u64, arrived: UnixMillis, tag: Option<ProducerTag>) -> Option<String> {
        if self.sealed {
            return Some("an append after the seal".to_owned());
        }
        let before = self.arrived;
        self.arrived = before.max(arrived);
        if arrived < before {
            return Some(format!("the arrival falls below {before:?}"));
        }
        let tag = tag?;
        let (last, _) = self.producers.insert(tag.producer, (tag.sequence, index))?;
        let follows = tag.sequence == last + 1 || ((self.trimmed || tag.is_rising()) && tag.sequence > last);
        (!follows).then(|| format!("the producer's last batch was {last}"))
    }

    /// Whether replicas reject this batch because Raft has refused its predecessor, or a trim has removed it. The leader
    /// may learn that only after its proposal, and then proposes the batch again.
    fn lacks_predecessor(&self, tag: ProducerTag) -> bool {
        let last = self.producers.get(&tag.producer).map(|(sequence, _)| *sequence);
        matches!(tag.numbering, Numbering::After { previous } if last < Some(previous))
    }

    /// Applies the command to this state. Returns what is wrong with it, if anything.
    fn take(&mut self, index: u64, command: &ShardCommand) -> Option<String> {
        match *command {
            ShardCommand::Append { arrived, tag, .. } => {
                self.append(index, arrived, tag.filter(|tag| !self.lacks_predecessor(*tag)))
            }
            ShardCommand::AppendMerged { arrived, ref batches }
                if batches.as_slice().iter().any(|batch| self.lacks_predecessor(batch.tag())) =>
            {
                self.append(index, arrived, None)
            }
            ShardCommand::AppendMerged { arrived, ref batches } => {
                batches.as_slice().iter().find_map(|batch| self.append(index, arrived, Some(batch.tag())))
            }
            ShardCommand::AppendCalls { arrived, producer, sequence, .. } => {
                self.append(index, arrived, Some(ProducerTag::consecutive(producer, sequence)))
            }
            ShardCommand::Attempts { .. } => None,
            // Conditions are checked when an entry is applied, so the log may contain any write.
            ShardCommand::Tables { .. } => None,
            ShardCommand::Seal { .. } => {
                self.sealed = true;
                None
            }
            ShardCommand::Place { placement, .. } => {
                let before = self.placement;
                self.placement = before.max(placement);
                (placement < before).then(|| format!("placement {before} came before"))
            }
            // An acknowledgement of an earlier owner may come late. Applying it changes nothing.
            ShardCommand::Cursors { .. } => None,
            // So may a turn of a queue.
            ShardCommand::Queues { .. } => None,
            // So may the cut of an earlier leader. The shard remembers the producers of tiered records.
            ShardCommand::Tier { .. } => None,
            // So may a base batch. The shard also remembers the producers of compacted records.
            ShardCommand::Base { .. } => None,
            // Start offsets only rise, in whatever order they come.
            ShardCommand::DeleteRecords { .. } => None,
            // So do key epochs.
            ShardCommand::KeyFence { .. } => None,
            // An open shard keeps the last sequence of an expired producer.
            ShardCommand::ExpireProducers { .. } => None,
            // The invariant `alarms` checks what these leave in the state.
            ShardCommand::Agreement { .. } | ShardCommand::Reconcile { .. } => None,
            ShardCommand::Trim { last, .. } => {
                // A shard forgets a producer when it has none of its records left. The producer may then start again.
                self.producers.retain(|_, (_, index)| *index > last.index);
                None
            }
        }
    }
}
