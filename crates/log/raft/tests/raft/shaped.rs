//! Nodes in paused time, with the real transport over in-memory connections.
//!
//! Each node has one line out and one line in. All its connections share them, and their queues have no limit.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use thalweg_raft::{Connector, Options, RaftGroups};
use thalweg_storage::{Driver, MemoryStore, NodeLog};
use thalweg_types::NodeId;
use thalweg_wal::SimDisk;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf, WriteHalf, duplex, split};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::time::{Instant, sleep_until};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::{Channel, Endpoint, Server};

const BUFFER_BYTES: usize = 64 * 1024;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Line {
    pub(crate) bytes_per_s: f64,
    pub(crate) delay: Duration,
}

struct Port {
    accept: UnboundedSender<DuplexStream>,
    out_free_at: Instant,
    in_free_at: Instant,
}

#[derive(Clone)]
pub(crate) struct Network {
    pub(crate) line: Arc<Mutex<Line>>,
    /// One bit is changed in the next occurrence of these bytes.
    pub(crate) to_corrupt: Arc<Mutex<Option<&'static [u8]>>>,
    ports: Arc<Mutex<Vec<Port>>>,
}

impl Network {
    pub(crate) fn new(line: Line) -> Network {
        Network { line: Arc::new(Mutex::new(line)), to_corrupt: Arc::default(), ports: Arc::default() }
    }

    /// Starts nodes 1 to `count`, and introduces them to each other.
    pub(crate) fn start(&self, count: u64) -> Vec<RaftGroups> {
        let nodes = Vec::from_iter((1..=count).map(|id| self.start_node(id)));
        for node in &nodes {
            (1..=count).for_each(|id| node.set_peer(NodeId(id), format!("node:{id}")));
        }
        nodes
    }

    fn start_node(&self, id: u64) -> RaftGroups {
        let options = thalweg_storage::Options::new("wal");
        let log =
            NodeLog::open(options, Arc::new(SimDisk::new(id)), Arc::new(MemoryStore::new()), Driver::Manual).unwrap().0;
        let dialler = Dialler { network: self.clone(), from: id as usize - 1 };
        let groups = RaftGroups::start(NodeId(id), Options::default(), log.clone(), Arc::new(dialler));
        tokio::spawn(async move {
            loop {
                log.write_queued().await;
                log.run_writer_once();
            }
        });
        let (accept, accepted) = unbounded_channel();
        self.ports.lock().push(Port { accept, out_free_at: Instant::now(), in_free_at: Instant::now() });
        let mut server =
            Server::builder().initial_stream_window_size(16 << 20).initial_connection_window_size(32 << 20);
        let incoming = UnboundedReceiverStream::new(accepted).map(Ok::<_, io::Error>);
        tokio::spawn(server.add_service(groups.service()).serve_with_incoming(incoming));
        groups
    }

    fn connect(&self, from: usize, to: usize) -> DuplexStream {
        let (caller, near) = duplex(BUFFER_BYTES);
        let (callee, far) = duplex(BUFFER_BYTES);
        let (near, far) = (split(near), split(far));
        tokio::spawn(self.clone().carry(from, to, near.0, far.1));
        tokio::spawn(self.clone().carry(to, from, far.0, near.1));
        self.ports.lock()[to].accept.send(callee).unwrap();
        caller
    }

    async fn carry(
        self,
        from: usize,
        to: usize,
        mut source: ReadHalf<DuplexStream>,
        mut sink: WriteHalf<DuplexStream>,
    ) {
        let (queue, mut queued) = unbounded_channel::<(Instant, Vec<u8>)>();
        tokio::spawn(async move {
            while let Some((arrival, bytes)) = queued.recv().await {
                sleep_until(arrival).await;
                sink.write_all(&bytes).await?;
            }
            sink.shutdown().await
        });
        let mut buffer = vec![0; BUFFER_BYTES];
        while let Ok(count @ 1..) = source.read(&mut buffer).await {
            self.corrupt(&mut buffer[..count]);
            let _ = queue.send((self.arrival(from, to, count), buffer[..count].to_vec()));
        }
    }

    fn corrupt(&self, bytes: &mut [u8]) {
        self.to_corrupt.lock().take_if(|wanted| {
            let found = bytes.windows(wanted.len()).position(|window| window == *wanted);
            found.inspect(|at| bytes[*at] ^= 1).is_some()
        });
    }

    fn arrival(&self, from: usize, to: usize, bytes: usize) -> Instant {
        let line = *self.line.lock();
        let occupy = |free_at: &mut Instant| {
            *free_at = Instant::now().max(*free_at) + Duration::from_secs_f64(bytes as f64 / line.bytes_per_s);
            *free_at
        };
        let mut ports = self.ports.lock();
        occupy(&mut ports[from].out_free_at).max(occupy(&mut ports[to].in_free_at)) + line.delay
    }
}

struct Dialler {
    network: Network,
    from: usize,
}

impl Connector for Dialler {
    fn connect_lazy(&self, endpoint: Endpoint) -> Channel {
        let (network, from) = (self.network.clone(), self.from);
        let to = usize::from(endpoint.uri().port_u16().unwrap()) - 1;
        let dial = move |_| std::future::ready(Ok::<_, io::Error>(TokioIo::new(network.connect(from, to))));
        endpoint.connect_with_connector_lazy(tower::service_fn(dial))
    }
}
