//! Switches on one defect after the other and reports which tests detect it.
//!
//! `thalweg-planted [--only NAME,…] [--layers tests,simulation,crash] [--budget SECONDS] [--scenario NAME]
//! [--from SEED] [--seeds N] [--cpu SECONDS]` copies the tree, builds the copy with all defects once, and runs each
//! layer with each defect. The exit code is 1 if a defect was detected by no layer.

mod build;
mod copy;
mod crash;
mod defects;
mod detection;
mod layers;
mod simulation;
mod source;
mod suites;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, bail};

use crate::build::{Programs, Tree};
use crate::crash::Crash;
use crate::defects::Defect;
use crate::detection::{Detectors, LayerResult};
use crate::layers::Layer;
use crate::simulation::Simulation;
use crate::suites::Tests;

/// The command-line arguments.
struct Request {
    /// Names of the chosen defects. Empty: all.
    only: Vec<String>,
    layers: Vec<Layer>,
    /// Time limit of one test program.
    budget: Duration,
    /// The scenario of the simulation.
    scenario: String,
    /// The first seed, and the maximum number of seeds.
    seeds: (u64, u64),
    /// CPU limit of all seeds of one defect.
    cpu: Duration,
}

fn main() -> anyhow::Result<ExitCode> {
    let request = parse(std::env::args().skip(1))?;
    let defects = defects::load(&build::root())?;
    defects::check(&build::root(), &defects)?;
    let chosen = choose(&defects, &request.only)?;
    eprintln!("building with {} defects ...", defects.len());
    let detectors = detectors(&request, &Tree::plant(&defects)?)?;
    let mut missed = 0;
    for defect in &chosen {
        let found = detectors.detect(defect);
        missed += usize::from(!found.iter().any(|found| matches!(found, LayerResult::Detected(_))));
        println!("{}: {}", defect.name, defect.effect);
        Layer::ALL.iter().zip(&found).for_each(|(layer, found)| print(*layer, found));
    }
    println!("{} defects, {} caught, {missed} not", chosen.len(), chosen.len() - missed);
    Ok(ExitCode::from(u8::from(missed > 0)))
}

fn choose<'a>(defects: &'a [Defect], names: &[String]) -> anyhow::Result<Vec<&'a Defect>> {
    if names.is_empty() {
        return Ok(defects.iter().collect());
    }
    let named = |name: &String| defects.iter().find(|defect| defect.name == *name);
    names.iter().map(|name| named(name).with_context(|| format!("no defect is called `{name}`"))).collect()
}

fn detectors(request: &Request, tree: &Tree) -> anyhow::Result<Detectors> {
    let wanted = |layer: Layer| request.layers.contains(&layer);
    let mut detectors = Detectors { tests: None, simulation: None, crash: None };
    if wanted(Layer::Tests) {
        let programs = tree.tests()?;
        detectors.tests = Some(Tests { programs, budget: request.budget, sound: Default::default() });
    }
    if !wanted(Layer::Simulation) && !wanted(Layer::Crash) {
        return Ok(detectors);
    }
    let Programs { simulation, crash } = tree.programs()?;
    if wanted(Layer::Simulation) {
        let (program, seeds, budget) = (simulation, request.seeds, request.cpu);
        detectors.simulation =
            Some(Simulation { program, scenario: request.scenario.clone(), seeds, budget, sound: Default::default() });
    }
    if wanted(Layer::Crash) {
        detectors.crash = Some(Crash { program: crash, without: Default::default() });
    }
    Ok(detectors)
}

fn print(layer: Layer, found: &LayerResult) {
    match found {
        LayerResult::NotRun | LayerResult::NotApplicable => {}
        LayerResult::Missed => println!("    {layer:?}: not caught"),
        LayerResult::Detected(caught) => println!("    {layer:?}: caught by {} after {}", caught.by, caught.took),
    }
}

fn parse(args: impl Iterator<Item = String>) -> anyhow::Result<Request> {
    let mut request = Request {
        only: Vec::new(),
        layers: Layer::ALL.to_vec(),
        budget: Duration::from_secs(300),
        scenario: "any".to_owned(),
        seeds: (1, 200),
        cpu: Duration::from_secs(240),
    };
    let mut args = args.peekable();
    while let Some(arg) = args.next() {
        let mut value = || args.next().with_context(|| format!("{arg} needs a value"));
        match arg.as_str() {
            "--only" => request.only = value()?.split(',').map(str::to_owned).collect(),
            "--layers" => {
                let names = value()?;
                let parsed = names.split(',').map(|name| Layer::named(name).with_context(|| name.to_owned()));
                request.layers = parsed.collect::<anyhow::Result<_>>()?;
            }
            "--budget" => request.budget = Duration::from_secs(value()?.parse().context("--budget")?),
            "--scenario" => request.scenario = value()?,
            "--from" => request.seeds.0 = value()?.parse().context("--from")?,
            "--seeds" => request.seeds.1 = value()?.parse().context("--seeds")?,
            "--cpu" => request.cpu = Duration::from_secs(value()?.parse().context("--cpu")?),
            other => bail!("unknown argument {other}"),
        }
    }
    Ok(request)
}
