//! Recognises a node that starts from a copy of its data, or from an older state of it.
//!
//! A copied data directory has the identity of the original, and a disk that was restored from a snapshot
//! lacks records that the node has acknowledged. Neither shows on the disk itself. So before a node opens
//! any replica, it asks the other nodes of its cluster what they know of it:
//!
//! ```text
//!   another process answers as this node ────────► this one is a copy: it ends
//!   they know a later start, or a later block ───► data is missing: all replicas are fenced until their
//!     of its log                                   peers have sent it again (`thalweg_raft`'s fence)
//!   neither ─────────────────────────────────────► it continues
//! ```
//! Each node also says what it remembers of the others, because its question may reach a node whose disk is the older
//! one, and which found no other node when it started. [`past`] compares, [`Place`] tells where this process starts.
//!
//! The nodes know each other's logs from their pings, at most [`PINGS`](thalweg_raft::Timing::ping_interval)
//! apart, and save what they know. A catalog could not tell: group 0 itself must not elect a leader with a
//! replica that lacks its commands.
//!
//! Holds: a node waits at most [`ANSWERS_TIMEOUT`] for nodes that do not answer, so that a cluster with a lost node
//! restarts. If only a lost node knew how far a log had reached, the missing data is not noticed.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use thalweg_proto::peer::{IdentifyRequest, IntroduceRequest, IntroduceResponse, KnownRun};
use thalweg_raft::{PeerRecord, Run, RunKeeper};
use thalweg_types::{Incarnation, NodeId};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tracing::{error, warn};

use super::past::{self, Missing, OwnRun};
use super::place::{self, Place};
use super::{Refused, recovery};
use crate::agent::find::all_addresses;
use crate::dialer::Dialer;
use crate::identity::{Identity, Keeper, SaveError};
use crate::node::Node;
use crate::services::forward::Forwarder;
use crate::services::wait;

/// How long a node waits for the answers of all others when it starts.
const ANSWERS_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a process that still runs as this node has to end, before this one counts as a copy.
const COPY_TIMEOUT: Duration = Duration::from_secs(5);
/// A node that does not answer within this time is asked again. It may have to ping another one first.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the controller has to confirm that this node works with a majority.
const MAJORITY_TIMEOUT: Duration = Duration::from_secs(1);
/// For this long after its last question, a process counts as starting.
const ASKED_LATELY: Duration = Duration::from_secs(1);
/// Pause between two rounds.
const RETRY: Duration = Duration::from_millis(50);
/// Time between two looks at whether the records of other nodes have to be saved.
const SAVE_INTERVAL: Duration = Duration::from_secs(10);

/// The nodes that are starting, by the questions they have asked this one. Two processes that start as one node at the
/// same time know nothing of each other, and no node is connected to either of them yet.
#[derive(Default)]
pub(crate) struct Introducing(Mutex<HashMap<NodeId, (Run, Instant)>>);

impl Introducing {
    /// Whether another run of this node has asked a moment ago. Otherwise this one has the node's name from now on.
    fn is_taken(&self, node: NodeId, run: Run) -> bool {
        let (mut asked, now) = (self.0.lock(), Instant::now());
        asked.retain(|_, (_, at)| at.elapsed() < ASKED_LATELY);
        let (asking, at) = asked.entry(node).or_insert((run, now));
        if *asking == run {
            *at = now;
        }
        *asking != run
    }
}

/// What the other nodes know of this one.
#[derive(Debug, Default)]
struct Answers {
    /// The nodes that have answered.
    heard: BTreeSet<NodeId>,
    /// What they remember of this node.
    known: Vec<PeerRecord>,
    /// Why this process is a copy, according to one of them.
    copy: Option<String>,
    /// Why this data directory has another past than they.
    stranger: Option<String>,
}

/// Asks the other nodes. Returns once this node may open its replicas.
pub(crate) async fn introduce(node: &Node) -> Result<(), Refused> {
    let began = Instant::now();
    loop {
        let Some(belonging) = node.keeper.get().cluster.filter(|belonging| belonging.formed) else { return Ok(()) };
        let others = others(node);
        let answers = ask_all(node, &belonging.cluster_id).await;
        match answers.copy {
            Some(why) if began.elapsed() >= COPY_TIMEOUT => {
                // Counted starts would make a copy that is started again and again look newer than the original.
                let uncounted = node.keeper.update(|identity| {
                    identity.starts = identity.starts.saturating_sub(1);
                    identity.runs.pop();
                });
                uncounted.map_err(|error| Refused(error.to_string()))?;
                return Err(copied(node, &why));
            }
            Some(why) => {
                // The cluster may have been recovered since this node asked, with this node among the survivors.
                recovery::before_groups_open(node).await?;
                warn!(why, "another process is running as this node; waiting for it to exit");
            }
            None if others.is_subset(&answers.heard) || began.elapsed() >= ANSWERS_TIMEOUT => {
                fence_if_behind(node, &answers).await?;
                note_place(node);
                return Ok(());
            }
            None => {}
        }
        sleep(RETRY).await;
    }
}

