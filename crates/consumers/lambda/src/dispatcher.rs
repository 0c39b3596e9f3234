//! Brings callers and runtimes from any node to the one that has the inbox of their function.
//!
//! Holds: all nodes choose the same node for a function, also while one link is broken. A call is passed on at most
//! once. The id of an invocation names the node that waits for its answer, and cannot be guessed.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use thalweg_catalog::{Catalog, FeatureLevel, Function, JOBS_HELD, JobTerms};
use thalweg_client::Client;
use thalweg_client::functions::{Finish, FunctionDescription, Functions, Invocation, Outcome, Taken};
use thalweg_egress::{CallLimits, Outgoing};
use thalweg_memory::{Borrower, Lender, Share};
use thalweg_node_handles::catalog_with;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_types::{Clock, HashKey, NodeId, visible};
use tokio::sync::{Semaphore, watch};

use crate::emulator::Emulator;
use crate::inbox::{Inbox, Running};
use crate::payload::{self, ANSWER_BYTES_MAX, EVENT_BYTES_MAX, error_text};

/// Most bytes of the events of one function that wait or run.
const INBOX_BYTES_MAX: usize = 48 * 1024 * 1024;
/// How long an event waits for memory in an inbox: a little longer than an event of a stuck function usually keeps it.
pub const ADMISSION_WAIT: Duration = Duration::from_millis(700);
/// What an invocation takes besides its event.
const INVOCATION_BYTES: usize = 8 * 1024;

/// What the ARNs of a cluster name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Account {
    /// The cluster's own region.
    pub region: String,
    /// The twelve digits of the account.
    pub id: String,
}

/// What a dispatcher uses of its node.
pub struct DispatcherParts {
    /// This node.
    pub node: NodeId,
    /// Calls other nodes with the credentials of this one.
    pub client: Client,
    /// The newest catalog on this node.
    pub catalog: watch::Receiver<Arc<Catalog>>,
    /// Whether jobs are held, and which hosts the other nodes may call.
    pub job_terms: watch::Receiver<JobTerms>,
    /// The other nodes that it reaches.
    pub peers_up: watch::Receiver<BTreeSet<NodeId>>,
    /// Whether a node reports no broken link, and no worse fault that would conceal one.
    pub is_fit: Box<dyn Fn(NodeId) -> bool + Send + Sync>,
    /// Whether it is being shut down.
    pub stopping: watch::Receiver<bool>,
    /// The hosts that it may call.
    pub outgoing: Outgoing,
    /// For the ARNs of functions.
    pub account: Account,
    /// For the events in its inboxes.
    pub memory: Lender,
    /// For deadlines.
    pub clock: Arc<dyn Clock>,
    /// Distinguishes the ids of this run from those of others.
    pub seed: u64,
}

/// Calls functions by name. Cheap to clone.
#[derive(Clone)]
pub struct Dispatcher(Arc<Inner>);

struct Inner {
    parts: DispatcherParts,
    served: Mutex<HashMap<String, Served>>,
    running: Running,
    invocations: AtomicU64,
}

/// What the node with the inbox of a function keeps.
#[derive(Clone)]
struct Served {
    inbox: Arc<Inbox>,
    events: Share,
    memory: Borrower,
    /// The settings for which `address` was made.
    function: Arc<Function>,
    /// With a permit for each call that may be open.
    address: Option<Result<Arc<(Emulator, Semaphore)>, String>>,
}

/// The node with the inbox of a function, among those that are up. A node that comes or goes moves only its own inboxes.
/// The two ends of a broken link see different nodes as up, but both are unfit, so all nodes prefer the same third one.
fn choose(function: &str, up: impl Iterator<Item = NodeId>, is_fit: impl Fn(NodeId) -> bool) -> Option<NodeId> {
    up.min_by_key(|node| (!is_fit(*node), HashKey::of_partition_key(&format!("{function}/{}", node.0)), *node))
}

