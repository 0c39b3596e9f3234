//! What nodes report to the controller's leader. This is soft state that each new leader collects again.
//!
//! The cost of a report depends on its size and not on the number of groups: derived state is updated
//! group by group, and its readers share it.
//!
//! Holds: if replicas report different leaders of a group, the one with the highest term counts. What
//! only a leader knows (voters, readiness, the seal) is taken from that leader's report alone.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use imbl::{OrdMap, OrdSet};
use parking_lot::Mutex;
use thalweg_catalog::{
    ClientDemands, FeatureLevel, KeyLines, NodeKeyFiles, Observations, Observed, OutgoingSettings, ReplicaReport, Shard,
};
use thalweg_proto::peer::{DiskUsage, ReplicaUsage};
use thalweg_types::{GroupId, NodeId};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::profiles::{NodeProfile, Profiles};
use crate::usage::Usage;
use crate::{Followers, Leader, NodeProblems, Problem, key_reports};

/// The soft state that the leader sends to all nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SoftState {
    pub(crate) leaders: OrdMap<GroupId, Leader>,
    pub(crate) followers: Arc<Followers>,
    pub(crate) connected: Arc<BTreeSet<NodeId>>,
    pub(crate) problems: Arc<NodeProblems>,
    pub(crate) outgoing: Arc<BTreeMap<NodeId, OutgoingSettings>>,
    pub(crate) key_files: NodeKeyFiles,
    pub(crate) profiles: Arc<Profiles>,
}

/// Identifies one Attach stream. A node that attaches again gets a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Session {
    pub(crate) node: NodeId,
    number: u64,
}

/// Collects reports and notifies of changes.
pub(crate) struct Hub {
    state: Mutex<State>,
    soft: watch::Sender<SoftState>,
    changes: watch::Sender<u64>,
}

#[derive(Default)]
struct State {
    sessions: BTreeMap<NodeId, Live>,
    next_session: u64,
    /// When this leader started to collect reports. No absence counts from before that.
    since: Option<Instant>,
    left: BTreeMap<NodeId, Instant>,
    /// Outlasts the session, because a node that restarts still receives replicas.
    memory_bytes: BTreeMap<NodeId, u64>,
    usage: OrdMap<NodeId, Usage>,
    key_files: NodeKeyFiles,
    groups: BTreeMap<GroupId, BTreeMap<NodeId, ReplicaReport>>,
    // Derived from the reports of each group.
    leaders: OrdMap<GroupId, Leader>,
    observed: Observations,
    holders: OrdMap<GroupId, BTreeSet<NodeId>>,
    expired: OrdSet<GroupId>,
    /// Updated together with the reports, and shared with the images.
    followers: Arc<Followers>,
}

struct Live {
    session: Session,
    heard: Instant,
    /// Whether the node's first report, which is complete, has arrived.
    complete: bool,
    feature_level: FeatureLevel,
    about: AboutNode,
}

/// What a node reports about itself with every report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AboutNode {
    /// What its settings demand of clients. `None` if its version does not report it.
    pub(crate) client_demands: Option<ClientDemands>,
    pub(crate) is_kafka_off: bool,
    pub(crate) aws_scope: Option<u64>,
    pub(crate) problems: Vec<Problem>,
    /// `None` if its version does not report them.
    pub(crate) outgoing: Option<OutgoingSettings>,
}

impl Hub {
    pub(crate) fn new() -> Hub {
        let (soft, changes) = (watch::channel(SoftState::default()).0, watch::channel(0).0);
        Hub { state: Mutex::default(), soft, changes }
    }

    /// Drops all state, because this node starts to lead.
    pub(crate) fn begin(&self) {
        let mut state = self.state.lock();
        let next_session = state.next_session;
        *state = State { since: Some(Instant::now()), next_session, ..State::default() };
        self.soft.send_replace(SoftState::default());
        self.changes.send_modify(|count| *count += 1);
    }

    /// A node is about to attach, so its absence counts from this moment and not from before.
    pub(crate) fn expect(&self, node: NodeId) {
        self.state.lock().left.insert(node, Instant::now());
    }

