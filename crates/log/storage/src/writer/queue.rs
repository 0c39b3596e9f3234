//! The writer's queue.
//!
//! Holds: first in, first out; a closed queue accepts nothing more.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use thalweg_wal::WalRecord;
use tokio::sync::Notify;

use super::pace::{PaceMeter, WritePace};
use crate::group::GroupMemory;
use crate::{Done, Driver, LogEntry, StorageError};

/// One job of the writer.
pub(crate) enum Job {
    /// Writes new entries. With `sync` false the caller does not wait for a sync.
    Append { group: Arc<GroupMemory>, entries: Vec<LogEntry>, append_id: u64, sync: bool },
    /// Writes entries again, each with the id of its append, so that the segment of the first copy is freed.
    Relog { group: Arc<GroupMemory>, entries: Vec<(LogEntry, u64)> },
    /// Writes a vote, truncation, trim or destruction.
    Control(WalRecord),
    /// Writes nothing. The answer waits for those before it.
    Answer(Result<(), StorageError>),
}

impl Job {
    pub(crate) fn byte_count(&self) -> u64 {
        match self {
            Job::Append { entries, .. } => entries.iter().map(|entry| entry.byte_count() as u64).sum(),
            Job::Relog { entries, .. } => entries.iter().map(|(entry, _)| entry.byte_count() as u64).sum(),
            Job::Control(record) => record.head.len() as u64,
            Job::Answer(_) => 0,
        }
    }

    pub(crate) fn record_count(&self) -> usize {
        match self {
            Job::Append { entries, .. } => entries.len(),
            Job::Relog { entries, .. } => entries.len(),
            Job::Control(_) => 1,
            Job::Answer(_) => 0,
        }
    }

    /// Whether `done` may run only after a sync.
    pub(crate) fn needs_sync(&self) -> bool {
        match self {
            Job::Append { sync, .. } => *sync,
            Job::Relog { .. } | Job::Control(_) => true,
            Job::Answer(_) => false,
        }
    }
}

/// A job and the callback that gets its result.
pub(crate) struct QueuedJob {
    pub(crate) job: Job,
    pub(crate) done: Done,
}

impl QueuedJob {
    /// Splits off the first `records` records. Only the rest answers the caller. Only an append is ever
    /// split.
    pub(crate) fn split(self, records: usize) -> (Option<QueuedJob>, QueuedJob) {
        match self.job {
            Job::Append { group, mut entries, append_id, sync } if records > 0 => {
                let rest = entries.split_off(records);
                let first = Job::Append { group: group.clone(), entries, append_id, sync };
                let rest = Job::Append { group, entries: rest, append_id, sync };
                (Some(QueuedJob { job: first, done: Box::new(|_| {}) }), QueuedJob { job: rest, done: self.done })
            }
            job => (None, QueuedJob { job, done: self.done }),
        }
    }
}

/// Jobs with their place in the batch, by which they are answered in order.
pub(crate) type NumberedJobs = Vec<(usize, QueuedJob)>;
/// The same with their results.
pub(crate) type AnsweredJobs = Vec<(usize, QueuedJob, Result<(), StorageError>)>;

/// Jobs between write and sync.
pub(crate) struct WrittenBatch {
    /// Written, or without anything to write.
    pub(crate) written: NumberedJobs,
    /// Refused before any part of them was written.
    pub(crate) refused: AnsweredJobs,
}

#[derive(Default)]
pub(crate) struct Queue {
    inner: Mutex<Inner>,
    filled: Condvar,
    /// Notified like `filled`, for a writer that is a task.
    task: Option<Notify>,
}

#[derive(Default)]
struct Inner {
    jobs: VecDeque<QueuedJob>,
    bytes: u64,
    closed: bool,
    pace: PaceMeter,
}

impl Queue {
    /// A queue whose writer is a thread, or with `Driver::Manual` a task of the owner.
    pub(crate) fn new(driver: Driver) -> Queue {
        Queue { task: (driver == Driver::Manual).then(Notify::new), ..Queue::default() }
    }

    /// Queues a job. A closed queue returns it.
    pub(crate) fn push(&self, job: Job, done: Done) -> Result<(), QueuedJob> {
        let mut inner = self.inner.lock();
        let job = QueuedJob { job, done };
        if inner.closed {
            return Err(job);
        }
        inner.bytes += job.job.byte_count();
        inner.jobs.push_back(job);
        inner.pace.on_job();
        self.filled.notify_one();
        if let Some(task) = &self.task {
            task.notify_one();
        }
        Ok(())
    }

    /// Puts jobs that were taken and could not be done back to the front.
    pub(crate) fn put_back(&self, jobs: impl DoubleEndedIterator<Item = QueuedJob>) {
        let mut inner = self.inner.lock();
        for job in jobs.rev() {
            inner.bytes += job.job.byte_count();
            inner.jobs.push_front(job);
        }
        if let Some(task) = &self.task {
            task.notify_one();
        }
    }

    /// Waits until a job is queued. Never returns with [`Driver::Threads`], where the writer's thread waits in
    /// [`take`](Self::take).
    pub(crate) async fn filled(&self) {
        match &self.task {
            Some(task) => {
                while self.inner.lock().jobs.is_empty() {
                    task.notified().await;
                }
            }
            None => std::future::pending().await,
        }
    }

    /// Takes jobs up to the limits, but at least one if there is one. Waits up to `wait` for the first.
    pub(crate) fn take(&self, bytes_max: u64, records_max: usize, wait: Duration) -> Vec<QueuedJob> {
        let mut inner = self.inner.lock();
        if inner.jobs.is_empty() && !inner.closed && !wait.is_zero() {
            self.filled.wait_for(&mut inner, wait);
        }
        let (mut bytes, mut records, mut taken) = (0, 0, Vec::new());
        while let Some(next) = inner.jobs.front() {
            bytes += next.job.byte_count();
            records += next.job.record_count();
            if !taken.is_empty() && (bytes > bytes_max || records > records_max) {
                break;
            }
            taken.extend(inner.jobs.pop_front());
        }
        inner.bytes -= taken.iter().map(|taken: &QueuedJob| taken.job.byte_count()).sum::<u64>();
        taken
    }

    /// Called when the jobs that were taken last are answered.
    pub(crate) fn note_batch_done(&self) {
        let inner = &mut *self.inner.lock();
        inner.pace.on_batch_done(!inner.jobs.is_empty());
    }

    pub(crate) fn take_pace(&self) -> WritePace {
        self.inner.lock().pace.take()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.inner.lock().jobs.is_empty()
    }

    /// Payload bytes in the queue.
    pub(crate) fn bytes(&self) -> u64 {
        self.inner.lock().bytes
    }

    /// Accepts no more jobs. Those in the queue stay.
    pub(crate) fn close(&self) {
        self.inner.lock().closed = true;
        self.filled.notify_all();
    }

    /// Drops all jobs with their callbacks.
    pub(crate) fn clear(&self) {
        let jobs = std::mem::take(&mut self.inner.lock().jobs);
        drop(jobs);
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.inner.lock().closed
    }
}
