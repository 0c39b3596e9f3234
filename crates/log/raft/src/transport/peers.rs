//! The connections to the other nodes, and which of these nodes are up.
//!
//! A peer is *up* while its control stream is open and its pings are answered. It is *down* when the
//! stream breaks (its process has ended), or when a ping stays unanswered for longer than [`PingTimeout`]
//! allows (the machine is halted or cut off). A peer that reports a stalled disk is down too, because it can
//! neither vote nor store entries, unless some group has no majority without it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use openraft::raft::AppendEntriesRequest;
use parking_lot::{Mutex, RwLock};
use thalweg_types::{GroupId, NodeId, UnixMillis};
use tokio::sync::{broadcast, oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tonic::transport::Channel;

use super::catch_up::CatchUpLimit;
use super::peer_stream::StreamEvent;
use super::ping_timeout::PingTimeout;
use super::{
    CatchUpCounts, CatchUpLink, Connector, Identities, PingAnswer, Reply, Request, Run, StreamKind,
    peer_stream::PeerStream,
};
use crate::Options;
use crate::adapter::codec::TypeConfig;
use crate::fitness::condition::Condition;
use crate::fitness::monitor::PeerLink;
use crate::timing::{BUSY_TIMER_DELAY, READ_DELAY_MAX, RPC_TIMEOUT};

/// A peer appeared or disappeared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PeerEvent {
    Up(NodeId),
    Down(NodeId),
}

/// Why a call has no reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CallError {
    /// Not sent: the node is not connected or not known.
    #[error("node is not connected")]
    NotConnected,
    /// Sent, but the stream broke or the time was up before the reply came.
    #[error("no reply")]
    NoReply,
}

const EVENTS_MAX: usize = 256;
/// How often the wait for one ping is repeated because this node is late.
const LATE_RETRIES_MAX: u32 = 4;
/// A peer that has sent no ping for this many ping timeouts cannot reach this node.
const PINGS_MISSED: u32 = 2;
/// Maximum bytes of unanswered requests on one stream to another node, over all groups.
const PEER_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Makes a ping fill the largest packets, even with jumbo frames.
const PING_PADDING_BYTES: usize = 9_000;

struct Peer {
    address: String,
    channel: Channel,
    data: Arc<PeerStream>,
    control: Arc<PeerStream>,
    catch_up: Arc<CatchUpLink>,
    /// When this peer last pinged this node.
    pinged_at: Mutex<Option<Instant>>,
    tasks: Vec<JoinHandle<()>>,
}

impl Drop for Peer {
    fn drop(&mut self) {
        self.data.close();
        self.control.close();
        self.catch_up.close();
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

/// All peers of this node.
pub(crate) struct Peers {
    identities: Arc<Identities>,
    options: Options,
    connector: Arc<dyn Connector>,
    peers: RwLock<HashMap<NodeId, Peer>>,
    /// New addresses of peers that are still up at their old one.
    new_addresses: RwLock<HashMap<NodeId, String>>,
    up: watch::Sender<BTreeSet<NodeId>>,
    events: broadcast::Sender<PeerEvent>,
    reports: RwLock<HashMap<NodeId, PingReport>>,
    /// The peers that answer pings, and when they last did.
    links: RwLock<BTreeMap<NodeId, (PeerLink, Instant)>>,
    /// The nodes that could not prove their logs, for each group that continues from a log of this node.
    doubts: Mutex<BTreeMap<GroupId, BTreeSet<NodeId>>>,
    pub(crate) catch_up_limit: Arc<CatchUpLimit>,
}

/// What a peer reported in its last answer to a ping.
struct PingReport {
    now: UnixMillis,
    received_at: Instant,
    /// For how long this machine had been suspended by then.
    suspended: Duration,
    disk_full: bool,
    /// The newest durable block of its log, as it was reported last.
    durable_block: Option<u64>,
}

/// What this node remembers of another one, to recognise it when it starts again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerRecord {
    /// The node.
    pub node: NodeId,
    /// Its last run that this node has accepted.
    pub run: Run,
    /// The newest block of its log that it has reported as durable.
    pub durable_block: u64,
}

impl Peers {
    pub(crate) fn new(identities: Arc<Identities>, options: Options, connector: Arc<dyn Connector>) -> Arc<Peers> {
        Arc::new(Peers {
            identities,
            options,
            connector,
            peers: RwLock::default(),
            new_addresses: RwLock::default(),
            up: watch::Sender::new(BTreeSet::new()),
            events: broadcast::Sender::new(EVENTS_MAX),
            reports: RwLock::default(),
            links: RwLock::default(),
            doubts: Mutex::default(),
            catch_up_limit: Arc::default(),
        })
    }