/// The nodes that should answer: the controller's voters as last received.
fn others(node: &Node) -> BTreeSet<NodeId> {
    node.keeper.get().members().map(|member| member.node).filter(|member| *member != node.id()).collect()
}

async fn ask_all(node: &Node, cluster_id: &str) -> Answers {
    // The own address of an earlier start is among them: in a copy it leads to the original.
    let addresses = all_addresses(node);
    let identity = node.keeper.get();
    let request = &request(node, cluster_id, identity.peers.iter().cloned().map(PeerRecord::from).collect());
    let asked = addresses.iter().map(|address| async move {
        Some((address, timeout(ANSWER_TIMEOUT, ask(node, address, request)).await.ok()??))
    });
    let mut asked: FuturesUnordered<_> = asked.collect();
    let mut answers = Answers::default();
    while let Some(answer) = asked.next().await {
        let Some((address, answer)) = answer else { continue };
        let copy = copy_of(node, &identity, address, &answer);
        answers.copy = answers.copy.or(copy);
        if answer.starts_again {
            continue;
        }
        let other = NodeId(answer.node_id);
        answers.heard.insert(other);
        if answer.is_stranger {
            answers.stranger = Some(format!(
                "this node's data refers to a process of node {other} that was never part of this cluster"
            ));
        }
        let run = Run { starts: answer.known_starts, nonce: answer.known_token };
        if run.starts > 0 {
            answers.known.push(PeerRecord { node: node.id(), run, durable_block: answer.known_durable_block });
        }
    }
    answers
}

/// Why an answer shows that this process is a copy, if it does.
fn copy_of(node: &Node, identity: &Identity, address: &str, answer: &IntroduceResponse) -> Option<String> {
    let (id, here) = (node.id(), &node.options.advertised.peer_address);
    if !answer.copy_of.is_empty() {
        return Some(answer.copy_of.clone());
    }
    let is_former = || place::former_addresses(identity, &node.options.seeds).any(|former| former == address);
    match node.place() {
        Place::Apart if is_former() => Some(format!(
            "node {} of this cluster is running at {address}, which is not in `seeds` (to move node {id} here, list \
             other nodes of its cluster in `seeds`, and omit its own old address)",
            answer.node_id
        )),
        Place::Home if identity.home.is_some() && !answer.registered_address.is_empty() => {
            let elsewhere = (answer.registered_address != *here).then_some(&answer.registered_address)?;
            Some(format!("node {id} is registered at {elsewhere}, where its newest data is"))
        }
        _ => None,
    }
}

/// This node's name, with what it remembers of the others.
pub(super) fn request(node: &Node, cluster_id: &str, known: Vec<PeerRecord>) -> IntroduceRequest {
    let known_run = |PeerRecord { node, run, durable_block }| KnownRun {
        node_id: node.0,
        starts: run.starts,
        token: run.nonce,
        durable_block,
    };
    let run = node.groups.run();
    IntroduceRequest {
        cluster_id: cluster_id.to_owned(),
        node_id: node.id().0,
        incarnation: node.keeper.get().incarnation.0,
        starts: run.starts,
        token: run.nonce,
        known: known.into_iter().map(known_run).collect(),
    }
}

/// What a caller remembers of `node`.
pub(super) fn remembered_by(caller: &IntroduceRequest, node: NodeId) -> Option<PeerRecord> {
    let known = caller.known.iter().find(|known| known.node_id == node.0)?;
    Some(PeerRecord { node, run: Run { starts: known.starts, nonce: known.token }, durable_block: known.durable_block })
}

/// Sends the introduction to `address`. Returns `None` if no current member of this cluster responds there, or if its
/// version does not support the request.
async fn ask(node: &Node, address: &str, request: &IntroduceRequest) -> Option<IntroduceResponse> {
    let answer = node.dialer.peer(address).ok()?.introduce(request.clone()).await.ok()?.into_inner();
    (answer.cluster_id == request.cluster_id && !recovery::is_gone(node, answer.node_id, address)).then_some(answer)
}

