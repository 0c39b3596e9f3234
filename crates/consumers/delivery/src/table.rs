//! Brings the records of a plan into a table, behind [`Sink`].
//!
//! [`TableHistory`] says what the table must have already, and [`retry`] brings it the error output.
//!
//! Holds: refused records are in the error output before the table commits, because a repeated plan that the table has cannot
//! tell what was refused. Their object is named by their ids, so an attempt that refuses others replaces none.

pub(crate) mod retry;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use thalweg_catalog::{ConsumerGroup, Stream};
use thalweg_client::{ConsumedRecord, UserRecord};
use thalweg_consumer_groups::{HeldShard, MemberError, NodeMember};
use thalweg_sink::positions::{Doubt, LogPosition, Span};
use thalweg_sink::{Batch, ErrorOutput, Pending, Record, Refusal, Report, Sink, SinkError, compute};
use thalweg_types::{SequenceNumber, ShardId, UnixMillis};
use tokio::sync::Notify;

use crate::contents::Contents;
use crate::counts::Written;
use crate::definition::Definition;
use crate::epoch::TableHistory;
use crate::error::TargetError;
use crate::failed::{Cause, Failed};
use crate::naming::Naming;
use crate::record_id::{hash_of_ids, record_id};
use crate::retry::owners;
use crate::silence::Silence;
use crate::storage::{Existing, Object, Storage};
use crate::unfinished::Unfinished;

/// Most bytes of the reason for a refusal. It may quote a value.
const REASON_BYTES_MAX: usize = 400;

/// One attempt of a delivery to write to its table.
#[derive(Clone, Default)]
pub(crate) struct Attempt {
    delivery: String,
    writer: String,
    pass: u64,
    now: UnixMillis,
    random: u64,
}

/// The last record of each shard that this node has written into a table. Below feature level 6, the cursors do not tell
/// what the table must have soon after a change of the destination.
pub(crate) type Committed = Mutex<BTreeMap<ShardId, LogPosition>>;

/// What all commits and attempts of one plan have written to the error output.
#[derive(Default)]
pub(crate) struct Refused {
    /// The number of records in each call of [`ErrorOutput::keep`], by the hash of their ids.
    counts: BTreeMap<u64, u64>,
    reason: Option<String>,
}

/// A table with what an attempt needs.
pub(crate) struct Table<'a> {
    pub(crate) sink: &'a dyn Sink,
    pub(crate) errors: Option<&'a dyn Storage>,
    pub(crate) attempt: &'a Attempt,
    pub(crate) silence: &'a Silence,
    pub(crate) committed: &'a Committed,
    pub(crate) refused: &'a Unfinished<Refused>,
}

/// Where the records of a plan are in the stream. The members are those of [`Batch`].
pub(crate) struct Extent {
    destination: u64,
    epoch: u64,
    only_missing: bool,
    pass: u64,
    spans: BTreeMap<ShardId, Span>,
    shards: BTreeSet<ShardId>,
    retention_ms: u64,
}

/// The contents of a plan.
#[derive(Default)]
struct Rows {
    records: Arc<[Record]>,
    /// What the function or the mapping has changed, by id.
    originals: BTreeMap<String, Bytes>,
    /// The records that have failed before they came to the table.
    failed: Vec<Failed>,
}

/// The error output of one plan.
#[derive(Default)]
struct PlanErrors<'a> {
    rows: Rows,
    pass: u64,
    output: Option<(&'a dyn Storage, &'a Naming)>,
    name_marker: Option<Object>,
    refused: Mutex<Refused>,
    progress: Notify,
}

impl Attempt {
    pub(crate) fn new(group: &ConsumerGroup, definition: &Definition, now: UnixMillis, random: u64) -> Attempt {
        let delivery = group.job_name().unwrap_or_default().to_owned();
        Attempt { writer: definition.writer_of(group), pass: definition.history.pass(group), delivery, now, random }
    }

    fn name_marker(&self) -> Option<Object> {
        owners::name_marker(&self.delivery, &self.writer, self.pass)
    }
}