impl Dispatcher {
    /// A dispatcher without inboxes. It makes them as they are needed.
    pub fn new(parts: DispatcherParts) -> Dispatcher {
        let (served, running, invocations) = Default::default();
        Dispatcher(Arc::new(Inner { parts, served, running, invocations }))
    }

    /// What the ARNs of the cluster name.
    pub fn account(&self) -> &Account {
        &self.0.parts.account
    }

    pub(crate) fn parts(&self) -> &DispatcherParts {
        &self.0.parts
    }

    /// The function of this name. It may have been created at another node a moment ago.
    pub async fn find(&self, name: &str) -> Result<Arc<Function>, WireError> {
        let catalog = catalog_with(&self.0.parts.catalog, |now| now.function(name).is_some()).await;
        if catalog.cluster().is_none() {
            return Err(WireError::new(Reason::Unavailable, "this node has not joined its cluster yet"));
        }
        catalog.function(name).cloned().ok_or_else(|| {
            let text = match Function::is_name(name) {
                true => format!("there is no function `{name}`: create it with `thalweg function create {name}`"),
                false => {
                    format!("`{}` is not a valid function name", visible(&name.chars().take(80).collect::<String>()))
                }
            };
            WireError::new(Reason::InvalidArgument, text)
        })
    }

    /// Calls a function once. `timeout` counts if it is shorter than that of the function.
    pub async fn invoke(&self, name: &str, event: Bytes, timeout: Option<Duration>) -> Outcome {
        let outcome = self.invoke_for(name, event, timeout, false).await;
        outcome.unwrap_or_else(|error| Outcome::NotStarted(error.message))
    }

    /// After an error, the function has not got the event.
    pub(crate) async fn invoke_for(
        &self,
        name: &str,
        event: Bytes,
        timeout: Option<Duration>,
        is_forwarded: bool,
    ) -> Result<Outcome, WireError> {
        let function = self.find(name).await?;
        if event.len() > EVENT_BYTES_MAX {
            let text = format!("event size {} exceeds the maximum of {EVENT_BYTES_MAX} bytes", event.len());
            return Ok(Outcome::Error(payload::error("RequestTooLarge", &text)));
        }
        let Some((node, other)) = self.other_node(name, is_forwarded) else {
            return self.invoke_here(&function, event, timeout).await;
        };
        let at_node = |error: WireError| {
            format!(
                "the call to node {}, which hosts the inbox of function `{name}`, failed: {}",
                node.0, error.message
            )
        };
        Ok(match self.while_up(node, other.invoke(name, event, timeout)).await {
            Ok(outcome) => outcome,
            Err(error) if error.perhaps_applied() => Outcome::Lost(at_node(error)),
            Err(error) => Outcome::NotStarted(at_node(error)),
        })
    }

    async fn invoke_here(
        &self,
        function: &Arc<Function>,
        event: Bytes,
        timeout: Option<Duration>,
    ) -> Result<Outcome, WireError> {
        let (Served { inbox, events, memory, address, .. }, name) = (self.served(function)?, &function.name);
        let bytes = event.len() + INVOCATION_BYTES;
        let Some(_of_function) = events.try_reserve(bytes) else { return Ok(inbox.full()) };
        let Ok(loan) = tokio::time::timeout(ADMISSION_WAIT, memory.borrow(bytes)).await else {
            return Ok(inbox.full());
        };
        let Account { region, id: account } = self.account();
        let invocation = Invocation {
            id: self.new_id(),
            function_arn: format!("arn:aws:lambda:{region}:{account}:function:{name}"),
            timeout_ms: timeout.map_or(u64::MAX, |timeout| timeout.as_millis() as u64).min(function.timeout_ms),
            payload: event,
        };
        Ok(match address {
            None => inbox.invoke(invocation, loan, &self.0.running).await,
            Some(_) if self.0.parts.job_terms.borrow().is_held => Outcome::NotStarted(JOBS_HELD.to_owned()),
            Some(Ok(address)) => inbox.call(&address, invocation, loan).await,
            Some(Err(why)) => Outcome::NotStarted(why),
        })
    }

