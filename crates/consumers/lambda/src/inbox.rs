//! Where the invocations of one function meet its runtimes.
//!
//! Holds: callers and runtimes are served in the order of their arrival. An invocation goes to at most one runtime, and a
//! caller that has gone leaves nothing behind.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use thalweg_client::functions::{FunctionDescription, Invocation, Outcome, Taken};
use thalweg_memory::Loan;
use thalweg_types::StreamId;
use tokio::sync::{Notify, Semaphore, oneshot};
use tokio::time::Instant;

use crate::emulator::Emulator;
use crate::payload;

/// How long a runtime waits for an invocation before it asks again, perhaps at another node.
const POLL: Duration = Duration::from_secs(5);
/// How long a caller waits if the function has no runtime. A runtime needs less between two requests.
const ABSENT_WAIT: Duration = Duration::from_secs(2);
/// How long a caller waits while the function is busy.
const BUSY_WAIT: Duration = Duration::from_secs(30);
/// Most runtimes of a function that wait.
const IDLE_MAX: usize = 4_096;

/// Where the answers to running invocations go, by id.
#[derive(Default)]
pub(crate) struct Running(Mutex<HashMap<String, oneshot::Sender<Outcome>>>);

impl Running {
    /// An invocation that is over ignores its answer.
    pub(crate) fn finish(&self, id: &str, outcome: Outcome) {
        let caller = self.0.lock().remove(id);
        if let Some(caller) = caller {
            let _ = caller.send(outcome);
        }
    }
}

/// Removes an invocation from [`Running`] when it is dropped.
struct Registration<'a>(&'a Running, String);

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.0.0.lock().remove(&self.1);
    }
}

/// Is one of a count until it is dropped.
struct Counted<'a>(&'a AtomicU32);

impl Counted<'_> {
    fn among(count: &AtomicU32) -> Counted<'_> {
        count.fetch_add(1, Ordering::Relaxed);
        Counted(count)
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The inbox of one function.
#[derive(Default)]
pub(crate) struct Inbox {
    name: String,
    /// The caller that holds it gets the next runtime.
    turn: tokio::sync::Mutex<()>,
    runtimes: Mutex<Runtimes>,
    runtime_added: Notify,
    waiting: AtomicU32,
    running: AtomicU32,
    sources: Mutex<Sources>,
    source_left: Notify,
}

/// The streams whose jobs call the function, in a revision of the catalog.
#[derive(Default)]
struct Sources {
    revision: u64,
    streams: BTreeSet<StreamId>,
}

#[derive(Default)]
struct Runtimes {
    idle: VecDeque<oneshot::Sender<Taken>>,
    /// When one has asked or answered last.
    seen_at: Option<Instant>,
    start_error: String,
}

impl Inbox {
    pub(crate) fn new(name: &str) -> Arc<Inbox> {
        Arc::new(Inbox { name: name.to_owned(), ..Inbox::default() })
    }

    /// Sends the waiting invocations back to their callers if a stream has no job with this function any more. From then
    /// on a key without a right to that stream may run the function.
    pub(crate) fn follow_sources(&self, revision: u64, streams: impl FnOnce() -> BTreeSet<StreamId>) {
        let mut known = self.sources.lock();
        if known.revision < revision {
            let streams = streams();
            if !known.streams.is_subset(&streams) {
                self.source_left.notify_waiters();
            }
            *known = Sources { revision, streams };
        }
    }

    /// For a runtime: waits some seconds for an invocation.
    pub(crate) async fn take(&self) -> Option<Taken> {
        let (runtime, mut taken) = oneshot::channel();
        {
            let mut runtimes = self.runtimes.lock();
            runtimes.idle.retain(|idle| !idle.is_closed());
            let has_room = runtimes.idle.len() < IDLE_MAX;
            runtimes.idle.extend(has_room.then_some(runtime));
            (runtimes.seen_at, runtimes.start_error) = (Some(Instant::now()), String::new());
        }
        self.runtime_added.notify_one();
        match tokio::time::timeout(POLL, &mut taken).await {
            Ok(Ok(taken)) => Some(taken),
            Ok(Err(_)) => {
                tokio::time::sleep(POLL).await;
                None
            }
            Err(_) => {
                taken.close();
                taken.try_recv().ok()
            }
        }
    }

    pub(crate) fn note_start_error(&self, error: String) {
        self.runtimes.lock().start_error = error;
    }