impl Extent {
    /// For held shards, each with the last record to write or with none. A shard that has delivered nothing yet stands on its
    /// parents: if the table has lost their records, the later ones of a key must wait.
    pub(crate) async fn of(
        member: &NodeMember,
        stream: &Stream,
        history: TableHistory,
        held: &BTreeMap<ShardId, HeldShard>,
        lasts: BTreeMap<ShardId, Option<SequenceNumber>>,
    ) -> Result<Extent, MemberError> {
        let group = member.group();
        let mut spans = BTreeMap::new();
        let mut cursors = Vec::new();
        let mut unbegun = Vec::new();
        for (shard, last) in lasts {
            let Some(held) = held.get(&shard).filter(|_| stream.visible_shard(shard).is_some()) else { continue };
            spans.extend(last.map(|last| (shard, history.span(&group, held.done, held.destination, last))));
            cursors.extend(held.done.map(|done| (done, held.destination)));
            unbegun.extend(held.done.is_none().then_some(shard));
        }
        cursors.extend(member.done_before(unbegun).await?);
        for (done, destination) in cursors {
            let span = history.span(&group, Some(done), destination, done);
            if span.after.is_some() {
                spans.entry(done.shard()).or_insert(span);
            }
        }
        let settled = history.settled(group.generation);
        Ok(Extent {
            destination: history.destination(),
            epoch: settled.epoch,
            only_missing: settled.only_missing,
            pass: history.pass(&group),
            spans,
            shards: stream.shards.iter().map(|shard| shard.id).collect(),
            retention_ms: stream.retention_ms(),
        })
    }
}

impl Table<'_> {
    /// Writes the records of a plan that the table lacks.
    pub(crate) async fn write(
        &self,
        mut extent: Extent,
        naming: &Naming,
        contents: Contents,
    ) -> Result<Written, TargetError> {
        let loan = contents.loan();
        let records = contents.records();
        let kept = contents.kept();
        let errors = PlanErrors {
            rows: Rows::of(contents),
            pass: extent.pass,
            output: self.errors.zip(Some(naming)),
            name_marker: self.attempt.name_marker(),
            refused: self.refused.take(naming).unwrap_or_default().into(),
            progress: Notify::new(),
        };
        for (shard, span) in &mut extent.spans {
            span.after = span.after.max(self.committed.lock().get(shard).copied().filter(|last| *last < span.last));
        }
        let lasts: Vec<_> = extent.spans.iter().map(|(shard, span)| (*shard, span.last)).collect();
        let destination = extent.destination;
        let sent = loan.during(self.send(extent, &errors)).await.unwrap_or_else(|recalled| Err(recalled.into()));
        let so_far = errors.refused.into_inner();
        let (refused, reason) = (so_far.counts.values().sum(), so_far.reason.clone());
        let Report { unmapped, .. } = sent.inspect_err(|_| self.refused.keep(naming, so_far))?;
        self.committed.lock().extend(lasts);
        Ok(Written { records, refused, reason, rows: kept.saturating_sub(refused), unmapped, destination })
    }

    /// Fails unless the table has the records before these spans. Returns the warnings about the table.
    pub(crate) async fn verify(&self, mut extent: Extent) -> Result<Vec<String>, TargetError> {
        self.committed.lock().retain(|shard, _| extent.shards.contains(shard));
        let committed = self.committed.lock().clone();
        for (shard, last) in committed {
            extent.spans.entry(shard).or_insert(Span { after: Some(last), last });
        }
        Ok(self.send(extent, &PlanErrors::default()).await?.warnings)
    }

    async fn send(
        &self,
        Extent { epoch, only_missing, pass, spans, shards, retention_ms, .. }: Extent,
        errors: &PlanErrors<'_>,
    ) -> Result<Report, TargetError> {
        let Attempt { writer, now, random, .. } = self.attempt.clone();
        let batch = Batch {
            writer,
            epoch,
            only_missing,
            pass,
            spans,
            shards: Arc::new(shards),
            expired_until: now.minus_ms(retention_ms),
            records: errors.rows.records.clone(),
            failed: errors.rows.failed.iter().map(|failed| failed.record.sequence_number).collect(),
            now,
            random,
        };
        let written = self.silence.watch_steps(self.sink.write(&batch, errors), &errors.progress).await;
        written.map_err(|error| self.with_remedy(error))
    }

    /// What the table lacks for such records.
    pub(crate) async fn check(&self, sample: Contents) -> Vec<String> {
        let Rows { records, failed, .. } = Rows::of(sample);
        let mut problems = self.sink.check(&records).await.unwrap_or_else(|error| vec![error.to_string()]);
        if let Some(Failed { message, .. }) = failed.first() {
            let sampled = failed.len() + records.len();
            problems.push(format!(
                "{} of {sampled} sampled records would be refused, the first because: {message}",
                failed.len()
            ));
        }
        problems
    }

    fn with_remedy(&self, error: SinkError) -> TargetError {
        let seek = format!("thalweg deliver seek {}", self.attempt.delivery);
        TargetError::Service(match error {
            SinkError::Failed(reason) => reason,
            SinkError::Waiting(reason) => return TargetError::NotYet(reason),
            SinkError::Behind(_) => format!(
                "{error}: deliver them again with `{seek} --to oldest --only-missing`. If the table was replaced by a \
                 complete copy, add --keep-positions"
            ),
            SinkError::Superseded => format!("{error}: set the resume position with `{seek} --to TIME`"),
            SinkError::Uncertain(_, Doubt::ArrivedLater) => format!(
                "{error}: records at or below the table's saved position arrived after that position was written. If \
                 the cluster was restored or rolled back, run `{seek} --to oldest --only-missing`"
            ),
            SinkError::Uncertain(_, Doubt::OtherHistory) => format!(
                "{error}: the table's saved position comes from another copy of the stream, or the clock was set \
                 back. Stop any other cluster that writes to the table, then set the resume position with \
                 `{seek} --to TIME`"
            ),
        })
    }
}