    /// A node attached. Until its first report arrives it counts as absent, from this moment and not
    /// from when it last left.
    pub(crate) fn attach(&self, node: NodeId, feature_level: FeatureLevel) -> Session {
        let mut state = self.state.lock();
        state.next_session += 1;
        let session = Session { node, number: state.next_session };
        state.drop_session(node);
        let live = Live { session, heard: Instant::now(), complete: false, feature_level, about: AboutNode::default() };
        state.sessions.insert(node, live);
        self.publish(&state);
        session
    }

    /// Takes a report. Returns false if the session was replaced or dropped.
    pub(crate) fn report(&self, session: Session, lines: Vec<(GroupId, Option<ReplicaReport>)>) -> bool {
        let mut state = self.state.lock();
        let Some(live) = state.sessions.get_mut(&session.node).filter(|live| live.session == session) else {
            return false;
        };
        live.heard = Instant::now();
        let first = !std::mem::replace(&mut live.complete, true);
        let mut is_changed = first;
        for (group, report) in lines {
            is_changed |= state.note(session.node, group, report);
        }
        if is_changed {
            self.publish(&state);
        }
        true
    }

    /// Takes what a node reports about itself.
    pub(crate) fn note_node(&self, session: Session, about: AboutNode) {
        let mut state = self.state.lock();
        let live = state.sessions.get_mut(&session.node).filter(|live| live.session == session && live.about != about);
        if let Some(live) = live {
            live.about = about;
            self.publish(&state);
        }
    }

    /// Stores the lines of a node's key file.
    pub(crate) fn note_keys(&self, session: Session, lines: KeyLines) {
        let mut state = self.state.lock();
        if state.sessions.get(&session.node).is_some_and(|live| live.session == session) {
            key_reports::replace(&mut state.key_files, session.node, lines);
            self.publish(&state);
        }
    }

    /// Stores a node's disk, and the changed sizes of its replicas.
    pub(crate) fn note_usage(&self, session: Session, disk: Option<DiskUsage>, changes: &[ReplicaUsage]) {
        let mut state = self.state.lock();
        if state.sessions.get(&session.node).is_some_and(|live| live.session == session) {
            state.usage.entry(session.node).or_default().apply(disk, changes);
        }
    }

    /// Takes the memory budget that a node reports; 0 stands for none.
    pub(crate) fn note_memory(&self, node: NodeId, bytes: u64) {
        self.state.lock().memory_bytes.insert(node, bytes);
    }

    /// The memory budget that a node has last reported to this leader.
    pub(crate) fn memory_bytes(&self, node: NodeId) -> Option<u64> {
        self.state.lock().memory_bytes.get(&node).copied().filter(|bytes| *bytes > 0)
    }

    /// The node's stream ended.
    pub(crate) fn detach(&self, session: Session) {
        let mut state = self.state.lock();
        if state.sessions.get(&session.node).is_some_and(|live| live.session == session) {
            state.drop_session(session.node);
            self.publish(&state);
        }
    }

    /// Ends the sessions of nodes that have sent no report for `silence`.
    pub(crate) fn drop_silent(&self, silence: Duration) {
        let mut state = self.state.lock();
        let silent = |live: &&Live| live.heard.elapsed() > silence;
        let nodes: Vec<NodeId> = state.sessions.values().filter(silent).map(|live| live.session.node).collect();
        if !nodes.is_empty() {
            nodes.into_iter().for_each(|node| state.drop_session(node));
            self.publish(&state);
        }
    }

    /// Watches leaders and connections.
    pub(crate) fn soft(&self) -> watch::Receiver<SoftState> {
        self.soft.subscribe()
    }

    /// A counter that rises with every change of an observation.
    pub(crate) fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// The observations from which the workflows decide.
    pub(crate) fn view(&self) -> ClusterView {
        let state = self.state.lock();
        ClusterView {
            observed: state.observed.clone(),
            holders: state.holders.clone(),
            expired: state.expired.clone(),
            connected: state.connected(),
            absent: state.left.iter().map(|(node, left)| (*node, left.elapsed())).collect(),
            listening: state.since.map_or(Duration::ZERO, |since| since.elapsed()),
            followers: state.followers.clone(),
            feature_levels: state.sessions.iter().map(|(node, live)| (*node, live.feature_level)).collect(),
            client_demands: state.client_demands(),
            usage: state.usage.clone(),
            memory_bytes: state.memory_bytes.clone(),
        }
    }