    /// The outcome of an invocation for whose event there is no memory.
    pub(crate) fn full(&self) -> Outcome {
        Outcome::NotStarted(format!("the inbox of function `{}` is full: start more runtimes", self.name))
    }

    /// Hands an invocation to a runtime, and waits for its end. `loan` is the memory of its event until then.
    pub(crate) async fn invoke(&self, invocation: Invocation, loan: Loan, running: &Running) -> Outcome {
        let timeout = Duration::from_millis(invocation.timeout_ms);
        let ((caller, answer), (mut is_open, over)) = (oneshot::channel(), oneshot::channel::<()>());
        running.0.lock().insert(invocation.id.clone(), caller);
        let _registration = Registration(running, invocation.id.clone());
        let taken = Taken { invocation, over: Box::pin(async move { drop(over.await) }) };
        let waiting = Counted::among(&self.waiting);
        tokio::select! {
            biased;
            () = self.source_left.notified() => {
                return Outcome::NotStarted(format!("the jobs that call `{}` have changed: try again", self.name));
            }
            handed = loan.during(self.hand_over(taken)) => if handed.is_err() {
                return self.full();
            },
            why = self.lacks_runtime() => return Outcome::NotStarted(why),
        }
        drop((waiting, loan));
        let _running = Counted::among(&self.running);
        let outcome = tokio::select! {
            biased;
            Ok(outcome) = answer => outcome,
            () = tokio::time::sleep(timeout) => Outcome::Error(payload::timed_out(timeout)),
            () = is_open.closed() => Outcome::Lost(format!("the connection to a runtime of `{}` was lost", self.name)),
        };
        self.runtimes.lock().seen_at = Some(Instant::now());
        outcome
    }

    async fn hand_over(&self, mut taken: Taken) {
        let _turn = self.turn.lock().await;
        loop {
            let idle = self.runtimes.lock().idle.pop_front();
            match idle {
                Some(runtime) => match runtime.send(taken) {
                    Ok(()) => return,
                    Err(returned) => taken = returned,
                },
                None => self.runtime_added.notified().await,
            }
        }
    }

    /// Resolves with the reason when a caller should wait no longer.
    async fn lacks_runtime(&self) -> String {
        let (name, began) = (&self.name, Instant::now());
        while began.elapsed() < BUSY_WAIT {
            tokio::time::sleep(ABSENT_WAIT).await;
            let runtimes = self.runtimes.lock();
            let is_seen = runtimes.seen_at.is_some_and(|at| at.elapsed() < ABSENT_WAIT);
            if !is_seen && self.running.load(Ordering::Relaxed) == 0 {
                return match runtimes.start_error.as_str() {
                    "" => format!(
                        "function `{name}` has no runtime: start one with `thalweg function run {name} -- COMMAND`"
                    ),
                    error => format!("the runtime of function `{name}` could not start: {error}"),
                };
            }
        }
        format!("all runtimes of function `{name}` are busy: start more of them")
    }

    /// Calls the address of the function. `loan` is the memory of the event until that is sent.
    pub(crate) async fn call(&self, address: &(Emulator, Semaphore), invocation: Invocation, loan: Loan) -> Outcome {
        let timeout = Duration::from_millis(invocation.timeout_ms);
        let called = loan.sending(invocation.payload, |event| self.call_in_turn(address, event, timeout)).await;
        called.unwrap_or_else(|_| self.full())
    }

    /// Waits until one of `calls` is free.
    async fn call_in_turn(
        &self,
        (emulator, calls): &(Emulator, Semaphore),
        event: Bytes,
        timeout: Duration,
    ) -> Outcome {
        let waiting = Counted::among(&self.waiting);
        let Ok(_call) = tokio::time::timeout(BUSY_WAIT, calls.acquire()).await else {
            let remedy = "raise its `--concurrency` if its server can handle more concurrent calls";
            return Outcome::NotStarted(format!("function `{}` is busy: {remedy}", self.name));
        };
        drop(waiting);
        let _running = Counted::among(&self.running);
        emulator.call(event, timeout).await
    }