    /// For a runtime: waits some seconds for an invocation.
    pub(crate) async fn take(&self, name: &str, is_forwarded: bool) -> Result<Option<Taken>, WireError> {
        let function = self.find(name).await?;
        if function.url.is_some() {
            let text = format!(
                "function `{name}` is invoked at its URL, so runtimes cannot connect to it: remove the URL with \
                 `thalweg function put {name}`"
            );
            return Err(WireError::new(Reason::InvalidArgument, text));
        }
        let taking = async {
            match self.other_node(name, is_forwarded) {
                Some((node, other)) => self.while_up(node, other.take(name)).await,
                None => Ok(self.served(&function)?.inbox.take().await),
            }
        };
        let mut stopping = self.0.parts.stopping.clone();
        let stopped = async { drop(stopping.wait_for(|stopping| *stopping).await) };
        tokio::select! {
            biased;
            () = stopped => Err(stops()),
            taken = taking => taken,
        }
    }

    /// For a runtime: answers an invocation, or says why it could not start.
    pub(crate) async fn finish(&self, finish: Finish) -> Result<(), WireError> {
        if !finish.not_started.is_empty() {
            let function = self.find(&finish.not_started).await?;
            let Some((node, other)) = self.other_node(&function.name, finish.forwarded) else {
                self.served(&function)?.inbox.note_start_error(error_text(&finish.payload));
                return Ok(());
            };
            return self.while_up(node, other.finish(finish)).await;
        }
        let Some(node) = finish.id.rsplit_once('-').and_then(|(_, node)| node.parse().ok()).map(NodeId) else {
            return Ok(());
        };
        if node == self.0.parts.node {
            let outcome = match finish.failed {
                _ if finish.payload.len() > ANSWER_BYTES_MAX => Outcome::Error(payload::too_large()),
                true => Outcome::Error(finish.payload),
                false => Outcome::Answer(finish.payload),
            };
            self.0.running.finish(&finish.id, outcome);
        } else if let Some(other) = self.client_of(node).filter(|_| !finish.forwarded) {
            self.while_up(node, other.finish(finish)).await?;
        }
        Ok(())
    }

    /// The state of a function's inbox.
    pub(crate) async fn describe(&self, name: &str, is_forwarded: bool) -> Result<FunctionDescription, WireError> {
        let function = self.find(name).await?;
        match self.other_node(name, is_forwarded) {
            Some((node, other)) => self.while_up(node, other.describe(name)).await,
            None => {
                Ok(FunctionDescription { node_id: self.0.parts.node.0, ..self.served(&function)?.inbox.describe() })
            }
        }
    }

    /// The node with the inbox of a function, unless that is this one.
    fn other_node(&self, name: &str, is_forwarded: bool) -> Option<(NodeId, Functions)> {
        let parts = &self.0.parts;
        let (catalog, peers) = (parts.catalog.borrow().clone(), parts.peers_up.borrow().clone());
        let up = catalog.active_nodes().map(|node| node.id).filter(|id| *id == parts.node || peers.contains(id));
        let url = catalog.function(name).and_then(|function| function.url.as_deref());
        let able = parts
            .job_terms
            .borrow()
            .candidates(&Vec::from_iter(up), |settings| url.is_none_or(|url| Outgoing::lists(&settings.hosts, url)));
        // Earlier releases ignore fitness, and all nodes must apply the same rule.
        let is_fit = |node| catalog.feature_level() < FeatureLevel::FIT_FUNCTION_NODES || (parts.is_fit)(node);
        let node = choose(name, able.into_iter(), is_fit).filter(|node| *node != parts.node && !is_forwarded)?;
        Some((node, self.client_of(node)?))
    }

    fn client_of(&self, node: NodeId) -> Option<Functions> {
        let address = self.0.parts.catalog.borrow().node(node)?.public_address.clone();
        Some(self.0.parts.client.functions().forwarding_to(address))
    }

