//! Loads the compacted records of a topic's shard, its *base*, into a table before the delivery follows the shard's log.
//!
//! Compacted records have no sequence numbers. They are numbered as if they ended the batch at the base's cut:
//!
//! ```text
//!   records up to the cut  <  the parts of the base  <  the end of the base  <  the uncompacted tail
//! ```
//! The table's position then lets a node that takes over skip what is loaded, and keeps a stale node from writing old values.
//! If compaction replaces the base, the load starts again with higher numbers.
//!
//! Holds: if a shard has a base, its cursor is set only when the table contains all of it, and no log record is delivered
//! before that.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use thalweg_catalog::Stream;
use thalweg_client::{Client, ConsumedRecord, HashRange, Position, ReadOptions, UserRecord};
use thalweg_consumer_groups::MemberError;
use thalweg_proto::convert::to_shard_ref;
use thalweg_proto::v1::{ListStartOffsetsRequest, ReadResponse, ShardBase};
use thalweg_sink::positions::Offset;
use thalweg_sink::{Coverage, compute};
use thalweg_types::limits::BATCH_RECORDS_MAX;
use thalweg_types::{BaseSummary, SequenceNumber, ShardId, TopicBatch, TopicRecord, UnixMillis, is_base};

use crate::commit::{Committer, Held};
use crate::contents::Contents;
use crate::definition::{Definition, Parsed};
use crate::error::{CommitError, TargetError};
use crate::note::{ObjectPlan, Part};
use crate::target::Target;

/// A base batch is divided into parts, each with one sequence number, so that a transaction can end within the batch.
const PARTS_PER_BATCH: u32 = 15;
/// The places of the first part and of the end of a base in the batch at the cut.
const FIRST_PLACE: u32 = 1 << 19;
const END_PLACE: u32 = BATCH_RECORDS_MAX as u32;
/// The bits of an [`Offset`] that contain the place.
const PLACE_MASK: u64 = (1 << 20) - 1;
const SAMPLE_RECORDS_MAX: usize = 100;
const PAGE_BYTES: u32 = 1024 * 1024;
const TRANSACTION_BYTES: u64 = 8 * 1024 * 1024;
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// How far this node has loaded the base of a shard. It may be lost at any time.
#[derive(Default)]
pub(crate) struct LoadProgress {
    cut_index: u64,
    /// The version of the delivery's settings, which may name another table.
    version: u64,
    next_index: u64,
}

/// The result of one step of a load.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LoadStep {
    /// The shard has not been compacted, so its log has all records.
    NoBase,
    Advanced,
    /// The replica that responded has another base than the leader.
    Delayed,
}

/// The load of one shard.
pub(crate) struct Load<'a> {
    pub(crate) committer: Committer<'a>,
    pub(crate) parsed: &'a Parsed,
    pub(crate) target: Target,
    pub(crate) held: &'a Held,
    pub(crate) shard: ShardId,
}

/// Whether a record of a compacted topic has received this number in a load.
pub(crate) fn is_loaded(number: SequenceNumber) -> bool {
    number.record() >= FIRST_PLACE
}

/// The passes that have loaded a whole base of a shard, each with the offset below which that base replaces all records.
pub(crate) fn complete_loads(coverage: &Coverage) -> impl Iterator<Item = (u64, Offset)> {
    coverage.0.iter().filter_map(|&[pass, first, last]| {
        let cut = first & !PLACE_MASK;
        let start = cut + u64::from(FIRST_PLACE);
        (first >= start && last >= cut + u64::from(END_PLACE)).then_some((pass, Offset(start)))
    })
}

/// Adds the first compacted records of a shard to the sample of a preview.
pub(crate) async fn sample(
    client: &Client,
    stream: &Stream,
    shard: ShardId,
    contents: Contents,
) -> Result<Contents, CommitError> {
    let Some(base) = read(client, stream, shard, Position::Latest).await?.base else { return Ok(contents) };
    let page = read(client, stream, shard, Position::Index(base.cut_index + 1)).await?;
    let first = page.batches.into_iter().find(|it| it.index < base.closing_index && is_base(&it.batch));
    let number =
        SequenceNumber::new(stream.created_at, shard, base.cut_index, FIRST_PLACE, UnixMillis(base.cut_arrived_ms));
    let adding = compute(move || {
        let Some(Ok(batch)) = first.map(|stored| TopicBatch::parse(stored.batch, UnixMillis(0))) else {
            return contents;
        };
        with_part(contents, batch.records().take(SAMPLE_RECORDS_MAX).map(|record| user_record(number, record)))
    });
    Ok(adding.await.decoded().await?)
}

