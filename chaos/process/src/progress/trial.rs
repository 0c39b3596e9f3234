//! One case on a cluster of its own: probes start, the fault begins, and the cluster is examined before it ends.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use clap::ValueEnum;
use futures::future::{join_all, pending};
use thalweg_client::{ListShards, NodeId};
use tokio::time::{Instant, sleep};

use super::cases::{Case, Condition, Victim};
use super::status::{blames_healthy_node, problems};
use crate::faults::{Arena, FaultKind};
use crate::live::Live;
use crate::load::ballast::{self, Ballast, Shards};
use crate::load::probes::{Api, Operation, Probes, Wait};
use crate::nemesis::{Fault, Nemesis};
use crate::node;
use crate::run::{self, Participants, Settings};
use crate::run_result::RunResult;
use crate::scenario::Scenario;

/// The head of the table in which each trial has a row.
pub(super) const TABLE_HEAD: &str = "\
| Fault | Nodes | Affected node | Rust client | Plain records | Kinesis | Kafka | Elections | `status` |
|---|--:|---|--:|--:|--:|--:|--:|---|";
/// Time before the end of the fault at which `status` is run. It covers the command's timeout.
const EXAMINATION: Duration = Duration::from_secs(10);
/// How long the leaders must be stable before the fault, and how long elections are counted after it.
const CALM: Duration = Duration::from_secs(2);
/// Maximum time until a new cluster has spread its leaders.
const SPREAD_WITHIN: Duration = Duration::from_secs(90);
/// The API does not show the controller's term, so its elections are counted by this message.
const LEADS_CONTROLLER: &str = "this node now leads the controller";

/// Displaces all earlier records from a node's cache (32 MiB) and from its write buffer (64 MiB).
const DISPLACEMENT: Ballast = Ballast { mib: 96, mib_per_second: 12, shards: Shards::All };

/// Creating files takes long, so all inodes but these are used up before the fault.
const SPARE_INODES: u64 = 500;

/// What the affected node leads before the fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Leads {
    /// Only shards
    Shards,
    /// The controller and shards
    Controller,
}

