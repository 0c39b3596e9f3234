//! Proposes commands to Raft on the controller's leader.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use thalweg_catalog::{
    Applied, Catalog, CatalogOperation, Command, FeatureLevel, NodeChange, Proposed, Refusal, RefusalKind, placement,
};
use thalweg_marks::{Branch, Point};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::origin::Origin;
use thalweg_raft::{Group, Payload, ProposeError, SteadyClock};
use thalweg_types::{NodeId, UnixMillis};

use super::hub::Hub;
use super::placement::Snapshot;
use super::placement::new_groups::creates_groups;
use super::placement::status::PlacementStatus;
use super::{founders, key_rotation};
use crate::answer::Answer;
use crate::catalog_budget::CatalogBudget;
use crate::controller_replica::ControllerReplica;
use crate::expected_answers::Seen;
use crate::machine;
use crate::node::Node;

/// If a command is not committed within this time, its outcome is unknown.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(8);
/// Other commands may invalidate a plan before it is applied. After this many plans in a row the refusal
/// is returned.
const PLANS_MAX: usize = 5;

/// Why a command has no answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Unanswered {
    // Not applied.
    #[error("this node does not lead the controller")]
    NotLeader { leader: Option<NodeId> },
    #[error("the controller cannot accept commands: {0}")]
    Unavailable(String),
    #[error(
        "not all nodes are upgraded: this needs feature level {needs}, but some nodes may run a version that supports \
         only level {has}"
    )]
    TooNew { needs: FeatureLevel, has: FeatureLevel },
    // Perhaps applied.
    #[error("the outcome is unknown: {0}")]
    Unknown(String),
}

impl From<ProposeError> for Unanswered {
    fn from(error: ProposeError) -> Unanswered {
        match error {
            ProposeError::NotLeader { leader } => Unanswered::NotLeader { leader },
            ProposeError::OutcomeUnknown { reason } => Unanswered::Unknown(reason),
            ProposeError::Discarded => {
                Unanswered::Unknown("leadership changed while the command was in flight".to_owned())
            }
            definite => Unanswered::Unavailable(definite.to_string()),
        }
    }
}

impl From<Unanswered> for WireError {
    fn from(error: Unanswered) -> WireError {
        let reason = match error {
            Unanswered::NotLeader { .. } => Reason::NotLeader,
            Unanswered::Unavailable(_) | Unanswered::TooNew { .. } => Reason::Unavailable,
            Unanswered::Unknown(_) => Reason::OutcomeUnknown,
        };
        WireError::new(reason, error.to_string())
    }
}

/// Changes the catalog while this node leads the controller.
pub(crate) struct Proposer {
    pub(crate) node: Arc<Node>,
    /// The reports of all nodes.
    pub(crate) hub: Hub,
    pub(crate) placement_status: PlacementStatus,
    pub(crate) catalog_budget: CatalogBudget,
    pub(crate) steady_clock: Arc<SteadyClock>,
}

impl Proposer {
    /// The time by which records may be deleted for good. While the cluster has not agreed on the time
    /// it is 0, so that nothing counts as expired.
    fn agreed_time(&self) -> UnixMillis {
        self.steady_clock.now().unwrap_or_else(|why| {
            tracing::warn!(%why, "the clock cannot be trusted, so record expiry is suspended");
            UnixMillis(0)
        })
    }
}

/// Proposes one command and waits for its outcome.
pub(crate) async fn propose(proposer: &Proposer, command: &Command) -> Result<Answer, Unanswered> {
    let node = &proposer.node;
    let Some(group) = node.replica.led_group() else {
        return Err(Unanswered::NotLeader { leader: node.replica.elected() });
    };
    let catalog = node.replica.applied.borrow().clone();
    let (needs, has) = (command.feature_level(), catalog.feature_level());
    if needs > has && !matches!(command, Command::RaiseFeatureLevel { .. }) {
        return Err(Unanswered::TooNew { needs, has });
    }
    // A node that has not reported its memory is assumed to be like this one.
    let memory_bytes = |id| proposer.hub.memory_bytes(id).or(node.options.memory_bytes).unwrap_or(u64::MAX);
    let taken = proposer.catalog_budget.take(&catalog, command);
    let _taken = match taken.and_then(|taken| taken.with_replicas(&catalog, command, memory_bytes)) {
        Ok(taken) => taken,
        Err(refusal) => return Ok(Answer { revision: catalog.revision(), outcome: Err(refusal) }),
    };
    // Nodes of the first level take an entry with a caller for one without a time.
    let caller = Origin::current().caller.filter(|_| has >= FeatureLevel::NAMED_PEERS);
    let proposed = Proposed { at: node.now(), caller: caller.as_deref().map(str::to_owned) };
    Point::CommandPlanned.pause().await;
    let through = commit(&node.replica, &group, machine::payload(command, &proposed));
    let response = match tokio::time::timeout(COMMIT_TIMEOUT, through).await {
        Ok(response) => response?,
        Err(_) => return Err(Unanswered::Unknown(format!("no commit within {COMMIT_TIMEOUT:?}"))),
    };
    Answer::decode(&response).map_err(|error| Unanswered::Unknown(error.to_string()))
}

/// Returns the encoded answer to a command. If this node is deposed meanwhile, waits until it is certain whether
/// the next leader has committed the command.
async fn commit(replica: &ControllerReplica, group: &Group, payload: Payload) -> Result<Bytes, Unanswered> {
    let term = group.status().borrow().term;
    let expected = replica.expected.expect(&payload);
    match group.propose_in(term, payload).await?.outcome().await {
        Err(unknown @ ProposeError::Discarded) => {
            group.wait_for_later_term(term).await;
            match expected.seen() {
                Seen::Answer(answer) => {
                    Branch::CommandSurvivedDeposal.mark();
                    Ok(answer)
                }
                Seen::Nothing => Err(Unanswered::NotLeader { leader: replica.elected() }),
                Seen::Perhaps => Err(unknown.into()),
            }
        }
        outcome => Ok(outcome?.response),
    }
}

