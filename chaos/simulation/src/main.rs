//! `thalweg-simulate`: runs one seed, or many.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use thalweg_simulation::faults::FaultKind;
use thalweg_simulation::{Request, SeedResult, logs, run, shrink, sweep};

/// Simulates whole clusters: real nodes on a simulated network, clocks, randomness and disks.
#[derive(Parser)]
#[command(name = "thalweg-simulate", args_conflicts_with_subcommands = true)]
struct Cli {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    one: One,
}

#[derive(Subcommand)]
enum Command {
    /// Runs many seeds on all cores, each in a process of its own.
    Sweep(sweep::Sweep),
    /// Finds the fewest faults with which a seed still fails.
    Shrink(One),
}

/// One seed.
#[derive(clap::Args, Clone)]
struct One {
    /// The seed, from which everything random follows.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Simulated seconds of load and faults; by default the seed determines them.
    #[arg(long)]
    seconds: Option<u64>,
    /// Allows only these kinds of faults, separated by commas; `none` for no faults.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Leaves out the kinds of faults and clients that only higher seeds have.
    #[arg(long)]
    plain: bool,
    /// Numbers of events to leave out.
    #[arg(long, value_delimiter = ',')]
    without: Vec<u32>,
    /// Numbers of events to keep; all others are left out.
    #[arg(long, value_delimiter = ',')]
    keep: Option<Vec<u32>>,
    /// Writes a trace of the run into this file.
    #[arg(long)]
    trace: Option<PathBuf>,
    /// Writes the clients' history into this file, for `thalweg-check`.
    #[arg(long)]
    history: Option<PathBuf>,
    /// Prints the outcome as one line of JSON.
    #[arg(long)]
    json: bool,
    /// Prints the nodes' logs, filtered by these `RUST_LOG` rules.
    #[arg(long)]
    log: Option<String>,
}

impl One {
    fn request(&self) -> Result<Request, String> {
        let kind = |name: &String| FaultKind::named(name).ok_or_else(|| format!("there is no fault `{name}`"));
        let none = self.only == ["none"];
        let only = if none { Vec::new() } else { self.only.iter().map(kind).collect::<Result<_, _>>()? };
        let keep = if none { Some(Vec::new()) } else { self.keep.clone() };
        Ok(Request {
            seed: self.seed,
            seconds: self.seconds,
            only,
            plain: self.plain,
            without: self.without.iter().copied().collect(),
            keep: keep.map(|keep| keep.into_iter().collect()),
            trace: self.trace.clone(),
            history: self.history.clone(),
        })
    }
}

fn main() -> ExitCode {
    let cli = Cli::parse();
    let done = match &cli.command {
        None => one(&cli.one),
        Some(Command::Sweep(sweep)) => sweep::run(sweep),
        Some(Command::Shrink(one)) => one.request().and_then(|request| shrink::run(&request)),
    };
    match done {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(why) => {
            eprintln!("thalweg-simulate: {why}");
            ExitCode::from(2)
        }
    }
}

fn one(one: &One) -> Result<bool, String> {
    let request = one.request()?;
    logs::init(one.log.as_deref()).map_err(|error| error.to_string())?;
    let outcome = run(&request);
    if one.json {
        println!("{}", serde_json::to_string(&outcome).map_err(|error| error.to_string())?);
    } else {
        print(&outcome);
    }
    Ok(outcome.is_clean())
}

fn print(outcome: &SeedResult) {
    println!("seed {}", outcome.seed);
    println!(
        "  {} nodes, {:.1} s simulated in {:.2} s of CPU",
        outcome.nodes,
        outcome.simulated_ms as f64 / 1e3,
        outcome.cpu_ms as f64 / 1e3
    );
    println!(
        "  {} acknowledged, {} unknown, {} read, {} unjudged",
        outcome.acked, outcome.indefinite, outcome.records_read, outcome.acked_unjudged
    );
    println!("  trace {:016x}, {} lines", outcome.trace.0, outcome.trace.1);
    for (what, count) in &outcome.coverage {
        println!("  {count:>5} {what}");
    }
    for violation in &outcome.violations {
        println!("  VIOLATED at {} ms: {}: {}", violation.at_ms, violation.invariant, violation.detail);
    }
}
