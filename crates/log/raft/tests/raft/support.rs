//! Nodes in one process: real gRPC on loopback, the real log, the memory record store.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::{Buf, Bytes};
use thalweg_raft::{
    Group, GroupOptions, OpenError, Options, Payload, RaftGroups, ReportedClock, RestoreError, StateMachine,
    TcpConnector, Timing, UnknownCommand,
};
use thalweg_storage::{Driver, MemoryStore, NodeLog};
use thalweg_types::{GroupId, NodeId, SystemClock};
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;

use crate::cramped::Cramped;
use crate::gated::{Gate, Gated};

/// Remembers the bodies of all commands since the snapshot index; `trim:N` moves that index.
#[derive(Default)]
pub(crate) struct Recorder {
    trimmed: u64,
    seen: Vec<(u64, Bytes)>,
}

impl Recorder {
    fn encode(&self) -> Bytes {
        let mut bytes = self.trimmed.to_le_bytes().to_vec();
        for (index, body) in &self.seen {
            bytes.extend(index.to_le_bytes());
            bytes.extend((body.len() as u64).to_le_bytes());
            bytes.extend(body.iter());
        }
        bytes.into()
    }
}

impl StateMachine for Recorder {
    fn apply(&mut self, index: u64, payload: &Payload) -> Result<Bytes, UnknownCommand> {
        if payload.head.starts_with(b"trim:") {
            self.trimmed = self.trimmed.max(std::str::from_utf8(&payload.head[5..]).unwrap().parse().unwrap());
            self.seen.retain(|(index, _)| *index > self.trimmed);
        } else {
            self.seen.push((index, payload.body.clone()));
        }
        Ok(Bytes::from(self.seen.len().to_string()))
    }

    fn checkpoint(&self) -> Bytes {
        self.encode()
    }

    fn restore(&mut self, mut checkpoint: &[u8]) -> Result<(), RestoreError> {
        self.trimmed = checkpoint.get_u64_le();
        self.seen.clear();
        while checkpoint.has_remaining() {
            let (index, length) = (checkpoint.get_u64_le(), checkpoint.get_u64_le() as usize);
            self.seen.push((index, checkpoint.copy_to_bytes(length)));
        }
        Ok(())
    }

    fn snapshot_index(&self) -> Option<u64> {
        (self.trimmed > 0).then_some(self.trimmed)
    }

    fn snapshot(&self) -> Bytes {
        Recorder { trimmed: self.trimmed, seen: Vec::new() }.encode()
    }

    fn install(&mut self, _index: u64, snapshot: &[u8]) -> Result<(), RestoreError> {
        self.restore(snapshot)
    }

    fn trim_early(&mut self, index: u64, _snapshot: &[u8]) -> Result<(), RestoreError> {
        self.trimmed = index;
        self.seen.retain(|(seen, _)| *seen > index);
        Ok(())
    }
}

/// How long a test waits for what must happen. Test machines may be busy, and their disks slow.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);
/// How long a ping may stay unanswered. A busy machine answers late, and a node that is taken for dead loses its
/// groups. A node that a test ends is noticed all the same, because its streams break.
const PING_TIMEOUT: Duration = Duration::from_secs(30);
/// How often [`assert_quick`] measures at most.
const ATTEMPTS_MAX: usize = 10;

/// Above any term that a test reaches without damage.
pub(crate) const DAMAGE_MARK: u64 = 1_000_000;

pub(crate) struct Node {
    pub(crate) groups: RaftGroups,
    pub(crate) log: NodeLog,
    /// All tasks of the node. They and their sockets end together with it, as in a process.
    pub(crate) runtime: Option<tokio::runtime::Runtime>,
    pub(crate) dir: Option<tempfile::TempDir>,
    pub(crate) store: Arc<MemoryStore>,
    /// Holds back commits of the record store.
    pub(crate) gate: Arc<Gate>,
    pub(crate) disk: Cramped,
}

impl Drop for Node {
    fn drop(&mut self) {
        self.runtime.take().into_iter().for_each(tokio::runtime::Runtime::shutdown_background);
    }
}

/// Limits the only worker of a runtime to this share of a core, as on a busy machine.
async fn hold_back(share: f64) {
    let used = || {
        let times = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap();
        Duration::from_nanos(times.split(' ').next().unwrap().parse().unwrap())
    };
    let (_sender, never) = std::sync::mpsc::channel::<()>();
    let mut before = used();
    loop {
        let rest = (used() - before).mul_f64(1.0 / share - 1.0);
        let _ = never.recv_timeout(rest.max(Duration::from_micros(100))).is_ok();
        before = used();
        tokio::task::yield_now().await;
    }
}

impl Node {
    fn open_log(dir: &tempfile::TempDir, disk: Cramped, store: Gated) -> NodeLog {
        let options = thalweg_storage::Options {
            damage_mark: DAMAGE_MARK,
            ..thalweg_storage::Options::new(dir.path().join("wal"))
        };
        NodeLog::open(options, Arc::new(disk), Arc::new(store), Driver::Threads).unwrap().0
    }

