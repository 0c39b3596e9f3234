//! The positions of Kafka's consumer groups in a shard, and how far they are behind.
//!
//! Such a group has no cursor, but an offset for each partition, and the last commit counts, also if it goes back. In a
//! partition without a commit, or with a negative one, it stands at its start, as other groups do.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_catalog::ConsumerGroup;
use thalweg_proto::v1::PartitionLag;
use thalweg_types::{BaseBounds, Partition, ReaderCounts, Tally, UnixMillis};

use super::read::Progress;
use super::seek::{TopicView, higher};
use crate::append::AppendError;
use crate::command::EntryFacts;
use crate::cursor::commits::{Commits, CommitsSize, CommitsTooLarge, commit_changes};
use crate::cursor::lag::{CursorStart, Lag};
use crate::cursor::{Commit, CursorChange, ReaderKey};
use crate::read::{ReadError, first_since};
use crate::replica::Replica;

/// Why commits were not saved.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CommitError {
    #[error(transparent)]
    TooLarge(#[from] CommitsTooLarge),
    #[error(transparent)]
    NotReplicated(#[from] AppendError),
    #[error("an offset cannot move back while this node does not know which node coordinates the groups")]
    UnverifiedRewind,
}

/// What a group has left to read in a shard.
#[derive(Clone, Debug, Default)]
pub(crate) struct Unread {
    pub(crate) lag: Lag,
    /// The share of each partition in it.
    pub(crate) partitions: Vec<PartitionLag>,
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
        stream.and_then(|stream| stream.groups.get(group)).is_some_and(|group| group.is_kafka)
    }

    pub(crate) fn commits(&self, reader: &ReaderKey) -> Commits {
        self.state().with(|state| state.cursors().commits(reader).cloned()).unwrap_or_default()
    }

    /// Replicates the commits that change anything. Clients repeat theirs every few seconds, also for idle partitions.
    pub(crate) async fn commit_offsets(
        &self,
        reader: &ReaderKey,
        mut commits: BTreeMap<Partition, Commit>,
        may_rewind: bool,
    ) -> Result<(), CommitError> {
        let _turn = self.cursor_keeper().claims.lock().await;
        // A commit whose outcome was unknown is applied after this, or lost.
        self.read_barrier().await.map_err(|error| AppendError::Unavailable { reason: error.to_string() })?;
        let known = self.commits(reader);
        commits.retain(|partition, commit| known.get(*partition) != Some(&*commit));
        if !may_rewind && commits.iter().any(|(partition, commit)| commit.position() < known.position(*partition)) {
            return Err(CommitError::UnverifiedRewind);
        }
        let size = known.size_with(&commits);
        let mut changes = if size.bytes() > known.size().bytes() { self.make_room(reader, size)? } else { Vec::new() };
        self.count_done(reader, known, &commits).await;
        changes.extend(commit_changes(reader, commits, self.node().feature_level()));
        Ok(self.replicate(changes).await?)
    }

    /// Checks that the commits of a group may grow to `size`, and returns the changes that drop those of deleted groups.
    pub(crate) fn make_room(
        &self,
        reader: &ReaderKey,
        size: CommitsSize,
    ) -> Result<Vec<CursorChange>, CommitsTooLarge> {
        let gone = BTreeSet::from_iter(self.gone_readers().into_iter().filter(|gone| gone != reader));
        let stays = |other: &ReaderKey| other != reader && !gone.contains(other);
        size.check(self.state().with(|state| state.cursors().commits_size(stays)), self.node().feature_level())?;
        Ok(gone.into_iter().map(|reader| CursorChange::DropCounts { reader }).collect())
    }

    /// Counts the records between two commits as done. This also shows that a client reads which is no member.
    ///
    /// It consumes `known`, because applying a commit has to copy commits that are still shared.
    async fn count_done(&self, reader: &ReaderKey, known: Commits, new: &BTreeMap<Partition, Commit>) {
        let Ok(view) = self.topic().await else { return };
        let passed = |(partition, commit): (&Partition, &Commit)| {
            let end = view.ends[view.place((*partition).into()).ok()?].offset;
            Some(view.records_between(*partition, known.position(*partition)?, commit.position()?.min(end)))
        };
        if let records @ 1.. = new.iter().filter_map(passed).sum() {
            let more = ReaderCounts { done: Tally::new(records, self.node().clock.now()), ..ReaderCounts::default() };
            self.change_counts(reader, |counts| counts.add(&more));
        }
    }

    /// What a group of Kafka has not read. It does not wait for storage that hangs.
    pub(crate) async fn unread(&self, reader: &ReaderKey, start: CursorStart) -> Result<Unread, ReadError> {
        // Kafka's clients cannot read the shards that were closed before the stream became a topic.
        if self.spec().topic.is_none() {
            return Ok(Unread::default());
        }
        self.with_topic(move |view| async move {
            let commits = view.effective_commits(reader).await;
            self.glance(!view.extent.cold().is_empty(), view.unread(&commits, start)).await
        })
        .await
    }

    /// How many records up to this batch a group of Kafka has not read.
    pub(crate) async fn unread_until(&self, group: &ConsumerGroup, last: EntryFacts) -> Result<u64, ReadError> {
        if self.spec().topic.is_none() {
            return Ok(0);
        }
        let (view, shard) = (self.topic().await?, self.spec().shard);
        let start = CursorStart { after: group.starts_after(shard), since: group.unread_since() };
        let commits = view.effective_commits(&ReaderKey::of(group, shard)).await;
        let positions = view.positions(&commits, start).await?;
        if view.between(&positions, view.end_offsets()) == 0 {
            return Ok(0);
        }
        let retained = higher(positions, &view.offsets_at(0).await?);
        Ok(view.between(&retained, view.offsets_at(last.index + 1).await?))
    }
}

