//! The `main` of a program: parses the command line, runs the command, and reports how it ended.

use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;

use crate::{command_line, exit};

/// How long an abandoned blocking call, such as a read from the terminal, may delay the end of the process.
const SHUTDOWN_MAX: Duration = Duration::from_millis(100);

/// Runs the command of this process with `run`. `report` prints a failure and gives its exit code.
pub fn main<Cli: Parser>(
    run: impl AsyncFnOnce(Cli) -> anyhow::Result<ExitCode>,
    report: fn(&anyhow::Error) -> ExitCode,
) -> ExitCode {
    let cli = match command_line::parse(std::env::args_os()) {
        Ok(cli) => cli,
        Err(error) => return exit::report_usage_error(error),
    };
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return report(&error.into()),
    };
    let outcome = runtime.block_on(run(cli));
    runtime.shutdown_timeout(SHUTDOWN_MAX);
    match outcome {
        Ok(code) => code,
        Err(error) => report(&error),
    }
}
