//! The positions of Kafka's consumer groups in a shard, and how far they are behind.
//!
//! Such a group has no cursor, but an offset for each partition, and the last commit counts, also if it goes back. In a
//! partition without a commit it stands at its start, as other groups do.

use std::collections::BTreeMap;

use thalweg_catalog::ConsumerGroup;
use thalweg_types::{Partition, ReaderCounts, Tally};

use super::read::Progress;
use super::seek::TopicView;
use crate::append::AppendError;
use crate::command::EntryFacts;
use crate::cursor::lag::{CursorStart, Lag};
use crate::cursor::{Commit, CursorChange, ReaderKey};
use crate::read::{ReadError, first_since};
use crate::replica::Replica;

/// Most bytes of the texts of all commits in a shard. They are part of each checkpoint.
pub(crate) const METADATA_BYTES_PER_SHARD_MAX: usize = 1024 * 1024;

/// What a group has left to read in a shard.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Unread {
    pub(crate) lag: Lag,
    /// The index of the oldest batch.
    pub(crate) index: Option<u64>,
    /// Whether records have expired that follow a commit.
    pub(crate) has_lost: bool,
}

impl Replica {
    /// Whether the group of this name is one of Kafka's clients.
    pub(crate) fn is_kafka_group(&self, group: &str) -> bool {
        let (spec, catalog) = (self.spec(), self.node().catalog());
        let stream = catalog.as_ref().and_then(|catalog| catalog.stream_by_id(spec.stream_id));
        spec.topic.is_some() && stream.and_then(|stream| stream.groups.get(group)).is_some_and(|group| group.is_kafka)
    }

    pub(crate) fn commits(&self, reader: &ReaderKey) -> BTreeMap<Partition, Commit> {
        self.state().with(|state| state.cursors().commits(reader).cloned()).unwrap_or_default()
    }

    /// Replicates the commits that change anything. Clients repeat theirs every few seconds, also for idle partitions.
    pub(crate) async fn commit_offsets(
        &self,
        reader: &ReaderKey,
        commits: Vec<(Partition, Commit)>,
    ) -> Result<(), AppendError> {
        let _turn = self.cursor_keeper().claims.lock().await;
        // A commit whose outcome was unknown is applied after this, or lost.
        self.read_barrier().await.map_err(|error| AppendError::Unavailable { reason: error.to_string() })?;
        let known = self.commits(reader);
        self.count_done(reader, &known, &commits).await;
        let gone = if known.is_empty() { self.gone_readers() } else { Vec::new() };
        let new = commits.into_iter().filter(|(partition, commit)| known.get(partition) != Some(commit));
        let new = new.map(|(partition, commit)| CursorChange::Commit { reader: reader.clone(), partition, commit });
        self.replicate(gone.into_iter().map(|reader| CursorChange::DropCounts { reader }).chain(new).collect()).await
    }

    /// Counts the records between two commits as done. This also shows that a client reads which is no member.
    async fn count_done(&self, reader: &ReaderKey, known: &BTreeMap<Partition, Commit>, new: &[(Partition, Commit)]) {
        let Ok(view) = self.topic().await else { return };
        let passed = |(partition, commit): &(Partition, Commit)| {
            let end = view.ends[view.place((*partition).into()).ok()?].offset;
            Some(view.records_between(*partition, known.get(partition)?.offset, commit.offset.min(end)))
        };
        if let records @ 1.. = new.iter().filter_map(passed).sum() {
            let more = ReaderCounts { done: Tally::new(records, self.node().clock.now()), ..ReaderCounts::default() };
            self.change_counts(reader, |counts| counts.add(&more));
        }
    }

    /// What a group of Kafka has not read. It does not wait for storage that hangs.
    pub(crate) async fn unread(&self, reader: &ReaderKey, start: CursorStart) -> Result<Unread, ReadError> {
        let view = self.topic().await?;
        self.glance(!view.extent.cold().is_empty(), async { view.unread(view.positions(reader, start).await?).await })
            .await
    }

