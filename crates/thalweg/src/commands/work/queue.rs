//! `thalweg work --queue`: runs a program as a worker of a queue.
//!
//! The handler gets one record at a time, so a record at which it ends is the one that has failed. With `--in-flight`,
//! several handlers run.
//!
//! Holds: a record is acknowledged only when a handler has answered it. A handler that has ended is started again for the
//! next record.

use std::cell::RefCell;
use std::process::ExitCode;
use std::time::Duration;

use futures::FutureExt;
use thalweg_client::queues::QueueSettings;
use thalweg_client::{QueueRecord, Reason, SequenceNumber, Unhandled};
use tokio::sync::Notify;

use super::line_handler::{LineHandler, Reply};
use super::{SILENCE, WorkArgs, cannot_start, is_interrupt, job_process, surplus_line, until_interrupted_twice};
use crate::commands::group::group_start;
use crate::commands::signals::Signals;
use crate::commands::tail::object;
use crate::connection::Connection;
use crate::exit::{Exit, Failure};
use crate::output::tell;

/// If so many new records fail in a row, the program is taken for broken. It would make dead letters of all records.
const FAILURES_MAX: usize = 20;

/// Names the record of a handler that the worker cancels.
struct CancelNotice(Option<SequenceNumber>);

impl Drop for CancelNotice {
    fn drop(&mut self) {
        if let Some(number) = self.0 {
            tell(&format!("the handler of record {number} is killed, because of the time limit or a second signal"));
        }
    }
}

/// The handlers of the command.
struct Handlers<'a> {
    words: &'a [String],
    /// Whether each record gets a process of its own.
    is_each: bool,
    idle: RefCell<Vec<LineHandler>>,
    /// The new records that have failed since the last answer.
    failures: RefCell<usize>,
    is_told: RefCell<bool>,
    /// Why the command ends; it wakes `ended`.
    end: RefCell<Option<Result<Exit, Failure>>>,
    ended: Notify,
}

impl Handlers<'_> {
    fn stop(&self, end: Result<Exit, Failure>) -> Unhandled<String> {
        self.end.borrow_mut().get_or_insert(end);
        self.ended.notify_one();
        Unhandled::Later(Duration::ZERO)
    }

    async fn handle(&self, received: QueueRecord) -> Result<(), Unhandled<String>> {
        let mut object = object(&received.record);
        object["receive_count"] = received.receive_count.into();
        let line = format!("{object}\n");
        let mut job = CancelNotice(Some(received.record.sequence_number));
        let handled =
            if self.is_each { self.run_process(line.as_bytes()).await } else { self.ask(line.as_bytes()).await };
        job.0.take();
        match &handled {
            Ok(()) => *self.failures.borrow_mut() = 0,
            Err(Unhandled::Failed(reason)) => self.note_failure(&received, reason),
            Err(_) => {}
        }
        handled
    }

    fn note_failure(&self, received: &QueueRecord, reason: &str) {
        let how = if self.is_each { "at" } else { "without an answer to" };
        tell(&format!("{reason} {how} record {}", received.record.sequence_number));
        if received.receive_count == 1 && self.failures.replace_with(|failures| *failures + 1) + 1 >= FAILURES_MAX {
            let text = format!(
                "the handler has failed at {FAILURES_MAX} records in a row; they and all others stay in the queue"
            );
            self.stop(Err(Failure::new(Exit::Generic, text)));
        }
    }

    async fn run_process(&self, line: &[u8]) -> Result<(), Unhandled<String>> {
        let status = job_process::run(self.words, line).await.map_err(|error| self.stop(Err(error)))?;
        if status.success() { Ok(()) } else { Err(Unhandled::Failed(format!("the handler ended ({status})"))) }
    }

    async fn ask(&self, line: &[u8]) -> Result<(), Unhandled<String>> {
        loop {
            let idle = self.idle.borrow_mut().pop();
            let mut handler =
                idle.map_or_else(|| LineHandler::start(self.words), Ok).map_err(|error| self.stop(Err(error)))?;
            match self.with_hint(handler.ask(line)).await {
                Ok(Reply::Answer) => {
                    handler.has_answered = true;
                    self.idle.borrow_mut().push(handler);
                    return Ok(());
                }
                Ok(Reply::Surplus) => {
                    let unhandled = self.stop(Err(surplus_line()));
                    // It may still work on the record that it has acknowledged too early.
                    handler.end().await;
                    return Err(unhandled);
                }
                Ok(Reply::None) => {}
                Err(error) => return Err(self.stop(Err(cannot_start(self.words, error)))),
            }
            let has_answered = handler.has_answered;
            return Err(match handler.end().await {
                Some(status) if is_interrupt(status) => self.stop(Ok(Exit::Interrupted)),
                // A program that handles one record and ends has not seen this one.
                Some(status) if status.success() && has_answered => continue,
                Some(status) => Unhandled::Failed(format!("the handler ended ({status})")),
                None => Unhandled::Failed("the handler closed its output".to_owned()),
            });
        }
    }

    /// Says once what a long silence may mean.
    async fn with_hint<T>(&self, answer: impl Future<Output = T>) -> T {
        let mut answer = std::pin::pin!(answer);
        if let Ok(answered) = tokio::time::timeout(SILENCE, &mut answer).await {
            return answered;
        }
        if !self.is_told.replace(true) {
            let seconds = SILENCE.as_secs();
            tell(&format!(
                "the handler has not answered a record for {seconds} s: if it has handled it, let it flush its output, \
                 such as with `python3 -u`"
            ));
        }
        answer.await
    }
}