/// Writes the fence that the last run did not complete. It comes before a recovery, which may have to lift it.
pub(crate) async fn fence_if_due(node: &Node) -> Result<(), Refused> {
    let Some(known) = node.keeper.get().due_fence else { return Ok(()) };
    fence(node, "another node has seen a later state of this data directory", &[known.into()]).await
}

/// Fences all replicas if another node knows a later state of this node's data.
async fn fence_if_behind(node: &Node, answers: &Answers) -> Result<(), Refused> {
    let runs = node.keeper.get().runs;
    let mut found = answers.known.iter().filter_map(|known| missing(&runs, known));
    let Some(missing) = found.next().or(answers.stranger.clone()) else { return Ok(()) };
    if node.place() != Place::Home {
        return Err(Refused(format!(
            "{missing}. This data directory is an older copy of node {}'s directory, and the node's address has \
             changed: start with an empty data directory and an unused node id",
            node.id()
        )));
    }
    fence(node, &missing, &answers.known).await
}

/// As [`past::missing`], also for versions that tell no tokens.
fn missing(runs: &[OwnRun], known: &PeerRecord) -> Option<String> {
    let this = runs.last()?;
    if known.run.nonce == 0 && known.run.starts >= this.starts {
        return Some(format!(
            "this is start number {} of the data directory, but other nodes have already seen start number {}",
            this.starts, known.run.starts
        ));
    }
    past::missing(runs, known).map(|missing| missing.to_string())
}

async fn fence(node: &Node, missing: &str, known: &[PeerRecord]) -> Result<(), Refused> {
    error!(
        node = %node.id(),
        missing,
        "this data directory is older than what the node has acknowledged, for example because its disk was restored \
         from a snapshot: its replicas are fenced until they have recovered the missing entries from their peers"
    );
    let fenced = node.groups.fence_all(node.now().0).await;
    fenced.map_err(|error| Refused(format!("cannot fence the replicas of this node: {error}")))?;
    past::note_fence(&mut node.fenced_blocks.lock(), known);
    let saved = account_for(node, known).and_then(|()| node.keeper.update(|identity| identity.due_fence = None));
    saved.map_err(|error| Refused(error.to_string()))
}

/// Saves that what `known` tells is settled. Versions that know no runs accept only a later start than the last one, so
/// the starts go on from the latest that is known.
fn account_for(node: &Node, known: &[PeerRecord]) -> Result<(), SaveError> {
    let starts = node.keeper.update(|identity| {
        known.iter().for_each(|known| past::account_for(&mut identity.runs, known));
        identity.starts = identity.runs.last().map_or(identity.starts, |run| run.starts);
        identity.starts
    })?;
    node.groups.set_run(Run { starts, ..node.groups.run() });
    Ok(())
}

/// Tells operators of a cluster that works at new addresses what happens if the old ones return.
fn note_place(node: &Node) {
    if node.place() != Place::Apart {
        return;
    }
    let identity = node.keeper.get();
    let former: BTreeSet<&str> = place::former_addresses(&identity, &node.options.seeds).collect();
    let former = former.into_iter().collect::<Vec<_>>().join(", ");
    warn!(
        "this cluster's data was last used at {former}, where no node is responding. If those nodes start again, there \
         will be two separate clusters, and neither will receive the other's records"
    );
}

fn copied(node: &Node, why: &str) -> Refused {
    Refused(format!(
        "{why}. This data directory is a copy of node {}'s directory: to replace the other process, stop it first; \
         otherwise, start this node with an empty data directory. Run a test copy only in a network from which it \
         cannot reach the original",
        node.id()
    ))
}

