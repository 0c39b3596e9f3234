//! Hands the records of a worker to a handler, several at a time. [`Lanes`] decides the order and the retries.
//!
//! Holds: a dead letter is durable before the position passes its record.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::pin::pin;
use std::time::Duration;

use futures::future::Either;
use futures::stream::FuturesUnordered;
use futures::{StreamExt, TryFutureExt};
use thalweg_lanes::{Answer, GivenUp, Incoming, Lanes, Task, Work};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_types::{Clock, SystemClock};
use tokio::time::Instant;

use super::{GroupBatch, LeaseId, RecordPlace, Retries, Unhandled, WorkError, WorkItem, Worker};
use crate::dead_letters::{DeadLetter, DeadLetters, is_permanent};
use crate::user_record::UserRecord;

/// The longest sleep. A handler may ask for a pause that no clock can count.
const SLEEP_MAX: Duration = Duration::from_secs(3_600);

/// A record that a [`Worker`] hands to its handler.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupRecord {
    /// The record.
    pub record: UserRecord,
    /// See [`GroupBatch::token`].
    pub token: u64,
    /// How far the last record of its batch is behind the newest one of the shard.
    pub millis_behind_latest: u64,
}

/// Why [`Worker::run`] has ended before it was stopped.
#[derive(Clone, Debug, thiserror::Error)]
pub enum RunError<E> {
    /// The cluster refuses the worker.
    #[error(transparent)]
    Work(WorkError),
    /// The handler has failed. Its record is delivered again.
    #[error("{0}")]
    Handler(E),
}

impl Worker {
    /// Calls `handle` for each record, for `at_once` records at a time. Those of one partition key are handled one after
    /// the other, in order. A record is done when its handler has returned `Ok`.
    ///
    /// When `stop` resolves, the worker finishes the records that it has begun and those before them in their shards, and
    /// leaves the group. Without a reason to
    /// stop, give [`std::future::pending`]. After an error of a handler it does the same, and returns the error.
    pub async fn run<E, F: Future<Output = Result<(), E>>>(
        self,
        at_once: usize,
        stop: impl Future<Output = ()>,
        handle: impl Fn(GroupRecord) -> F,
    ) -> Result<(), RunError<E>> {
        let handle = move |record| handle(record).map_err(Unhandled::Failed);
        Run::new(self, Retries::at_most(0), |_| String::new()).run(at_once, stop, handle).await
    }

    /// As [`Worker::run`], with retries and dead letters. While a record waits for its next attempt, the later records of
    /// its key wait too, and other keys go on. Attempts are counted in this worker: the next one begins at zero.
    pub async fn run_with<E: Display, F: Future<Output = Result<(), Unhandled<E>>>>(
        self,
        retries: Retries,
        at_once: usize,
        stop: impl Future<Output = ()>,
        handle: impl Fn(GroupRecord) -> F,
    ) -> Result<(), RunError<E>> {
        if let Some(problem) = retries.problem(&self.stream) {
            self.inbox.note_stopped(problem);
            self.leave().await;
            return Err(RunError::Work(WorkError::Refused(WireError::new(Reason::InvalidArgument, problem))));
        }
        Run::new(self, retries, E::to_string).run(at_once, stop, handle).await
    }
}

/// How a task has ended.
enum Ended<E> {
    Handled(Result<(), Unhandled<E>>),
    Written(Result<(), WireError>),
}

/// A worker with the records that it has not finished, in a lane for each partition key.
struct Run<E> {
    worker: Worker,
    lanes: Lanes<String, LeaseId, RecordPlace, GroupRecord>,
    letters: Option<DeadLetters>,
    began: Instant,
    /// Makes the reason for a dead letter.
    describe: fn(&E) -> String,
    /// The first error that ends the run.
    error: Option<RunError<E>>,
}

impl<E> Run<E> {
    fn new(worker: Worker, retries: Retries, describe: fn(&E) -> String) -> Run<E> {
        let letters = retries.dead_letters.map(|stream| worker.client.dead_letters(&stream));
        Run { worker, lanes: Lanes::new(retries.rules), letters, began: Instant::now(), describe, error: None }
    }

