//! `thalweg function run`: starts the runtimes of a function, each with a relay to the cluster, and keeps them running.
//!
//! Holds: a runtime that outlasts the timeout of an invocation is killed, as in Lambda. When the command ends in order, so
//! do all processes that it has started.

use std::ffi::OsString;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use rustix::process::{Pid, Signal, kill_process_group};
use thalweg_client::functions::Functions;
use thalweg_client::{CallError, Reason, WireError};
use thalweg_lambda::Relay;
use thalweg_server::available_memory_bytes;
use thalweg_types::{Backoff, SystemClock};
use tokio::process::{Child, Command};
use tokio::sync::watch;
use tokio::time::Instant;

use super::NameArgs;
use crate::commands::signals::Signals;
use crate::exit::Failure;
use crate::output::tell;

/// The pauses before a runtime is started again. They grow while runtimes end sooner than the longest one.
const PAUSES: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));
/// How long a new access key may be unknown to a node.
const REFUSAL_PATIENCE: Duration = Duration::from_secs(2);
/// The least memory size of a function in Lambda.
const MEMORY_MIB_MIN: u64 = 128;

/// Arguments of `thalweg function run`.
#[derive(Args, Debug)]
#[command(after_help = "\
This command serves the Lambda Runtime API locally, at the address in AWS_LAMBDA_RUNTIME_API. It handles request \
signing, TLS and failover between nodes, and restarts the runtime if it exits or exceeds the timeout. On Ctrl-C or \
SIGTERM, it waits for running invocations to finish.

Examples:
  thalweg function run mail -- python -m awslambdaric app.handler
  _HANDLER=app.handler thalweg function run mail --runtimes 4 -- node node_modules/aws-lambda-ric/index.mjs")]
pub(crate) struct RunArgs {
    #[command(flatten)]
    function: NameArgs,
    /// Number of runtime processes to start; each handles one invocation at a time
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=256))]
    runtimes: u16,
    /// The runtime and its arguments
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

/// What all runtimes share.
struct Supervisor {
    functions: Functions,
    name: String,
    command: Vec<OsString>,
    memory_mib: u64,
    trouble: watch::Sender<Option<WireError>>,
    is_ending: watch::Sender<bool>,
}

/// A runtime with the processes that it starts. They are killed when this is dropped.
struct Runtime {
    child: Child,
    group: Option<Pid>,
}

