//! All Raft groups of this node: opening, finding, closing them.
//!
//! [`node`] has what the groups share, [`registry`] which of them are open. [`peer_service`] receives the
//! requests of other nodes, [`request_stream`] passes them to their groups, and [`hibernate`] puts idle
//! groups to sleep. [`load`] writes the log of a group that is not open, and [`recover`] continues groups that lost most
//! of their voters.

mod hibernate;
pub(crate) mod load;
pub(crate) mod node;
mod peer_service;
pub(crate) mod recover;
mod registry;
mod request_stream;
mod space;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::num::NonZeroU64;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use futures::FutureExt;
use futures::future::BoxFuture;
use thalweg_storage::{Fence, NodeLog};
use thalweg_types::{GroupId, NodeId, UnixMillis};
use tokio::sync::watch;
use tonic::Status;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;

use crate::adapter::Raft;
use crate::adapter::applier::Applier;
use crate::adapter::config::raft_config;
use crate::adapter::log_store::LogStore;
use crate::adapter::network::{GroupNetwork, MetricsWatches, RaftMetricsCell};
use crate::adapter::paged_applier::PagedApplier;
use crate::election::ballot::Ballots;
use crate::election::{self, failover};
use crate::group::replica::{GroupReplica, ReplicaParts};
use crate::group::{Group, tasks};
use crate::recovery::repair::{RepairCounts, Repairer};
use crate::recovery::scrub;
use crate::transport::{CatchUpCounts, Connector, PeerRecord, Run, RunKeeper};
use crate::{DamagedEntry, Fitness, GroupOptions, OpenError, Options, StateMachine};
use crate::{fitness, log_io};
use node::NodeContext;

pub use peer_service::Server;
pub(crate) use registry::Registry;

/// All Raft groups of this node. Cheap to clone.
#[derive(Clone)]
pub struct RaftGroups(Arc<Registry>);

impl RaftGroups {
    /// The registry over a node's log. Starts the tasks that watch peers and fitness, put idle groups to sleep and
    /// look for damage; must be called within a tokio runtime.
    pub fn start(id: NodeId, options: Options, log: NodeLog, connector: Arc<dyn Connector>) -> RaftGroups {
        recover::discard_contradicting_logs(&log);
        let groups = RaftGroups(Arc::new(Registry::new(NodeContext::new(id, options, log, connector))));
        tokio::spawn(failover::watch_peers(Arc::downgrade(&groups.0), groups.0.node.peers.events()));
        tokio::spawn(hibernate::run(Arc::downgrade(&groups.0)));
        tokio::spawn(space::run(Arc::downgrade(&groups.0)));
        tokio::spawn(scrub::run(Arc::downgrade(&groups.0)));
        tokio::spawn(fitness::tasks::publish_condition(Arc::downgrade(&groups.0)));
        tokio::spawn(fitness::tasks::hand_over_while_unfit(Arc::downgrade(&groups.0)));
        groups
    }

    pub(crate) fn node(&self) -> &NodeContext {
        &self.0.node
    }

    /// This node.
    pub fn node_id(&self) -> NodeId {
        self.0.node.id
    }

    /// Whether anything of a group is on this node's disk, open or not.
    pub fn holds(&self, id: GroupId) -> bool {
        self.0.node.log.groups().contains(&id)
    }

