//! One call to a shard, as a task that keeps its result until a fetch collects it.
//!
//! Holds: records are in memory only under a reservation. Slow reads together hold only a part of the share, so a hanging
//! bucket leaves memory for the other shards. A result that is not collected yields its memory to any read that waits.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, maybe_done};
use parking_lot::Mutex;
use thalweg_memory::Reservation;
use thalweg_types::Partition;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::bookmarks::{Bookmark, Cursor};
use super::memory::{ANSWER_BYTES_MIN, COPIES, FetchMemory};
use crate::failure::Result;

/// A read that takes longer is slow.
pub(super) const SLOW_AFTER: Duration = Duration::from_millis(250);
/// How often a slow read that waits for its turn tries whether the shard has become fast.
const SLOW_RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// The copies that remain after a read.
const KEPT_COPIES: usize = 2;
/// How long a result is kept while other reads wait for memory. A quick read is cheap to repeat.
const KEEP_SLOW_MIN: Duration = Duration::from_secs(1);
const KEEP_QUICK_MIN: Duration = Duration::from_millis(100);
/// How long it is kept while none does.
const KEEP_MAX: Duration = Duration::from_secs(60);
/// The pause after a call that has made no progress, for example because the children of a shard are not in the catalog.
const SPURIOUS_PAUSE: Duration = Duration::from_millis(20);

/// What is asked of one shard.
pub(super) struct Question {
    /// At least one, all in the same shard. The first ones are preferred.
    pub(super) cursors: Vec<Cursor>,
    /// With 0, the shard returns no records. It answers when it has some, or after `wait`.
    pub(super) max_bytes: usize,
    pub(super) wait: Duration,
}

/// The result for one partition.
pub(super) struct Served {
    pub(super) records: Bytes,
    /// The offset after the last record, which the client requests next. `next` also skips the removed offsets after it.
    pub(super) records_end: Option<u64>,
    pub(super) next: Bookmark,
}

type Answer = Result<Vec<Result<Served>>>;

/// Makes an outcome for each cursor from a shard's response. It may wait for other readers, which is not the shard's fault.
pub(super) type Conversion = BoxFuture<'static, Answer>;

/// Asks a shard.
pub(super) type Source = Arc<dyn Fn(Arc<Question>) -> BoxFuture<'static, Result<Conversion>> + Send + Sync>;

/// The task ends when this is dropped.
pub(super) struct Call {
    /// Whether it only waits for records.
    pub(super) is_wait: bool,
    result: Arc<Mutex<Option<Finished>>>,
    task: JoinHandle<()>,
}

struct Finished {
    outcomes: BTreeMap<Partition, Result<Served>>,
    memory: Reservation,
    is_slow: bool,
}

/// What a fetch finds in a call.
pub(super) enum Collected {
    Running,
    /// The records stay in the call.
    TooLarge,
    Done {
        outcome: Result<Served>,
        is_slow: bool,
    },
}

impl Call {
    /// `finished` is notified when the result is ready.
    pub(super) fn start(source: Source, memory: FetchMemory, question: Question, finished: Arc<Notify>) -> Call {
        let is_wait = question.max_bytes == 0;
        let result = Arc::new(Mutex::new(None));
        let kept = result.clone();
        let task = tokio::spawn(async move {
            let done = run(&source, &memory, Arc::new(question)).await;
            let keep_min = if done.is_slow || is_wait { KEEP_SLOW_MIN } else { KEEP_QUICK_MIN };
            *kept.lock() = Some(done);
            finished.notify_one();
            sleep(keep_min).await;
            let _ = timeout(KEEP_MAX, memory.answers.wanted()).await;
            *kept.lock() = None;
        });
        Call { is_wait, result, task }
    }

    /// Whether the result was discarded.
    pub(super) fn has_expired(&self) -> bool {
        self.task.is_finished()
    }

    /// Takes the outcome of a partition unless its records exceed `bytes_max`, and moves their reservation to `memory`.
    pub(super) fn collect(&self, partition: Partition, bytes_max: usize, memory: &mut Reservation) -> Collected {
        let mut result = self.result.lock();
        let Some(finished) = result.as_mut() else { return Collected::Running };
        let bytes = finished.outcomes.get(&partition).map_or(0, record_bytes);
        if bytes > bytes_max {
            return Collected::TooLarge;
        }
        let Some(outcome) = finished.outcomes.remove(&partition) else { return Collected::Running };
        memory.resize(memory.bytes() + KEPT_COPIES * bytes);
        finished.memory.resize(finished.memory.bytes() - KEPT_COPIES * bytes);
        Collected::Done { outcome, is_slow: finished.is_slow }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn record_bytes(outcome: &Result<Served>) -> usize {
    outcome.as_ref().map_or(0, |served| served.records.len())
}

async fn run(source: &Source, memory: &FetchMemory, question: Arc<Question>) -> Finished {
    let (conversion, mut memory, is_slow) = match question.max_bytes {
        0 => (source(question.clone()).await, memory.answers.empty(), false),
        _ => read(source, memory, &question).await,
    };
    let answer = async { conversion?.await }.await;
    let cursors = &question.cursors;
    let outcomes = answer.unwrap_or_else(|failure| cursors.iter().map(|_| Err(failure.clone())).collect());
    memory.resize(KEPT_COPIES * outcomes.iter().map(record_bytes).sum::<usize>());
    let is_unmoved = |(cursor, outcome): (&Cursor, &Result<Served>)| {
        outcome
            .as_ref()
            .is_ok_and(|it| (it.next.route.shard, it.next.offset) == (cursor.from.route.shard, cursor.from.offset))
    };
    let is_behind = outcomes.iter().flatten().any(|served| !served.next.is_at_end);
    if question.max_bytes > 0 && is_behind && cursors.iter().zip(&outcomes).all(is_unmoved) {
        sleep(SPURIOUS_PAUSE).await;
    }
    Finished { outcomes: cursors.iter().map(|cursor| cursor.key.1).zip(outcomes).collect(), memory, is_slow }
}

/// Returns the answer, its memory, and whether the shard was slow. A slow read continues only when it is its turn among
/// the slow reads. Otherwise it is cancelled, so that it holds no memory while it waits.
async fn read(
    source: &Source,
    memory: &FetchMemory,
    question: &Arc<Question>,
) -> (Result<Conversion>, Reservation, bool) {
    // A shard returns a whole batch, however little the client asks for.
    let bytes = (COPIES * question.max_bytes).max(ANSWER_BYTES_MIN);
    let mut turn = pin!(maybe_done(memory.slow.reserve(bytes)));
    loop {
        let reserved = memory.answers.reserve(bytes).await;
        let mut asking = source(question.clone());
        if let Ok(answer) = timeout(SLOW_AFTER, &mut asking).await {
            return (answer, reserved, false);
        }
        if turn.as_mut().now_or_never().is_some() {
            return (asking.await, reserved, true);
        }
        drop((asking, reserved));
        let _ = timeout(SLOW_RETRY_INTERVAL, turn.as_mut()).await;
    }
}