async fn read(
    client: &Client,
    stream: &Stream,
    shard: ShardId,
    position: Position,
) -> Result<ReadResponse, CommitError> {
    let options = ReadOptions { incarnation: Some(stream.id), max_bytes: PAGE_BYTES, ..ReadOptions::default() };
    Ok(client.backups().read_decrypted(&stream.name, shard, position, options).await?)
}

fn place(batch: u32, part: u32) -> u32 {
    FIRST_PLACE + batch * PARTS_PER_BATCH + part
}

impl Load<'_> {
    /// Writes the compacted records of the next page of the log, and sets the cursor after the last one.
    pub(crate) async fn step(&self, progress: &mut LoadProgress) -> Result<LoadStep, CommitError> {
        // The leader confirms a read at this position.
        let Some(base) = self.read(Position::Latest).await?.base else { return self.begin_empty_child().await };
        let version = self.committer.newest.0;
        if (progress.cut_index, progress.version) != (base.cut_index, version) {
            *progress = LoadProgress { cut_index: base.cut_index, version, next_index: base.cut_index + 1 };
        }
        let loan = self.committer.memory.borrow(2 * PAGE_BYTES as usize).await;
        let empty = || self.target.contents(self.parsed).within(loan.clone());
        if progress.next_index > base.closing_index {
            return self.set_cursor(self.number(&base, END_PLACE)).await;
        }
        let page = self.read(Position::Index(progress.next_index)).await?;
        if page.base.is_none_or(|read| read.cut_index != base.cut_index) || page.next_index <= progress.next_index {
            return Ok(LoadStep::Delayed);
        }
        let starts = self.start_offsets().await?;
        let damaged = |error| TargetError::Service(format!("cannot read a compacted batch of {}: {error}", self.shard));
        for stored in page.batches.into_iter().filter(|it| it.index < base.closing_index && is_base(&it.batch)) {
            let summary = BaseSummary::of(&stored.batch).map_err(damaged)?;
            let batch = compute(move || TopicBatch::parse(stored.batch, UnixMillis(0))).await.map_err(damaged)?;
            let part_records = summary.record_count.div_ceil(PARTS_PER_BATCH) as usize;
            let mut contents = empty();
            for part in 0..PARTS_PER_BATCH {
                let number = self.number(&base, place(summary.number, part));
                let batch = batch.clone();
                let starts = starts.clone();
                let adding = compute(move || {
                    let records = batch.records().skip(part as usize * part_records).take(part_records);
                    let retained = records.filter(|it| starts.get(&u32::from(it.partition)) <= Some(&it.offset));
                    with_part(contents, retained.map(|record| user_record(number, record)))
                });
                contents = adding.await.decoded().await?;
                if contents.is_full(TRANSACTION_BYTES) || part + 1 == PARTS_PER_BATCH {
                    self.write(number, std::mem::replace(&mut contents, empty())).await?;
                }
            }
            progress.next_index = stored.index + 1;
        }
        progress.next_index = page.next_index;
        Ok(LoadStep::Advanced)
    }

    /// A child's first base contains the keys of its parents, which the delivery has finished. Unless a record sets the
    /// cursor before that base exists, the delivery would write all those rows again.
    async fn begin_empty_child(&self) -> Result<LoadStep, CommitError> {
        let shard = self.committer.stream.visible_shard(self.shard);
        let Some(child) = shard.filter(|shard| shard.is_open() && !shard.parents.is_empty()) else {
            return Ok(LoadStep::NoBase);
        };
        match self.read(Position::TrimHorizon).await? {
            ReadResponse { base: Some(_), .. } => Ok(LoadStep::Delayed),
            page if !page.batches.is_empty() => Ok(LoadStep::NoBase),
            // Positions sort by time first, and this one must precede every record whatever the clocks show.
            _ => self.set_cursor(SequenceNumber::new(child.created_at, self.shard, 0, 0, UnixMillis(0))).await,
        }
    }

    async fn set_cursor(&self, done: SequenceNumber) -> Result<LoadStep, CommitError> {
        let plan = self.write(done, self.target.contents(self.parsed)).await?;
        self.committer.move_past(self.held, &plan, Default::default(), None).await?;
        Ok(LoadStep::Advanced)
    }

    fn number(&self, base: &ShardBase, place: u32) -> SequenceNumber {
        let created = self.committer.stream.shards.get(self.shard).map(|shard| shard.created_at).unwrap_or_default();
        SequenceNumber::new(created, self.shard, base.cut_index, place, UnixMillis(base.cut_arrived_ms))
    }

    async fn read(&self, position: Position) -> Result<ReadResponse, CommitError> {
        read(self.committer.client, self.committer.stream, self.shard, position).await
    }

    /// The records below these offsets were deleted, although the base still contains them.
    async fn start_offsets(&self) -> Result<BTreeMap<u32, u64>, MemberError> {
        let Committer { client, stream, .. } = self.committer;
        let request = ListStartOffsetsRequest { shard: Some(to_shard_ref(stream.id, self.shard)) };
        let starts = client.partitions(&stream.name, CALL_TIMEOUT).start_offsets(request).await;
        Ok(starts.map_err(MemberError::Shard)?.into_iter().map(|start| (start.partition, start.offset)).collect())
    }

    /// Moves the table's position to `last`. The plan is not saved, because the base determines its records.
    async fn write(&self, last: SequenceNumber, contents: Contents) -> Result<ObjectPlan, CommitError> {
        let Committer { member, newest: (version, definition), .. } = self.committer;
        let plan = ObjectPlan {
            id: u64::from(self.shard.0) << 32 | u64::from(last.record()),
            delivery: member.job_name(),
            version,
            definition: Definition::clone(definition),
            time: contents.oldest().unwrap_or_default().0,
            records: contents.records(),
            memory_bytes: contents.memory_bytes(),
            parts: vec![Part::new(self.shard, last, false)],
            schemas: None,
        };
        let written = self.committer.put(self.held, &plan, self.parsed, contents, &self.target).await?;
        member.count(self.shard, &self.held[&self.shard], |now| written.into_counts(now));
        Ok(plan)
    }
}

