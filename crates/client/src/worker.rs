//! A member of a consumer group. The cluster chooses its shards and keeps its positions.
//!
//! ```text
//!   Worker::next ◄── queue ◄──┐
//!                             ├── task: one Work call, joined again at another node when it breaks
//!   Worker::done ──► queue ──►┘
//! ```
//! ```no_run
//! # async fn example(client: thalweg_client::Client) -> Result<(), Box<dyn std::error::Error>> {
//! use thalweg_client::{GroupStart, StreamName};
//!
//! let orders: StreamName = "orders".parse()?;
//! client.groups().create(&orders, "billing", GroupStart::TrimHorizon).await?;
//!
//! let mut worker = client.consumer(&orders).group("billing").member("host-7").start();
//! while let Some(batch) = worker.next().await {
//!     let batch = batch?;
//!     println!("{:?}", batch.records);
//!     worker.done(&batch);
//! }
//! # Ok(())
//! # }
//! ```
//! Holds: a record is delivered again until it is done. Records of a shard that the worker has lost, or is about to
//! lose, are not returned.

mod call;
mod control;
mod inbox;
mod leases;
mod pending;
mod retries;
mod run;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_proto::errors::WireError;
use thalweg_proto::v1::Join;
use thalweg_types::{Attributes, SequenceNumber, ShardId, StreamName};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::Instant;

pub use self::control::{Control, ShardChange, ShardEvent, WorkItem};
use self::inbox::Inbox;
use self::leases::Leases;
use self::pending::Batching;
pub use self::retries::{Retries, Unhandled};
pub use self::run::{GroupRecord, RunError};
use crate::client::Client;
use crate::shard::read::ConsumedRecord;
use crate::time_slice::TimeSlice;
use crate::user_record::UserRecord;

/// The longest time that a batch may wait for more records.
const WAIT_MAX: Duration = Duration::from_secs(24 * 3_600);

/// Builds a [`Worker`]. Made by [`ConsumerBuilder::group`](crate::ConsumerBuilder::group).
#[derive(Clone, Debug)]
pub struct WorkerBuilder {
    client: Client,
    stream: StreamName,
    /// Without a name until the worker starts, if the application gives none.
    join: Join,
    batching: Batching,
}

impl WorkerBuilder {
    pub(crate) fn new(client: Client, stream: StreamName, join: Join) -> WorkerBuilder {
        WorkerBuilder { client, stream, join, batching: Batching::NONE }
    }

    /// The worker's name, such as that of its host or pod. If it keeps the name when it restarts, it gets its shards
    /// back. Two workers must not have the same name. Default: a random one.
    #[must_use]
    pub fn member(mut self, name: impl Into<String>) -> Self {
        self.join.member = name.into();
        self.join.one_process = false;
        self
    }

    /// As [`member`](Self::member), for a name that ends with this process. If the process dies, its shards wait for it only
    /// a second. The default name is one of these.
    #[must_use]
    pub fn member_of_one_process(self, name: impl Into<String>) -> Self {
        let mut worker = self.member(name);
        worker.join.one_process = true;
        worker
    }

    /// Most shards that the worker gets; default: no limit.
    #[must_use]
    pub fn max_shards(mut self, shards: u32) -> Self {
        self.join.max_shards = shards;
        self
    }

    /// Most records of a batch; default: as many as arrive together, up to 1 MiB. When the worker leaves or loses a
    /// shard, others get the records that [`Worker::next`] has not returned. So small batches make a fast handover.
    #[must_use]
    pub fn max_records(mut self, records: usize) -> Self {
        self.batching.records_max = records.max(1);
        self
    }

    /// How long a batch waits for [`max_records`](Self::max_records), at most a day; default: not at all. The wait also ends
    /// when the shard ends or is revoked, at [`Control::stop`], and when `max_unacked_bytes` is exhausted.
    #[must_use]
    pub fn max_wait(mut self, wait: Duration) -> Self {
        self.batching.wait_max = wait.min(WAIT_MAX);
        self
    }

    /// Most bytes of records that the worker has got and not acknowledged; default: 8 MiB. It bounds the memory. A larger
    /// record comes alone.
    #[must_use]
    pub fn max_unacked_bytes(mut self, bytes: u64) -> Self {
        self.join.max_unacked_bytes = bytes;
        self
    }

