//! The progress check: every shard must work through every API *while* one node or link is broken.
//!
//! [`cases`] lists the faults and their limits. Each [`trial`] is an ordinary run with one fault, to which it adds
//! [probes](crate::load::probes). Trials run one after the other, because they measure time.

mod cases;
mod status;
mod trial;

use std::fs::File;
use std::path::PathBuf;
use std::process::{ExitCode, Stdio};
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use humantime_serde::re::humantime;
use thalweg_sandbox::namespaces::{self, Network};

use self::cases::{CASES, Case, Condition};
use self::trial::{Leads, TABLE_HEAD, Trial};
use crate::sandbox::{self, RunDir};

/// The file in which a trial leaves its row of the table.
const ROW_FILE: &str = "row.md";
/// A shorter fault would end before the limits could be exceeded and the cluster examined.
const LASTS_MIN: Duration = Duration::from_secs(24);

/// Arguments of `thalweg-chaos progress`.
#[derive(Args, Debug)]
pub(crate) struct ProgressArguments {
    /// The faults; by default all
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', value_parser = Case::named)]
    faults: Vec<Case>,
    /// The sizes of the clusters; by default each fault has its own. Faults of all nodes use only the first
    #[arg(long, value_name = "N,...", value_delimiter = ',')]
    nodes: Vec<u8>,
    /// What the affected node leads; by default this alternates
    #[arg(long, value_name = "WHAT,...", value_delimiter = ',')]
    leads: Vec<Leads>,
    /// Duration of each fault
    #[arg(long, value_name = "DURATION", default_value = "24s", value_parser = humantime::parse_duration)]
    lasts: Duration,
    /// The program of nodes and commands; by default the one beside this program
    #[arg(long, env = "THALWEG_BIN", value_name = "FILE")]
    binary: Option<PathBuf>,
    /// Directory for the table, and for the report and logs of each case
    #[arg(long, value_name = "DIR")]
    results: Option<PathBuf>,
}

impl ProgressArguments {
    fn trials(&self) -> Vec<Trial> {
        let mut trials = Vec::new();
        for (row, &case) in if self.faults.is_empty() { &CASES[..] } else { &self.faults }.iter().enumerate() {
            let sizes = if self.nodes.is_empty() { case.sizes } else { &self.nodes };
            let variants = sizes.iter().enumerate().flat_map(|(column, &nodes)| {
                let alternating = vec![[Leads::Controller, Leads::Shards][(row + column) % 2]];
                let leads = if self.leads.is_empty() { alternating } else { self.leads.clone() };
                leads.into_iter().map(move |leads| Trial { case, nodes, leads, lasts: self.lasts })
            });
            trials.extend(variants.take(if case.condition == Condition::LikeAllOthers { 1 } else { usize::MAX }));
        }
        trials
    }
}

/// Runs the command. The exit code is 1 if a case fails.
pub(crate) fn run(arguments: &ProgressArguments) -> anyhow::Result<ExitCode> {
    anyhow::ensure!(arguments.lasts >= LASTS_MIN, "`--lasts` must be at least {LASTS_MIN:?}");
    let kcat = || namespaces::missing(Network::Own, &[("kcat", "kcat")]);
    let passed = if sandbox::is_inside() {
        run_first(arguments)?
    } else if let Some(why) = sandbox::missing().or_else(kcat) {
        println!("not tested: the progress check: {why}");
        !sandbox::is_required()
    } else {
        run_all(arguments)?
    };
    Ok(if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Runs each trial in a sandbox of its own, prints the table, and returns whether all passed.
fn run_all(arguments: &ProgressArguments) -> anyhow::Result<bool> {
    let dir = RunDir::new(sandbox::PREFIX)?;
    let here = std::env::current_exe()?;
    let binary = sandbox::copy_program(
        &dir,
        &arguments.binary.clone().unwrap_or_else(|| here.with_file_name("thalweg")),
        "thalweg",
    )?;
    let program = sandbox::copy_program(&dir, &here, "thalweg-chaos")?;
    let all_results =
        arguments.results.clone().unwrap_or_else(|| here.with_file_name("chaos-results").join("progress"));
    let trials = arguments.trials();
    let mut table = format!("Longest wait of a write / of a read, in seconds:\n\n{TABLE_HEAD}\n");
    let mut passed = 0;
    for trial in &trials {
        let results = all_results.join(trial.name());
        if results.exists() {
            std::fs::remove_dir_all(&results)?;
        }
        std::fs::create_dir_all(&results)?;
        let journal = results.join("journal.txt");
        let mut command = namespaces::command(Network::Own);
        command.arg(&program).arg("progress").args(trial.selection().split(' '));
        command.arg("--binary").arg(&binary).arg("--results").arg(&results);
        passed += usize::from(command.stdin(Stdio::null()).stderr(File::create(&journal)?).status()?.success());
        match std::fs::read_to_string(results.join(ROW_FILE)) {
            Ok(row) => table += &row,
            Err(_) => println!("{}FAILED: {} has no verdict", std::fs::read_to_string(journal)?, trial.name()),
        }
    }
    std::fs::write(all_results.join("table.md"), &table)?;
    println!("\n{table}\n{passed} of {} cases passed", trials.len());
    Ok(passed == trials.len())
}

/// Runs the selected trial inside its sandbox, prints its findings, and returns whether it passed.
fn run_first(arguments: &ProgressArguments) -> anyhow::Result<bool> {
    let binary = arguments.binary.as_ref().context("`--binary` is missing")?;
    let results = arguments.results.as_ref().context("`--results` is missing")?;
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let ended = runtime.block_on(arguments.trials()[0].run(binary, results));
    runtime.shutdown_background();
    let (verdict, row) = ended?;
    std::fs::write(results.join(ROW_FILE), row + "\n")?;
    let mut findings = String::new();
    verdict.write_findings(&mut findings)?;
    print!("{findings}");
    Ok(verdict.passed())
}
