//! Runs the control loops while this node leads the controller, and stops them when it loses the leadership.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use thalweg_catalog::on_demand::{self, MeasuredTraffic, NextStep, ScalingParameters};
use thalweg_catalog::{Catalog, Command, FeatureLevel};
use thalweg_raft::Group;
use thalweg_types::{GroupId, NodeId};
use tokio::time::Instant;
use tracing::{debug, info, warn};

use super::former_secret::FormerSecretEnd;
use super::hub::ClusterView;
use super::missing_replicas::MissingReplicas;
use super::placement::history::MoveHistory;
use super::placement::status::Findings;
use super::propose::{Proposer, propose};
use super::round::{self, RoundInput};
use super::scope::{Rounds, Scope};
use super::upgrade::Upgrade;
use super::{client_demands, key_rotation};
use crate::controller_replica::ControllerReplica;
use crate::node::Node;

/// A connection without a report for this long counts as broken.
const SILENCE: Duration = Duration::from_secs(3);
/// Longest time between two rounds. It is needed because the length of an absence grows without any
/// other change.
const TICK: Duration = Duration::from_millis(500);
/// Least time between two rounds without a change. A sweep that takes no time, as on a simulated clock, asks for
/// no pause of its own.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// Time between two checks of the traffic of on-demand streams. Rounds may follow each other much faster.
const CHECK_INTERVAL: Duration = Duration::from_millis(400);
/// Time between two rounds that balance preferred leaders.
const BALANCE_INTERVAL: Duration = Duration::from_secs(60);
/// Time between two warnings about commands that fail for the same reason.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Time between two attempts to change the controller's own voters.
const VOTERS_RETRY: Duration = Duration::from_secs(1);

/// Runs the control loops whenever this node is elected.
pub(crate) async fn run(proposer: Arc<Proposer>) {
    let node = &proposer.node;
    let mut replica = node.replica.group.subscribe();
    let Ok(group) = replica.wait_for(Option::is_some).await.map(|group| group.clone().expect("waited for it")) else {
        return;
    };
    let mut status = group.status();
    while status.wait_for(|status| status.leading).await.is_ok() {
        info!(node = %node.id(), "this node now leads the controller");
        proposer.hub.begin();
        tokio::select! {
            _ = status.wait_for(|status| !status.leading) => info!(
                node = %node.id(),
                "this node no longer leads the controller"
            ),
            _ = rounds(&proposer) => {}
            _ = follow_voters(&node.replica, &group) => {}
        }
        proposer.placement_status.set(Findings::default(), false);
    }
}

/// Runs one round after the other. The next one starts as soon as anything has changed.
async fn rounds(proposer: &Proposer) {
    let replica = &proposer.node.replica;
    let (mut changes, mut applied) = (proposer.hub.changes(), replica.applied.subscribe());
    let mut state = ControlLoopState {
        rounds: Rounds::default(),
        balanced_at: Instant::now(),
        moves: MoveHistory::new(),
        traffic: Traffic::new(),
        upgrade: Upgrade::default(),
        former_secret: FormerSecretEnd::default(),
    };
    let mut missing_replicas = MissingReplicas::new(proposer.node.options.fixed_nodes);
    let mut failures = Failures::default();
    loop {
        changes.mark_unchanged();
        applied.mark_unchanged();
        proposer.hub.drop_silent(SILENCE);
        let (catalog, log) = (replica.applied.borrow().clone(), replica.events.borrow().clone());
        let mut commands = state.due(proposer, &catalog);
        commands.extend(missing_replicas.due(&catalog, &proposer.hub, &log));
        carry_out(proposer, commands, &mut failures).await;
        if replica.applied.borrow().revision() != catalog.revision() {
            continue;
        }
        let now = Instant::now();
        tokio::select! {
            _ = changes.changed() => {}
            _ = applied.changed() => {}
            _ = tokio::time::sleep_until(state.rounds.sweep_at().clamp(now + PAUSE_MIN, now + TICK)) => {}
        }
    }
}

/// What the leader remembers from round to round.
struct ControlLoopState {
    rounds: Rounds,
    balanced_at: Instant,
    moves: MoveHistory,
    traffic: Traffic,
    upgrade: Upgrade,
    former_secret: FormerSecretEnd,
}

impl ControlLoopState {
    /// The commands of one round.
    fn due(&mut self, proposer: &Proposer, catalog: &Arc<Catalog>) -> Vec<Command> {
        let node = &proposer.node;
        if catalog.cluster().is_none() {
            return found(node).into_iter().collect();
        }
        let (view, began) = (proposer.hub.view(), Instant::now());
        let scope = self.rounds.next(catalog, &view);
        let balance = self.balanced_at.elapsed() >= BALANCE_INTERVAL;
        let fitness = |id, group| node.groups.fitness(id, group);
        if scope == Scope::Everything {
            self.moves.observe(catalog, &view, &fitness);
        }
        if catalog.feature_level() < FeatureLevel::BALANCING && self.upgrade.is_in_rollback_window() {
            self.moves.note_upgrading(node.options.rollback_window);
        }
        let on_demand = self.traffic.due(&node.options.on_demand, catalog, &view);
        let present_voters = node.groups.get(GroupId::CONTROLLER).map(|group| group.status().borrow().voters.clone());
        let (mut commands, findings) = round::plan(&RoundInput {
            catalog,
            view: &view,
            present_voters: &present_voters.unwrap_or_default(),
            founders: node.keeper.get().cluster.map_or(0, |belonging| belonging.founders.len()),
            fitness: &fitness,
            disk_failure: &|id| node.groups.disk_failure(id),
            moves: &self.moves,
            scope: &scope,
            now: node.now(),
            agreed_time: proposer.steady_clock.now().ok(),
            seed: node.random.seed(),
            node_dead_after: node.options.node_dead_after,
            balance,
            on_demand: &on_demand,
        });
        if let Some(findings) = findings {
            if balance {
                self.balanced_at = began;
            }
            self.moves.note_failed(&findings.failed);
            proposer.placement_status.set(findings, catalog.movement().balancing_paused);
        }
        self.rounds.end(&scope, began, catalog, &commands);
        commands.extend(self.upgrade.due(catalog, &view, node.options.rollback_window, node.now()));
        commands.extend(self.former_secret.due(catalog, node.now()));
        commands.extend(client_demands::due(catalog, &view));
        if scope == Scope::Everything {
            commands.extend(key_rotation::due(catalog, &proposer.hub));
        }
        commands
    }
}

