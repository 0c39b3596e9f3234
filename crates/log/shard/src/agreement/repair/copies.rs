//! Appends the records again that a repair could not restore in their places.
//!
//! A copy is an ordinary append, by a producer that stands for the shard and with the original's index as its sequence. It
//! is offered to the shard first, and then to the descendants of each shard that is closed. A closed shard refuses only a
//! batch that it does not have.
//!
//! Holds: each copy is stored once, even if the leader changes or the stream is resharded before its end is recorded.

use std::collections::BTreeMap;

use futures::future::BoxFuture;
use thalweg_raft::CommittedEntry;
use thalweg_types::{BatchBuilder, HashRange, ProducerId, RecordBatch, RecordRef, ShardId, StreamName, TopicBatch};

use super::failed;
use crate::agreement::{AgreementChange, AgreementError};
use crate::host::ShardHost;
use crate::read::as_data;
use crate::replica::Replica;

/// The high bits of the producers of copies. The low bits are the group of the original.
const COPY_PRODUCER: u128 = 0x7265_7061_6972_6564 << 64;

/// Records for the leader of a shard.
#[derive(Clone, Debug)]
pub struct RecordCopy {
    /// The stream.
    pub stream: StreamName,
    /// The shard, which may be closed.
    pub shard: ShardId,
    /// The records.
    pub batch: RecordBatch,
    /// Their producer, whose sequences rise with gaps.
    pub producer: ProducerId,
    /// The number of the batch.
    pub sequence: u64,
}

/// The answer of that leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyOutcome {
    /// The shard has the batch, from this attempt or an earlier one.
    Stored,
    /// The shard is closed, and does not have it.
    ShardClosed,
}

/// Appends a copy wherever its shard is led, within a bounded time.
pub type AppendCopy = Box<dyn Fn(RecordCopy) -> BoxFuture<'static, Result<CopyOutcome, String>> + Send + Sync>;

impl ShardHost {
    /// Lets the repairs of this node append copies. Only the first call counts.
    pub fn append_copies_with(&self, append: AppendCopy) {
        let _ = self.host().node.repairs.append_copy.set(append);
    }
}

impl Replica {
    /// Appends the pending copies, in the order of their originals. The caller holds the turn.
    pub(in crate::agreement) async fn append_copies(&self) -> Result<(), AgreementError> {
        while let Some(index) = self.state().with(|state| state.agreement().copies.first().copied()) {
            if index >= self.extent().local_first() {
                let original = self.read_log(index, 1).await?.entries.into_iter().next();
                self.append_copy(original.ok_or_else(|| failed(format!("entry {index} is not in the log")))?).await?;
            }
            self.record(AgreementChange::Copied(index)).await?;
        }
        Ok(())
    }

    async fn append_copy(&self, CommittedEntry { index, payload, .. }: CommittedEntry) -> Result<(), AgreementError> {
        // A copy arrives now, so it would give expired records another retention period.
        let spec = self.spec();
        let hold_ms = spec.holds.iter().map(|hold| hold.hold_ms).max().unwrap_or(0);
        let expired_until = spec.deletable_until(self.node().steady_clock.now().map_err(failed)?).minus_ms(hold_ms);
        let kept_since = expired_until.max(spec.dropped_until.unwrap_or_default());
        let Some(entry) = as_data(index, payload).filter(|entry| entry.facts.arrived >= kept_since) else {
            return Ok(());
        };
        let plain = self.decrypt(entry).await.map_err(failed)?;
        let Ok(batch) = TopicBatch::parse(plain.batch.clone(), plain.facts.arrived) else {
            let batch = RecordBatch::parse(plain.batch).map_err(failed)?;
            return self.distribute(index, &Vec::from_iter(batch.refs())).await;
        };
        let starts = self.start_offsets();
        let kept =
            Vec::from_iter(batch.records().filter(|it| it.offset >= starts.get(it.partition)).map(|it| it.record));
        self.distribute(index, &kept).await
    }

    async fn distribute(&self, sequence: u64, records: &[RecordRef<'_>]) -> Result<(), AgreementError> {
        let spec = self.spec();
        let append = self.node().repairs.append_copy.get().ok_or_else(|| failed("the node is starting"))?;
        let producer = ProducerId(COPY_PRODUCER | u128::from(spec.group.0));
        // Children have higher ids than their parents, so a merged shard receives its records in one batch.
        let mut targets = vec![Some(spec.shard); records.len()];
        while let Some(shard) = targets.iter().flatten().min().copied() {
            let mut batch = BatchBuilder::with_capacity(0);
            let part = Vec::from_iter(records.iter().zip(&mut targets).filter(|(_, target)| **target == Some(shard)));
            part.iter().try_for_each(|(record, _)| batch.push_ref(**record, record.hash_key())).map_err(failed)?;
            let batch = batch.finish().expect("a record has this target");
            let copy = RecordCopy { stream: spec.stream.clone(), shard, batch, producer, sequence };
            let outcome = append(copy).await.map_err(|error| failed(format!("cannot append a copy: {error}")))?;
            let children = self.ranges_of_children(shard);
            for (record, target) in part {
                let child = children.iter().find(|(_, range)| range.contains(record.hash_key()));
                *target = match (outcome, child) {
                    (CopyOutcome::Stored, _) => None,
                    (CopyOutcome::ShardClosed, Some((child, _))) => Some(*child),
                    (CopyOutcome::ShardClosed, None) => return Err(failed(format!("{shard} has no children yet"))),
                };
            }
        }
        Ok(())
    }

    fn ranges_of_children(&self, parent: ShardId) -> BTreeMap<ShardId, HashRange> {
        let catalog = self.node().catalog();
        let stream = catalog.as_ref().and_then(|catalog| catalog.stream_by_id(self.spec().stream_id));
        stream.into_iter().flat_map(|stream| stream.children_of(parent)).map(|child| (child.id, child.range)).collect()
    }
}
