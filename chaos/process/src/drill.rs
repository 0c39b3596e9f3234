//! The drill: a cluster that uses every feature at once, and an operator who follows the manual through accidents.
//!
//! ```text
//!   sweep ── servers: one PostgreSQL and one Iceberg catalog for all seeds
//!     └─► a sandbox for each seed
//!           plan ─► episodes ─► operator ─► `thalweg` commands ─► sites: production, standby, copies
//!                      │                                            │
//!                    checks ◄── ledger, honesty ◄── clients, pipeline, outside (buckets, webhook), tables
//! ```
//! [`plan`], [`ledger`] and [`honesty`] are pure. Usage and coverage: chaos/process/README.md.

mod checks;
mod clients;
mod episodes;
mod honesty;
mod journal;
mod ledger;
mod operator;
mod outside;
mod pipeline;
mod plan;
mod servers;
mod site;
mod sweep;
mod tables;

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use humantime_serde::re::humantime;
use thalweg_sandbox::namespaces::{self, Network};

use self::checks::{Checks, RecoveryPoint};
use self::clients::Clients;
use self::journal::Journal;
use self::operator::Operator;
use self::outside::Outside;
use self::plan::{Episode, Plan};
use self::site::{Site, Sites};
use self::tables::Tables;
use crate::sandbox::{self, RunDir};

/// Arguments of `thalweg-chaos drill`.
#[derive(Args, Debug)]
pub(crate) struct DrillArguments {
    /// One seed, or a range such as 1-30
    #[arg(long, value_name = "N[-N]", default_value = "1", value_parser = plan::parse_seeds)]
    seeds: RangeInclusive<u64>,
    /// The episodes, in this order; by default each seed draws its own
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    episodes: Vec<Episode>,
    /// Number of episodes that each seed draws
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
    draw: u8,
    /// Number of seeds that run at the same time
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = clap::value_parser!(u8).range(1..))]
    at_once: u8,
    /// How long the drill waits for a condition before the seed fails
    #[arg(long, value_name = "DURATION", default_value = "3min", value_parser = humantime::parse_duration)]
    patience: Duration,
    /// The program of nodes and commands; by default the one beside this program
    #[arg(long, env = "THALWEG_BIN", value_name = "FILE")]
    binary: Option<PathBuf>,
    /// Directory for each seed's journal and the logs of its nodes
    #[arg(long, value_name = "DIR")]
    results: Option<PathBuf>,
    /// Run the first seed against the servers whose sockets are in this directory
    #[arg(long, hide = true, requires_all = ["binary", "results"])]
    servers: Option<PathBuf>,
}

impl DrillArguments {
    fn plan(&self, seed: u64) -> Plan {
        let drawn = || plan::draw(seed, self.draw.into());
        Plan::new(seed, if self.episodes.is_empty() { drawn() } else { self.episodes.clone() })
    }
}

/// Runs the command. The exit code is 1 if a seed fails.
pub(crate) fn run(arguments: &DrillArguments) -> anyhow::Result<ExitCode> {
    if !sandbox::is_inside() {
        if let Some(why) = sandbox::missing().or_else(servers::missing) {
            println!("not tested: the drill: {why}");
            return Ok(if sandbox::is_required() { ExitCode::FAILURE } else { ExitCode::SUCCESS });
        }
        // Maven may have to download the catalog. Each seed gets a network of its own later.
        return Err(namespaces::enter(Network::Shared));
    }
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let passed = match (&arguments.servers, &arguments.binary, &arguments.results) {
        (Some(servers), Some(binary), Some(results)) => runtime.block_on(run_seed(arguments, servers, binary, results)),
        _ => runtime.block_on(sweep::run(arguments)),
    };
    runtime.shutdown_background();
    Ok(if passed? { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Everything that takes part in one seed.
struct Drill {
    journal: Arc<Journal>,
    outside: Arc<Outside>,
    checks: Checks,
    operator: Operator,
    sites: Sites,
    /// The site that clients use.
    production: Site,
    /// The site that follows it.
    standby: Site,
    clients: Clients,
    /// The newest backup that the standby is known to have loaded.
    protected: RecoveryPoint,
}

/// Runs one seed inside its sandbox, prints its findings, and returns whether it passed.
async fn run_seed(arguments: &DrillArguments, servers: &Path, binary: &Path, results: &Path) -> anyhow::Result<bool> {
    sandbox::prepare()?;
    let dir = RunDir::new(sandbox::PREFIX)?;
    let plan = arguments.plan(*arguments.seeds.start());
    let journal = Arc::new(Journal::create(results)?);
    let played = async {
        let sites = Sites::start(plan.seed, binary, dir.path(), results, journal.clone()).await?;
        let mut drill = Drill::set_up(&plan, sites, servers, arguments.patience, journal.clone()).await?;
        for episode in &plan.episodes {
            journal.begin(&episode.to_string());
            drill.play(*episode).await?;
        }
        journal.begin("the end");
        drill.checks.open_and_read(&drill.standby, &drill.protected, &ledger::Stream::ALL).await
    };
    if let Err(error) = played.await {
        journal.finding(format!("{error:#}"));
    }
    let findings = journal.findings();
    findings.iter().for_each(|finding| println!("{finding}"));
    Ok(findings.is_empty())
}

impl Drill {
    async fn set_up(
        plan: &Plan,
        mut sites: Sites,
        servers: &Path,
        patience: Duration,
        journal: Arc<Journal>,
    ) -> anyhow::Result<Drill> {
        let outside = Outside::start().await.context("cannot start the buckets and the webhook")?;
        let tables = Tables::connect(servers, plan.seed, outside.clone()).await?;
        let operator = Operator::new(plan, &tables, patience, journal.clone());
        let checks = Checks::new(outside.clone(), tables, patience, journal.clone());
        let production = sites.create(site::Region::A, plan.production_nodes()).await?;
        operator.prepare(&production).await?;
        operator.create_streams_and_jobs(&production).await?;
        operator.schedule_backups(&production).await?;
        let clients = Clients::start(&production, &checks, &journal).await?;
        let standby = sites.create(site::Region::B, 1).await?;
        operator.prepare(&standby).await?;
        checks.await_backup(&production).await?;
        operator.follow(&standby, &production).await?;
        operator.schedule_backups(&standby).await?;
        let protected = checks.settle(&production, &standby).await?;
        Ok(Drill { journal, outside, checks, operator, sites, production, standby, clients, protected })
    }
}
