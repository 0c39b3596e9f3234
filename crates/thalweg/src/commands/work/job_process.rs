//! `thalweg work --each`: one process for a record, whose exit code is its answer.
//!
//! Holds: only the exit code 0 acknowledges a record. When a job is cancelled or this command dies, the job's process
//! ends with all that it has started.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::sync::Once;

use rustix::process::{Pid, Signal, kill_process_group};
use thalweg_client::Unhandled;
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, Command};

use super::cannot_start;
use super::watchdog::Watchdog;
use crate::exit::Failure;
use crate::output::tell;

/// The leader of a process group.
struct JobProcess(Child);

impl Drop for JobProcess {
    fn drop(&mut self) {
        // A process that has ended by itself has no id.
        if let Some(group) = self.0.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}

/// A shell in a job's process group that kills the group when its input ends, which happens when this command dies of
/// any cause. The kernel's parent-death signal would not reach the job's children.
struct OrphanGuard(Child);

impl OrphanGuard {
    const SCRIPT: &str = "trap '' HUP INT TERM; read -r line; kill -s KILL 0";

    fn start(job: &JobProcess) -> Option<OrphanGuard> {
        static WARNING: Once = Once::new();
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", Self::SCRIPT]).env_clear().process_group(job.0.id()?.cast_signed());
        let started = shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        if let Err(error) = &started {
            WARNING.call_once(|| {
                tell(&format!(
                    "warning: cannot start /bin/sh ({error}), so jobs keep running if this command is killed"
                ));
            });
        }
        started.ok().map(OrphanGuard)
    }
}

impl Drop for OrphanGuard {
    fn drop(&mut self) {
        // Before its input closes: a finished job may leave background processes running.
        let _ = self.0.start_kill();
    }
}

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
    let started = Command::new(&words[0]).args(&words[1..]).stdin(Stdio::piped()).process_group(0).spawn();
    let mut job = JobProcess(started.map_err(|error| cannot_start(words, error))?);
    // The job receives its record only once it is guarded.
    let _guard = OrphanGuard::start(&job);
    let mut input = job.0.stdin.take().expect("it is piped");
    let feed = async {
        // The program need not read it.
        let _ = input.write_all(line).await;
        drop(input);
        std::future::pending().await
    };
    tokio::select! {
        status = job.0.wait() => status.map_err(|error| cannot_start(words, error)),
        never = feed => never,
    }
}