/// Answers a node that starts.
pub(crate) async fn answer(
    forwarder: &Forwarder,
    introducing: &Introducing,
    request: IntroduceRequest,
) -> IntroduceResponse {
    let node = &forwarder.node;
    let identity = node.keeper.get();
    let cluster_id = identity.cluster.map(|belonging| belonging.cluster_id).unwrap_or_default();
    let mut answer = IntroduceResponse { node_id: node.id().0, cluster_id, ..IntroduceResponse::default() };
    if answer.cluster_id != request.cluster_id {
        if recovery::former(node, &request.cluster_id).is_some() {
            // A node of an earlier version does not ask whether its cluster was recovered, but it ends if it is a copy.
            answer.cluster_id = request.cluster_id;
            answer.copy_of = "the cluster was recovered without this node, and continues under another id".to_owned();
        }
        return answer;
    }
    let (caller, run) = (NodeId(request.node_id), Run { starts: request.starts, nonce: request.token });
    if caller == node.id() {
        if !run.is_same(node.groups.run()) {
            answer.copy_of = format!("node {caller} is already running at {}", node.options.advertised.peer_address);
        }
        return answer;
    }
    let image = node.image.borrow().clone();
    let known = image.catalog.node(caller);
    if known.is_some_and(|known| known.incarnation != Incarnation(request.incarnation)) {
        // Another disk has this id now. The controller refuses the caller when it joins.
        return answer;
    }
    if introducing.is_taken(caller, run) {
        answer.copy_of = format!("another process is starting as node {caller} at the same time");
        return answer;
    }
    let record = records(node).into_iter().find(|record| record.node == caller);
    let known_run = node.groups.known_run(caller).or(record.map(|record| record.run));
    // This node may be connected to the caller already.
    let is_connected = known_run.is_some_and(|known| known.is_same(run));
    if !is_connected && node.groups.is_alive(caller).await {
        let address = known.map_or("an unknown address", |known| &known.peer_address);
        answer.copy_of = format!("node {caller} is already running at {address}");
        return answer;
    }
    if let Some(known_run) = known_run.filter(|_| !is_connected) {
        (answer.known_starts, answer.known_token) = (known_run.starts, known_run.nonce);
    }
    answer.known_durable_block = record.map_or(0, |record| record.durable_block);
    let has_contact = image.controller_leader.is_some();
    answer.registered_address =
        known.filter(|_| has_contact).map_or_else(String::new, |known| known.peer_address.clone());
    compare_own_past(forwarder, &request, &mut answer).await;
    answer
}

/// Compares what the caller remembers of this node with this node's past. If something is missing here, no other node
/// could tell when this one started, and it starts again with a fence. If a whole run is missing and this node works with
/// a majority even so, the caller has its memory from elsewhere. A caller that does not answer at its own address may be
/// a copy, which remembers the runs of other copies.
async fn compare_own_past(forwarder: &Forwarder, request: &IntroduceRequest, answer: &mut IntroduceResponse) {
    let node = &forwarder.node;
    let Some(known) = remembered_by(request, node.id()) else { return };
    let Some(missing) = past::missing(&node.keeper.get().runs, &known) else { return };
    let address = node.peer_address(NodeId(request.node_id));
    if !answers_at(&node.dialer, address.as_deref(), request.token).await {
        return;
    }
    if matches!(missing, Missing::Run(_)) && works_with_majority(forwarder).await {
        warn!(
            caller = request.node_id,
            %missing,
            "a starting node reports history that was never part of this cluster"
        );
        answer.is_stranger = true;
        return;
    }
    answer.starts_again = true;
    fence_and_restart(node, missing, known).await;
}

/// What this node knows of the others, from their pings or from an earlier run.
pub(super) fn records(node: &Node) -> Vec<PeerRecord> {
    let mut records = node.groups.peer_records();
    let heard: BTreeSet<NodeId> = records.iter().map(|record| record.node).collect();
    let saved = node.keeper.get().peers.into_iter().map(PeerRecord::from);
    records.extend(saved.filter(|record| !heard.contains(&record.node)));
    records.sort_by_key(|record| record.node);
    records
}

/// Saves what this node knows of the others, as long as it changes.
pub(crate) async fn save_records(node: Arc<Node>) {
    loop {
        sleep(SAVE_INTERVAL).await;
        save_records_now(&node);
    }
}

/// Saves what this node knows of the others. An orderly stop ends with this: the newest blocks may be known nowhere else.
pub(crate) fn save_records_now(node: &Node) {
    let records = records(node).into_iter().map(Into::into).collect();
    if let Err(error) = node.keeper.update(|identity| identity.peers = records) {
        warn!(%error, "cannot persist the state of the other nodes");
    }
}

/// Keeps runs in the identity of this node, and passes on those that are missing there.
pub(crate) struct SavedRuns {
    pub(crate) identity: Arc<Keeper>,
    /// What other nodes remember of this one, and its data lacks.
    pub(crate) missing: watch::Sender<Option<PeerRecord>>,
}

impl RunKeeper for SavedRuns {
    fn save(&self, node: NodeId, run: Run) -> Result<(), String> {
        let save = |identity: &mut Identity| {
            match identity.peers.iter_mut().find(|known| known.node == node) {
                Some(known) => (known.starts, known.token) = (run.starts, run.nonce),
                None => identity.peers.push(PeerRecord { node, run, durable_block: 0 }.into()),
            }
            identity.peers.sort_by_key(|known| known.node);
        };
        self.identity.update(save).map_err(|error| error.to_string())
    }

