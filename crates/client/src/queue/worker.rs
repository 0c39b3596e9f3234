//! Hands the records of a queue to a handler, several at a time.
//!
//! ```text
//!   receive, as many as can begin ──► handlers ──► acknowledgements, joined into calls
//!                                        └── held: extended after each third of the visibility
//! ```
//! Holds: a record is held from its receive until the cluster has answered its acknowledgement or rejection. A
//! record that comes `alone` is handled while the worker holds no other.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::WorkRecord;
use thalweg_types::ShardId;
use tokio::time::Instant;

use super::time_limit::within;
use super::{Queue, RECORDS_MAX, ReceiptFailure, Received, ReceivedRecord, Rejection};
use crate::dead_letters::is_permanent;
use crate::internal::KeyProblem;
use crate::time_slice::TimeSlice;
use crate::transport::retry::CallError;
use crate::user_record::UserRecord;
use crate::worker::{Unhandled, WorkError};

const WAIT: Duration = Duration::from_secs(9);
/// The pause after a call that has failed.
const PAUSE: Duration = Duration::from_millis(250);
/// How long a worker that stops waits for the answers to its last acknowledgements.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(10);
/// The shortest time between two extensions.
const EXTEND_PAUSE_MIN: Duration = Duration::from_millis(100);
/// Most calls with acknowledgements at a time. One that waits for a shard's new leader must not hold up the others.
const ACKS_AT_ONCE: usize = 4;
/// Characters of a reason that are sent. The cluster keeps fewer.
const REASON_CHARS_MAX: usize = 256;

/// A record that [`Queue::run`] hands to its handler.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueRecord {
    /// The record.
    pub record: UserRecord,
    /// 1 for the first delivery.
    pub receive_count: u32,
}

impl QueueRecord {
    /// The records of one delivery: one, or those that are packed in it.
    pub fn all_of(received: &ReceivedRecord) -> Result<Vec<QueueRecord>, WireError> {
        let convert = |record: &WorkRecord| {
            let record = UserRecord::from_wire(ShardId(received.shard), record.clone())?;
            Ok(QueueRecord { record, receive_count: received.receive_count })
        };
        received.records.iter().map(convert).collect()
    }
}