    /// This node.
    pub(crate) fn node(&self) -> NodeId {
        self.identities.node()
    }

    /// Nodes that are up, without this one.
    pub(crate) fn up(&self) -> watch::Receiver<BTreeSet<NodeId>> {
        self.up.subscribe()
    }

    pub(crate) fn events(&self) -> broadcast::Receiver<PeerEvent> {
        self.events.subscribe()
    }

    pub(crate) fn is_up(&self, node: NodeId) -> bool {
        self.up.borrow().contains(&node)
    }

    /// Notes that a peer has pinged this node.
    pub(crate) fn note_ping(&self, from: NodeId) {
        if let Some(peer) = self.peers.read().get(&from) {
            *peer.pinged_at.lock() = Some(Instant::now());
        }
    }

    /// Whether a node is up and its own connection to this one works as well, which its recent pings
    /// show.
    pub(crate) fn reaches_this_node(&self, node: NodeId) -> bool {
        let pinged_at = self.peers.read().get(&node).and_then(|peer| *peer.pinged_at.lock());
        let recent = PINGS_MISSED * self.options.timing.ping_timeout;
        self.is_up(node) && pinged_at.is_some_and(|at| at.elapsed() <= recent)
    }

    /// The present time by the clock of each peer that has ever reported it. Silent peers count too: a
    /// node that is cut off for a while must not fall back on its own clock.
    pub(crate) fn times(&self) -> Vec<(NodeId, UnixMillis)> {
        let suspended = self.suspended();
        let now = |report: &PingReport| {
            let elapsed = report.received_at.elapsed() + suspended.saturating_sub(report.suspended);
            UnixMillis(report.now.0 + elapsed.as_millis() as u64)
        };
        self.reports.read().iter().map(|(node, report)| (*node, now(report))).collect()
    }

    /// The monotonic time does not count this.
    fn suspended(&self) -> Duration {
        self.options.clock.0.as_ref().map_or(Duration::ZERO, |clock| clock.suspended())
    }

    /// Whether a node is up and its disk has no room for records.
    pub(crate) fn is_full(&self, node: NodeId) -> bool {
        self.is_up(node) && self.reports.read().get(&node).is_some_and(|report| report.disk_full)
    }

    /// The peers that answer pings, including those with a stalled disk.
    pub(crate) fn links(&self) -> BTreeMap<NodeId, PeerLink> {
        let peers = self.peers.read();
        let present = |(node, (link, at)): (&NodeId, &(PeerLink, Instant))| {
            let is_late = peers.get(node).is_some_and(|peer| peer.data.longest_wait() >= READ_DELAY_MAX);
            let lags = is_late || peers.get(node).is_some_and(|peer| peer.catch_up.user_count() > 0);
            (*node, PeerLink { age: link.age + at.elapsed(), is_late, lags, ..link.clone() })
        };
        self.links.read().iter().map(present).collect()
    }

    /// The condition of a peer that answers pings, unless its release reports none.
    pub(crate) fn condition(&self, node: NodeId) -> Option<Arc<Condition>> {
        self.links.read().get(&node)?.0.condition.clone()
    }

    fn is_stalled(&self, node: NodeId) -> bool {
        self.condition(node).is_some_and(|condition| condition.suspends_all())
    }

    /// Whether a peer has suspended its replica of a group.
    pub(crate) fn suspends(&self, node: NodeId, group: GroupId) -> bool {
        let links = self.links.read();
        links
            .get(&node)
            .and_then(|(link, _)| link.condition.as_ref())
            .is_some_and(|condition| condition.suspends(group))
    }

