//! Runs strace on a node, to see its system calls or to inject errors into them.

use std::fs::File;
use std::path::PathBuf;
use std::process::{Child, Command};
use std::time::Duration;

use anyhow::{Context, bail};
use rustix::process::{Pid, Signal, kill_process};

use crate::{TestNode, eventually};

/// Maximum time in which strace attaches.
const ATTACH_TIMEOUT: Duration = Duration::from_secs(60);

/// What lets strace attach.
const REMEDY: &str = "this test needs strace and the right to trace: `apt-get install strace`, and run as root or after \
                      `sysctl kernel.yama.ptrace_scope=0`; a container needs `--cap-add SYS_PTRACE`";

/// A trace of one node. The node continues when the trace ends.
#[derive(Debug)]
pub struct Strace {
    child: Child,
    output: PathBuf,
}

impl Strace {
    /// Attaches to all threads of a node, with these options of strace. Returns when strace is attached, or when the
    /// node has ended because of an error that strace injects. If strace cannot trace, the error says what to do.
    pub async fn attach(node: &TestNode, options: &[&str]) -> anyhow::Result<Strace> {
        let process = node.process_id().context("the node does not run")?;
        let output = node.scratch_path("strace");
        let complaints = node.scratch_path("strace-stderr");
        let child = Command::new("strace")
            .args(["-f", "-ttt", "-p", &process.to_string(), "-o"])
            .arg(&output)
            .args(options)
            .stderr(File::create(&complaints)?)
            .spawn()
            .with_context(|| format!("cannot start strace; {REMEDY}"))?;
        let mut strace = Strace { child, output };
        let attached = eventually("strace has attached", ATTACH_TIMEOUT, async || {
            // In this order, because strace also ends with a node that has ended.
            let has_ended = !matches!(strace.child.try_wait(), Ok(None));
            traced(process).map(|()| true).or(has_ended.then_some(false))
        });
        if !attached.await.context(REMEDY)? {
            bail!("strace cannot trace: {}; {REMEDY}", std::fs::read_to_string(&complaints)?.trim());
        }
        Ok(strace)
    }

    /// Detaches from the node. Returns the trace, with one call per line.
    pub fn finish(mut self) -> anyhow::Result<String> {
        kill_process(Pid::from_child(&self.child), Signal::TERM)?;
        self.child.wait()?;
        Ok(std::fs::read_to_string(&self.output)?)
    }
}

impl Drop for Strace {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Whether every thread of a process has a tracer or has ended.
fn traced(process: u32) -> Option<()> {
    let Ok(threads) = std::fs::read_dir(format!("/proc/{process}/task")) else { return Some(()) };
    let mut states = threads.flatten().map(|thread| std::fs::read_to_string(thread.path().join("status")));
    let is_traced = |state: String| !state.contains("TracerPid:\t0\n") || state.contains("State:\tZ");
    states.all(|state| state.map_or(true, is_traced)).then_some(())
}