    async fn start(
        id: u64,
        listener: TcpListener,
        (dir, store): (tempfile::TempDir, Arc<MemoryStore>),
        scrub_interval: Duration,
        share: f64,
    ) -> Node {
        let (gate, disk) = (Gate::open(), Cramped::with_plenty());
        let log = Node::open_log(&dir, disk.clone(), Gated { store: store.clone(), gate: gate.clone() });
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        if share < 1.0 {
            runtime.spawn(hold_back(share));
        }
        let listener = listener.into_std().unwrap();
        let (opened, connector) = (log.clone(), Arc::new(TcpConnector));
        let started = runtime.spawn(async move {
            let clock = ReportedClock(Some(Arc::new(SystemClock)));
            let timing = Timing { ping_timeout_min: PING_TIMEOUT, ping_timeout: PING_TIMEOUT, ..Timing::default() };
            let options = Options { clock, scrub_interval, timing };
            let groups = RaftGroups::start(NodeId(id), options, opened, connector);
            let serving = tonic::transport::Server::builder()
                .max_frame_size(Some(1024 * 1024))
                .add_service(groups.service())
                .serve_with_incoming(TcpListenerStream::new(TcpListener::from_std(listener).unwrap()));
            tokio::spawn(serving);
            groups
        });
        Node { groups: started.await.unwrap(), log, runtime: Some(runtime), dir: Some(dir), store, gate, disk }
    }

    /// Stops all tasks where they are, and closes the log. The data stays.
    async fn kill(mut self) -> (tempfile::TempDir, Arc<MemoryStore>) {
        self.runtime.take().into_iter().for_each(tokio::runtime::Runtime::shutdown_background);
        self.gate.lose();
        let _ = self.log.close();
        (self.dir.take().unwrap(), self.store.clone())
    }

    /// Ends the groups, then all tasks, then the log if that is to be closed. Once its groups have
    /// ended a log moves what is left without a checkpoint. Handles to groups must be gone.
    async fn stop(mut self, close: bool) -> (tempfile::TempDir, Arc<MemoryStore>) {
        let (groups, runtime) = (self.groups.clone(), self.runtime.take().unwrap());
        runtime.spawn(async move { groups.shutdown().await }).await.unwrap();
        tokio::task::spawn_blocking(move || runtime.shutdown_timeout(Duration::from_secs(5))).await.unwrap();
        if close {
            self.log.close().unwrap();
        }
        (self.dir.take().unwrap(), self.store.clone())
    }
}

/// How often a leader has searched a follower's log again because it found it shortened, in all tests of
/// this process.
pub(crate) static SEARCHED_ANEW: AtomicU64 = AtomicU64::new(0);

/// Counts an event that openraft reports only in its log messages.
struct SearchesAnew;

impl<S: tracing::Subscriber> tracing_subscriber::Layer<S> for SearchesAnew {
    fn on_event(&self, event: &tracing::Event<'_>, _: tracing_subscriber::layer::Context<'_, S>) {
        let mut look = |field: &tracing::field::Field, value: &dyn std::fmt::Debug| {
            if field.name() == "message" && format!("{value:?}").contains("follower log is reverted") {
                SEARCHED_ANEW.fetch_add(1, Ordering::Relaxed);
            }
        };
        if *event.metadata().level() == tracing::Level::WARN {
            event.record(&mut look);
        }
    }
}

pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Option<Node>>,
    /// For nodes that are started later.
    pub(crate) scrub_interval: Duration,
    /// For nodes that are started later.
    pub(crate) share: f64,
    addresses: Vec<String>,
}

impl Cluster {
    pub(crate) async fn start(count: u64) -> Cluster {
        Cluster::start_held(count, 1.0).await
    }

    /// Nodes that get this share of a core each.
    pub(crate) async fn start_held(count: u64, share: f64) -> Cluster {
        use tracing_subscriber::prelude::*;
        let filter = tracing_subscriber::EnvFilter::from_default_env();
        let shown = tracing_subscriber::fmt::layer().with_test_writer().with_filter(filter);
        let _ = tracing_subscriber::registry().with(shown).with(SearchesAnew).try_init();
        let mut listeners = Vec::new();
        for _ in 0..count {
            listeners.push(TcpListener::bind("127.0.0.1:0").await.unwrap());
        }
        let addresses: Vec<String> = listeners.iter().map(|l| l.local_addr().unwrap().to_string()).collect();
        let (mut nodes, scrub_interval) = (Vec::new(), Options::default().scrub_interval);
        for (id, listener) in (1..).zip(listeners) {
            let parts = (tempfile::tempdir().unwrap(), Arc::new(MemoryStore::default()));
            nodes.push(Some(Node::start(id, listener, parts, scrub_interval, share).await));
        }
        let cluster = Cluster { nodes, scrub_interval, share, addresses };
        (1..=count).for_each(|id| cluster.introduce(id));
        cluster
    }

    pub(crate) fn introduce(&self, id: u64) {
        for (other, address) in (1..).zip(&self.addresses) {
            let _within = self.node(id).runtime.as_ref().unwrap().enter();
            self.node(id).groups.set_peer(NodeId(other), address);
        }
    }