/// Adds records that share a sequence number. They are numbered after unpacking, so that each has an id of its own.
fn with_part(mut contents: Contents, records: impl Iterator<Item = UserRecord>) -> Contents {
    let mut unpacked = contents.for_function();
    unpacked.add(records, &HashRange::FULL, None);
    for (nth, mut record) in (0..).zip(contents.take_for_function(unpacked)) {
        record.sub_sequence_number = Some(nth);
        contents.add_one(record);
    }
    contents
}

fn user_record(sequence_number: SequenceNumber, TopicRecord { arrived, record, .. }: TopicRecord<'_>) -> UserRecord {
    let mut user_record = UserRecord::from(ConsumedRecord {
        shard: sequence_number.shard(),
        sequence_number,
        arrived,
        partition_key: record.partition_key.to_owned(),
        explicit_hash_key: record.explicit_hash_key,
        data: Bytes::copy_from_slice(record.data),
    });
    user_record.attributes = record.attributes.to_owned();
    user_record
}

#[cfg(test)]
mod tests {
    use thalweg_types::limits::BASE_BATCHES_MAX;

    use super::*;

    #[test]
    fn only_a_range_from_a_base_to_its_end_is_a_complete_load() {
        let at =
            |index, place| Offset::from(SequenceNumber::new(UnixMillis(0), ShardId(0), index, place, UnixMillis(0))).0;
        let start = at(7, FIRST_PLACE);
        let coverage = Coverage(vec![[1, at(1, 0), at(9, 0)], [2, start, start + 1], [3, start + 2, at(7, END_PLACE)]]);
        assert_eq!(Vec::from_iter(complete_loads(&coverage)), [(3, Offset(start))]);
    }

    #[test]
    fn the_parts_of_the_largest_base_precede_its_end() {
        assert!(place(0, PARTS_PER_BATCH - 1) < place(1, 0));
        assert!(place(BASE_BATCHES_MAX as u32, 0) < END_PLACE);
    }
}
