//! Lets concurrent writes share a call to the leader, and so an entry of the log and its syncs.
//!
//! One call is on its way at a time. A write that finds the queue idle is sent at once, and an idle queue has no task.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_lease_tables::limits::{REQUEST_BYTES_MAX, WRITES_PER_ENTRY_MAX};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::{TableAnswer, TableCall, WriteTablesRequest};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::leader::{Leader, bad_answer};
use crate::transport::retry::{CallError, Idempotency};
use crate::transport::stub;

/// Most writes that wait.
const WAITING_MAX: usize = 16_384;
/// Least time between the starts of two calls while writes wait. An entry costs as much as many writes in it.
const CALL_SPACING: Duration = Duration::from_millis(20);

#[derive(Debug, Default)]
pub(super) struct WriteQueue(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    waiting: VecDeque<PendingWrite>,
    has_task: bool,
}

#[derive(Debug)]
struct PendingWrite {
    call: TableCall,
    /// Whether its answer is small enough to share a message.
    may_share: bool,
    queued_at: Instant,
    answer: oneshot::Sender<Result<TableAnswer, CallError>>,
}

impl WriteQueue {
    pub(super) async fn write(
        self: &Arc<Self>,
        leader: &Arc<Leader>,
        call: TableCall,
        may_share: bool,
    ) -> Result<TableAnswer, CallError> {
        let (answer, answered) = oneshot::channel();
        {
            let mut state = self.0.lock();
            if state.waiting.len() >= WAITING_MAX {
                let text = format!("{WAITING_MAX} writes to lease tables are already pending; try again");
                return Err(CallError::Refused(WireError::new(Reason::Throttled, text)));
            }
            state.waiting.push_back(PendingWrite { call, may_share, queued_at: Instant::now(), answer });
            if !std::mem::replace(&mut state.has_task, true) {
                tokio::spawn(self.clone().send_all(leader.clone()));
            }
        }
        answered.await.unwrap_or_else(|_| Err(bad_answer("too few results")))
    }

    async fn send_all(self: Arc<Self>, leader: Arc<Leader>) {
        loop {
            let (began, batch) = (Instant::now(), self.0.lock().next_batch());
            let Some(oldest) = batch.first() else { return };
            let calls: Vec<TableCall> = batch.iter().map(|write| write.call.clone()).collect();
            let send = |shard, line| {
                let request = WriteTablesRequest { shard: Some(shard), calls: calls.clone(), creator: None };
                async move { stub::tables(line).write_tables(request).await }
            };
            let outcome = leader.ask(Idempotency::NotIdempotent, oldest.queued_at, send).await;
            // Decided before the answers, so that a caller that writes one item after the other never waits.
            let others_wait = (1..WRITES_PER_ENTRY_MAX).contains(&self.0.lock().waiting.len());
            match outcome {
                Ok(response) => {
                    batch
                        .into_iter()
                        .zip(response.answers)
                        .for_each(|(write, answer)| drop(write.answer.send(Ok(answer))));
                }
                // During an upgrade, the leader may refuse a call for one write that this version accepts.
                Err(CallError::Refused(error)) if error.reason == Reason::InvalidArgument && batch.len() > 1 => {
                    self.0.lock().put_back_singly(batch);
                }
                Err(error) => batch.into_iter().for_each(|write| drop(write.answer.send(Err(error.clone())))),
            }
            if others_wait {
                tokio::time::sleep_until(began + CALL_SPACING).await;
            }
        }
    }
}

impl State {
    /// Gives each write of a refused call a call of its own, before all that wait.
    fn put_back_singly(&mut self, batch: Vec<PendingWrite>) {
        for write in batch.into_iter().rev() {
            self.waiting.push_front(PendingWrite { may_share: false, ..write });
        }
    }

    /// The writes of the next call, without those whose callers have left. If there are none, the task must end.
    fn next_batch(&mut self) -> Vec<PendingWrite> {
        let (mut batch, mut bytes) = (Vec::<PendingWrite>::new(), 0);
        while batch.len() < WRITES_PER_ENTRY_MAX && bytes < REQUEST_BYTES_MAX {
            let fits = |next: &mut PendingWrite| batch.first().is_none_or(|first| first.may_share && next.may_share);
            let Some(next) = self.waiting.pop_front_if(fits) else { break };
            if !next.answer.is_closed() {
                bytes += next.call.request.len();
                batch.push(next);
            }
        }
        self.has_task = !batch.is_empty();
        batch
    }
}