    pub(crate) fn describe(&self) -> FunctionDescription {
        let runtimes = self.runtimes.lock();
        FunctionDescription {
            idle_runtimes: runtimes.idle.iter().filter(|idle| !idle.is_closed()).count() as u32,
            running_invocations: self.running.load(Ordering::Relaxed),
            waiting_invocations: self.waiting.load(Ordering::Relaxed),
            start_error: runtimes.start_error.clone(),
            ..FunctionDescription::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error_text;

    fn invocation(id: &str) -> Invocation {
        Invocation { id: id.to_owned(), timeout_ms: 60_000, ..Invocation::default() }
    }

    fn text(outcome: Outcome) -> String {
        match outcome {
            Outcome::Answer(answer) => format!("answer: {}", error_text(&answer)),
            Outcome::Error(error) => format!("error: {}", error_text(&error)),
            Outcome::NotStarted(why) => format!("not started: {why}"),
            Outcome::Lost(why) => format!("lost: {why}"),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn callers_wait_in_order_for_a_busy_runtime() {
        let (inbox, running) = (Inbox::new("mail"), Running::default());
        let runtime = async {
            for id in ["a", "b", "c"] {
                let taken = inbox.take().await.unwrap();
                assert_eq!(taken.invocation.id, id);
                tokio::time::sleep(4 * ABSENT_WAIT).await;
                running.finish(id, Outcome::Answer(id.into()));
                taken.over.await;
            }
        };
        let calls = futures::future::join_all(
            ["a", "b", "c"].map(|id| inbox.invoke(invocation(id), Loan::default(), &running)),
        );
        let (outcomes, ()) = tokio::join!(calls, runtime);
        assert_eq!(outcomes.into_iter().map(text).collect::<Vec<_>>(), ["answer: a", "answer: b", "answer: c"]);
    }

    #[tokio::test(start_paused = true)]
    async fn events_that_no_runtime_takes_leave_memory_to_other_functions() {
        let (inbox, running) = (Inbox::new("mail"), Running::default());
        let lender = thalweg_memory::Lender::new(thalweg_memory::Share::new(300));
        let stuck = lender.borrower();
        let call = async |id| text(inbox.invoke(invocation(id), stuck.borrow(100).await, &running).await);
        let other = async { tokio::time::timeout(crate::ADMISSION_WAIT, lender.borrower().borrow(100)).await.is_ok() };
        let (texts, is_admitted) = tokio::join!(futures::future::join_all(["a", "b", "c"].map(&call)), other);
        assert!(is_admitted);
        assert_eq!(texts.iter().filter(|text| text.starts_with("not started: the inbox")).count(), 1, "{texts:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn no_runtime_gets_the_waiting_event_of_a_stream_whose_job_has_left() {
        let (inbox, running) = (Inbox::new("mail"), Running::default());
        inbox.follow_sources(1, || [StreamId(1)].into());
        let runtime = async {
            inbox.follow_sources(2, || [StreamId(2)].into());
            inbox.take().await
        };
        let (outcome, taken) = tokio::join!(inbox.invoke(invocation("a"), Loan::default(), &running), runtime);
        assert!(taken.is_none() && text(outcome).contains("have changed"));
    }

    #[tokio::test(start_paused = true)]
    async fn without_a_runtime_nothing_starts_and_nothing_stays() {
        let (inbox, running) = (Inbox::new("mail"), Running::default());
        assert!(inbox.take().await.is_none(), "a runtime that has gone");
        assert!(
            text(inbox.invoke(invocation("a"), Loan::default(), &running).await)
                .starts_with("not started: function `mail` has no")
        );
        inbox.note_start_error("no module".to_owned());
        assert!(
            text(inbox.invoke(invocation("b"), Loan::default(), &running).await)
                .ends_with("could not start: no module")
        );
        assert!(inbox.take().await.is_none() && running.0.lock().is_empty());
        assert_eq!(inbox.describe(), FunctionDescription::default());
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_runtime_times_out_and_a_vanished_one_leaves_the_outcome_unknown() {
        let (inbox, running) = (Inbox::new("mail"), Running::default());
        let (first, second, _taken) = tokio::join!(
            inbox.invoke(invocation("a"), Loan::default(), &running),
            inbox.invoke(invocation("b"), Loan::default(), &running),
            inbox.take()
        );
        let mut texts = [text(first), text(second)];
        texts.sort();
        assert!(texts[0].starts_with("error: Sandbox.Timedout") && texts[1].contains("are busy"), "{texts:?}");
        let (outcome, ()) =
            tokio::join!(inbox.invoke(invocation("c"), Loan::default(), &running), async { drop(inbox.take().await) });
        assert!(text(outcome).starts_with("lost"));
    }
}