impl Leads {
    fn name(self) -> &'static str {
        match self {
            Leads::Shards => "shards",
            Leads::Controller => "controller",
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Trial {
    pub(super) case: Case,
    pub(super) nodes: u8,
    pub(super) leads: Leads,
    pub(super) lasts: Duration,
}

impl Trial {
    pub(super) fn name(&self) -> String {
        format!("{}-{}-{}", self.case.kind.name(), self.nodes, self.leads.name())
    }

    /// The arguments that select only this trial.
    pub(super) fn selection(&self) -> String {
        let Trial { case, nodes, leads, lasts } = self;
        format!("--faults {} --nodes {nodes} --leads {} --lasts {}s", case.kind.name(), leads.name(), lasts.as_secs())
    }

    fn scenario(&self) -> anyhow::Result<Scenario> {
        let kind = self.case.kind;
        Scenario::parse(&format!(
            r#"
            about = "progress while {about}"
            pause = "0s"
            fault = [{{ kind = "{name}", lasts = "{secs}s", times = 1 }}]
            load = {{ records_per_second = 40, idempotent = 1, retrying = 0, slow = 0, fan_out = 0, catch_up = 0 }}
            [cluster]
            nodes = {nodes}
            zones = {zones}
            shards = {nodes}
            topic = true
            encrypted = {encrypted}
            clocks = {clocks}
            disk_mib = {disk_mib}
            settings = {{ memory_bytes = "{memory}" }}
            "#,
            about = kind.about(),
            name = kind.name(),
            secs = self.lasts.as_secs(),
            nodes = self.nodes,
            zones = if self.nodes.is_multiple_of(3) { 3 } else { self.nodes },
            clocks = kind.needs_clocks(),
            // A small disk has few inodes.
            disk_mib = if kind == FaultKind::NoInodes { 1_024 } else { 6_144 },
            // The write queue grows with the memory. Otherwise the nodes have the default of the Helm chart.
            memory = if kind == FaultKind::StalledDisk { "256MiB" } else { "2GiB" },
            encrypted = kind == FaultKind::OldKeyFile,
        ))
    }

    /// Runs the trial inside its sandbox. Returns the verdict and the row of the table.
    pub(super) async fn run(&self, binary: &Path, results: &Path) -> anyhow::Result<(RunResult, String)> {
        let scenario = self.scenario()?;
        let settings = Settings {
            name: self.name(),
            lasts: self.lasts,
            seed: 1,
            binary: binary.to_owned(),
            results: results.to_owned(),
            repeat: format!("make progress ARGS='{}'", self.selection()),
        };
        let play = async |stage: Participants, _| {
            let (faults, row) = self.play(stage.arena(), &scenario).await?;
            let mut live = Live::new(&settings.name, settings.seed, self.lasts);
            Ok((stage.judge(&scenario, &settings, faults, &mut live).await?, row))
        };
        run::with_participants(&scenario, &settings, play).await
    }

    async fn play(&self, mut arena: Arena, scenario: &Scenario) -> anyhow::Result<(Vec<Fault>, String)> {
        ballast::create(&arena.cluster).await?;
        let mut probes = Probes::start(&arena)?;
        probes.wait_working().await?;
        if self.case.reads_backlog() {
            DISPLACEMENT.write(&arena.cluster, None).await?;
        }
        let victim = self.choose_victim(&arena).await?;
        if self.case.kind == FaultKind::NoInodes {
            arena.cluster.node(victim.node).lock().await.disk().use_up_inodes(SPARE_INODES).await?;
        }
        arena.victim = Some(victim.node);
        let arena = Arc::new(arena);
        let terms_before = sum_of_terms(&arena).await?;

        eprintln!("{}: the fault begins: {victim:?}", jiff::Timestamp::now());
        let began = arena.recorder.elapsed();
        if self.case.reads_backlog() {
            probes.read_backlog(&arena.cluster)?;
        }
        let mut nemesis = Nemesis::start(scenario, arena.clone(), 1, Instant::now() + CALM);
        let observed = async {
            let waits = async {
                sleep(self.lasts).await;
                probes.waits(began)
            };
            tokio::join!(waits, self.examine(&arena, &victim, &probes))
        };
        let (waits, status) = tokio::select! {
            observed = observed => observed,
            never = self.write_ballast(&arena) => never,
        };
        nemesis.finish().await?;
        let faults = nemesis.fault_log().faults();
        eprintln!("{}: the fault has ended: {faults:?}", jiff::Timestamp::now());

        judge_waits(&arena, &victim, &waits);
        if self.case.kind.needs_clocks() {
            probes.check_times(&arena.cluster, "after the fault").await;
        }
        sleep(CALM).await;
        let elections = sum_of_terms(&arena).await?.saturating_sub(terms_before);
        if victim.condition == Condition::LikeAllOthers && elections > 0 {
            arena.recorder.violation(format!("{elections} elections, although no node was better than another"));
        }
        for error in [probes.wait_working().await, probes.stop().await].into_iter().filter_map(Result::err) {
            arena.recorder.violation(format!("{error:#}"));
        }
        let pauses = [Api::Native, Api::Plain, Api::Kinesis, Api::Kafka].map(|api| self.pauses(api, &victim, &waits));
        let affected = match victim.condition {
            Condition::LikeAllOthers => "all".to_owned(),
            _ => format!("{}, leads {}", victim.node, self.leads.name()),
        };
        let fault = self.case.kind.name();
        Ok((
            faults,
            format!("| {fault} | {} | {affected} | {} | {elections} | {status} |", self.nodes, pauses.join(" | ")),
        ))
    }

    /// Waits until the leaders are stable, and returns a node that leads what the trial needs.
    async fn choose_victim(&self, arena: &Arena) -> anyhow::Result<Victim> {
        let deadline = Instant::now() + SPREAD_WITHIN;
        loop {
            let terms = sum_of_terms(arena).await?;
            sleep(CALM).await;
            let view = arena.view();
            let is_calm = sum_of_terms(arena).await? == terms && view.leaders().len() == usize::from(self.nodes);
            let fits = |node: &NodeId| (view.controller == Some(*node)) == (self.leads == Leads::Controller);
            if let Some(node) = view.leaders().into_keys().find(fits).filter(|_| is_calm) {
                let shards = view.open_shards().filter(|shard| shard.leader == Some(node)).map(|shard| shard.id);
                let neighbour = arena.neighbour(node);
                return Ok(Victim { node, neighbour, condition: self.case.condition, shards: shards.collect() });
            }
            anyhow::ensure!(Instant::now() < deadline, "the leaders are not stable and even: {:?}", view.leaders());
        }
    }

    /// Never returns.
    async fn write_ballast<T>(&self, arena: &Arena) -> T {
        if let Some(ballast) = self.case.ballast
            && let Err(error) = ballast.write(&arena.cluster, arena.victim).await
        {
            arena.recorder.violation(format!("the ballast was not written: {error:#}"));
        }
        pending().await
    }

    /// Checks every running node shortly before the fault ends. Returns what `status` says through a healthy node.
    async fn examine(&self, arena: &Arena, victim: &Victim, probes: &Probes) -> String {
        sleep(self.lasts.saturating_sub(EXAMINATION)).await;
        let mut nodes = arena.cluster.ids();
        nodes.retain(|node| *node != victim.node);
        nodes.retain(|node| *node != victim.neighbour || victim.condition != Condition::Needed);
        nodes.extend(victim.condition.responds().then_some(victim.node));
        let view = arena.view();
        let leads = view.controller == Some(victim.node) || view.leaders().contains_key(&victim.node);
        if victim.condition == Condition::Unusable && leads {
            arena.recorder.violation(format!("node {} has not handed over", victim.node));
        }
        let examine = async |node| {
            check_role(arena, victim, node).await;
            self.check_status(arena, victim, node).await
        };
        let check_times = async {
            if self.case.kind.needs_clocks() {
                probes.check_times(&arena.cluster, "during the fault").await;
            }
        };
        tokio::join!(join_all(nodes.into_iter().map(examine)), check_times).0.swap_remove(0)
    }

    /// The nodes to which `status` may attribute a problem.
    fn faulty_nodes(&self, arena: &Arena, victim: &Victim) -> BTreeSet<NodeId> {
        let pair = [victim.node, victim.neighbour];
        match self.case.kind {
            FaultKind::Flood | FaultKind::HotShard => BTreeSet::new(),
            FaultKind::SlowDiskAll | FaultKind::DiskFullAll => arena.cluster.ids().into_iter().collect(),
            FaultKind::LinkDown | FaultKind::OneWayLink | FaultKind::SlowQuorum => pair.into(),
            FaultKind::ZoneCut => pair.into_iter().flat_map(|node| arena.cluster.zone_of(node)).collect(),
            _ => [victim.node].into(),
        }
    }

    async fn check_status(&self, arena: &Arena, victim: &Victim, via: NodeId) -> String {
        let problems = problems(&arena.cluster, via).await.unwrap_or_else(|error| vec![format!("{error:#}")]);
        eprintln!("status through node {via}: {problems:#?}");
        let faulty = self.faulty_nodes(arena, victim);
        // On the small nodes of this case, the probes themselves use up their share of the memory for responses.
        let is_expected =
            |problem: &str| self.case.kind == FaultKind::StalledDisk && problem.contains("pool `answers`");
        for problem in problems.iter().filter(|problem| blames_healthy_node(problem, &faulty) && !is_expected(problem))
        {
            arena.recorder.violation(format!("`status` through node {via} blames a healthy node: {problem}"));
        }
        if let Some(problem) = problems.iter().find(|problem| self.case.is_named_by(problem, victim.node)) {
            return problem.clone();
        }
        if !self.case.causes.is_empty() {
            let node = victim.node;
            arena
                .recorder
                .violation(format!("`status` through node {via} does not name the fault of node {node}: {problems:?}"));
        }
        problems.into_iter().next().unwrap_or_else(|| "all is well".to_owned())
    }

    /// The longest waits of an API's writers and readers, in seconds.
    fn pauses(&self, api: Api, victim: &Victim, waits: &[Wait]) -> String {
        let longest = |is_write: bool| {
            let of_api = waits.iter().filter(|wait| wait.probe.api == api && victim.leaves_a_way_for(wait.probe));
            let waits = of_api.filter(|wait| (wait.probe.operation == Operation::Write) == is_write);
            waits.max_by_key(|wait| wait.length()).map_or_else(String::new, |wait| {
                format!("{}{:.1}", if wait.to >= self.lasts { "over " } else { "" }, wait.length().as_secs_f64())
            })
        };
        format!("{} / {}", longest(true), longest(false))
    }
}

/// Reports the longest wait beyond its limit for each API, operation and node.
fn judge_waits(arena: &Arena, victim: &Victim, waits: &[Wait]) {
    let mut late: Vec<_> = waits.iter().filter_map(|wait| Some((wait, victim.exceeded_limit(wait)?))).collect();
    late.sort_by_key(|(wait, _)| wait.length());
    let kind = |Wait { probe, .. }: &Wait| (probe.api, probe.operation, probe.via);
    let longest: BTreeMap<_, _> = late.into_iter().map(|late| (kind(late.0), late)).collect();
    for (Wait { probe, from, to, last_error }, limit) in longest.into_values() {
        let error = last_error.as_deref().unwrap_or("no error");
        arena
            .recorder
            .violation(format!("{probe} waited from {from:.1?} to {to:.1?} of the fault (limit {limit:?}): {error}"));
    }
}

/// Checks whether a node is ready, and that it leads nothing if it is unfit.
async fn check_role(arena: &Arena, victim: &Victim, id: NodeId) {
    let should_be_ready = id != victim.node || victim.condition.is_ready();
    if node::is_ready(id).await != should_be_ready {
        arena.recorder.violation(format!("node {id} is {}", if should_be_ready { "not ready" } else { "still ready" }));
    }
    if id == victim.node && victim.condition == Condition::Unfit {
        for name in ["thalweg_replicas_leading", "thalweg_controller_leader"] {
            let value = node::metric(id, name).await;
            if value != Some(0.0) {
                arena.recorder.violation(format!("node {id} has not handed over: `{name}` is {value:?}"));
            }
        }
    }
}

/// Rises by one with each election of the controller or of a shard.
async fn sum_of_terms(arena: &Arena) -> anyhow::Result<u64> {
    let mut sum = 0;
    for id in arena.cluster.ids() {
        sum += arena.cluster.node(id).lock().await.times_said(LEADS_CONTROLLER);
    }
    anyhow::ensure!(sum > 0, "no node has logged `{LEADS_CONTROLLER}`");
    for stream in [&arena.stream, &ballast::stream()] {
        let shards = arena.client.streams().list_shards(stream, ListShards::default()).await?;
        sum += shards.iter().map(|shard| shard.leader_term).sum::<u64>();
    }
    Ok(sum)
}
