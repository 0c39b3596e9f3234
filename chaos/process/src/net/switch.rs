//! An Ethernet switch in user space. It reads frames from TAP devices and writes them to others.
//!
//! It has a thread of its own, so that a busy test does not delay frames.
//!
//! Holds: a frame leaves only through the port of its destination address, or through all other ports if
//! it is a broadcast, and always subject to the rules of [`LinkRules`].

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};
use std::sync::Arc;

use anyhow::Context;
use parking_lot::Mutex;
use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_tun::{Tun, TunBuilder};

use super::LinkRules;

/// A port of the switch. The number is also the last byte of the address at that port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Port(pub(crate) u8);

/// Maximum size of a frame: MTU and header.
const FRAME_BYTES_MAX: usize = 9_100;

/// The switch. Clones share it. It runs until the process ends.
#[derive(Clone, Debug)]
pub(crate) struct Switch {
    shared: Arc<Shared>,
    handle: Handle,
    late: mpsc::UnboundedSender<Late>,
}

struct Shared {
    state: Mutex<State>,
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Switch").field("ports", &self.state.lock().ports.len()).finish_non_exhaustive()
    }
}

struct State {
    ports: HashMap<Port, Arc<Tun>>,
    links: HashMap<(Port, Port), LinkRules>,
    /// For each queue, by its source and destination. `None` stands for all ports that share a rate.
    free_at: HashMap<(Option<Port>, Option<Port>), Instant>,
    random: StdRng,
    /// Number of frames that a rule dropped, duplicated or delayed.
    touched: u64,
}

/// A delayed frame.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Late {
    at: Instant,
    to: Port,
    frame: Vec<u8>,
}

impl Switch {
    /// A switch without ports.
    pub(super) fn start(seed: u64) -> anyhow::Result<Switch> {
        let random = StdRng::seed_from_u64(seed);
        let (ports, links, free_at) = (HashMap::new(), HashMap::new(), HashMap::new());
        let state = State { ports, links, free_at, random, touched: 0 };
        let shared = Arc::new(Shared { state: Mutex::new(state) });
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (handle, (late, queue)) = (runtime.handle().clone(), mpsc::unbounded_channel());
        let delivering = deliver_late(shared.clone(), queue);
        std::thread::Builder::new()
            .name("switch".to_owned())
            .spawn(move || runtime.block_on(delivering))
            .context("cannot start the switch's thread")?;
        Ok(Switch { shared, handle, late })
    }

    /// Creates a TAP device and forwards its frames.
    pub(super) async fn add_port(&self, port: Port, name: String) -> anyhow::Result<()> {
        let switch = self.clone();
        let added = self.handle.spawn(async move {
            let mut made = TunBuilder::new().name(&name).tap().build().context("cannot make a TAP device")?;
            let tap = Arc::new(made.pop().context("a builder makes one device")?);
            switch.shared.state.lock().ports.insert(port, tap.clone());
            tokio::spawn(switch.clone().serve(port, tap));
            anyhow::Ok(())
        });
        added.await?
    }

    /// Changes both directions between two ports.
    pub(crate) fn set_both(&self, a: Port, b: Port, link: LinkRules) {
        self.set(a, b, link);
        self.set(b, a, link);
    }

    /// Changes one direction.
    pub(crate) fn set(&self, from: Port, to: Port, link: LinkRules) {
        self.shared.state.lock().links.insert((from, to), link);
    }

    /// Resets all links to the default.
    pub(crate) fn heal(&self) {
        let mut state = self.shared.state.lock();
        state.links.clear();
        state.free_at.clear();
    }

    /// Number of frames that a rule has dropped, duplicated or delayed so far.
    pub(crate) fn touched(&self) -> u64 {
        self.shared.state.lock().touched
    }

    async fn serve(self, port: Port, tap: Arc<Tun>) {
        let mut frame = vec![0; FRAME_BYTES_MAX];
        // Receiving fails until the device is up.
        loop {
            match tap.recv(&mut frame).await {
                Ok(length) => self.forward(port, &frame[..length]),
                Err(_) => tokio::time::sleep(std::time::Duration::from_millis(20)).await,
            }
        }
    }

    fn forward(&self, from: Port, frame: &[u8]) {
        let Some(destination) = frame.get(..6) else { return };
        let now = Instant::now();
        let mut state = self.shared.state.lock();
        let targets: Vec<Port> = match destination[0] & 1 {
            0 => vec![Port(destination[5])],
            _ => state.ports.keys().copied().filter(|port| *port != from).collect(),
        };
        for to in targets {
            for at in state.arrivals(from, to, frame.len(), now) {
                if at <= now {
                    state.deliver(to, frame);
                } else {
                    // The receiver lives as long as the thread.
                    let _ = self.late.send(Late { at, to, frame: frame.to_vec() });
                }
            }
        }
    }
}

impl State {
    fn arrivals(&mut self, from: Port, to: Port, bytes: usize, now: Instant) -> Vec<Instant> {
        let Some(link) = self.links.get(&(from, to)) else { return vec![now] };
        let end = |port| link.rate_shared_at.is_none_or(|shared| shared == port).then_some(port);
        let free_at = self.free_at.entry((end(from), end(to))).or_insert(now);
        let arrivals = link.arrivals(bytes, now, free_at, &mut self.random);
        if arrivals != [now] {
            self.touched += 1;
        }
        arrivals
    }

    fn deliver(&self, to: Port, frame: &[u8]) {
        // A device that is down or full loses the frame, like a real one.
        if let Some(tap) = self.ports.get(&to) {
            let _ = tap.try_send(frame);
        }
    }
}

async fn deliver_late(shared: Arc<Shared>, mut queue: mpsc::UnboundedReceiver<Late>) {
    let mut waiting: BinaryHeap<Reverse<Late>> = BinaryHeap::new();
    loop {
        let next = waiting.peek().map(|first| first.0.at);
        tokio::select! {
            late = queue.recv() => match late {
                Some(late) => waiting.push(Reverse(late)),
                None => return,
            },
            () = sleep_until(next) => {
                let now = Instant::now();
                let state = shared.state.lock();
                while waiting.peek().is_some_and(|first| first.0.at <= now) {
                    let Some(Reverse(late)) = waiting.pop() else { break };
                    state.deliver(late.to, &late.frame);
                }
            }
        }
    }
}

async fn sleep_until(at: Option<Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at).await,
        None => std::future::pending().await,
    }
}

/// The hardware address of a port: locally administered, with the port as the last byte.
pub(super) fn mac(port: Port) -> [u8; 6] {
    [0x02, 0x74, 0x68, 0x77, 0, port.0]
}
