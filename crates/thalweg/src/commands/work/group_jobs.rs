//! `thalweg work --group --each`: a [`job_process`] for each record, and those of one key in order.

use std::cell::RefCell;
use std::process::ExitCode;
use std::time::Duration;

use thalweg_client::{GroupRecord, Retries, RunError, Unhandled};
use thalweg_input::duration;
use tokio::sync::Notify;

use super::{WorkArgs, job_process, join_group, until_interrupted_twice};
use crate::commands::dead_letters;
use crate::commands::signals::Signals;
use crate::commands::tail::object;
use crate::exit::{Exit, Failure};
use crate::output::tell;

/// Works until the command is interrupted, or a record has neither a retry left nor a stream for its dead letter.
pub(super) async fn run(args: &WorkArgs) -> anyhow::Result<ExitCode> {
    let mut signals = Signals::listen();
    let connection = args.connect.open_for(&args.stream).await?;
    let mut retries = Retries::at_most(args.group_retries());
    if let Some(letters) = &args.dead_letters {
        dead_letters::prepare(&connection, letters, &args.stream).await?;
        retries = retries.dead_letters(letters);
    }
    if let Some(age) = args.max_age {
        retries = retries.max_age(age);
    }
    let worker = join_group(&connection, args).await?;
    let stop = Notify::new();
    let broken = RefCell::new(None);
    let handle = async |handed: GroupRecord| match failure_of(args, &handed).await {
        Ok(None) => Ok(()),
        Ok(Some(reason)) => {
            tell(&format!("record {} has failed: {reason}", handed.record.sequence_number));
            Err(Unhandled::Failed(reason))
        }
        Err(failure) => {
            broken.replace(Some(failure));
            stop.notify_one();
            Err(Unhandled::Later(Duration::ZERO))
        }
    };
    let work = worker.run_with(retries, args.in_flight as usize, stop.notified(), &handle);
    let work = connection.attend(format!("working on `{}`", args.stream), work);
    match until_interrupted_twice(work, &mut signals, || stop.notify_one()).await {
        Some(Err(RunError::Work(error))) => Err(error.into()),
        Some(Err(RunError::Handler(reason))) => {
            let text = format!("{reason}; the record is delivered again. With --dead-letters the command goes on");
            Err(Failure::new(Exit::Generic, text).into())
        }
        Some(Ok(())) | None => broken.take().map_or(Ok(Exit::Interrupted.into()), |failure| Err(failure.into())),
    }
}

/// Runs the program for a record. An error is no fault of the record.
async fn failure_of(args: &WorkArgs, handed: &GroupRecord) -> Result<Option<String>, Failure> {
    let line = format!("{}\n", object(&handed.record));
    let limit = args.time_limit.filter(|limit| !limit.is_zero()).unwrap_or(Duration::MAX);
    match tokio::time::timeout(limit, job_process::run(&args.handler, line.as_bytes())).await {
        Ok(status) => {
            Ok(Some(status?).filter(|status| !status.success()).map(|status| format!("the handler ended ({status})")))
        }
        Err(_) => Ok(Some(format!("the job has passed its time limit of {}", duration::format(limit)))),
    }
}