    pub(crate) fn node(&self, id: u64) -> &Node {
        self.nodes[id as usize - 1].as_ref().unwrap()
    }

    pub(crate) async fn open(&self, id: u64, group: u64, members: &[u64]) -> Group {
        self.try_open(id, group, members).await.unwrap()
    }

    pub(crate) async fn try_open(&self, id: u64, group: u64, members: &[u64]) -> Result<Group, OpenError> {
        let initial_members: Vec<NodeId> = members.iter().copied().map(NodeId).collect();
        let preferred_leader = initial_members.first().copied();
        let options = GroupOptions { initial_members, preferred_leader, sync: true };
        let groups = self.node(id).groups.clone();
        let opening = async move { groups.open(GroupId(group), options, Box::new(Recorder::default())).await };
        self.node(id).runtime.as_ref().unwrap().spawn(opening).await.unwrap()
    }

    pub(crate) async fn open_all(&self, group: u64, members: &[u64]) -> Vec<Group> {
        let mut groups = Vec::new();
        for id in members {
            groups.push(self.open(*id, group, members).await);
        }
        groups
    }

    pub(crate) async fn kill(&mut self, id: u64) -> (tempfile::TempDir, Arc<MemoryStore>) {
        self.nodes[id as usize - 1].take().unwrap().kill().await
    }

    /// Ends a node in such a way that its last entries lie in the record store above the checkpoint.
    pub(crate) async fn stop_without_checkpoint(&mut self, id: u64) -> (tempfile::TempDir, Arc<MemoryStore>) {
        self.nodes[id as usize - 1].take().unwrap().stop(true).await
    }

    /// Ends a node in such a way that all its entries lie in the write-ahead log.
    pub(crate) async fn stop_without_close(&mut self, id: u64) -> (tempfile::TempDir, Arc<MemoryStore>) {
        self.nodes[id as usize - 1].take().unwrap().stop(false).await
    }

    pub(crate) async fn restart(&mut self, id: u64, parts: (tempfile::TempDir, Arc<MemoryStore>)) {
        self.restart_alone(id, parts).await;
        self.introduce(id);
    }

    /// Starts a node that knows no other until it is introduced.
    pub(crate) async fn restart_alone(&mut self, id: u64, parts: (tempfile::TempDir, Arc<MemoryStore>)) {
        // The tasks of a node that was killed may hold its socket for a moment.
        let bound = async {
            loop {
                match TcpListener::bind(&self.addresses[id as usize - 1]).await {
                    Ok(listener) => return listener,
                    Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
                }
            }
        };
        let listener = tokio::time::timeout(PATIENCE, bound).await.expect("its address is free");
        self.nodes[id as usize - 1] = Some(Node::start(id, listener, parts, self.scrub_interval, self.share).await);
    }
}

pub(crate) async fn leader_of<'a>(groups: impl IntoIterator<Item = &'a Group>) -> Group {
    let watch = |group: &Group| {
        let group = group.clone();
        Box::pin(async move {
            let mut status = group.status();
            status.wait_for(|status| status.leading).await.unwrap();
            group.clone()
        })
    };
    let waiting: Vec<_> = groups.into_iter().map(watch).collect();
    tokio::time::timeout(PATIENCE, futures::future::select_all(waiting)).await.expect("a leader").0
}

/// Asserts that `attempt` takes less than `limit` at least once. On a busy machine, single attempts take longer.
pub(crate) async fn assert_quick(limit: Duration, mut attempt: impl AsyncFnMut() -> Duration) {
    let mut slow = Vec::new();
    for _ in 0..ATTEMPTS_MAX {
        if let Some(took) = slow.last() {
            crate::notice::repeated(format!("took {took:?}, not less than {limit:?}"));
        }
        match attempt().await {
            took if took < limit => return,
            took => slow.push(took),
        }
    }
    panic!("no attempt took less than {limit:?}: {slow:?}");
}

pub(crate) fn command(body: impl Into<Bytes>) -> Payload {
    Payload { head: Bytes::new(), body: body.into() }
}

pub(crate) async fn put(group: &Group, body: &str) -> u64 {
    group.propose(command(body.to_owned())).await.unwrap().outcome().await.unwrap().index
}

/// Makes the group trim everything up to `cut`, and waits until the given replicas have done so.
pub(crate) async fn trim(groups: &[Group], cut: u64) {
    let trim = Payload { head: format!("trim:{cut}").into_bytes().into(), body: Bytes::new() };
    leader_of(groups).await.propose(trim).await.unwrap().outcome().await.unwrap();
    for group in groups {
        while group.log().state().trimmed.is_none_or(|(index, _)| index < cut) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
}

pub(crate) async fn bodies(group: &Group, upto: u64) -> Vec<String> {
    group.applied().wait_for(|applied| *applied >= upto).await.unwrap();
    let (mut from, mut bodies) = (0, Vec::new());
    loop {
        let page = group.read(from, 1 << 20).await.unwrap();
        bodies.extend(page.entries.iter().map(|entry| String::from_utf8(entry.payload.body.to_vec()).unwrap()));
        if page.next_index > upto || page.next_index == from {
            return bodies;
        }
        from = page.next_index;
    }
}