    /// Opens a group with the data in its log. Returns the group if it is open already.
    ///
    /// The future is boxed because an `async fn` is compiled in each crate that awaits it, and this one contains all of
    /// openraft's core.
    pub fn open(
        &self,
        id: GroupId,
        options: GroupOptions,
        machine: Box<dyn StateMachine>,
    ) -> BoxFuture<'_, Result<Group, OpenError>> {
        self.open_group(id, options, machine).boxed()
    }

    async fn open_group(
        &self,
        id: GroupId,
        options: GroupOptions,
        machine: Box<dyn StateMachine>,
    ) -> Result<Group, OpenError> {
        if let Some(open) = self.get(id) {
            return Ok(open);
        }
        self.0.finish_closing(id).await;
        let node = &self.0.node;
        let log = node.log.group(id);
        if log.is_ending() {
            log_io::durable(|done| log.destroy(done)).await?;
        }
        let applier = Applier::open(log.clone(), machine)?;
        log.set_applied(*applier.applied().borrow());
        let members = options.initial_members.clone();
        let repairer = Repairer::new(log.clone(), applier.clone(), node.peers.clone(), node.repairs.clone(), members);
        let mut store = LogStore::new(log.clone(), options.sync, repairer.clone())?;
        store.replace_lost_vote(node.id).await?;
        let ballots = Ballots::default();
        let started = self.start_raft(id, store, applier.clone(), &repairer, ballots.clone()).await;
        if repairer.is_unsaved() {
            node.failure.send_replace(Some(format!("group {id} installed a snapshot that could not be saved")));
        }
        let raft = started?;
        let parts = ReplicaParts { log, applier, repairer, raft, ballots };
        let group = Group::new(GroupReplica::new(id, options, node.clone(), parts));
        let may_open = self.0.may_open.lock().await;
        let open = self.get(id);
        if open.is_some() || !*may_open {
            group.replica().shut_down().await;
            return open.ok_or(OpenError::Stopping);
        }
        node.repairs.clear_waiting(id);
        self.0.insert(&group);
        tasks::start(&group);
        Ok(group)
    }

    /// Starts openraft on the group's log, after a check that every entry that openraft will need can be
    /// read.
    async fn start_raft(
        &self,
        id: GroupId,
        mut store: LogStore,
        applier: Applier,
        repairer: &Repairer,
        ballots: Ballots,
    ) -> Result<Raft, OpenError> {
        let node = &self.0.node;
        let damaged = || repairer.failure().map(OpenError::Damaged);
        store.verify_unapplied_entries().await.map_err(|error| damaged().unwrap_or(OpenError::Log(error)))?;
        store.raise_vote_to_log_term(node.id).await?;
        let opening = store.opening();
        let (peers, metrics, log) = (node.peers.clone(), RaftMetricsCell::default(), node.log.group(id));
        let appended_bytes = store.appended_bytes.clone();
        let network = GroupNetwork { group: id, log, peers, metrics: metrics.clone(), ballots, appended_bytes };
        let vote = store.vote();
        let machine = PagedApplier { applier, store: store.clone() };
        let raft = Raft::new(node.id.0, raft_config(), network, store, machine).await;
        let raft = raft.map_err(|fatal| damaged().unwrap_or(OpenError::Raft(fatal.to_string())))?;
        opening.end();
        let _ = metrics.set(MetricsWatches { all: raft.metrics(), server: raft.server_metrics() });
        if let Some(vote) = vote {
            election::end_restored_lease(&raft, vote).await;
        }
        Ok(raft)
    }

    /// An open group.
    pub fn get(&self, id: GroupId) -> Option<Group> {
        self.0.get(id)
    }

    /// Stops a group; its data stays. Returns only once the group has stopped, even if another call has begun that.
    pub async fn close(&self, id: GroupId) {
        if let Some(group) = self.0.begin_closing(id) {
            self.0.node.awake.lock().remove(&id);
            group.set_fitness(Fitness::Fit);
        }
        self.0.finish_closing(id).await;
    }

    /// Stops a group and deletes its data.
    pub async fn destroy(&self, id: GroupId) -> Result<(), std::io::Error> {
        self.close(id).await;
        self.0.node.repairs.clear_waiting(id);
        log_io::durable(|done| self.0.node.log.group(id).destroy(done)).await
    }

    /// Stops all groups at the same time, and forgets the peers.
    pub async fn shutdown(&self) {
        self.close_all().await;
        self.0.node.peers.remove_all();
    }

    /// Stops all groups at the same time. No group opens afterwards, not even one that was about to.
    pub async fn close_all(&self) {
        *self.0.may_open.lock().await = false;
        futures::future::join_all(self.0.open_or_closing().into_iter().map(|id| self.close(id))).await;
    }

    /// Sets the address at which a node is reached.
    pub fn set_peer(&self, node: NodeId, address: impl AsRef<str>) {
        self.0.node.peers.set(node, address.as_ref());
    }

    /// Forgets a node.
    pub fn remove_peer(&self, node: NodeId) {
        self.0.node.peers.remove(node);
    }

    /// The other nodes that are up.
    pub fn peers_up(&self) -> watch::Receiver<BTreeSet<NodeId>> {
        self.0.node.peers.up()
    }

    /// Whether a node that is up also reaches this one, as its recent pings show.
    pub fn is_reached_by(&self, node: NodeId) -> bool {
        self.0.node.peers.reaches_this_node(node)
    }

    /// The present time by the clock of each other node that has ever reported it.
    pub fn peer_times(&self) -> Vec<(NodeId, UnixMillis)> {
        self.0.node.peers.times()
    }

    /// Sets the run under which this node names itself to others. Call it before any peer is set.
    pub fn set_run(&self, run: Run) {
        self.0.node.peers.identities().set_run(run);
    }

    /// The run under which this node names itself.
    pub fn run(&self) -> Run {
        self.0.node.peers.identities().run()
    }

    /// Sets the cluster under which this node names itself. With `strict`, it refuses nodes that do not name
    /// themselves, because all nodes of the cluster do.
    pub fn set_cluster(&self, cluster: Option<String>, strict: bool) {
        self.0.node.peers.identities().set_cluster(cluster, strict);
    }

    /// Adds this node's name to the metadata of a call to another one.
    pub fn name_caller(&self, metadata: &mut MetadataMap) {
        let mut headers = std::mem::take(metadata).into_headers();
        self.0.node.peers.identities().write_request(&mut headers, None);
        *metadata = MetadataMap::from_headers(headers);
    }

    /// Checks that a call comes from the process that answers at the address of the node that it names.
    pub async fn verify_caller(&self, metadata: &MetadataMap) -> Result<(), Status> {
        let headers = metadata.clone().into_headers();
        self.0.node.peers.identities().verify_call(&headers).await.map_err(peer_service::refusal)
    }

    /// Sets whether this process may still turn out to be a copy of its node. It answers no other node until then.
    pub fn set_starting(&self, is_starting: bool) {
        self.0.node.peers.identities().set_starting(is_starting);
    }

    /// Sets what keeps the runs of this node and the others.
    pub fn keep_runs(&self, keeper: Box<dyn RunKeeper>) {
        self.0.node.peers.identities().keep_runs(keeper);
    }

    /// The last run of a node that this one has worked with.
    pub fn known_run(&self, node: NodeId) -> Option<Run> {
        self.0.node.peers.identities().known_run(node)
    }

    /// Lets this node report how far its log reaches. Until then the others remember what its last run reported,
    /// because the log may lack some of that.
    pub fn report_durable_block(&self) {
        self.0.node.reports_durable_block.store(true, Relaxed);
    }

    /// What this node knows of the others, to recognise them when they start again.
    pub fn peer_records(&self) -> Vec<PeerRecord> {
        self.0.node.peers.records()
    }

    /// Takes over what an earlier run of this node knew.
    pub fn remember_peer(&self, record: PeerRecord) {
        self.0.node.peers.identities().remember(record.node, record.run);
    }

    /// Whether the process that this node knows as `node` is alive, according to a ping that is sent now.
    pub async fn is_alive(&self, node: NodeId) -> bool {
        self.0.node.peers.answers(node).await
    }

    /// How often this node has refused another one because of its name, or was refused.
    pub fn peer_refusals(&self) -> u64 {
        self.0.node.peers.identities().refusals()
    }

    /// A channel to a node's peer port, for other services there.
    pub fn peer_channel(&self, node: NodeId) -> Option<Channel> {
        self.0.node.peers.channel(node)
    }

    /// Limits the backlog that this node sends to lagging replicas, beyond the write rates of their groups. With or without
    /// a limit, a backlog yields to live traffic.
    pub fn set_catch_up_limit(&self, bytes_per_s: Option<NonZeroU64>) {
        self.0.node.peers.catch_up_limit.set(bytes_per_s);
    }

    /// What this node sends to lagging replicas.
    pub fn catch_up_counts(&self) -> CatchUpCounts {
        self.0.node.peers.catch_up_counts()
    }

    /// The number of groups that are awake. Only these send heartbeats.
    pub fn awake_count(&self) -> usize {
        self.0.node.awake.lock().len()
    }

    /// The awake groups whose replica may lack a committed entry. A follower falls asleep only after it has applied its
    /// leader's whole log, so this includes every follower that is stuck.
    pub fn lagging(&self) -> Vec<GroupId> {
        let mut awake = Vec::from_iter(self.0.node.awake.lock().iter().copied());
        awake.retain(|id| self.get(*id).is_some_and(|group| group.entries_behind() != Some(0)));
        awake
    }

    /// Why this node must be restarted; set when a group has stopped by itself.
    pub fn failure(&self) -> watch::Receiver<Option<String>> {
        self.0.node.failure.subscribe()
    }

    /// Counts of the repairs of damaged entries.
    pub fn repair_counts(&self) -> RepairCounts {
        self.0.node.repairs.counts()
    }

    /// Groups that wait until another node sends them a damaged entry.
    pub fn damaged(&self) -> BTreeMap<GroupId, DamagedEntry> {
        self.0.node.repairs.waiting()
    }

    /// The groups that have continued from a log of this node since the last call, although the named nodes cannot prove
    /// that theirs are complete.
    pub fn take_doubts(&self) -> BTreeMap<GroupId, BTreeSet<NodeId>> {
        self.0.node.peers.take_doubts()
    }

    /// Files with committed entries that replicas of this node had to withdraw, and that no operator has removed yet.
    pub async fn withdrawn(&self) -> Vec<PathBuf> {
        let log = self.node_log().clone();
        log_io::blocking(log.driver(), move || log.withdrawn()).await.unwrap_or_default()
    }

    /// The service to mount on the peer port.
    pub fn service(&self) -> Server {
        peer_service::server(self.0.clone())
    }

    /// What the log of each group on this node may lack, open or not.
    pub fn fences(&self) -> BTreeMap<GroupId, Fence> {
        let log = &self.0.node.log;
        log.groups().into_iter().filter_map(|group| Some((group, log.known_group(group)?.state().fence))).collect()
    }

    /// Fences the replicas of all groups, see [`NodeLog::fence_all`].
    pub async fn fence_all(&self, damage_mark: u64) -> io::Result<()> {
        let log = self.node_log().clone();
        log_io::blocking(log.driver(), move || log.fence_all(damage_mark)).await?.map_err(io::Error::other)
    }

    /// The node's peers, for tests that connect nodes without a network.
    #[cfg(test)]
    pub(crate) fn peers(&self) -> &crate::transport::Peers {
        &self.0.node.peers
    }

    /// The node's log.
    pub fn node_log(&self) -> &NodeLog {
        &self.0.node.log
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::Instant;

    use super::*;
    use crate::testing::{EmptyMachine, first_member};

    #[tokio::test(start_paused = true)]
    async fn a_caller_that_gives_up_does_not_keep_the_others_from_the_group() {
        let (groups, _) = first_member().await;
        let (id, began) = (GroupId(2), Instant::now());
        let waiting = tokio::spawn({
            let groups = groups.clone();
            async move { groups.0.wait_for(id, Duration::from_secs(60)).await }
        });
        assert!(groups.0.wait_for(id, Duration::from_secs(1)).await.is_none());
        let options = GroupOptions { initial_members: [NodeId(1)].into(), preferred_leader: None, sync: true };
        groups.open(id, options, Box::new(EmptyMachine)).await.unwrap();
        assert!(waiting.await.unwrap().is_some());
        assert!(began.elapsed() < Duration::from_secs(10), "it has to learn of the group when it opens");
        assert!(groups.0.awaited.lock().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn no_group_opens_after_all_were_closed() {
        let (groups, _) = first_member().await;
        let options = GroupOptions { initial_members: [NodeId(1)].into(), preferred_leader: None, sync: true };
        let opening = groups.open(GroupId(2), options, Box::new(EmptyMachine));
        groups.close_all().await;
        assert!(matches!(opening.await, Err(OpenError::Stopping)));
        assert!(groups.0.open_or_closing().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn a_task_that_sees_its_group_being_closed_does_not_fail_the_node() {
        let (groups, group) = first_member().await;
        groups.close(group.id()).await;
        group.replica().core.report_stopped();
        assert_eq!(*groups.failure().borrow(), None);
    }
}
