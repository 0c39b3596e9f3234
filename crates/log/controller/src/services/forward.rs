//! Forwards a mutation to the controller's leader.
//!
//! Holds: an operation is sent again only if it was certainly not applied, or if it is idempotent.
//! Otherwise an unknown outcome is reported as unknown.

use std::sync::Arc;
use std::time::Duration;

use thalweg_catalog::{Applied, CatalogOperation, Command, Outcome};
use thalweg_proto::errors::{Reason, WireError, not_upgraded};
use thalweg_proto::origin::Origin;
use thalweg_proto::peer::{ExecuteRequest, execute_response};
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::{Request, Status};

use super::{refusals, wait};
use crate::agent::find;
use crate::answer::Answer;
use crate::dialer::Dialer;
use crate::leader::propose::{Proposer, Unanswered, execute as execute_here};
use crate::membership::Membership;
use crate::node::Node;

/// Pause between two attempts while there is no leader.
const PAUSE: Duration = Duration::from_millis(50);
/// How long a node in a minority waits for the majority, before it lets its client try another node.
pub(super) const MINORITY_WAIT: Duration = Duration::from_secs(2);
/// After this many redirects there is a pause.
const REDIRECTS_MAX: u32 = 3;

/// Has operations carried out, by this node if it leads the controller, and otherwise by the leader.
pub(crate) struct Forwarder {
    pub(crate) node: Arc<Node>,
    pub(crate) proposer: Arc<Proposer>,
    pub(crate) membership: watch::Sender<Membership>,
}

/// Carries out the mutations of a public API, each within a time limit.
#[derive(Clone)]
pub(crate) struct Mutator {
    pub(super) node: Arc<Node>,
    pub(super) forwarder: Arc<Forwarder>,
    timeout: Duration,
}

impl Mutator {
    pub(crate) fn new(forwarder: Arc<Forwarder>) -> Mutator {
        Mutator { node: forwarder.node.clone(), forwarder, timeout: wait::MUTATION_TIMEOUT }
    }

    /// The same mutator, with the time limit that the client of this request has set.
    pub(super) fn with_timeout_of<T>(&self, request: &Request<T>) -> Mutator {
        Mutator { timeout: wait::time_limit(request.metadata(), self.timeout), ..self.clone() }
    }

    /// When a mutation that begins now has to end.
    pub(crate) fn deadline(&self) -> Instant {
        Instant::now() + self.timeout
    }

    /// Carries out a mutation and waits until this node's own image contains it.
    pub(crate) async fn mutate(&self, operation: CatalogOperation, deadline: Instant) -> Result<Applied, WireError> {
        refusals::applied(self.try_mutate(operation, deadline).await?)
    }

    /// As [`Self::mutate`], for callers to which a refusal may be as good as a success.
    pub(crate) async fn try_mutate(
        &self,
        operation: CatalogOperation,
        deadline: Instant,
    ) -> Result<Outcome, WireError> {
        let answer = execute(&self.forwarder, &operation, deadline).await?;
        if answer.outcome.is_ok() {
            wait::seen(&self.node.image, deadline, answer.revision).await?;
        }
        Ok(answer.outcome)
    }
}

/// The result of one attempt.
enum Attempt {
    Answered(Answer),
    /// Not applied. The address of the leader, if known.
    Elsewhere(Option<String>),
    /// Not applied.
    NotNow(String),
    /// Perhaps applied.
    Unknown(String),
}

/// Has the controller's leader carry out `operation`. Follows redirects and repeats failed attempts
/// until the deadline.
pub(crate) async fn execute(
    forwarder: &Forwarder,
    operation: &CatalogOperation,
    deadline: Instant,
) -> Result<Answer, WireError> {
    must_be_member(&forwarder.membership)?;
    must_be_understood(&forwarder.node, operation)?;
    let (mut hint, mut why) = (None, "the controller has no leader".to_owned());
    let (mut perhaps, mut redirects) = (false, 0);
    let began = Instant::now();
    while Instant::now() < deadline {
        // A deposed leader would accept the operation, whose outcome would then be unknown.
        if forwarder.node.is_in_minority() {
            why = "the controller has no leader that this node can reach".to_owned();
            if began.elapsed() >= MINORITY_WAIT {
                break;
            }
            tokio::time::sleep(PAUSE).await;
            continue;
        }
        match attempt(forwarder, operation, hint.take(), deadline).await {
            Attempt::Answered(answer) => return Ok(answer),
            Attempt::Elsewhere(address) => (hint, redirects) = (address, redirects + 1),
            Attempt::NotNow(reason) => why = reason,
            Attempt::Unknown(reason) if operation.is_idempotent() => (perhaps, why) = (true, reason),
            Attempt::Unknown(reason) => return Err(WireError::new(Reason::OutcomeUnknown, reason)),
        }
        // Two nodes may redirect to each other until one of them learns of the new leader, so pause from
        // time to time.
        if hint.is_none() || redirects % REDIRECTS_MAX == 0 {
            tokio::time::sleep(PAUSE).await;
        }
    }
    let reason = if perhaps { Reason::OutcomeUnknown } else { Reason::Unavailable };
    Err(WireError::new(reason, why))
}

