//! Runs the seeds of a drill, several at a time and each in a sandbox of its own, and prints their verdicts.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use futures::{StreamExt, TryStreamExt, stream};
use thalweg_sandbox::namespaces::{self, Network};
use tokio::process::Command;
use tokio::time::Instant;

use super::{DrillArguments, servers};
use crate::sandbox::{self, RunDir};

/// What the seeds share.
struct Sweep<'a> {
    arguments: &'a DrillArguments,
    /// A copy of this program.
    drill: PathBuf,
    /// A copy of the product's program.
    binary: PathBuf,
    servers: PathBuf,
    results: PathBuf,
}

/// Returns whether all seeds passed.
pub(super) async fn run(arguments: &DrillArguments) -> anyhow::Result<bool> {
    let dir = RunDir::new(sandbox::PREFIX)?;
    let here = std::env::current_exe()?;
    let copy = |program: &Path, name: &str| sandbox::copy_program(&dir, program, name);
    let sweep = Sweep {
        arguments,
        drill: copy(&here, "thalweg-chaos")?,
        binary: copy(&arguments.binary.clone().unwrap_or_else(|| here.with_file_name("thalweg")), "thalweg")?,
        servers: dir.path().join("servers"),
        results: arguments.results.clone().unwrap_or_else(|| here.with_file_name("chaos-results")),
    };
    let _servers = servers::start(&sweep.servers).await?;
    let seeds = stream::iter(arguments.seeds.clone()).map(|seed| sweep.run_seed(seed));
    let verdicts: Vec<bool> = seeds.buffer_unordered(arguments.at_once.into()).try_collect().await?;
    let passed = verdicts.iter().filter(|passed| **passed).count();
    println!("{passed} of {} seeds passed", verdicts.len());
    Ok(passed == verdicts.len())
}

impl Sweep<'_> {
    async fn run_seed(&self, seed: u64) -> anyhow::Result<bool> {
        let episodes = self.arguments.plan(seed).episode_names();
        let results = self.results.join(format!("drill-{seed}"));
        if results.exists() {
            std::fs::remove_dir_all(&results)?;
        }
        std::fs::create_dir_all(&results)?;
        let selection = format!("--seeds {seed} --episodes {episodes}");
        let mut command = Command::from(namespaces::command(Network::Own));
        command.arg(&self.drill).arg("drill").args(selection.split(' '));
        command.arg(format!("--patience={}ms", self.arguments.patience.as_millis()));
        command.arg("--binary").arg(&self.binary).arg("--results").arg(&results).arg("--servers").arg(&self.servers);
        let began = Instant::now();
        let output = command.stdin(Stdio::null()).kill_on_drop(true).output().await?;
        let verdict = if output.status.success() { "PASSED" } else { "FAILED" };
        println!("{verdict}: seed {seed} in {} s: {episodes}", began.elapsed().as_secs());
        if !output.status.success() {
            let said = [output.stdout, output.stderr].concat();
            String::from_utf8_lossy(&said).lines().for_each(|line| println!("    {line}"));
            println!("    journal and logs: {}", results.display());
            println!("    to repeat it: make drill ARGS='{selection}'");
        }
        Ok(output.status.success())
    }
}