    /// Notes that a group may continue from this node's log, although these nodes cannot prove theirs.
    pub(crate) fn note_doubt(&self, group: GroupId, nodes: BTreeSet<NodeId>) {
        self.doubts.lock().insert(group, nodes);
    }

    /// What was noted since the last call.
    pub(crate) fn take_doubts(&self) -> BTreeMap<GroupId, BTreeSet<NodeId>> {
        std::mem::take(&mut self.doubts.lock())
    }

    /// The names of this node and the others.
    pub(crate) fn identities(&self) -> &Identities {
        &self.identities
    }

    /// What is known of each peer whose version names itself and its log.
    pub(crate) fn records(&self) -> Vec<PeerRecord> {
        let reports = self.reports.read();
        let record = |(node, report): (&NodeId, &PingReport)| {
            let run = self.identities.known_run(*node)?;
            Some(PeerRecord { node: *node, run, durable_block: report.durable_block? })
        };
        reports.iter().filter_map(record).collect()
    }

    /// Whether the process that this node is connected to as `node` answers a ping that is sent now.
    pub(crate) async fn answers(&self, node: NodeId) -> bool {
        self.ask_within(node, Request::Ping, self.options.timing.ping_timeout).await.is_ok()
    }

    /// A channel for other services of that node.
    pub(crate) fn channel(&self, node: NodeId) -> Option<Channel> {
        self.peers.read().get(&node).map(|peer| peer.channel.clone())
    }

    pub(crate) fn catch_up_link(&self, node: NodeId) -> Option<Arc<CatchUpLink>> {
        self.peers.read().get(&node).map(|peer| peer.catch_up.clone())
    }

    pub(crate) fn catch_up_counts(&self) -> CatchUpCounts {
        let replicas = self.peers.read().values().map(|peer| peer.catch_up.user_count()).sum();
        CatchUpCounts { replicas, sent_bytes: self.catch_up_limit.sent_bytes.load(Relaxed) }
    }

    /// Sets a peer's address and keeps a connection to it. A peer that is up at another address stays
    /// connected there until it is down, because the new address may be an outdated one.
    pub(crate) fn set(self: &Arc<Self>, node: NodeId, address: &str) {
        let known = self.peers.read().get(&node).map(|peer| peer.address.clone());
        if node == self.node() || known.as_deref() == Some(address) {
            self.new_addresses.write().remove(&node);
            return;
        }
        if known.is_some() && self.is_up(node) {
            self.new_addresses.write().insert(node, address.to_owned());
            return;
        }
        match self.connect(node, address) {
            Ok(peer) => drop(self.peers.write().insert(node, peer)),
            Err(error) => tracing::warn!(%node, address, error, "peer address cannot be used"),
        }
    }

    /// Called when a peer is down. Connects to the address that was last reported for it.
    fn reconnect_if_moved(self: &Arc<Self>, node: NodeId) {
        let new_address = self.new_addresses.write().remove(&node);
        if let Some(address) = new_address {
            self.set(node, &address);
        }
    }

    /// Forgets a peer.
    pub(crate) fn remove(&self, node: NodeId) {
        self.new_addresses.write().remove(&node);
        self.peers.write().remove(&node);
        self.reports.write().remove(&node);
        self.lose_link(node);
    }

    /// Forgets all peers, also those that are down.
    pub(crate) fn remove_all(&self) {
        let peers: Vec<NodeId> = self.peers.read().keys().copied().collect();
        peers.into_iter().for_each(|peer| self.remove(peer));
    }