/// Refuses an operation above the catalog's feature level. A leader of an older version would skip the fields that it does
/// not know, and carry out the rest. If the level is about to rise, the leader is asked until it has risen.
fn must_be_understood(node: &Node, operation: &CatalogOperation) -> Result<(), WireError> {
    let catalog = node.catalog.borrow().clone();
    let is_upgrading = node.terms.current.borrow().is_upgrading;
    let is_too_new = |command: Command| command.feature_level() > catalog.feature_level();
    match is_upgrading && operation.command(&catalog, node.now(), 0).is_ok_and(is_too_new) {
        true => Err(not_upgraded(Reason::InUse, "changes of this kind")),
        false => Ok(()),
    }
}

/// Fails while this node has not joined its cluster.
pub(crate) fn must_be_member(membership: &watch::Sender<Membership>) -> Result<(), WireError> {
    match &*membership.borrow() {
        Membership::Joined => Ok(()),
        Membership::Waiting { reason } | Membership::Refused { reason } => {
            Err(WireError::new(Reason::Unavailable, format!("this node has not joined its cluster: {reason}")))
        }
    }
}

async fn attempt(
    forwarder: &Forwarder,
    operation: &CatalogOperation,
    hint: Option<String>,
    deadline: Instant,
) -> Attempt {
    let node = &forwarder.node;
    // A redirect is followed even if this node still considers itself the leader, because it may have
    // been deposed.
    if hint.is_none() && node.replica.leads() {
        return match execute_here(&forwarder.proposer, operation).await {
            Ok(answer) => Attempt::Answered(answer),
            Err(Unanswered::NotLeader { leader }) => {
                Attempt::Elsewhere(leader.and_then(|leader| node.peer_address(leader)))
            }
            Err(Unanswered::Unavailable(reason)) => Attempt::NotNow(reason),
            Err(error @ Unanswered::TooNew { .. }) => Attempt::NotNow(error.to_string()),
            Err(Unanswered::Unknown(reason)) => Attempt::Unknown(reason),
        };
    }
    let address = match hint {
        Some(hint) => Some(hint),
        None => find_leader(node).await,
    };
    let Some(address) = address else { return Attempt::NotNow("the controller has no leader".to_owned()) };
    match tokio::time::timeout_at(deadline, ask(&node.dialer, operation, &address)).await {
        Ok(attempt) => attempt,
        Err(_) => Attempt::Unknown(format!("no response from the controller at {address}")),
    }
}

/// The peer address of the controller's leader, if this node or another one knows it.
pub(super) async fn find_leader(node: &Node) -> Option<String> {
    find::leader(node, &node.keeper.cluster_id(), None).await
}

async fn ask(dialer: &Dialer, operation: &CatalogOperation, address: &str) -> Attempt {
    let mut peer = match dialer.peer(address) {
        Ok(peer) => peer,
        Err(error) => return Attempt::NotNow(error.to_string()),
    };
    let mut request = Request::new(ExecuteRequest { operation: operation.encode().into() });
    Origin::current().write(request.metadata_mut());
    let outcome = match peer.execute(request).await {
        Ok(response) => response.into_inner().outcome,
        Err(status) => return failed(address, &status),
    };
    match outcome {
        Some(execute_response::Outcome::Result(bytes)) => match Answer::decode(&bytes) {
            Ok(answer) => Attempt::Answered(answer),
            Err(error) => Attempt::Unknown(error.to_string()),
        },
        Some(execute_response::Outcome::Redirect(address)) => {
            Attempt::Elsewhere((!address.is_empty()).then_some(address))
        }
        None => Attempt::Unknown("the controller sent an empty response".to_owned()),
    }
}

fn failed(address: &str, status: &Status) -> Attempt {
    let error = WireError::from_status(status);
    let reason = format!("controller at {address}: {}", error.message);
    if error.perhaps_applied() { Attempt::Unknown(reason) } else { Attempt::NotNow(reason) }
}