    async fn run<F: Future<Output = Result<(), Unhandled<E>>>>(
        mut self,
        at_once: usize,
        stop: impl Future<Output = ()>,
        handle: impl Fn(GroupRecord) -> F,
    ) -> Result<(), RunError<E>> {
        let (mut running, mut stop, mut is_stopping) = (FuturesUnordered::new(), pin!(stop), false);
        // When each running task started, by its number.
        let mut started_at = BTreeMap::new();
        loop {
            self.worker.slice.renew().await;
            let is_paused = !is_stopping && self.worker.inbox.is_paused();
            while self.error.is_none()
                && !is_paused
                && running.len() < at_once.max(1)
                && let Some(Task { lane, work, .. }) = self.start()
            {
                let ended = match work {
                    Work::Handle(mut records) => Either::Left(handle(records.swap_remove(0))),
                    Work::GiveUp(records) => Either::Right(self.write(records)),
                };
                let number = started_at.last_key_value().map_or(0_u64, |(last, _)| last + 1);
                started_at.insert(number, Instant::now());
                running.push(async move {
                    match ended {
                        Either::Left(handled) => (number, lane, Ended::Handled(handled.await)),
                        Either::Right(written) => (number, lane, Ended::Written(written.await)),
                    }
                });
            }
            self.worker.inbox.set_busy_since(started_at.values().next().copied());
            is_stopping |= self.error.is_some();
            if is_stopping && running.is_empty() {
                break;
            }
            let due_at = self.lanes.due_at().filter(|_| !is_stopping && !is_paused && running.len() < at_once.max(1));
            let pause = due_at.map(|at| at.saturating_sub(self.began.elapsed()).min(SLEEP_MAX));
            tokio::select! {
                Some((number, lane, ended)) = running.next() => {
                    started_at.remove(&number);
                    self.finish(&lane, ended);
                }
                next = self.worker.inbox.next(|_| true), if !is_stopping => match next {
                    Some(Ok(WorkItem::Batch(batch))) => self.add(batch),
                    Some(Ok(WorkItem::Shard(_))) => {}
                    Some(Err(error)) => self.error = Some(RunError::Work(error)),
                    None => is_stopping = true,
                },
                () = tokio::time::sleep(pause.unwrap_or_default()), if pause.is_some() => {}
                () = self.worker.inbox.until_resumed(), if is_paused => {}
                () = &mut stop, if !is_stopping => is_stopping = true,
            }
            if is_stopping {
                // Of each shard, the records before the last one that was begun are still handled.
                self.worker.leases.lock().revoke_all();
            }
        }
        self.note_error();
        self.worker.leave().await;
        self.error.map_or(Ok(()), Err)
    }

    fn note_error(&self) {
        match &self.error {
            Some(RunError::Work(error)) => self.worker.inbox.note_stopped(error),
            Some(RunError::Handler(error)) => self.worker.inbox.note_stopped(match (self.describe)(error) {
                text if text.is_empty() => "its handler has failed".to_owned(),
                text => format!("its handler has failed: {text}"),
            }),
            None => {}
        }
    }

    fn add(&mut self, batch: GroupBatch) {
        let (source, token, millis_behind_latest) = (batch.lease, batch.token, batch.millis_behind_latest);
        let (now, time) = (self.began.elapsed(), SystemClock.now());
        for record in batch.into_user_records() {
            let (lane, position, bytes) = (
                record.partition_key.clone(),
                RecordPlace::from(&record),
                record.data.len() + record.attributes.counted_bytes(),
            );
            let age = Duration::from_millis(time.0.saturating_sub(record.arrived.0));
            let record = GroupRecord { record, token, millis_behind_latest };
            self.lanes.add(Incoming { lane, source, position, bytes, age, record }, now);
        }
    }

    /// The next task, which has one record. Records that other workers get are left out.
    fn start(&mut self) -> Option<Task<String, LeaseId, GroupRecord>> {
        loop {
            let task = self.lanes.start(self.began.elapsed())?;
            let record = match &task.work {
                Work::Handle(records) => &records[0].record,
                Work::GiveUp(records) => &records[0].record.record,
            };
            if self.worker.leases.lock().hand_out(task.source, record.into()) {
                return Some(task);
            }
            self.lanes.abandon(&task.lane);
        }
    }

    fn write(&self, records: Vec<GivenUp<GroupRecord>>) -> impl Future<Output = Result<(), WireError>> + use<E> {
        let Worker { stream, group, .. } = &self.worker;
        let letter = |given_up: GivenUp<GroupRecord>| DeadLetter::new(stream, group, given_up.map(|held| held.record));
        let (letters, to) = (records.into_iter().map(letter).collect(), self.letters.clone());
        async move { to.expect("without dead letters, the run ends before it gives a record up").write(letters).await }
    }

    fn finish(&mut self, lane: &String, ended: Ended<E>) {
        let later = |pause| Answer::Later { reason: String::new(), pause };
        let (answer, failure) = match ended {
            Ended::Handled(Ok(())) | Ended::Written(Ok(())) => (Answer::Done, None),
            Ended::Handled(Err(Unhandled::Later(pause))) => (later(pause), None),
            Ended::Handled(Err(Unhandled::Failed(error))) => (Answer::Failed((self.describe)(&error)), Some(error)),
            Ended::Handled(Err(Unhandled::Refused(error))) => (Answer::Refused((self.describe)(&error)), Some(error)),
            Ended::Written(Err(error)) => {
                tracing::warn!(%error, "cannot write a dead letter");
                if is_permanent(&error) {
                    self.error.get_or_insert(RunError::Work(WorkError::Refused(error)));
                }
                (later(Duration::ZERO), None)
            }
        };
        if failure.is_some() {
            self.worker.inbox.stats.lock().failures += 1;
        }
        let finished = self.lanes.finish(lane, answer, self.began.elapsed());
        if let Some((lease, place)) = finished.position {
            self.worker.done_up_to(lease, place);
        }
        if let Some(error) = failure.filter(|_| finished.gives_up && self.letters.is_none()) {
            self.error.get_or_insert(RunError::Handler(error));
        }
    }
}