/// Carries out a request of a user: plans it on the current catalog, and plans it again if other
/// commands invalidated the plan.
pub(crate) async fn execute(proposer: &Proposer, operation: &CatalogOperation) -> Result<Answer, Unanswered> {
    let replica = &proposer.node.replica;
    if operation.only_confirms() {
        return confirm(replica).await;
    }
    if operation.is_fulfilled(&replica.applied.borrow()) {
        let confirmed = confirm(replica).await?;
        if operation.is_fulfilled(&replica.applied.borrow()) {
            return Ok(confirmed);
        }
    }
    if let CatalogOperation::RemoveNode { node: gone } = operation {
        give_up(proposer, *gone).await?;
        if let Some(refused) = still_votes(replica, *gone).await {
            return Ok(refused);
        }
    }
    let mut answer = plan_and_propose(proposer, operation).await?;
    for _ in 1..PLANS_MAX {
        let overtaken = |refusal: &Refusal| refusal.kind() == RefusalKind::Overtaken;
        if !answer.outcome.as_ref().is_err_and(overtaken) {
            break;
        }
        Branch::PlanOvertaken.mark();
        answer = plan_and_propose(proposer, operation).await?;
    }
    Ok(answer)
}

/// Returns a revision that contains everything committed before this call. Nothing is written for it: a
/// majority confirms that this node still leads.
async fn confirm(replica: &ControllerReplica) -> Result<Answer, Unanswered> {
    let Some(group) = replica.led_group() else {
        return Err(Unanswered::NotLeader { leader: replica.elected() });
    };
    group.read_barrier().await.map_err(|error| match replica.leads() {
        true => Unanswered::Unavailable(error.to_string()),
        false => Unanswered::NotLeader { leader: replica.elected() },
    })?;
    Ok(Answer { revision: replica.applied.borrow().revision(), outcome: Ok(Applied::Unchanged) })
}

async fn plan_and_propose(proposer: &Proposer, operation: &CatalogOperation) -> Result<Answer, Unanswered> {
    let replica = &proposer.node.replica;
    if !replica.leads() {
        return Err(Unanswered::NotLeader { leader: replica.elected() });
    }
    let mut catalog = replica.applied.borrow().clone();
    let mut planned = plan(proposer, &catalog, operation);
    if !founders::have_registered(&catalog) && planned.as_mut().is_ok_and(creates_groups) {
        founders::await_registration(&replica.applied).await;
        catalog = replica.applied.borrow().clone();
        planned = plan(proposer, &catalog, operation);
    }
    match planned {
        Ok(command) => propose(proposer, &command).await,
        Err(refusal) => Ok(Answer { revision: catalog.revision(), outcome: Err(refusal) }),
    }
}

fn plan(proposer: &Proposer, catalog: &Catalog, operation: &CatalogOperation) -> Result<Command, Refusal> {
    let node = &proposer.node;
    let now = if operation.gives_up_by_time() { proposer.agreed_time() } else { node.now() };
    let seed = node.random.seed();
    let mut command = operation.command(catalog, now, seed)?;
    key_rotation::check(catalog, &proposer.hub, &command)?;
    if creates_groups(&mut command) {
        let fitness = |id, group| node.groups.fitness(id, group);
        Snapshot::new(catalog, &proposer.hub.view(), &fitness).place(std::slice::from_mut(&mut command), seed);
    }
    Ok(command)
}

/// If a node that is to be removed is out of contact, marks it dead at once. The operator has decided
/// that it does not return, so its replicas are rebuilt elsewhere without waiting, and the controller does without its vote.
async fn give_up(proposer: &Proposer, gone: NodeId) -> Result<(), Unanswered> {
    let node = &proposer.node;
    let alive = node.replica.applied.borrow().node(gone).is_some_and(|known| known.is_alive());
    if alive && !proposer.hub.view().connected.contains(&gone) {
        let command = Command::ChangeNode { node: gone, change: NodeChange::MarkDead, now: node.now() };
        propose(proposer, &command).await?;
    }
    let catalog = node.replica.applied.borrow().clone();
    let connected = proposer.hub.view().connected;
    let may_join = |id| connected.contains(&id) && node.groups.disk_failure(id).is_none();
    if let Some(voters) = placement::fewer_voters_without(&catalog, gone, may_join) {
        propose(proposer, &Command::SetControllerVoters { voters }).await?;
    }
    Ok(())
}

/// Refuses to remove a node that still votes in the controller's group although the catalog wants other
/// voters. Until the voters have changed, the group may need this node for its majority.
async fn still_votes(replica: &ControllerReplica, gone: NodeId) -> Option<Answer> {
    let mut status = replica.led_group()?.status();
    if replica.applied.borrow().controller_voters().contains(&gone) {
        // The catalog itself refuses in this case.
        return None;
    }
    let replaced = status.wait_for(|status| !status.leading || !status.voters.contains(&gone));
    if tokio::time::timeout(COMMIT_TIMEOUT, replaced).await.is_ok() {
        // The node does not vote any more, or another node leads and has to be asked.
        return None;
    }
    let catalog = replica.applied.borrow();
    let refusal = Refusal::NodeInUse { node: gone, replicas: catalog.replicas_on(gone), votes: true };
    Some(Answer { revision: catalog.revision(), outcome: Err(refusal) })
}
