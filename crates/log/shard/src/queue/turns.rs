//! The leader's part in a queue: it takes the calls that wait, decides them together, and writes one entry for them.
//!
//! ```text
//!   calls ──► one task a queue ──► plan, from the applied state ──► entry ──► applied? ──► answers
//!                  ▲                                                            │ no: the queue had changed
//!                  └────────────────────────────────────────────────────────────┘
//! ```
//! A queue has one entry on its way at a time, so a busy one makes large entries, and the leader needs no state of its own.
//! An idle queue has no task.

mod plan;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use thalweg_proto::receipt::Receipt;
use thalweg_types::{Attributes, Record, ShardId, UnixMillis};
use tokio::sync::{mpsc, oneshot};

use self::plan::{Plan, Windows};
use super::change::{Opening, QueueChange, Turn};
use super::count::Scan;
use super::offers::Offers;
use super::rules::{ReceiptError, Verdict};
use super::state::OpenRecord;
use super::{KnownQueues, Place, QueueSpec};
use crate::append::AppendError;
use crate::command::{EntryFacts, ShardCommand};
use crate::cursor::ReaderKey;
use crate::read::{ReadError, first_since};
use crate::replica::Replica;
use crate::state::ApplyOutcome;

/// How long the task of a queue keeps its batches for the next call.
const IDLE: Duration = Duration::from_secs(2);
/// Most calls that wait for one queue in one shard.
const WAITING_MAX: usize = 4_096;
/// For how many further commit timeouts a queue waits for a turn that has timed out.
const BARRIER_ATTEMPTS: usize = 6;

/// What a leader has for its queues beyond the replicated state, by generation.
#[derive(Default)]
pub(crate) struct QueueKeeper {
    tasks: Mutex<BTreeMap<u64, mpsc::Sender<Call>>>,
    pub(crate) offers: Mutex<Offers>,
    pub(super) scans: tokio::sync::Mutex<BTreeMap<u64, Scan>>,
    /// For queues with a delay: the undelivered records whose delay had passed when they were last measured.
    pub(super) due: Mutex<BTreeMap<u64, u64>>,
}

/// Why a call about a queue has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum QueueError {
    #[error("the queue's position was changed by a seek, the queue was deleted, or this node's catalog is out of date")]
    Gone,
    #[error("the queue already has the maximum of {WAITING_MAX} pending calls in this shard: try again shortly")]
    Busy,
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    NotReplicated(#[from] AppendError),
}

/// A request for visible records.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Take {
    /// With 0, it only sets records aside whose last receive has passed.
    pub(crate) limit: usize,
    pub(crate) hidden_ms: u64,
    pub(crate) dead_letters: bool,
}

/// A record that is handed out.
#[derive(Clone, Debug)]
pub(crate) struct Delivery {
    pub(crate) place: Place,
    pub(crate) batch: EntryFacts,
    pub(crate) record: Record,
    pub(crate) attributes: Attributes,
    pub(crate) state: OpenRecord,
    pub(crate) reason: String,
    /// See [`goes_alone`](super::rules::goes_alone).
    pub(crate) is_alone: bool,
}

impl Delivery {
    pub(crate) fn receipt(&self, shard: ShardId, generation: u64) -> Receipt {
        let OpenRecord { is_dead, received, .. } = self.state;
        Receipt { is_dead_letter: is_dead, shard, generation, place: self.place.0, received_ms: received }
    }
}

/// What became of each receipt.
pub(crate) type Settled = Vec<Result<(), ReceiptError>>;
type Answer<T> = oneshot::Sender<Result<T, QueueError>>;

enum Call {
    Take(QueueSpec, Take, Answer<Vec<Delivery>>),
    Settle(QueueSpec, Vec<Receipt>, Verdict, Answer<Settled>),
}

impl Call {
    fn fail(self, error: QueueError) {
        // The caller may have gone.
        match self {
            Call::Take(_, _, answer) => drop(answer.send(Err(error))),
            Call::Settle(_, _, _, answer) => drop(answer.send(Err(error))),
        }
    }
}

impl Replica {
    /// Makes sure that the shard has this queue, and none that is gone.
    pub(crate) async fn open_queue(&self, spec: &QueueSpec, known: &KnownQueues) -> Result<(), QueueError> {
        self.forget_queues(known).await?;
        let is_open = || self.state().with(|state| state.queues().get(spec.generation).is_some());
        if is_open() {
            return Ok(());
        }
        let start = match (spec.start.after, spec.start.since) {
            (Some(after), _) => Place::after_record(after),
            (None, Some(since)) => Place::new(first_since(self, since).await?, 0),
            (None, None) => Place::default(),
        };
        let opening = Opening { generation: spec.generation, revision: known.revision, start };
        self.change_queues(QueueChange::Open(opening), self.node().clock.now()).await?;
        if is_open() { Ok(()) } else { Err(QueueError::Gone) }
    }