    fn publish(&self, state: &State) {
        let (leaders, followers) = (state.leaders.clone(), state.followers.clone());
        let (connected, problems) = (Arc::new(state.connected()), Arc::new(state.problems()));
        let now = SoftState {
            leaders,
            followers,
            connected,
            problems,
            outgoing: Arc::new(state.outgoing()),
            profiles: Arc::new(state.profiles()),
            key_files: state.key_files.clone(),
        };
        self.soft.send_if_modified(|soft| {
            let same = *soft == now;
            *soft = now;
            !same
        });
        self.changes.send_modify(|count| *count += 1);
    }
}

/// What the controller's leader observes of the cluster at one moment.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClusterView {
    pub(crate) observed: Observations,
    /// Nodes that report a replica of the group.
    pub(crate) holders: OrdMap<GroupId, BTreeSet<NodeId>>,
    /// Nodes whose replicas follow their leaders closely.
    pub(crate) followers: Arc<Followers>,
    /// The feature level of every attached node.
    pub(crate) feature_levels: BTreeMap<NodeId, FeatureLevel>,
    /// What the settings of each attached node demand of clients, if its version reports it.
    pub(crate) client_demands: BTreeMap<NodeId, ClientDemands>,
    /// The disk and the replica sizes of each attached node.
    pub(crate) usage: OrdMap<NodeId, Usage>,
    /// The memory budget of each node; 0 stands for none.
    pub(crate) memory_bytes: BTreeMap<NodeId, u64>,
    /// Groups whose leader reports that all their records are past retention.
    pub(crate) expired: OrdSet<GroupId>,
    /// Nodes whose first report has arrived.
    pub(crate) connected: BTreeSet<NodeId>,
    /// Time since each node last disconnected. Has no meaning for nodes that are connected.
    pub(crate) absent: BTreeMap<NodeId, Duration>,
    /// How long this leader has been collecting reports.
    pub(crate) listening: Duration,
}

impl ClusterView {
    /// What a node has reported about its replica of a group; zeros if nothing.
    pub(crate) fn replica_usage(&self, node: NodeId, group: GroupId) -> ReplicaUsage {
        self.usage.get(&node).and_then(|usage| usage.replicas.get(&group)).copied().unwrap_or_default()
    }

    /// A node's disk, if the node is attached and reports it.
    pub(crate) fn disk(&self, node: NodeId) -> Option<DiskUsage> {
        self.usage.get(&node)?.disk
    }

    /// The observation of a shard, if a majority of its voters is connected. A leader that lost its majority may
    /// still report that it leads, but a change of voters that it starts would never be committed. During
    /// such a change its voters are the old and the new set together, and each set needs a majority, so the
    /// smaller set decides.
    pub(crate) fn with_majority(&self, shard: &Shard) -> Option<&Observed> {
        let observed = self.observed.get(&shard.group)?;
        let away = observed.voters.iter().filter(|voter| !self.connected.contains(voter)).count();
        (away * 2 < observed.voters.len().min(shard.replicas.len())).then_some(observed)
    }

    /// How long a node has been out of contact.
    pub(crate) fn absence(&self, node: NodeId) -> Duration {
        match self.connected.contains(&node) {
            true => Duration::ZERO,
            false => self.absent.get(&node).copied().unwrap_or(self.listening),
        }
    }
}

impl State {
    /// Stores a report. Returns whether anything but the write rate changed: rates change all the time,
    /// and no task waits for them.
    fn note(&mut self, node: NodeId, group: GroupId, report: Option<ReplicaReport>) -> bool {
        let reports = self.groups.entry(group).or_default();
        let now = report.as_ref().map(ReplicaReport::without_rates);
        let before = match report {
            Some(report) => reports.insert(node, report),
            None => reports.remove(&node),
        };
        self.find_followers(group);
        self.derive_group_state(group);
        before.map(|report| report.without_rates()) != now
    }

    fn drop_session(&mut self, node: NodeId) {
        self.sessions.remove(&node);
        self.key_files.remove(&node);
        self.usage.remove(&node);
        self.left.insert(node, Instant::now());
        self.forget_reports(node);
    }

    fn forget_reports(&mut self, node: NodeId) {
        let reported = self.groups.iter_mut().filter_map(|(group, reports)| reports.remove(&node).map(|_| *group));
        let reported: Vec<GroupId> = reported.collect();
        for group in reported {
            self.find_followers(group);
            self.derive_group_state(group);
        }
    }

