//! After a stream was first reported as encrypted, no new plain batch enters the log of any of its replicas. A committed
//! entry is checked only once, because [`committed`](super::committed) requires the same bytes on all replicas.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_catalog::EncryptionState;
use thalweg_shard::command::ShardCommand;
use thalweg_storage::LogEntry;
use thalweg_types::{BaseSummary, Envelope, GroupId, KeyVersion, StreamId, is_base, is_encrypted};

use super::admitted::command_of;
use super::{Replica, Seen};
use crate::world::World;

/// The streams that were reported as encrypted, and their shards.
#[derive(Default)]
pub struct Encrypted {
    revision: u64,
    streams: BTreeSet<StreamId>,
    shards: BTreeMap<GroupId, Shard>,
}

#[derive(Default)]
struct Shard {
    is_reported: bool,
    /// For each term, the highest index that any replica had before the report.
    earlier: BTreeMap<u64, u64>,
    /// The term and the key of the last committed batch.
    last_batch: Option<(u64, Option<KeyVersion>)>,
}

impl Shard {
    fn check(&self, world: &World, group: GroupId, entry: &LogEntry, state: &str) {
        let LogEntry { index, term, .. } = *entry;
        let is_earlier = self.earlier.range(term..).any(|(_, highest)| index <= *highest);
        if self.is_reported && !is_earlier && has_records(entry) && !is_encrypted(&entry.body) {
            world.violated("encrypted", format!("group {group}, index {index}, term {term}: a plain batch, {state}"));
        }
    }
}

impl Encrypted {
    /// Notes the logs and the reports. This must precede the calls of [`Self::applied`] in each step.
    pub(crate) fn note(&mut self, world: &World, seen: &[Seen<'_>]) {
        if world.plan.features.encryption.is_none() {
            return;
        }
        // The disks cover a node that has written an entry and ended within one step.
        for machine in &world.machines {
            machine.durable.lock().iter().for_each(|(group, durable)| self.note_last(*group, durable.last));
        }
        for (group, replica) in seen.iter().flat_map(|node| &node.groups) {
            self.note_last(*group, replica.log.last);
            self.check_uncommitted(world, *group, replica);
        }
        self.note_reports(world);
    }

    fn note_last(&mut self, group: GroupId, last: Option<(u64, u64)>) {
        let shard = self.shards.entry(group).or_default();
        if let Some((index, term)) = last.filter(|_| !shard.is_reported) {
            let highest = shard.earlier.entry(term).or_default();
            *highest = index.max(*highest);
        }
    }

    fn note_reports(&mut self, world: &World) {
        let Some(image) = world.newest_image().filter(|image| image.catalog.revision() > self.revision) else { return };
        self.revision = image.catalog.revision();
        for (stream, shard) in image.catalog.shards() {
            if stream.encryption_state() == EncryptionState::Encrypted && self.streams.insert(stream.id) {
                world.trace(format_args!("encryption: {} is reported as encrypted", stream.name));
            }
            self.shards.entry(shard.group).or_default().is_reported = self.streams.contains(&stream.id);
        }
    }

    /// A leader that is cut off learns neither of its successor nor of the key. It cannot commit what it appends, but the
    /// batch would reach its disk.
    fn check_uncommitted(&self, world: &World, group: GroupId, replica: &Replica) {
        let Some((last, _)) = replica.log.last.filter(|(last, _)| *last > replica.applied) else { return };
        for entry in replica.group.log().cached(last, last + 1, usize::MAX).unwrap_or_default() {
            self.shards[&group].check(world, group, &entry, "uncommitted");
        }
    }

    /// Checks an entry that no replica had applied before.
    pub(crate) fn applied(&mut self, world: &World, group: GroupId, entry: &LogEntry) {
        let Some(shard) = self.shards.get_mut(&group).filter(|_| has_records(entry)) else { return };
        shard.check(world, group, entry, "committed");
        let key = Envelope::of(&entry.body).ok().map(|envelope| envelope.key().version());
        if key.is_some() {
            world.cover(if is_base(&entry.body) { "encryption: base batch" } else { "encryption: record batch" });
        }
        let previous = shard.last_batch.replace((entry.term, key.clone()));
        if let Some((term, previous_key)) = previous.filter(|(_, previous_key)| *previous_key != key) {
            let change = if previous_key.is_some() { "key rotated" } else { "started after plain batches" };
            let when = if term == entry.term { "under one leader" } else { "across a failover" };
            world.cover(format!("encryption: {change} {when}"));
        }
    }
}

fn has_records(entry: &LogEntry) -> bool {
    match command_of(entry) {
        Some(command) if command.appended().is_some() => true,
        Some(ShardCommand::Base { .. }) => !BaseSummary::of(&entry.body).is_ok_and(|base| base.record_count == 0),
        _ => false,
    }
}