    /// How many records up to this batch a group of Kafka has not read.
    pub(crate) async fn unread_until(&self, group: &ConsumerGroup, last: EntryFacts) -> Result<u64, ReadError> {
        let (view, shard) = (self.topic().await?, self.spec().shard);
        let start = CursorStart { after: group.starts_after(shard), since: group.since };
        let positions = view.positions(&ReaderKey::of(group, shard), start).await?;
        if view.between(&positions, view.end_offsets()) == 0 {
            return Ok(0);
        }
        let retained = higher(positions, view.offsets_at(0).await?);
        Ok(view.between(&retained, view.offsets_at(last.index + 1).await?))
    }
}

fn higher(offsets: Vec<u64>, others: Vec<u64>) -> Vec<u64> {
    offsets.into_iter().zip(others).map(|(offset, other)| offset.max(other)).collect()
}

impl TopicView<'_> {
    pub(crate) fn end_offsets(&self) -> Vec<u64> {
        self.ends.iter().map(|end| end.offset).collect()
    }

    /// How many records all partitions have between two offsets of each.
    fn between(&self, from: &[u64], to: Vec<u64>) -> u64 {
        let ranges = self.shard.own.clone().zip(from).zip(to);
        ranges.map(|((partition, from), to)| self.records_between(partition, *from, to)).sum()
    }

    /// The same for one partition. Offsets of the parents, and those below the floor, have no record here.
    fn records_between(&self, partition: Partition, from: u64, to: u64) -> u64 {
        to.saturating_sub(self.shard.inherited_offset(partition).max(self.shard.offset_floor(partition)).max(from))
    }

    /// The next offset of a group in each partition.
    async fn positions(&self, reader: &ReaderKey, start: CursorStart) -> Result<Vec<u64>, ReadError> {
        let commits = self.replica.commits(reader);
        let committed = |partition| commits.get(&partition).map(|commit| commit.offset);
        if let Some(all) = self.shard.own.clone().map(committed).collect() {
            return Ok(all);
        }
        let index = match (start.after, start.since) {
            (Some(after), _) => after.raft_index() + 1,
            (None, Some(since)) => first_since(self.replica, since).await?,
            (None, None) => 0,
        };
        let starts = self.shard.own.clone().zip(self.offsets_at(index).await?);
        Ok(starts.map(|(partition, start)| committed(partition).unwrap_or(start)).collect())
    }

    async fn unread(&self, mut positions: Vec<u64>) -> Result<Unread, ReadError> {
        let (mut oldest, has_lost) = self.oldest(&positions).await?;
        if has_lost {
            positions = higher(positions, self.offsets_at(0).await?);
            (oldest, _) = self.oldest(&positions).await?;
        }
        let Some(oldest) = oldest else { return Ok(Unread { has_lost, ..Unread::default() }) };
        let records = self.between(&positions, self.end_offsets());
        let all_records = self.between(&self.offsets_at(oldest.index).await?, self.end_offsets()).max(1);
        let bytes = u128::from(self.replica.bytes_after(oldest.index - 1).await) * u128::from(records)
            / u128::from(all_records);
        let lag = Lag { records, bytes: bytes as u64, oldest: Some(oldest.arrived), ..Lag::default() };
        Ok(Unread { lag, index: Some(oldest.index), has_lost })
    }

    /// The oldest batch with a record at or after these offsets, and whether such records have expired.
    async fn oldest(&self, positions: &[u64]) -> Result<(Option<EntryFacts>, bool), ReadError> {
        let wanted = |offset: &u64| Progress { offset: *offset, bytes_left: 1, ..Progress::default() };
        let mut progress = Vec::from_iter(positions.iter().map(wanted));
        let batches = self.read(&mut progress, &Vec::from_iter(0..positions.len()), 1).await?;
        Ok((batches.first().map(|entry| entry.facts), progress.iter().any(|progress| progress.is_expired)))
    }
}