    /// Derives the group's state from its reports.
    fn derive_group_state(&mut self, group: GroupId) {
        let reports = self.groups.remove(&group).filter(|reports| !reports.is_empty());
        let Some(reports) = reports else {
            self.leaders.remove(&group);
            self.observed.remove(&group);
            self.holders.remove(&group);
            self.expired.remove(&group);
            return;
        };
        match leader(&reports) {
            Some(leader) => drop(self.leaders.insert(group, leader)),
            None => drop(self.leaders.remove(&group)),
        }
        self.observed.insert(group, observed(&reports));
        if !self.holders.get(&group).is_some_and(|holders| holders.iter().eq(reports.keys())) {
            self.holders.insert(group, reports.keys().copied().collect());
        }
        match leader_report(&reports).is_some_and(|(_, report)| report.expired) {
            true => drop(self.expired.insert(group)),
            false => drop(self.expired.remove(&group)),
        }
        self.groups.insert(group, reports);
    }

    fn find_followers(&mut self, group: GroupId) {
        let reports = self.groups.get(&group);
        // A new replica learns only at the end of the log that it is a learner, and may not report that it is behind.
        let leading = reports.and_then(leader_report).filter(|(_, report)| report.is_leading());
        let votes = |node: &NodeId| leading.is_none_or(|(_, report)| report.voters.contains(node));
        let following = reports.into_iter().flatten().filter(|(_, report)| !report.behind);
        let now: Arc<[NodeId]> = following.map(|(node, _)| *node).filter(votes).collect();
        if self.followers.get(&group).map_or(&[][..], |before| before) != &*now {
            let followers = Arc::make_mut(&mut self.followers);
            match now.is_empty() {
                true => drop(followers.remove(&group)),
                false => drop(followers.insert(group, now)),
            }
        }
    }

    fn client_demands(&self) -> BTreeMap<NodeId, ClientDemands> {
        self.sessions.iter().filter_map(|(node, live)| Some((*node, live.about.client_demands?))).collect()
    }

    fn profiles(&self) -> Profiles {
        let profile = |live: &Live| NodeProfile {
            feature_level: live.feature_level,
            client_demands: live.about.client_demands.unwrap_or_default(),
            is_kafka_off: live.about.is_kafka_off,
            aws_scope: live.about.aws_scope,
        };
        self.sessions.iter().filter(|(_, live)| live.complete).map(|(node, live)| (*node, profile(live))).collect()
    }

    fn outgoing(&self) -> BTreeMap<NodeId, OutgoingSettings> {
        self.sessions.iter().filter_map(|(node, live)| Some((*node, live.about.outgoing.clone()?))).collect()
    }

    fn problems(&self) -> NodeProblems {
        let troubled = self.sessions.iter().filter(|(_, live)| !live.about.problems.is_empty());
        troubled.map(|(node, live)| (*node, live.about.problems.clone())).collect()
    }

    fn connected(&self) -> BTreeSet<NodeId> {
        self.sessions.values().filter(|live| live.complete).map(|live| live.session.node).collect()
    }
}

/// The leader that the report with the highest term names.
fn leader(reports: &BTreeMap<NodeId, ReplicaReport>) -> Option<Leader> {
    reports.values().filter_map(|report| Some(Leader { term: report.term, node: report.leader? })).max()
}

/// The report of the leader itself.
fn leader_report(reports: &BTreeMap<NodeId, ReplicaReport>) -> Option<(NodeId, &ReplicaReport)> {
    let leader = leader(reports)?.node;
    let report = reports.get(&leader)?;
    (report.leader == Some(leader)).then_some((leader, report))
}

fn observed(reports: &BTreeMap<NodeId, ReplicaReport>) -> Observed {
    match leader_report(reports) {
        Some((leader, report)) => Observed {
            leader: Some(leader),
            voters: report.voters.iter().copied().collect(),
            placed: report.placed,
            ready: report.ready,
            sealed_at: report.sealed_at,
            end_offsets: report.end_offsets.clone(),
            write: report.write,
            key_epochs: report.key_epochs,
        },
        None => Observed { leader: leader(reports).map(|leader| leader.node), ..Observed::default() },
    }
}

#[cfg(test)]
mod hub_test;