    /// Drops the queues that were deleted or moved.
    pub(crate) async fn forget_queues(&self, known: &KnownQueues) -> Result<(), QueueError> {
        if self.state().with(|state| state.queues().has_gone(known)) {
            self.change_queues(QueueChange::Forget(known.clone()), self.node().clock.now()).await?;
        }
        Ok(())
    }

    /// Hides visible records of an open queue, and returns them.
    pub(crate) async fn take(self: &Arc<Self>, spec: QueueSpec, take: Take) -> Result<Vec<Delivery>, QueueError> {
        self.call(spec.generation, |answer| Call::Take(spec, take, answer)).await
    }

    /// Changes records of an open queue that were handed out.
    pub(crate) async fn settle(
        self: &Arc<Self>,
        spec: QueueSpec,
        receipts: Vec<Receipt>,
        verdict: Verdict,
    ) -> Result<Settled, QueueError> {
        self.call(spec.generation, |answer| Call::Settle(spec, receipts, verdict, answer)).await
    }

    async fn call<T>(self: &Arc<Self>, generation: u64, call: impl FnOnce(Answer<T>) -> Call) -> Result<T, QueueError> {
        let (answer, answered) = oneshot::channel();
        {
            let mut tasks = self.queue_keeper().tasks.lock();
            let task = tasks.entry(generation).or_insert_with(|| {
                let (sender, calls) = mpsc::channel(WAITING_MAX);
                tokio::spawn(run(self.clone(), generation, calls));
                sender
            });
            task.try_send(call(answer)).map_err(|_| QueueError::Busy)?;
        }
        answered.await.unwrap_or(Err(QueueError::Read(ReadError::Gone)))
    }

    /// Writes a change into the log. Returns whether it has had its effect.
    pub(super) async fn change_queues(&self, change: QueueChange, at: UnixMillis) -> Result<bool, AppendError> {
        let response = self.commit(ShardCommand::Queues { change, at }, Bytes::new()).await?;
        Ok(ApplyOutcome::decode(&response) == ApplyOutcome::Done)
    }
}

/// Takes turns until no call has come for a while.
async fn run(replica: Arc<Replica>, generation: u64, mut calls: mpsc::Receiver<Call>) {
    let (mut waiting, mut windows) = (VecDeque::new(), Windows::default());
    loop {
        if waiting.is_empty() {
            let Ok(Some(call)) = tokio::time::timeout(IDLE, calls.recv()).await else {
                let mut tasks = replica.queue_keeper().tasks.lock();
                if calls.is_empty() {
                    tasks.remove(&generation);
                    return;
                }
                continue;
            };
            waiting.push_back(call);
        }
        waiting.extend(std::iter::from_fn(|| calls.try_recv().ok()).take(WAITING_MAX.saturating_sub(waiting.len())));
        turn(&replica, generation, &mut waiting, &mut windows).await;
    }
}

/// Decides the calls that fit into one entry. The others go on waiting.
async fn turn(replica: &Arc<Replica>, generation: u64, waiting: &mut VecDeque<Call>, windows: &mut Windows) {
    let version_now = || replica.state().with(|state| state.queues().get(generation).map(|queue| queue.version));
    let Some(version) = version_now() else {
        return waiting.drain(..).for_each(|call| call.fail(QueueError::Gone));
    };
    let mut plan = Plan::new(replica, generation, version);
    plan.add_all(waiting, windows).await;
    let Plan { turn, at, decided, counts, .. } = plan;
    let holds = if !turn.runs.is_empty() {
        replica.change_queues(QueueChange::Turn(turn), at).await.map_err(QueueError::from)
    } else if decided.iter().any(plan::Decided::is_settle) {
        // A leader that was replaced would refuse the receipts that its successor has given out.
        replica.read_barrier().await.map(|_| version_now() == Some(version)).map_err(QueueError::from)
    } else {
        Ok(true)
    };
    match holds {
        Ok(true) => replica.count_soon(&ReaderKey::of_queue(generation), &counts),
        Ok(false) => return decided.into_iter().rev().for_each(|decided| waiting.push_front(decided.into_call())),
        Err(_) => {}
    }
    let (shard, undecided) = (replica.spec().shard, waiting.len());
    for release in decided.into_iter().filter_map(|decided| decided.answer(holds.clone().map(drop), shard)) {
        waiting.push_front(release);
    }
    let has_releases = waiting.len() > undecided;
    if has_releases && matches!(holds, Err(QueueError::NotReplicated(AppendError::Timeout { .. }))) {
        wait_for_pending_turn(replica, generation, version).await;
    }
}

/// Commits an empty turn behind one that has timed out. Until that one is applied, its receipts would be refused.
async fn wait_for_pending_turn(replica: &Replica, generation: u64, version: u64) {
    for _ in 0..BARRIER_ATTEMPTS {
        let barrier = QueueChange::Turn(Turn { generation, version, runs: Vec::new() });
        let outcome = replica.change_queues(barrier, replica.node().clock.now()).await;
        if !matches!(outcome, Err(AppendError::Timeout { .. })) {
            break;
        }
    }
}
