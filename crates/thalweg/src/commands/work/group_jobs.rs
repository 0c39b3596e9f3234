//! `thalweg work --group --each`: a [`job_process`] for each record, and those of one key in order.

use std::process::ExitCode;
use std::time::Duration;

use thalweg_client::{GroupRecord, Retries, RunError, Unhandled};
use thalweg_input::duration;

use super::watchdog::Watchdog;
use super::{WorkArgs, job_process, join_group};
use crate::commands::dead_letters;
use crate::commands::signals::Signals;
use crate::commands::tail::object;
use crate::exit::{Exit, Failure};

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
    let watchdog = Watchdog::default();
    let handle =
        |handed: GroupRecord| watchdog.attempt(handed.record.sequence_number, false, job(args, handed, &watchdog));
    let work = worker.run_with(retries, args.in_flight as usize, watchdog.ended.notified(), handle);
    let work = connection.attend(format!("working on `{}`", args.stream), work);
    match watchdog.until_interrupted_twice(work, &mut signals).await {
        Some(Err(RunError::Work(error))) => Err(error.into()),
        Some(Err(RunError::Handler(reason))) => {
            let text = format!(
                "{reason}; the record will be delivered again. Use --dead-letters to continue after such failures"
            );
            Err(Failure::new(Exit::Generic, text).into())
        }
        Some(Ok(())) | None => watchdog.exit(),
    }
}

async fn job(args: &WorkArgs, handed: GroupRecord, watchdog: &Watchdog) -> Result<(), Unhandled<String>> {
    let line = format!("{}\n", object(&handed.record));
    let limit = args.time_limit.filter(|limit| !limit.is_zero()).unwrap_or(Duration::MAX);
    let ended = tokio::time::timeout(limit, job_process::run(&args.handler, line.as_bytes(), watchdog)).await;
    ended.map_err(|_| format!("the job has passed its time limit of {}", duration::format(limit)))?
}
