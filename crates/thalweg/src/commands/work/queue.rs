//! `thalweg work --queue`: runs a program as a worker of a queue.
//!
//! The handler gets one record at a time, so a record at which it ends is the one that has failed. With `--in-flight`,
//! several handlers run.
//!
//! Holds: a record is acknowledged only when a handler has answered it. A handler that has ended is started again for the
//! next record.

use std::cell::RefCell;
use std::process::ExitCode;

use futures::FutureExt;
use thalweg_client::queues::{CreateQueueRequest, QueueSettings};
use thalweg_client::{GroupStart, QueueRecord, Reason, Unhandled, wire};

use super::line_handler::{LineHandler, Reply};
use super::watchdog::Watchdog;
use super::{
    SILENCE, WorkArgs, cannot_start, failed_after_answer, is_interrupt, job_process, silence_remedy, surplus_line,
};
use crate::commands::group::group_start;
use crate::commands::signals::Signals;
use crate::commands::tail::object;
use crate::connection::Connection;
use crate::exit::{Exit, Failure};
use crate::output::tell;

/// The handlers of the command.
struct Handlers<'a> {
    words: &'a [String],
    ack: Option<&'a str>,
    /// Whether each record gets a process of its own.
    is_each: bool,
    idle: RefCell<Vec<LineHandler>>,
    is_told: RefCell<bool>,
    watchdog: Watchdog,
}

impl Handlers<'_> {
    async fn handle(&self, received: QueueRecord) -> Result<(), Unhandled<String>> {
        let mut object = object(&received.record);
        object["receive_count"] = received.receive_count.into();
        let line = format!("{object}\n");
        let job = async {
            if self.is_each {
                job_process::run(self.words, line.as_bytes(), &self.watchdog).await
            } else {
                self.ask(line.as_bytes()).await
            }
        };
        self.watchdog.attempt(received.record.sequence_number, received.receive_count > 1, job).await
    }

    async fn ask(&self, line: &[u8]) -> Result<(), Unhandled<String>> {
        let broken = |failure| self.watchdog.stop(Err(failure));
        loop {
            let idle = self.idle.borrow_mut().pop();
            let mut handler = idle.map_or_else(|| LineHandler::start(self.words, self.ack), Ok).map_err(broken)?;
            let reply =
                self.with_hint(handler.ask(line)).await.map_err(|error| broken(cannot_start(self.words, error)))?;
            match (reply, handler.answered) {
                (Reply::Answer, _) => {
                    handler.answered += 1;
                    self.idle.borrow_mut().push(handler);
                    return Ok(());
                }
                (Reply::Surplus, _) => {
                    let unhandled = broken(surplus_line());
                    // It may still work on the record that it has acknowledged too early.
                    handler.end().await;
                    return Err(unhandled);
                }
                (Reply::NotStarted(waited), _) => {
                    let text = format!(
                        "the handler has not read its standard input within {waited:?}: if it needs longer to start, \
                         raise --time-limit above that time"
                    );
                    return Err(broken(Failure::new(Exit::Generic, text)));
                }
                (Reply::Closed, _) => return Err(Unhandled::Failed("the handler closed its output".to_owned())),
                (Reply::Ended { status, .. }, _) if is_interrupt(status) => {
                    return Err(self.watchdog.stop(Ok(Exit::Interrupted)));
                }
                // A program that handles one record and ends has not seen this one.
                (Reply::Ended { status, .. }, 1..) if status.success() => {}
                // Started again and again, it would acknowledge each record with a message, and handle none.
                (Reply::Ended { status, has_read: false }, 1) if status.code().is_some() && self.ack.is_none() => {
                    return Err(broken(Failure::new(Exit::Generic, failed_after_answer(status))));
                }
                (Reply::Ended { status, has_read: false }, 1..) => tell(&failed_after_answer(status)),
                (Reply::Ended { status, .. }, _) => return Err(self.watchdog.judge(status).await),
            }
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
                "the handler has not acknowledged a record for {seconds} s: if it has processed the record, {}",
                silence_remedy(self.ack)
            ));
        }
        answer.await
    }
}

/// Works until the command is interrupted, or the handler seems broken.
pub(super) async fn run(args: &WorkArgs, name: &str) -> anyhow::Result<ExitCode> {
    let mut signals = Signals::listen();
    let connection = args.connect.open_for(&args.stream).await?;
    let ack = args.ack.as_deref();
    let handlers = Handlers {
        words: &args.handler,
        ack,
        is_each: args.each,
        idle: RefCell::new(if args.each { Vec::new() } else { vec![LineHandler::start(&args.handler, ack)?] }),
        is_told: RefCell::default(),
        watchdog: Watchdog::default(),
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
    let work =
        queue.run(args.in_flight as usize, handlers.watchdog.ended.notified(), |received| handlers.handle(received));
    let work = connection.attend(format!("working on `{}`", args.stream), work);
    match handlers.watchdog.until_interrupted_twice(work, &mut signals).await {
        Some(worked) => worked?,
        None => return Ok(Exit::Interrupted.into()),
    }
    let mut idle = handlers.idle.take();
    let ending = futures::future::join_all(idle.iter_mut().map(LineHandler::end)).map(drop);
    tokio::select! {
        () = ending => {}
        () = signals.next() => {}
    }
    handlers.watchdog.exit()
}

async fn create(connection: &Connection, args: &WorkArgs, name: &str) -> anyhow::Result<()> {
    let max_receives = args.retries.map(|retries| retries.saturating_add(1));
    if max_receives.is_some_and(|receives| receives > 1_000) {
        return Err(Failure::usage("--retries must be at most 999 for a queue").into());
    }
    let queues = connection.client().queues();
    let creating = queues.create_with(CreateQueueRequest {
        queue: name.to_owned(),
        stream_name: args.stream.to_string(),
        settings: Some(QueueSettings { max_receives, visibility_ms: None }),
        start: Some(wire::to_group_start(group_start(args.from))),
        if_missing: true,
        ..CreateQueueRequest::default()
    });
    match connection.wait(format!("looking for the queue `{name}`"), creating).await {
        Ok((queue, existed)) => {
            if !existed && matches!(group_start(args.from), GroupStart::TrimHorizon) {
                tell(&format!(
                    "created the queue `{name}`, which starts at the oldest record; if it replaces a deleted queue, \
                     finished jobs will run again"
                ));
            }
            let has = queue.settings.unwrap_or_default().max_receives();
            if let Some(wanted) = max_receives.filter(|wanted| *wanted != has) {
                tell(&format!(
                    "--retries has no effect, because the queue already exists: `thalweg queue change {name} \
                     --max-receives {wanted}` sets it for all workers"
                ));
            }
            Ok(())
        }
        // This access key may only work on it.
        Err(error) if error.reason() == Some(Reason::PermissionDenied) => Ok(()),
        Err(error) => Err(error.into()),
    }
}