    /// Ends a call when its node falls silent. A connection would take longer to notice.
    async fn while_up<T>(
        &self,
        node: NodeId,
        call: impl Future<Output = Result<T, WireError>>,
    ) -> Result<T, WireError> {
        let mut peers = self.0.parts.peers_up.clone();
        let down = async { drop(peers.wait_for(|up| !up.contains(&node)).await) };
        tokio::select! {
            answer = call => answer,
            () = down => Err(WireError::new(Reason::OutcomeUnknown, format!("node {} is not responding", node.0))),
        }
    }

    fn served(&self, function: &Arc<Function>) -> Result<Served, WireError> {
        let served = self.served_with_settings(function)?;
        let catalog = self.0.parts.catalog.borrow().clone();
        let streams = || catalog.streams_calling(&function.name).map(|stream| stream.id).collect();
        served.inbox.follow_sources(catalog.revision(), streams);
        Ok(served)
    }

    fn served_with_settings(&self, function: &Arc<Function>) -> Result<Served, WireError> {
        let parts = &self.0.parts;
        if *parts.stopping.borrow() {
            return Err(stops());
        }
        let mut all = self.0.served.lock();
        let known = all.get(&function.name).cloned();
        if let Some(known) = known.as_ref().filter(|known| known.function == *function) {
            return Ok(known.clone());
        }
        let catalog = parts.catalog.borrow().clone();
        all.retain(|name, _| catalog.function(name).is_some());
        let open = |url: &str| {
            let limits =
                CallLimits { timeout: Duration::from_millis(function.timeout_ms), reply_bytes: ANSWER_BYTES_MAX };
            let emulator = Emulator::new(url, limits, &parts.outgoing).map_err(|error| error.to_string())?;
            Ok(Arc::new((emulator, Semaphore::new(function.concurrency as usize))))
        };
        let new = || (Inbox::new(&function.name), Share::new(INBOX_BYTES_MAX), parts.memory.borrower());
        let (inbox, events, memory) = known.map_or_else(new, |known| (known.inbox, known.events, known.memory));
        let address = function.url.as_deref().map(open);
        let served = Served { inbox, events, memory, function: function.clone(), address };
        all.insert(function.name.clone(), served.clone());
        Ok(served)
    }

    /// Knowing an id is the right to answer its invocation, so the secret of the cluster goes into it.
    fn new_id(&self) -> String {
        let DispatcherParts { node, catalog, clock, seed, .. } = &self.0.parts;
        let (catalog, count) = (catalog.borrow().clone(), self.0.invocations.fetch_add(1, Ordering::Relaxed));
        let secret = catalog.cluster().and_then(|cluster| cluster.secrets(clock.now()).next()).unwrap_or_default();
        let hash = Sha256::digest(format!("invocation/{}/{seed}/{count}/{secret}", node.0));
        let bits = hash[..16].iter().fold(0_u128, |sum, byte| (sum << 8) | u128::from(*byte));
        format!("{}-{}", thalweg_access::request_id(bits).as_str(), node.0)
    }
}

fn stops() -> WireError {
    WireError::new(Reason::Unavailable, "this node is stopping")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn an_inbox_moves_only_if_its_own_node_leaves(up in prop::collection::btree_set(1_u64..20, 2..9), name: String) {
            let chosen = choose(&name, up.iter().copied().map(NodeId), |_| true).unwrap();
            for gone in up.iter().filter(|node| NodeId(**node) != chosen) {
                let others = up.iter().rev().filter(|node| *node != gone).copied().map(NodeId);
                prop_assert_eq!(choose(&name, others, |_| true), Some(chosen));
            }
        }

        #[test]
        fn all_nodes_choose_the_same_inbox_while_one_link_is_broken(nodes in 3_u64..7, name: String) {
            // Nodes 1 and 2 cannot reach each other.
            let seen_by = |own: u64| (1..=nodes).filter(move |other| own + other != 3).map(NodeId);
            let chosen = BTreeSet::from_iter((1..=nodes).map(|own| choose(&name, seen_by(own), |node| node.0 > 2)));
            prop_assert_eq!(chosen.len(), 1);
        }
    }
}