    fn connect(self: &Arc<Self>, node: NodeId, address: &str) -> Result<Peer, String> {
        let (data, control) = (PeerStream::new(PEER_BYTES_MAX), PeerStream::new(PEER_BYTES_MAX));
        let run_data = data.clone().run(self.identities.clone(), node, self.connector.channel(address)?, |_| ());
        let this = self.clone();
        let (up_sender, up_receiver) = watch::channel(false);
        let run_control =
            control.clone().run(self.identities.clone(), node, self.connector.channel(address)?, move |event| {
                up_sender.send_replace(event == StreamEvent::Up);
                if event == StreamEvent::Down {
                    this.lose_link(node);
                    this.reconnect_if_moved(node);
                }
            });
        let catch_up = CatchUpLink::new(self.catch_up_limit.clone());
        let run_catch_up = catch_up.clone().run(self.identities.clone(), node, self.connector.channel(address)?);
        let pings = self.clone().ping(node, control.clone(), [data.clone(), catch_up.probes.clone()], up_receiver);
        let tasks =
            vec![tokio::spawn(run_data), tokio::spawn(run_control), tokio::spawn(pings), tokio::spawn(run_catch_up)];
        let (address, channel, pinged_at) = (address.to_owned(), self.connector.channel(address)?, Mutex::default());
        Ok(Peer { address, channel, data, control, catch_up, pinged_at, tasks })
    }

    /// Adds a peer that is up. The test holds the callee's ends of its data and control stream.
    #[cfg(test)]
    pub(crate) fn set_callee(&self, node: NodeId) -> (super::Callee, super::Callee) {
        let (data, control) = (PeerStream::new(PEER_BYTES_MAX), PeerStream::new(PEER_BYTES_MAX));
        let callees = (super::Callee::connect(&data, 256), super::Callee::connect(&control, 256));
        let channel = self.connector.channel("127.0.0.1:9").expect("an address");
        let catch_up = CatchUpLink::over(data.clone());
        let (address, pinged_at, tasks) = Default::default();
        self.peers.write().insert(node, Peer { address, channel, data, control, catch_up, pinged_at, tasks });
        self.mark_up(node);
        callees
    }

    /// Pings the peer as long as the control stream is open. The first answer marks the peer as up.
    ///
    /// A link with a wrong MTU passes pings and drops entries. So when entries stay unanswered, pings are padded until one
    /// of them is answered. So they are when another peer goes down, because this node may be the cause.
    async fn ping(
        self: Arc<Self>,
        node: NodeId,
        control: Arc<PeerStream>,
        behind_entries: [Arc<PeerStream>; 2],
        mut connected: watch::Receiver<bool>,
    ) {
        let timing = &self.options.timing;
        let mut ping_timeout = PingTimeout::new(timing, Instant::now());
        let mut asked = Instant::now();
        let mut padding = 0;
        let mut peers_up = 0;
        while connected.wait_for(|connected| *connected).await.is_ok() {
            let were_up = std::mem::replace(&mut peers_up, self.up.borrow().len());
            if peers_up < were_up || behind_entries.iter().any(|stream| stream.is_unanswered_since(asked)) {
                padding = PING_PADDING_BYTES;
            }
            asked = Instant::now();
            match answer_in_time(&control, Request::Checkup { padding }, ping_timeout.current()).await {
                // A busy node may read an answer after the stream has broken. That must not revive the peer.
                Ok(Some(reply)) if *connected.borrow() => {
                    padding = 0;
                    ping_timeout.on_answer(asked, Instant::now());
                    self.on_ping_answer(node, reply, asked.elapsed());
                }
                unanswered => {
                    if unanswered.is_err() {
                        ping_timeout.on_expiry(asked)
                    } else {
                        ping_timeout.on_disconnect()
                    }
                    self.lose_link(node);
                    self.reconnect_if_moved(node);
                }
            }
            tokio::time::sleep(timing.ping_interval).await;
        }
    }

    /// Notes a peer's answer to a ping.
    fn on_ping_answer(&self, node: NodeId, reply: Reply, round_trip: Duration) {
        let (condition, answer) = match reply {
            Reply::Checkup(condition, answer) => (Some(condition), answer),
            Reply::Alive(answer) => (None, Some(answer)),
            _ => (None, None),
        };
        self.links
            .write()
            .insert(node, (PeerLink { round_trip, age: round_trip, condition, ..PeerLink::default() }, Instant::now()));
        if let Some(PingAnswer { now, disk_full, durable_block }) = answer {
            // An answer that was held up, for example while this process was frozen, would show a clock that is behind.
            let is_late = round_trip > self.options.timing.ping_timeout;
            let earlier = is_late.then(|| self.times().into_iter().find(|(peer, _)| *peer == node)).flatten();
            let now = earlier.map_or(UnixMillis(now.0 + round_trip.as_millis() as u64 / 2), |(_, time)| time);
            let mut reports = self.reports.write();
            // A node that has just started does not report the block yet.
            let durable_block = durable_block.or(reports.get(&node).and_then(|last| last.durable_block));
            let (received_at, suspended) = (Instant::now(), self.suspended());
            reports.insert(node, PingReport { now, received_at, suspended, disk_full, durable_block });
            drop(reports);
        }
        if self.is_stalled(node) { self.mark_down(node) } else { self.mark_up(node) }
    }

