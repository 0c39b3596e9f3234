//! `thalweg-chaos` runs real servers under load and faults, and the checker judges the result.
//!
//! ```text
//!   thalweg-chaos run chaos/scenarios/smoke.toml --minutes 2 --seed 7
//!        │ unshare: starts itself as process 1 in new namespaces (sandbox)
//!        └─► run ── cluster ── nodes, disks, network of TAP devices and a switch
//!                 ├─ load: writers, readers ──► record: one history
//!                 ├─ nemesis ── faults: process, network, storage, clocks, operations, clients
//!                 ├─ observe, timeline, live: current state and progress
//!                 └─ finale ──► verdict ──► report.html, exit code
//! ```
//! [`progress`] makes one such run for each fault, and checks that every API works while the fault lasts.
//! [`drill`] uses the same nodes, disks and network for several clusters and an operator.
//!
//! Usage and coverage: chaos/process/README.md.

mod cluster;
mod disk;
mod drill;
mod faults;
mod finale;
mod full_disks;
mod gaps;
mod key_file;
mod live;
mod load;
mod nemesis;
mod net;
mod node;
mod observe;
mod progress;
mod record;
mod report;
mod run;
mod run_result;
mod sandbox;
mod scenario;
mod timeline;
mod tools;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Parser, Subcommand};

use faults::FaultKind;
use run::Settings;
use scenario::Scenario;

/// Real servers under load and faults, judged by the checker
#[derive(Parser, Debug)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// Run a scenario; the exit code is 1 if it fails
    Run(RunArguments),
    /// Use every feature at once while an operator restores, copies and fails over; the exit code is 1 if a seed fails
    Drill(drill::DrillArguments),
    /// Check that every API keeps working while one node is half broken; the exit code is 1 if a case fails
    Progress(progress::ProgressArguments),
    /// Fill disks with records, and recover with a command that the errors name; the exit code is 1 if that fails
    FullDisks(full_disks::FullDisksArguments),
    /// List the kinds of faults
    Kinds,
}

#[derive(Args, Debug)]
struct RunArguments {
    /// The scenario, in TOML
    scenario: PathBuf,
    /// Duration of the faults; by default the scenario determines it
    #[arg(long, value_name = "N")]
    minutes: Option<f64>,
    /// Seed of all random choices
    #[arg(long, value_name = "N", default_value_t = 1)]
    seed: u64,
    /// The server's program; by default the one beside this program
    #[arg(long, env = "THALWEG_BIN", value_name = "FILE")]
    binary: Option<PathBuf>,
    /// Directory for the report, the nodes' logs and, after a failure, the history
    #[arg(long, value_name = "DIR")]
    results: Option<PathBuf>,
    /// End when the process that started this one ends
    #[arg(long, hide = true)]
    die_with_parent: bool,
}

fn main() -> ExitCode {
    let outcome = match Arguments::parse().command {
        Command::Kinds => {
            list_kinds();
            Ok(ExitCode::SUCCESS)
        }
        Command::Run(arguments) => run_scenario(&arguments),
        Command::Drill(arguments) => drill::run(&arguments),
        Command::FullDisks(arguments) => full_disks::run(&arguments),
        Command::Progress(arguments) => progress::run(&arguments),
    };
    outcome.unwrap_or_else(|error| {
        eprintln!("error: {error:#}");
        ExitCode::FAILURE
    })
}

fn list_kinds() {
    for kind in FaultKind::ALL {
        println!("{:<24} {}", kind.name(), kind.about());
    }
}

fn run_scenario(arguments: &RunArguments) -> anyhow::Result<ExitCode> {
    let scenario = Scenario::load(&arguments.scenario)?;
    if !sandbox::is_inside() {
        return enter(arguments, &scenario);
    }
    let settings = settings(arguments, &scenario)?;
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let verdict = runtime.block_on(run::run(&scenario, &settings));
    runtime.shutdown_background();
    let verdict = verdict?;
    print!("{}", verdict.summary());
    Ok(if verdict.passed() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Starts this program again inside the sandbox. Returns if that is not possible on this machine.
fn enter(arguments: &RunArguments, scenario: &Scenario) -> anyhow::Result<ExitCode> {
    let no_faketime = scenario.cluster.clocks && !node::Node::has_faketime();
    let clocks = no_faketime.then(|| "clocks cannot be set: apt-get install libfaketime".to_owned());
    if let Some(why) = sandbox::missing().or(clocks) {
        println!("not run here: {why}");
        return Ok(if sandbox::is_required() { ExitCode::FAILURE } else { ExitCode::SUCCESS });
    }
    if arguments.die_with_parent {
        sandbox::die_with_parent()?;
    }
    Err(sandbox::enter())
}

fn settings(arguments: &RunArguments, scenario: &Scenario) -> anyhow::Result<Settings> {
    let here = std::env::current_exe()?;
    let beside = |name: &str| here.parent().unwrap_or(Path::new(".")).join(name);
    let name = arguments.scenario.file_stem().map_or_else(String::new, |name| name.to_string_lossy().into_owned());
    let minutes = arguments.minutes.unwrap_or(scenario.minutes).max(0.0);
    let results = format!("chaos-results/{name}-{}", arguments.seed);
    Ok(Settings {
        lasts: Duration::from_secs_f64(minutes * 60.0),
        seed: arguments.seed,
        binary: arguments.binary.clone().unwrap_or_else(|| beside("thalweg")),
        results: arguments.results.clone().unwrap_or_else(|| beside(&results)),
        repeat: format!("make chaos SCENARIO={name} SEED={} MINUTES={minutes:.1}", arguments.seed),
        name,
    })
}