    /// Joins the group. Errors come from [`Worker::next`]: also if no node answers within
    /// [`Options::request_timeout`](crate::Options::request_timeout). Later the worker waits for the cluster as long as
    /// it takes.
    pub fn start(mut self) -> Worker {
        let (answers, received) = mpsc::unbounded_channel();
        let inbox = Arc::new(Inbox::new(self.batching));
        let leases = Arc::<Mutex<Leases>>::default();
        if self.join.member.is_empty() {
            self.join.member = format!("worker-{:016x}", self.client.random().seed());
            self.join.one_process = true;
        }
        let (client, stream, group) = (self.client.clone(), self.stream, self.join.group.clone());
        let task = tokio::spawn(call::run(self.client, self.join, received, inbox.clone(), leases.clone()));
        Worker { client, stream, group, inbox, answers: Some(answers), leases, task, slice: TimeSlice::begin() }
    }
}

/// Names a lease of a shard, in one call of a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LeaseId {
    pub(crate) call: u64,
    pub(crate) lease: u64,
}

/// Consecutive records of one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupBatch {
    /// The lease with which the worker holds the shard.
    pub lease: LeaseId,
    /// The shard.
    pub shard: ShardId,
    /// For each partition key, no worker ever had a higher token before. A store that keeps the highest one can refuse
    /// the writes of a worker that has lost its shard without noticing.
    pub token: u64,
    /// The records; at least one. Those that the Kinesis Producer Library has packed into one record share its sequence
    /// number, see [`ConsumerBuilder::whole_records`](crate::ConsumerBuilder::whole_records).
    pub records: Vec<ConsumedRecord>,
    /// How far the last of them is behind the newest record of the shard.
    pub millis_behind_latest: u64,
    /// Of each record, its number in the one that it was packed in.
    pub(crate) sub_sequence_numbers: Vec<Option<u32>>,
    /// Of each record, its attributes. It ends with the last record that has any.
    pub(crate) attributes: Vec<Attributes>,
}

impl GroupBatch {
    /// The records with their headers, and with their sub-sequence numbers for [`Worker::done_up_to`].
    pub fn into_user_records(self) -> impl Iterator<Item = UserRecord> {
        let mut attributes = self.attributes.into_iter();
        self.records.into_iter().zip(self.sub_sequence_numbers).map(move |(record, sub_sequence_number)| UserRecord {
            sub_sequence_number,
            attributes: attributes.next().unwrap_or_default(),
            ..UserRecord::from(record)
        })
    }

    fn followed_by(mut self, next: GroupBatch) -> GroupBatch {
        if !next.attributes.is_empty() {
            self.attributes.resize(self.records.len(), Attributes::NONE);
            self.attributes.extend(next.attributes);
        }
        self.records.extend(next.records);
        self.sub_sequence_numbers.extend(next.sub_sequence_numbers);
        GroupBatch { millis_behind_latest: next.millis_behind_latest, ..self }
    }

    /// The same records in batches of at most `records_max`.
    fn divide(self, records_max: usize) -> VecDeque<GroupBatch> {
        if self.records.len() <= records_max {
            return VecDeque::from([self]);
        }
        let GroupBatch { lease, shard, token, records, millis_behind_latest, sub_sequence_numbers, attributes } = self;
        let mut attributes = attributes.into_iter();
        let (mut records, mut numbers) = (records.into_iter(), sub_sequence_numbers.into_iter());
        let mut batches = VecDeque::with_capacity(records.len().div_ceil(records_max));
        while records.len() > 0 {
            let records = records.by_ref().take(records_max).collect();
            let sub_sequence_numbers = numbers.by_ref().take(records_max).collect();
            let attributes = attributes.by_ref().take(records_max).collect();
            batches.push_back(GroupBatch {
                lease,
                shard,
                token,
                records,
                millis_behind_latest,
                sub_sequence_numbers,
                attributes,
            });
        }
        batches
    }

    fn end(&self) -> Option<RecordPlace> {
        let (record, sub_sequence_number) = (self.records.last()?, self.sub_sequence_numbers.last()?);
        Some(RecordPlace {
            sequence_number: record.sequence_number,
            sub_sequence_number: sub_sequence_number.unwrap_or_default(),
        })
    }
}

/// Where a record is in its shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordPlace {
    pub(crate) sequence_number: SequenceNumber,
    pub(crate) sub_sequence_number: u32,
}