/// The traffic of on-demand streams that this leader has observed.
struct Traffic {
    began: Instant,
    checked_at: Option<Instant>,
    measured: MeasuredTraffic,
}

impl Traffic {
    fn new() -> Traffic {
        Traffic { began: Instant::now(), checked_at: None, measured: MeasuredTraffic::default() }
    }

    /// Returns the splits and merges that the traffic requires, if a check is due, and counts them as started.
    fn due(&mut self, parameters: &ScalingParameters, catalog: &Catalog, view: &ClusterView) -> Vec<NextStep> {
        let is_early = self.checked_at.is_some_and(|at| at.elapsed() < CHECK_INTERVAL);
        if is_early || catalog.on_demand_stream_count() == 0 {
            return Vec::new();
        }
        self.checked_at = Some(Instant::now());
        let at = self.began.elapsed();
        self.measured.look(catalog, &view.observed, at, parameters);
        let steps = on_demand::due(catalog, &self.measured, at, parameters);
        for step in &steps {
            info!(stream = %step.stream, step = ?step.kind, why = %step.why, "resharding an on-demand stream");
            self.measured.begin(catalog, step, at);
        }
        steps
    }
}

/// The first command of a cluster: it sets the cluster's id, secret and voters.
fn found(node: &Node) -> Option<Command> {
    let belonging = node.keeper.get().cluster?;
    let voters = belonging.founders.iter().map(|founder| founder.node).collect();
    Some(Command::FormCluster {
        cluster_id: belonging.cluster_id,
        token_secret: node.random.secret(),
        voters,
        now: node.now(),
    })
}

/// Decides which failed commands are worth a warning: the first one with a reason, and one a minute while the reason
/// stays. Without a majority, every command of every round fails for the same reason.
#[derive(Default)]
struct Failures(Option<(String, Instant)>);

impl Failures {
    fn is_news(&mut self, reason: &str) -> bool {
        let now = Instant::now();
        let is_news = self.0.as_ref().is_none_or(|(last, at)| last != reason || now >= *at + LOG_INTERVAL);
        if is_news {
            self.0 = Some((reason.to_owned(), now));
        }
        is_news
    }
}

async fn carry_out(proposer: &Proposer, commands: Vec<Command>, failures: &mut Failures) {
    let proposals = commands.iter().map(|command| async move { (command, propose(proposer, command).await) });
    for (command, answer) in join_all(proposals).await {
        let command = loggable(command);
        match answer.map(|answer| answer.outcome) {
            Ok(Ok(_)) => debug!(command, "applied"),
            Ok(Err(refusal)) => debug!(command, %refusal, "refused"),
            Err(error) if failures.is_news(&error.to_string()) => warn!(
                command,
                %error,
                "a controller command did not complete"
            ),
            Err(error) => debug!(command, %error, "a controller command did not complete"),
        }
    }
}

/// The command as text for the log, without the cluster's secret.
fn loggable(command: &Command) -> String {
    match command {
        Command::FormCluster { cluster_id, voters, .. } => format!("FormCluster {cluster_id} on {voters:?}"),
        other => format!("{other:?}"),
    }
}

/// Changes the voters of group 0 to those that the catalog wants.
async fn follow_voters(replica: &ControllerReplica, group: &Group) {
    let (mut applied, mut status) = (replica.applied.subscribe(), group.status());
    // The voters may already be the wanted ones while the change that the previous leader started is
    // incomplete.
    let mut made = BTreeSet::new();
    loop {
        let (term, present) = {
            let status = status.borrow_and_update();
            (status.term, status.voters.clone())
        };
        // Read the catalog after the term, so that older wanted voters are never proposed in a newer term.
        let wanted: BTreeSet<NodeId> = applied.borrow_and_update().controller_voters().iter().copied().collect();
        if !wanted.is_empty() && (wanted != present || wanted != made) {
            info!(?present, ?wanted, "changing the controller's voters");
            match group.change_voters_in(term, wanted.clone()).await {
                Ok(()) => made = wanted,
                Err(error) => warn!(%error, "cannot change the controller's voters yet"),
            }
            tokio::time::sleep(VOTERS_RETRY).await;
            continue;
        }
        tokio::select! {
            changed = applied.changed() => if changed.is_err() { return },
            changed = status.changed() => if changed.is_err() { return },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_reason_that_stays_is_a_warning_once_a_minute() {
        let mut failures = Failures::default();
        assert!(failures.is_news("no majority") && !failures.is_news("no majority"));
        assert!(failures.is_news("deposed"));
        tokio::time::advance(LOG_INTERVAL).await;
        assert!(failures.is_news("deposed"));
    }
}