impl Queue {
    /// Calls `handle` for each record, for `at_once` records at a time and in no order. A record stays hidden while its
    /// handler runs, and is done when that has returned `Ok`. After an error, a panic or the [time limit](Queue::time_limit)
    /// it comes again, or becomes a dead letter.
    ///
    /// When `stop` resolves, the worker finishes the records that it has begun. It ends by itself only if the cluster
    /// refuses it for good, or if no node answers its first call.
    pub async fn run<E: Display, F: Future<Output = Result<(), Unhandled<E>>>>(
        &self,
        at_once: usize,
        stop: impl Future<Output = ()>,
        handle: impl Fn(QueueRecord) -> F,
    ) -> Result<(), WorkError> {
        if self.dead_letters {
            let text = "a worker cannot process dead letters: restore them to the queue, or receive them individually";
            return Err(WorkError::Refused(WireError::new(Reason::InvalidArgument, text)));
        }
        let (mut run, mut running, mut stop) = (Run::new(self), FuturesUnordered::new(), pin!(stop));
        let (mut receiving, mut is_stopping) = (None::<BoxFuture<'_, _>>, false);
        let at_once = at_once.max(1);
        let shared = &self.control.0;
        shared.note_started();
        let mut slice = TimeSlice::begin();
        while !is_stopping || !running.is_empty() {
            slice.renew().await;
            let is_paused = shared.is_paused();
            if is_paused {
                run.give_back();
            }
            running.extend(run.due().into_iter().map(|record| handle_all(record, &handle, run.time_limit)));
            if !is_stopping && !is_paused && receiving.is_none() && running.len() < at_once && run.wants_more(at_once) {
                receiving = Some(self.receive_or_pause((at_once - running.len()).min(RECORDS_MAX)).boxed());
            }
            run.send_acks();
            let extend_at = run.extend_at;
            tokio::select! {
                biased;
                () = &mut stop, if !is_stopping => is_stopping = true,
                () = shared.until_stopping(), if !is_stopping => is_stopping = true,
                () = shared.until_resumed(), if is_paused => {}
                Some(answer) = run.calls.next() => run.answered(answer),
                () = tokio::time::sleep_until(extend_at.unwrap_or_else(Instant::now)), if extend_at.is_some() => {
                    run.extend();
                }
                // After the calls, so that handlers which never wait do not keep the other jobs from being extended.
                Some((receipt, rejection)) = running.next() => {
                    run.finish(receipt, rejection);
                    while !slice.is_over() && let Some(Some((receipt, rejection))) = running.next().now_or_never() {
                        run.finish(receipt, rejection);
                    }
                }
                Some(received) = async { Some(receiving.as_mut()?.await) } => {
                    receiving = None;
                    run.hold(received);
                }
            }
            is_stopping |= run.error.is_some();
            if is_stopping {
                // The node gives back what it has taken for a call that has ended.
                receiving = None;
                run.give_back();
            }
        }
        let _ = tokio::time::timeout(FLUSH_TIMEOUT, run.flush()).await;
        shared.stats.lock().nodes.clear();
        if let Some(error) = &run.error {
            shared.note_stopped(error);
        }
        run.error.map_or(Ok(()), |error| Err(WorkError::Refused(error)))
    }

    fn count(&self, received: &Result<Received, CallError>) {
        let mut stats = self.control.0.stats.lock();
        stats.nodes.clear();
        match received {
            Ok(received) => {
                let problem = Some(received.problem.clone()).filter(|problem| !problem.is_empty());
                if problem.is_some() && problem != stats.problem {
                    tracing::warn!(problem, "the worker is waiting for a shard that cannot be read");
                }
                stats.problem = problem;
                stats.nodes.extend(self.client.pool().addresses().into_iter().next());
                stats.records += received.records.iter().map(|one| one.records.len() as u64).sum::<u64>();
            }
            Err(error) => {
                stats.problem = Some(error.to_string());
                stats.retries += 1;
            }
        }
    }

    async fn receive_or_pause(&self, limit: usize) -> Result<Received, CallError> {
        let received = self.receive(limit, WAIT).await;
        self.count(&received);
        // A node that stops answers at once, and without records.
        if !received.as_ref().is_ok_and(|received| !received.records.is_empty()) {
            tokio::time::sleep(PAUSE).await;
        }
        received
    }
}

/// Handles the records of one delivery, one after the other. Returns its receipt, and why it is not done.
async fn handle_all<E: Display, F: Future<Output = Result<(), Unhandled<E>>>>(
    received: ReceivedRecord,
    handle: &impl Fn(QueueRecord) -> F,
    time_limit: Duration,
) -> (String, Option<Rejection>) {
    let reason = |error: &dyn Display| error.to_string().chars().take(REASON_CHARS_MAX).collect();
    let records = match QueueRecord::all_of(&received) {
        Ok(records) => records,
        Err(error) => return (received.receipt, Some(Rejection::Failed { reason: reason(&error) })),
    };
    for record in records {
        let handled = match guarded(async { handle(record).await }, time_limit).await {
            Ok(handled) => handled,
            Err(failure) => {
                tracing::warn!(failure, "a job failed");
                return (received.receipt, Some(Rejection::Failed { reason: reason(&failure) }));
            }
        };
        let rejection = match handled {
            Ok(()) => continue,
            Err(Unhandled::Failed(error)) => Rejection::Failed { reason: reason(&error) },
            Err(Unhandled::Refused(error)) => Rejection::GiveUp { reason: reason(&error) },
            Err(Unhandled::Later(delay)) => Rejection::Unhandled { delay },
        };
        return (received.receipt, Some(rejection));
    }
    (received.receipt, None)
}

/// The result of a handler, or why it has none. A time limit of zero is none.
async fn guarded<T>(handler: impl Future<Output = T>, time_limit: Duration) -> Result<T, String> {
    // A panic would otherwise end the other jobs too.
    let caught = AssertUnwindSafe(handler).catch_unwind();
    let late = || format!("the job has passed its time limit of {time_limit:?}");
    let ended = within(time_limit, caught).await.ok_or_else(late)?;
    ended.map_err(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
        format!("the handler has panicked: {}", text.unwrap_or("no message"))
    })
}