impl Drop for Runtime {
    fn drop(&mut self) {
        if let Some(group) = self.group {
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}

/// Runs the command until a signal ends it, or the cluster refuses it.
pub(crate) async fn run(RunArgs { function, runtimes, command }: RunArgs) -> anyhow::Result<()> {
    let (mut signals, cluster) = (Signals::listen(), function.connect.open()?);
    // The client learns the other nodes from the answer.
    let nodes = cluster.cluster();
    tokio::select! {
        described = cluster.wait("listing the nodes", nodes.describe()) => drop(described?),
        () = signals.next() => return Ok(()),
    }
    let (functions, (trouble, is_ending)) = (cluster.client().functions(), Default::default());
    let memory_mib = memory_mib(available_memory_bytes(), runtimes);
    let supervisor = Supervisor { functions, name: function.name, command, memory_mib, trouble, is_ending };
    tell(&format!("running `{}`; press Ctrl-C to stop", supervisor.name));
    let second_signal = async {
        signals.next().await;
        supervisor.is_ending.send_replace(true);
        signals.next().await;
    };
    tokio::select! {
        ended = futures::future::try_join_all((0..runtimes).map(|_| supervisor.keep_running())) => ended.map(drop),
        refusal = supervisor.refusal() => Err(CallError::Refused(refusal).into()),
        () = second_signal => Ok(()),
    }
}

/// The memory size that each runtime is told. That of .NET takes it as the limit of its heap.
fn memory_mib(available_bytes: u64, runtimes: u16) -> u64 {
    (available_bytes / (1024 * 1024) / u64::from(runtimes)).max(MEMORY_MIB_MIN)
}

impl Supervisor {
    /// Tells of the cluster's troubles, and resolves with one that waiting does not end.
    async fn refusal(&self) -> WireError {
        let mut trouble = self.trouble.subscribe();
        loop {
            let _ = trouble.changed().await;
            let Some(error) = trouble.borrow_and_update().clone() else {
                tell("the cluster is reachable again");
                continue;
            };
            match error.reason {
                Reason::InvalidArgument => return error,
                Reason::PermissionDenied | Reason::Unauthenticated => {
                    tokio::time::sleep(REFUSAL_PATIENCE).await;
                    trouble.mark_unchanged();
                    let is_repeated = tokio::time::timeout(REFUSAL_PATIENCE, trouble.changed()).await.is_ok();
                    if is_repeated && trouble.borrow().as_ref().is_some_and(|again| again.reason == error.reason) {
                        return error;
                    }
                }
                _ => tell(&format!("waiting for the cluster: {}", error.message)),
            }
        }
    }

    async fn ending(&self) {
        let _ = self.is_ending.subscribe().wait_for(|is_ending| *is_ending).await;
    }

    async fn keep_running(&self) -> anyhow::Result<()> {
        let mut failures = 0;
        let mut has_ever_asked = false;
        while !*self.is_ending.borrow() {
            let relay = Relay::listen(self.functions.clone(), &self.name, Arc::new(SystemClock), self.trouble.clone());
            let relay = relay.await.context("cannot listen for the runtime")?;
            let (mut runtime, began) = (self.start(&relay)?, Instant::now());
            let how = tokio::select! {
                status = runtime.child.wait() => format!("ended ({})", status?),
                () = relay.timed_out() => "was killed at the timeout".to_owned(),
                () = async { self.ending().await; relay.close().await } => return Ok(()),
            };
            drop(runtime);
            has_ever_asked |= relay.has_asked();
            relay.runtime_ended(&how).await;
            anyhow::ensure!(
                has_ever_asked,
                "the runtime {how} before it requested an invocation: see its output above"
            );
            tell(&format!("the runtime {how}"));
            failures = if began.elapsed() > PAUSES.longest { 0 } else { failures + 1 };
            let _ = tokio::time::timeout(PAUSES.pause(failures), self.ending()).await;
        }
        Ok(())
    }

    fn start(&self, relay: &Relay) -> Result<Runtime, Failure> {
        let mut command = Command::new(&self.command[0]);
        // In a group of its own, it does not get the Ctrl-C of the terminal, and can finish its invocation.
        command.args(&self.command[1..]).stdin(Stdio::null()).process_group(0);
        command.env("AWS_LAMBDA_RUNTIME_API", relay.address().to_string()).env("AWS_LAMBDA_FUNCTION_NAME", &self.name);
        let defaults = [
            ("AWS_LAMBDA_FUNCTION_VERSION", "$LATEST".into()),
            ("AWS_LAMBDA_FUNCTION_MEMORY_SIZE", self.memory_mib.to_string().into()),
            ("AWS_LAMBDA_LOG_GROUP_NAME", format!("/aws/lambda/{}", self.name).into()),
            ("AWS_LAMBDA_LOG_STREAM_NAME", "thalweg".into()),
            ("LAMBDA_TASK_ROOT", std::env::current_dir().unwrap_or_default().into_os_string()),
        ];
        command.envs(defaults.into_iter().filter(|(name, _)| std::env::var_os(name).is_none()));
        let not_started = |error| Failure::usage(format!("cannot start `{}`: {error}", self.command[0].display()));
        let child = command.spawn().map_err(not_started)?;
        Ok(Runtime { group: child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?)), child })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_runtimes_share_the_memory_that_is_there() {
        assert_eq!([1, 4, 256].map(|runtimes| memory_mib(8 << 30, runtimes)), [8_192, 2_048, 128]);
    }
}