impl TopicView<'_> {
    pub(crate) fn end_offsets(&self) -> Vec<u64> {
        self.ends.iter().map(|end| end.offset).collect()
    }

    /// No record that was appended to this shard has a lower offset.
    pub(super) fn first_own_offset(&self, partition: Partition) -> u64 {
        self.shard.inherited_offset(partition).max(self.shard.offset_floor(partition))
    }

    /// How many records all partitions have between two offsets of each.
    fn between(&self, from: &[u64], to: Vec<u64>) -> u64 {
        let ranges = self.shard.own.clone().zip(from).zip(to);
        ranges.map(|((partition, from), to)| self.records_between(partition, *from, to)).sum()
    }

    /// The same for one partition. Offsets of the parents, and those below the floor, have no record here, except in
    /// a base. The count for a base is an upper bound.
    fn records_between(&self, partition: Partition, from: u64, to: u64) -> u64 {
        let first = self.first_own_offset(partition).max(from);
        match self.base() {
            Some(base) => base.records_between(partition, from, to) + to.saturating_sub(first.max(base.end(partition))),
            None => to.saturating_sub(first),
        }
    }

    /// For each group of Kafka that has any, the records after its commits that are below the starts of a new base.
    pub(crate) fn unread_below(&self, bounds: &BTreeMap<Partition, BaseBounds>) -> Vec<(ReaderKey, u64)> {
        let readers = self
            .replica
            .state()
            .with(|state| Vec::from_iter(state.cursors().all_commits().map(|(reader, _)| reader.clone())));
        let counted = readers.into_iter().map(|reader| {
            let commits = self.replica.commits(&reader);
            let lost = self.shard.own.clone().zip(&self.starts).filter_map(|(partition, start)| {
                Some(self.records_between(
                    partition,
                    commits.position(partition)?.max(*start),
                    bounds.get(&partition)?.start,
                ))
            });
            (reader, lost.sum::<u64>())
        });
        counted.filter(|(_, records)| *records > 0).collect()
    }

    /// For each partition, the offset from which records count as lag here. A parent counts its own records while it exists.
    fn lag_starts(&self) -> Vec<u64> {
        let spec = self.replica.spec();
        let catalog = self.replica.node().catalog().filter(|_| self.has_base());
        let has_parent =
            catalog.as_ref().and_then(|catalog| catalog.stream_by_id(spec.stream_id)).is_some_and(|stream| {
                let shard = stream.shards.get(spec.shard);
                shard.is_some_and(|shard| shard.parents.iter().any(|parent| stream.shards.get(*parent).is_some()))
            });
        let inherited = |partition| if has_parent { self.shard.inherited_offset(partition) } else { 0 };
        higher(self.shard.own.clone().map(inherited).collect(), &self.starts)
    }

    /// The offset of the next record that a group reads in each partition. Deleted records are neither lag nor a loss.
    async fn positions(&self, commits: &Commits, start: CursorStart) -> Result<Vec<u64>, ReadError> {
        let committed = |partition| commits.position(partition);
        if let Some(all) = self.shard.own.clone().map(committed).collect() {
            return Ok(higher(all, &self.lag_starts()));
        }
        let index = match (start.after, start.since) {
            (Some(after), _) => after.raft_index() + 1,
            (None, Some(since)) => first_since(self.replica, since).await?,
            (None, None) => 0,
        };
        let since = start.after.map(|after| UnixMillis(after.record_secs() * 1_000)).or(start.since);
        let base = self.base().filter(|_| start.after.is_none() || self.is_compacted_at(index));
        // Lag is measured every few seconds, so the base is not searched: one unread survivor makes the partition count in full.
        let begins_in_base =
            |partition| base.and_then(|base| base.position(partition)).is_some_and(|it| Some(it.arrived) >= since);
        let in_log = self.offsets_at(index.max(self.extent.horizon())).await?;
        let positions = self.shard.own.clone().zip(in_log).map(|(partition, in_log)| {
            committed(partition).unwrap_or(if begins_in_base(partition) { 0 } else { in_log })
        });
        Ok(higher(positions.collect(), &self.lag_starts()))
    }

    /// About how many bytes these many unread records have, if the oldest is in the batch at `index`.
    async fn unread_bytes(&self, records: u64, index: u64) -> Result<u64, ReadError> {
        let base = self.base().map(|base| &base.closed.base).filter(|base| base.indexes.binary_search(&index).is_ok());
        let (index, base_records, base_bytes) =
            base.map_or((index, 0, 0), |base| (self.extent.horizon(), base.records(), base.bytes));
        let all_records = base_records + self.between(&self.stored_offsets_at(index).await?, self.end_offsets());
        let all_bytes = base_bytes + self.replica.bytes_after(index - 1).await;
        Ok((u128::from(all_bytes) * u128::from(records) / u128::from(all_records.max(1))) as u64)
    }

    async fn unread(&self, commits: &Commits, start: CursorStart) -> Result<Unread, ReadError> {
        let mut positions = self.positions(commits, start).await?;
        let (mut oldest, has_lost) = self.oldest(&positions).await?;
        if has_lost {
            positions = higher(positions, &self.offsets_at(0).await?);
            (oldest, _) = self.oldest(&positions).await?;
        }
        let lag_of = |((partition, position), end): ((Partition, u64), u64)| PartitionLag {
            partition: partition.into(),
            committed_offset: commits.position(partition),
            end_offset: end,
            records_behind: oldest.map_or(0, |_| self.records_between(partition, position, end)),
        };
        let partitions = Vec::from_iter(self.shard.own.clone().zip(positions).zip(self.end_offsets()).map(lag_of));
        let Some(oldest) = oldest else { return Ok(Unread { partitions, has_lost, ..Unread::default() }) };
        let records: u64 = partitions.iter().map(|partition| partition.records_behind).sum();
        let bytes = self.unread_bytes(records, oldest.index).await?;
        let lag = Lag { records, bytes, oldest: Some(oldest.arrived), ..Lag::default() };
        Ok(Unread { lag, partitions, index: Some(oldest.index), has_lost })
    }

    /// The oldest batch with a record at or after these offsets, and whether such records have expired. Lag and trims
    /// depend on this, so it also succeeds if the batch cannot be decrypted.
    pub(super) async fn oldest(&self, positions: &[u64]) -> Result<(Option<EntryFacts>, bool), ReadError> {
        let wanted = |offset: &u64| Progress { offset: *offset, bytes_left: 1, ..Progress::default() };
        let mut progress = Vec::from_iter(positions.iter().map(wanted));
        let oldest = match self.read(&mut progress, &Vec::from_iter(0..positions.len()), 1).await {
            Err(ReadError::Key { batch, .. }) => {
                // The records of a base batch are older than the batch.
                let base = self.base().map(|base| &base.closed.base).filter(|base| base.indexes.contains(&batch.index));
                Some(EntryFacts { arrived: base.and_then(|base| base.oldest).unwrap_or(batch.arrived), ..batch })
            }
            batches => batches?.first().map(|entry| entry.facts),
        };
        Ok((oldest, progress.iter().any(|progress| progress.is_expired)))
    }
}