    fn lose_link(&self, node: NodeId) {
        self.links.write().remove(&node);
        self.mark_down(node);
    }

    fn mark_up(&self, node: NodeId) {
        if self.up.send_if_modified(|up| up.insert(node)) {
            tracing::info!(%node, "peer is up");
            let _ = self.events.send(PeerEvent::Up(node));
        }
    }

    fn mark_down(&self, node: NodeId) {
        if self.up.send_if_modified(|up| up.remove(&node)) {
            tracing::warn!(%node, is_disk_stalled = self.is_stalled(node), "peer is down");
            let _ = self.events.send(PeerEvent::Down(node));
        }
    }

    /// Sends a request. Requests leave in the order of these calls; the receiver yields the reply.
    pub(crate) async fn send(
        &self,
        to: NodeId,
        kind: StreamKind,
        request: Request,
    ) -> Result<oneshot::Receiver<Reply>, CallError> {
        // Requests that wait for the peer's disk would pile up there, until it reads no more pings.
        if self.suspends(to, request.group()) && !matches!(request, Request::Ping | Request::Fetch(..)) {
            return Err(CallError::NotConnected);
        }
        let peer_stream = self.peers.read().get(&to).map(|peer| match kind {
            StreamKind::Data => peer.data.clone(),
            StreamKind::Control => peer.control.clone(),
            StreamKind::CatchUp => peer.catch_up.pages.clone(),
        });
        peer_stream.ok_or(CallError::NotConnected)?.call(request).await.ok_or(CallError::NotConnected)
    }

    /// Sends an append without entries [a little later](super::commit_news), and drops its reply.
    pub(crate) fn send_commit(&self, to: NodeId, group: GroupId, append: AppendEntriesRequest<TypeConfig>) {
        if let Some(peer) = self.peers.read().get(&to) {
            peer.data.send_commit(group, append);
        }
    }

    /// Sends a request on the control stream and waits for the reply.
    pub(crate) async fn ask(&self, to: NodeId, request: Request) -> Result<Reply, CallError> {
        self.ask_within(to, request, RPC_TIMEOUT).await
    }

    /// As [`Self::ask`], with another timeout.
    pub(crate) async fn ask_within(&self, to: NodeId, request: Request, timeout: Duration) -> Result<Reply, CallError> {
        let exchange =
            async { self.send(to, StreamKind::Control, request).await?.await.map_err(|_| CallError::NoReply) };
        tokio::time::timeout(timeout, exchange).await.unwrap_or(Err(CallError::NoReply))
    }
}

/// Waits for the answer to a ping. Returns `None` if the stream broke, and an error if no answer comes
/// within `timeout`. Any other reply that arrives meanwhile also proves that the peer is alive, because a
/// busy node may answer pings late.
async fn answer_in_time(
    control: &PeerStream,
    ping: Request,
    timeout: Duration,
) -> Result<Option<Reply>, tokio::time::error::Elapsed> {
    let mut answer = std::pin::pin!(async { control.call(ping).await?.await.ok() });
    let mut late_retries = 0;
    loop {
        let since = Instant::now();
        match tokio::time::timeout(timeout, &mut answer).await {
            Err(_) if control.has_reply_since(since) => {}
            Err(_) if since.elapsed() > timeout + BUSY_TIMER_DELAY && late_retries < LATE_RETRIES_MAX => {
                late_retries += 1
            }
            outcome => return outcome,
        }
    }
}