impl RecordPlace {
    /// The sequence number of the record, or of the one that it was packed in.
    pub fn sequence_number(&self) -> SequenceNumber {
        self.sequence_number
    }
}

impl From<&UserRecord> for RecordPlace {
    fn from(record: &UserRecord) -> RecordPlace {
        let sub_sequence_number = record.sub_sequence_number.unwrap_or_default();
        RecordPlace { sequence_number: record.sequence_number, sub_sequence_number }
    }
}

impl From<SequenceNumber> for RecordPlace {
    /// Of several records that share the number, this is the first one.
    fn from(sequence_number: SequenceNumber) -> RecordPlace {
        RecordPlace { sequence_number, sub_sequence_number: 0 }
    }
}

/// Why a worker ended.
#[derive(Clone, Debug, thiserror::Error)]
pub enum WorkError {
    /// The cluster refuses the worker: the group does not exist, for example, or another worker has its name.
    #[error("{0}")]
    Refused(WireError),
}

/// What a worker tells the cluster.
struct Acknowledgement {
    lease: LeaseId,
    up_to: RecordPlace,
}

/// A member of a consumer group. Dropped, it leaves its shards to a successor of the same name for ten seconds, or for one
/// if the application gave it no name.
pub struct Worker {
    client: Client,
    stream: StreamName,
    group: String,
    inbox: Arc<Inbox>,
    answers: Option<mpsc::UnboundedSender<Acknowledgement>>,
    leases: Arc<Mutex<Leases>>,
    task: JoinHandle<()>,
    slice: TimeSlice,
}

impl Worker {
    /// The next batch; `None` after an error. A call may be dropped before it returns, and nothing is lost.
    pub async fn next(&mut self) -> Option<Result<GroupBatch, WorkError>> {
        loop {
            match self.next_item().await? {
                Ok(WorkItem::Batch(batch)) => return Some(Ok(batch)),
                Ok(WorkItem::Shard(_)) => {}
                Err(error) => return Some(Err(error)),
            }
        }
    }

    /// As [`Worker::next`], with the events of the shards. An application that collects records has to acknowledge them
    /// when their shard is revoked or has ended.
    pub async fn next_item(&mut self) -> Option<Result<WorkItem, WorkError>> {
        self.inbox.set_busy_since(None);
        self.slice.renew().await;
        let hand_out = |item: &WorkItem| match item {
            WorkItem::Batch(batch) => batch.end().is_some_and(|end| self.leases.lock().hand_out(batch.lease, end)),
            WorkItem::Shard(_) => true,
        };
        let item = self.inbox.next(hand_out).await;
        self.inbox.set_busy_since(Some(Instant::now()));
        item
    }

    /// A handle with which other tasks can watch, pause and stop the worker.
    pub fn control(&self) -> Control {
        Control(self.inbox.clone())
    }

    /// Notes that all records of a batch are handled, and those of all earlier batches of its shard.
    pub fn done(&self, batch: &GroupBatch) {
        if let Some(end) = batch.end() {
            self.done_up_to(batch.lease, end);
        }
    }

    /// Notes that a record and all before it in its shard are handled.
    ///
    /// Of records that were packed together, a sequence number only names the first. To note each of them, use
    /// [`GroupBatch::into_user_records`]; [`Worker::done`] notes all of a batch.
    pub fn done_up_to(&self, lease: LeaseId, up_to: impl Into<RecordPlace>) {
        let done = Acknowledgement { lease, up_to: up_to.into() };
        // The receiver is gone if the worker has ended.
        let _ = self.answers.as_ref().map(|answers| answers.send(done));
    }

    /// Whether the worker still has this lease. If not, the records of it that are not done are delivered again.
    pub fn holds(&self, lease: LeaseId) -> bool {
        self.leases.lock().holds(lease)
    }

    /// Leaves the group, so that other members get the shards at once. What is done is replicated before.
    pub async fn leave(mut self) {
        self.answers = None;
        let _ = (&mut self.task).await;
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        if self.answers.is_some() && !self.inbox.is_stopping() {
            self.inbox.note_stopped("it was dropped without leaving its group");
        }
        self.task.abort();
    }
}

impl std::fmt::Debug for Worker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Worker").finish_non_exhaustive()
    }
}