/// What a call with receipts was for.
enum Purpose {
    Ack,
    Reject(Rejection),
    Extend,
}

/// The end of a call with receipts.
struct Answer {
    purpose: Purpose,
    /// The receipts for which the cluster has decided, and those for which the outcome is unknown.
    decided: Vec<String>,
    unknown: Vec<String>,
    refusal: Option<WireError>,
}

/// The records that a worker holds, and its calls about them.
struct Run<'q> {
    queue: &'q Queue,
    /// By receipt: when it is to be extended; `None` while a call does that.
    held: BTreeMap<String, Option<Instant>>,
    extend_at: Option<Instant>,
    visibility: Duration,
    time_limit: Duration,
    /// Held records that no handler has got yet.
    waiting: Vec<ReceivedRecord>,
    /// Whether the last receive has brought a record that is to be handled alone.
    is_alone: bool,
    done: Vec<String>,
    calls: FuturesUnordered<BoxFuture<'q, Answer>>,
    ack_calls: usize,
    has_received: bool,
    is_full: bool,
    error: Option<WireError>,
    /// The key problem of the last receive. It is shown while it is kept here.
    trouble: Option<Arc<WireError>>,
}

impl<'q> Run<'q> {
    fn new(queue: &'q Queue) -> Run<'q> {
        Run {
            queue,
            held: BTreeMap::new(),
            extend_at: None,
            visibility: Duration::ZERO,
            time_limit: Duration::ZERO,
            waiting: Vec::new(),
            is_alone: false,
            done: Vec::new(),
            calls: FuturesUnordered::new(),
            ack_calls: 0,
            has_received: false,
            is_full: false,
            error: None,
            trouble: None,
        }
    }

    /// While acknowledgements do not get through, more records would only come again.
    fn wants_more(&self, at_once: usize) -> bool {
        if self.is_alone { self.held.is_empty() } else { self.held.len() < at_once + RECORDS_MAX }
    }

    /// The records whose handlers begin now.
    fn due(&mut self) -> Vec<ReceivedRecord> {
        if self.is_alone && self.held.len() > self.waiting.len() {
            Vec::new()
        } else {
            std::mem::take(&mut self.waiting)
        }
    }

    fn give_back(&mut self) {
        for record in std::mem::take(&mut self.waiting) {
            self.finish(record.receipt, Some(Rejection::Unhandled { delay: Duration::ZERO }));
        }
    }

    /// Keeps the records of a receive hidden from now on.
    fn hold(&mut self, received: Result<Received, CallError>) {
        let had_trouble = self.trouble.take().is_some();
        let Received { records, visibility_ms, full, time_limit_ms, .. } = match received {
            Ok(received) => received,
            Err(error @ CallError::Unreachable { .. }) if !self.has_received => {
                self.error = Some(WireError::new(Reason::Unavailable, error.to_string()));
                return;
            }
            Err(CallError::Refused(error)) if KeyProblem::of(&error).is_some() => {
                if !had_trouble {
                    tracing::warn!(queue = self.queue.name, %error, "the worker is waiting for an encryption key");
                }
                self.has_received = true;
                self.trouble = Some(self.queue.client.read_trouble.show(error));
                return;
            }
            Err(error) => {
                tracing::debug!(%error, "cannot receive records; retrying");
                self.error = self.error.take().or(refusal(error));
                return;
            }
        };
        if full && !self.is_full {
            tracing::warn!(queue = self.queue.name, "the queue is full, so some shards deliver no new records");
        }
        (self.has_received, self.is_full, self.visibility) = (true, full, Duration::from_millis(visibility_ms));
        records.iter().for_each(|record| self.extend_after(record.receipt.clone(), self.visibility / 3));
        self.time_limit = self.queue.time_limit.unwrap_or(Duration::from_millis(time_limit_ms));
        self.is_alone = records.iter().any(|record| record.alone);
        self.waiting = records;
    }

    fn extend_after(&mut self, receipt: String, pause: Duration) {
        let at = (!self.visibility.is_zero()).then(|| Instant::now() + pause.max(EXTEND_PAUSE_MIN));
        self.extend_at = self.extend_at.into_iter().chain(at).min();
        self.held.insert(receipt, at);
    }

    /// Extends the records that are due, and those that are due soon, so that calls are few.
    fn extend(&mut self) {
        let soon = Instant::now() + self.visibility / 6;
        let due =
            self.held.iter_mut().filter_map(|(receipt, at)| at.take_if(|at| *at <= soon).map(|_| receipt.clone()));
        let due: Vec<String> = due.collect();
        self.extend_at = self.held.values().flatten().min().copied();
        due.chunks(RECORDS_MAX).for_each(|receipts| self.call(Purpose::Extend, receipts.to_vec()));
    }

    fn finish(&mut self, receipt: String, rejection: Option<Rejection>) {
        if matches!(rejection, Some(Rejection::Failed { .. } | Rejection::GiveUp { .. })) {
            self.queue.control.0.stats.lock().failures += 1;
        }
        match rejection {
            None => self.done.push(receipt),
            Some(rejection) => self.call(Purpose::Reject(rejection), vec![receipt]),
        }
    }

    fn send_acks(&mut self) {
        while !self.done.is_empty() && self.ack_calls < ACKS_AT_ONCE {
            let receipts = self.done.drain(..self.done.len().min(RECORDS_MAX)).collect();
            self.ack_calls += 1;
            self.call(Purpose::Ack, receipts);
        }
    }

    fn call(&mut self, purpose: Purpose, receipts: Vec<String>) {
        self.calls.push(call(self.queue, purpose, receipts, self.visibility).boxed());
    }

    fn answered(&mut self, Answer { purpose, decided, unknown, refusal }: Answer) {
        self.error = self.error.take().or(refusal);
        if let Purpose::Extend = purpose {
            let next = decided.into_iter().map(|receipt| (receipt, self.visibility / 3));
            let next: Vec<_> = next.chain(unknown.into_iter().map(|receipt| (receipt, Duration::ZERO))).collect();
            for (receipt, pause) in next {
                if self.held.contains_key(&receipt) {
                    self.extend_after(receipt, pause);
                }
            }
            return;
        }
        for receipt in &decided {
            self.held.remove(receipt);
        }
        match purpose {
            Purpose::Ack => {
                self.ack_calls -= 1;
                self.done.extend(unknown);
            }
            purpose if !unknown.is_empty() => self.call(purpose, unknown),
            _ => {}
        }
    }

    async fn flush(&mut self) {
        self.send_acks();
        while !self.held.is_empty()
            && let Some(answer) = self.calls.next().await
        {
            self.answered(answer);
            self.send_acks();
        }
    }
}

async fn call(queue: &Queue, purpose: Purpose, receipts: Vec<String>, visibility: Duration) -> Answer {
    let failed = match &purpose {
        Purpose::Ack => queue.ack(receipts.clone()).await,
        Purpose::Reject(rejection) => queue.reject(receipts.clone(), rejection.clone()).await,
        Purpose::Extend => queue.extend(receipts.clone(), visibility).await,
    };
    let (mut is_unknown, mut refused) = (vec![false; receipts.len()], None);
    match failed {
        Ok(failed) => {
            let unknown = failed.iter().filter(|failed| failed.failure() == ReceiptFailure::Unknown);
            unknown.for_each(|failed| is_unknown.get_mut(failed.index as usize).into_iter().for_each(|is| *is = true));
        }
        Err(error) => {
            refused = refusal(error);
            is_unknown.fill(refused.is_none());
        }
    }
    let mut answer = Answer { purpose, decided: Vec::new(), unknown: Vec::new(), refusal: refused };
    for (receipt, is_unknown) in receipts.into_iter().zip(is_unknown) {
        if is_unknown { &mut answer.unknown } else { &mut answer.decided }.push(receipt);
    }
    if !answer.unknown.is_empty() {
        tokio::time::sleep(PAUSE).await;
    }
    answer
}

/// The error, if no later call can succeed either.
fn refusal(error: CallError) -> Option<WireError> {
    match error {
        CallError::Refused(error) if is_permanent(&error) || error.reason == Reason::JobNotFound => Some(error),
        _ => None,
    }
}