/// Works until the command is interrupted, or the handler seems broken.
pub(super) async fn run(args: &WorkArgs, name: &str) -> anyhow::Result<ExitCode> {
    let mut signals = Signals::listen();
    let connection = args.connect.open_for(&args.stream).await?;
    let handlers = Handlers {
        words: &args.handler,
        is_each: args.each,
        idle: RefCell::new(if args.each { Vec::new() } else { vec![LineHandler::start(&args.handler)?] }),
        failures: RefCell::default(),
        is_told: RefCell::default(),
        end: RefCell::default(),
        ended: Notify::new(),
    };
    // Not earlier: a mistake in the command must leave no queue.
    create(&connection, args, name).await?;
    tell(&format!("working on `{}` in the queue `{name}`", args.stream));
    let queue = connection.watcher().queue(name);
    let queue = if args.aggregated { queue.whole_records() } else { queue };
    let queue = match args.time_limit {
        Some(limit) => queue.time_limit(limit),
        None => queue,
    };
    let work = queue.run(args.in_flight as usize, handlers.ended.notified(), |received| handlers.handle(received));
    let work = connection.attend(format!("working on `{}`", args.stream), work);
    match until_interrupted_twice(work, &mut signals, || drop(handlers.stop(Ok(Exit::Interrupted)))).await {
        Some(worked) => worked?,
        None => return Ok(Exit::Interrupted.into()),
    }
    let ending = futures::future::join_all(handlers.idle.take().into_iter().map(LineHandler::end)).map(drop);
    tokio::select! {
        () = ending => {}
        () = signals.next() => {}
    }
    Ok(handlers.end.take().unwrap_or(Ok(Exit::Interrupted))?.into())
}

async fn create(connection: &Connection, args: &WorkArgs, name: &str) -> anyhow::Result<()> {
    let max_receives = args.retries.map(|retries| retries.saturating_add(1));
    if max_receives.is_some_and(|receives| receives > 1_000) {
        return Err(Failure::usage("--retries is at most 999 for a queue").into());
    }
    let (queues, settings) = (connection.client().queues(), QueueSettings { max_receives, visibility_ms: None });
    let creating = queues.create(name, &args.stream, settings, group_start(args.from));
    match connection.wait(format!("looking for the queue `{name}`"), creating).await {
        Ok(queue) => {
            let has = queue.settings.unwrap_or_default().max_receives();
            if let Some(wanted) = max_receives.filter(|wanted| *wanted != has) {
                tell(&format!(
                    "--retries has no effect, because the queue exists: `thalweg queue change {name} --max-receives \
                     {wanted}` sets it for all workers"
                ));
            }
            Ok(())
        }
        // This access key may only work on it.
        Err(error) if error.reason() == Some(Reason::PermissionDenied) => Ok(()),
        Err(error) => Err(error.into()),
    }
}
