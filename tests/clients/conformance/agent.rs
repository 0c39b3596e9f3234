//! The agents: small programs, one for each client library, that do what they are told.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use client_tests::{has_tools, installed};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdin, Command};
use tokio::task::JoinHandle;

use crate::log::Log;

/// Enough to fetch and compile everything on a busy machine.
const PREPARE_TIMEOUT: Duration = Duration::from_secs(1200);
/// An agent that runs longer after its input has ended hangs.
const END_TIMEOUT: Duration = Duration::from_secs(60);

/// The exit code of an agent whose handler crashes as told.
const CRASH_CODE: i32 = 70;
/// So begins a line that a handler prints.
const PRINTED: char = '#';

/// A language with a client library.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Language {
    /// Its folder in `clients`.
    pub(crate) name: &'static str,
    /// The tools that its agent needs on this machine.
    tools: &'static [&'static str],
}

/// The agent of the Rust client is compiled with these tests.
const RUST: Language = Language { name: "rust", tools: &[] };

/// All languages.
pub(crate) const LANGUAGES: [Language; 5] = [
    RUST,
    Language { name: "python", tools: &["python3"] },
    Language { name: "go", tools: &["go"] },
    Language { name: "java", tools: &["java", "javac", "mvn"] },
    Language { name: "typescript", tools: &["node", "npm"] },
];

impl Language {
    /// Whether its agent can run here. In CI, it must.
    pub(crate) fn can_run(&self) -> bool {
        let chosen = std::env::var("AGENTS").ok();
        let is_chosen = chosen.is_none_or(|chosen| chosen.split(',').any(|name| name == self.name));
        is_chosen && has_tools(self.name, self.tools)
    }

    pub(crate) fn script(&self) -> PathBuf {
        if self.name == RUST.name {
            return env!("CARGO_BIN_EXE_thalweg-agent").into();
        }
        let package = Path::new(env!("CARGO_MANIFEST_DIR"));
        package.join("../../clients").join(self.name).join("conformance/run")
    }

    fn command(&self) -> Command {
        let mut command = Command::new(self.script());
        // The settings of the user who runs the tests must not affect the agent.
        for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("THALWEG_") || name.starts_with("AWS_")) {
            command.env_remove(name);
        }
        command.env("OUT", self.out()).kill_on_drop(true);
        command
    }

    pub(crate) fn out(&self) -> PathBuf {
        installed(&format!("agent-{}", self.name))
    }

    /// Runs the agent once without commands, so that it installs what it needs. Later ones start at once.
    pub(crate) async fn prepare(&self) -> anyhow::Result<()> {
        std::fs::create_dir_all(self.out())?;
        let lock = File::create(self.out().with_extension("lock"))?;
        let _lock = tokio::task::spawn_blocking(move || lock.lock().map(|()| lock)).await??;
        let run = self.command().stdin(Stdio::null()).output();
        let output = tokio::time::timeout(PREPARE_TIMEOUT, run).await.context("installing took too long")?;
        let output = output.with_context(|| format!("cannot run the agent of {}", self.name))?;
        let said = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "the agent of {} ended with {}:\n{said}", self.name, output.status);
        Ok(())
    }
}

/// A running agent. It is killed when this is dropped.
#[derive(Debug)]
pub(crate) struct Agent {
    child: Child,
    input: Option<ChildStdin>,
    events: JoinHandle<anyhow::Result<()>>,
    complaints: JoinHandle<String>,
}

impl Agent {
    /// Starts an agent that uses the cluster at `endpoints`. Its events go to the log, as those of process `number`.
    pub(crate) fn start(
        language: &Language,
        endpoints: &[String],
        log: &Arc<Log>,
        number: usize,
    ) -> anyhow::Result<Agent> {
        let mut command = language.command();
        command.env("THALWEG_ENDPOINT", endpoints.join(","));
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn()?;
        let mut output = BufReader::new(child.stdout.take().expect("it is piped")).lines();
        let mut stderr = BufReader::new(child.stderr.take().expect("it is piped")).split(b'\n');
        log.transcribe(&format!("process {number} starts: {}, pid {}", language.name, child.id().unwrap_or(0)));
        let events_log = log.clone();
        let events = tokio::spawn(async move {
            while let Some(line) = output.next_line().await? {
                events_log.transcribe(&format!("process {number}: {line}"));
                if line.starts_with(PRINTED) {
                    continue;
                }
                let event = serde_json::from_str(&line).with_context(|| format!("no event: {line}"));
                events_log.note(number, event)?;
            }
            Ok(())
        });
        let log = log.clone();
        let complaints = tokio::spawn(async move {
            let mut complaints = Vec::new();
            while let Ok(Some(line)) = stderr.next_segment().await {
                let line = String::from_utf8_lossy(&line).into_owned();
                log.transcribe(&format!("process {number}, stderr: {line}"));
                complaints.push(line);
            }
            complaints.join("\n")
        });
        Ok(Agent { input: child.stdin.take(), child, events, complaints })
    }

    /// Gives it a command.
    pub(crate) async fn send(&mut self, command: &Value) -> anyhow::Result<()> {
        let input = self.input.as_mut().context("its input is closed")?;
        input.write_all(format!("{command}\n").as_bytes()).await.context("the agent has ended")
    }

    /// Suspends or resumes its process.
    pub(crate) fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        let id = self.child.id().and_then(|id| Pid::from_raw(id as i32)).context("the agent has ended")?;
        Ok(kill_process(id, signal)?)
    }

    /// Kills it. All events that it had written are noted when this returns.
    pub(crate) async fn kill(mut self) -> anyhow::Result<()> {
        self.child.kill().await?;
        // The last line may be cut off.
        let _ = self.events.await?;
        Ok(())
    }

    /// Waits until a handler has ended its process.
    pub(crate) async fn crashed(&mut self) -> anyhow::Result<()> {
        let status = self.child.wait().await?;
        ensure!(status.code() == Some(CRASH_CODE), "the agent has ended with {status}");
        Ok(())
    }

    /// Closes its input, and waits for its end.
    pub(crate) async fn finish(mut self) -> anyhow::Result<()> {
        drop(self.input.take());
        let status = tokio::time::timeout(END_TIMEOUT, self.child.wait()).await;
        let status = status.with_context(|| format!("it did not end within {END_TIMEOUT:?} after its input"))??;
        ensure!(status.success(), "it ended with {status}:\n{}", self.complaints.await?);
        self.events.await?
    }
}