    fn has_had(&self, run: Run, remembered_by: NodeId) -> bool {
        // Blocks are compared when a node starts.
        let known = PeerRecord { node: remembered_by, run, durable_block: 0 };
        let is_missing = past::missing(&self.identity.get().runs, &known).is_some();
        if is_missing {
            self.missing.send_replace(Some(known));
        }
        !is_missing
    }
}

/// Settles each run of this node that another one remembers and that is missing here. Until then the two do not work
/// together.
pub(crate) async fn settle_missing_runs(forwarder: Arc<Forwarder>, mut missing: watch::Receiver<Option<PeerRecord>>) {
    let node = &forwarder.node;
    while missing.changed().await.is_ok() {
        let known = *missing.borrow_and_update();
        let Some(known) = known else { continue };
        let Some(what) = past::missing(&node.keeper.get().runs, &known) else { continue };
        if works_with_majority(&forwarder).await {
            warn!(other = %known.node, missing = %what, "a node reports history that was never part of this cluster");
            account_for(node, &[known]).unwrap_or_else(|error| {
                warn!(
                    %error,
                    "cannot save this node's restart history"
                )
            });
        } else {
            fence_and_restart(node, what, known).await;
        }
    }
}

/// Whether the process with this token answers at an address.
pub(super) async fn answers_at(dialer: &Dialer, address: Option<&str>, token: u64) -> bool {
    let Some(mut peer) = address.and_then(|address| dialer.peer(address).ok()) else { return false };
    let asked = timeout(ANSWER_TIMEOUT, peer.identify(IdentifyRequest {})).await;
    matches!(asked, Ok(Ok(answer)) if answer.get_ref().token == token)
}

async fn works_with_majority(forwarder: &Forwarder) -> bool {
    wait::confirmed_by(forwarder, Instant::now() + MAJORITY_TIMEOUT).await.is_ok()
}

/// Fences the replicas of a node that is running already, and starts it again with the fence.
pub(super) async fn fence_and_restart(node: &Arc<Node>, missing: Missing, known: PeerRecord) {
    node.is_disk_old.store(true, Ordering::SeqCst);
    // If this run ends before the fence is on disk, the next one writes it.
    if let Err(error) = node.keeper.update(|identity| identity.due_fence = Some(known.into())) {
        error!(%error, "cannot save that this node has to be fenced");
    }
    let node = node.clone();
    // It has its own task, because a request that times out must not leave the replicas closed and without a fence.
    let fencing = tokio::spawn(async move {
        // A running replica could lift an earlier fence, and would remove the new one with it.
        node.groups.close_all().await;
        if let Err(Refused(reason)) = fence(&node, &missing.to_string(), &[known]).await {
            error!(reason, "restarting in order to try again");
        }
        let fenced_blocks = node.fenced_blocks.lock().clone();
        if let Err(error) = node.keeper.update(|identity| identity.fenced_blocks = fenced_blocks) {
            error!(%error, "cannot save the cause of the fence, so the next run may fence the replicas again");
        }
        node.restart.send_replace(true);
    });
    let _ = fencing.await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn of_two_processes_that_start_as_one_node_the_second_one_is_refused() {
        let (introducing, run) = (Introducing::default(), |nonce| Run { starts: 5, nonce });
        assert!(!introducing.is_taken(NodeId(1), run(1)));
        assert!(introducing.is_taken(NodeId(1), run(2)), "the second one");
        assert!(!introducing.is_taken(NodeId(1), run(1)), "the first one asks again");
        assert!(!introducing.is_taken(NodeId(2), run(2)), "another node");
        tokio::time::advance(ASKED_LATELY).await;
        assert!(!introducing.is_taken(NodeId(1), run(2)), "the first one has ended or is connected");
    }

    #[test]
    fn data_is_missing_if_an_earlier_version_knows_a_start_that_is_not_before_this_one() {
        let runs = [OwnRun { starts: 5, token: 50, from_block: 100 }];
        let known =
            |starts, durable_block| PeerRecord { node: NodeId(1), run: Run { starts, nonce: 0 }, durable_block };
        assert_eq!(missing(&runs, &known(4, 100)), None, "an ordinary restart");
        assert!(missing(&runs, &known(5, 10)).unwrap().contains("start number 5"), "a snapshot of an earlier run");
        assert!(missing(&runs, &known(4, 101)).unwrap().contains("block 101"), "a snapshot of the last run");
    }
}
