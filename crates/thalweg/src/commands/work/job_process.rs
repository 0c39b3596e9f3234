//! `thalweg work --each`: one process for a record, whose exit code is its answer.
//!
//! Holds: only the exit code 0 acknowledges a record. When a job is cancelled or this command dies, the job's process
//! ends with all that it has started.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};

use thalweg_client::Unhandled;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use super::cannot_start;
use super::guarded::Guarded;
use super::watchdog::Watchdog;
use crate::exit::Failure;

/// Finds a mistake in the name of the program before the first record comes.
pub(super) fn check(words: &[String]) -> Result<(), Failure> {
    let is_program =
        |path: &Path| path.metadata().is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0);
    let folders = match std::env::var_os("PATH") {
        _ if words[0].contains('/') => vec![PathBuf::new()],
        Some(path) => std::env::split_paths(&path).collect(),
        None => return Ok(()),
    };
    match folders.iter().any(|folder| is_program(&folder.join(&words[0]))) {
        true => Ok(()),
        false => Err(cannot_start(words, "there is no such program, or it is not executable")),
    }
}

/// Runs the program with `line` as its whole input. Its output is that of the command.
pub(super) async fn run(words: &[String], line: &[u8], watchdog: &Watchdog) -> Result<(), Unhandled<String>> {
    let status = status_of(words, line).await.map_err(|error| watchdog.stop(Err(error)))?;
    if status.success() { Ok(()) } else { Err(watchdog.judge(status).await) }
}

async fn status_of(words: &[String], line: &[u8]) -> Result<ExitStatus, Failure> {
    let started = Guarded::spawn(Command::new(&words[0]).args(&words[1..]).stdin(Stdio::piped()).process_group(0));
    let mut job = started.map_err(|error| cannot_start(words, error))?;
    let mut input = job.child.stdin.take().expect("it is piped");
    let feed = async {
        // The program need not read it.
        let _ = input.write_all(line).await;
        drop(input);
        std::future::pending().await
    };
    tokio::select! {
        status = job.child.wait() => status.map_err(|error| cannot_start(words, error)),
        never = feed => never,
    }
}
