//! `thalweg-simulate`: runs one plan, or many.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context;
use clap::{Parser, Subcommand};
use thalweg_simulation::recorded::Recorded;
use thalweg_simulation::{Files, Plan, Request, SeedResult, logs, run, shrink, sweep};

/// Simulates whole clusters: real nodes on a simulated network, clocks, randomness and disks.
#[derive(Parser)]
#[command(name = "thalweg-simulate", args_conflicts_with_subcommands = true)]
struct Cli {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    source: Source,
    #[command(flatten)]
    files: Files,
    /// Prints the result as one line of JSON.
    #[arg(long)]
    json: bool,
    /// Prints the nodes' logs, filtered by these `RUST_LOG` rules.
    #[arg(long)]
    log: Option<String>,
}

#[derive(Subcommand)]
enum Command {
    /// Runs many seeds on all cores, each in a process of its own.
    Sweep(sweep::Sweep),
    /// Prints the smallest plan that still fails, in the format of a recorded one.
    Shrink(Source),
    /// Prints a plan without running it, in the format of a recorded one.
    Plan(Source),
}

/// Where a plan comes from.
#[derive(clap::Args)]
struct Source {
    /// The seed from which the plan is drawn.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    #[command(flatten)]
    request: Request,
    /// The file of a recorded plan, in place of a seed.
    #[arg(long, conflicts_with_all = ["seed", "Request"])]
    plan: Option<PathBuf>,
}

impl Source {
    fn load(&self) -> anyhow::Result<Recorded> {
        let drawn = || Ok(Recorded { cause: String::new(), plan: self.request.plan(self.seed) });
        self.plan.as_deref().map_or_else(drawn, Recorded::read)
    }
}

fn main() -> ExitCode {
    match execute(&Cli::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("thalweg-simulate: {error:#}");
            ExitCode::from(2)
        }
    }
}

/// Returns whether everything has passed.
fn execute(cli: &Cli) -> anyhow::Result<bool> {
    let printed = match &cli.command {
        None => return simulate(cli, cli.source.load()?.plan),
        Some(Command::Sweep(sweep)) => return sweep::run(sweep),
        Some(Command::Shrink(source)) => shrink::run(source.load()?.plan).context("the plan does not fail")?,
        Some(Command::Plan(source)) => source.load()?,
    };
    print!("{}", printed.to_text());
    Ok(true)
}

fn simulate(cli: &Cli, plan: Plan) -> anyhow::Result<bool> {
    logs::init(cli.log.as_deref())?;
    let result = run(plan, cli.files.clone());
    if cli.json {
        println!("{}", serde_json::to_string(&result)?);
    } else {
        print(&result);
    }
    Ok(result.violations.is_empty() && !result.is_cut_short)
}

fn print(result: &SeedResult) {
    println!("seed {}", result.seed);
    println!(
        "  {} nodes, {:.1} s simulated in {:.2} s of CPU",
        result.nodes,
        result.simulated_ms as f64 / 1e3,
        result.cpu_ms as f64 / 1e3
    );
    println!(
        "  {} acknowledged, {} unknown, {} read, {} unjudged",
        result.acked, result.indefinite, result.records_read, result.acked_unjudged
    );
    println!("  trace {:016x}, {} lines", result.trace.0, result.trace.1);
    for (what, count) in &result.coverage {
        println!("  {count:>5} {what}");
    }
    if result.is_cut_short {
        println!("  NOT RUN: a wrong assertion of openraft has cut the run short");
    }
    for violation in &result.violations {
        println!("  VIOLATED at {} ms: {violation}", violation.at_ms);
    }
}