impl Rows {
    fn of(mut contents: Contents) -> Rows {
        let mut facts = contents.take_facts().into_iter();
        let record =
            |UserRecord { sequence_number, sub_sequence_number, arrived, partition_key, attributes, data, .. }| {
                let facts = facts.next().unwrap_or_default();
                Record { sequence_number, sub_sequence_number, arrived, partition_key, attributes, data, facts }
            };
        let records = contents.take_records().unwrap_or_default().into_iter().map(record).collect();
        Rows { records, originals: contents.take_originals(), failed: contents.into_failed() }
    }

    /// The refused records in their order and as they came, so that a retry passes them through the function once.
    fn refused(&self, refusals: Vec<Refusal>) -> Vec<Failed> {
        let reasons: BTreeMap<usize, String> =
            refusals.into_iter().map(|refusal| (refusal.index, refusal.reason)).collect();
        let failed = |(index, mut reason): (usize, String)| {
            let Record { sequence_number, sub_sequence_number, arrived, partition_key, attributes, data, .. } =
                self.records.get(index)?.clone();
            let shard = sequence_number.shard();
            let mut record = UserRecord::from(ConsumedRecord {
                shard,
                sequence_number,
                arrived,
                partition_key,
                explicit_hash_key: None,
                data,
            });
            record.sub_sequence_number = sub_sequence_number;
            record.attributes = attributes;
            if let Some(original) = self.originals.get(&record_id(&record)) {
                record.data = original.clone();
            }
            reason.truncate(reason.floor_char_boundary(REASON_BYTES_MAX));
            Some(Failed::new(record, Cause::Refused, reason))
        };
        reasons.into_iter().filter_map(failed).collect()
    }
}

#[tonic::async_trait]
impl ErrorOutput for PlanErrors<'_> {
    async fn keep(&self, pending: &Pending, refused: Vec<Refusal>) -> Result<(), SinkError> {
        let mut failed = self.rows.refused(refused);
        failed.extend(self.rows.failed.iter().filter(|failed| pending.has(failed.record.sequence_number)).cloned());
        let reason = failed.first().map(|first| first.message.clone());
        let Some(reason) = reason else { return Ok(()) };
        let (storage, plan) =
            self.output.ok_or_else(|| SinkError::Failed(TargetError::NoErrors(reason.clone()).to_string()))?;
        let mut naming = plan.clone();
        let pass = self.pass;
        let count = failed.len() as u64;
        let (hash, objects) = compute(move || {
            let hash = hash_of_ids(failed.iter().map(|failed| &failed.record));
            naming.number ^= hash;
            (hash, naming.errors(failed, Some(pass)))
        })
        .await;
        for object in self.name_marker.clone().into_iter().chain(objects) {
            let put = storage.put(object, Existing::Replace).await;
            put.map_err(|error| SinkError::Failed(format!("cannot write to the error output: {error}")))?;
        }
        let mut refused = self.refused.lock();
        refused.counts.insert(hash, count);
        refused.reason.get_or_insert(reason);
        Ok(())
    }

    fn progressed(&self) {
        self.progress.notify_one();
    }
}
