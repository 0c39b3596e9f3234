//! What all groups of a node share.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use parking_lot::Mutex;
use thalweg_storage::{Health, NodeLog};
use thalweg_types::{GroupId, NodeId};
use tokio::sync::watch;

use crate::Options;
use crate::election::slots::ElectionSlots;
use crate::fitness::OwnFitness;
use crate::log_io::blocking;
use crate::recovery::repair::Repairs;
use crate::single_flight::SingleFlight;
use crate::transport::{Connector, Identities, Peers, PingAnswer};

/// What all groups of a node share.
pub(crate) struct NodeContext {
    pub(crate) id: NodeId,
    pub(crate) options: Options,
    pub(crate) log: NodeLog,
    pub(crate) health: watch::Receiver<Health>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) awake: Mutex<BTreeSet<GroupId>>,
    pub(crate) failure: watch::Sender<Option<String>>,
    pub(crate) repairs: Arc<Repairs>,
    pub(crate) elections: Arc<ElectionSlots>,
    pub(crate) fitness: OwnFitness,
    /// Whether the end of the log is part of the answers to pings.
    pub(crate) reports_durable_block: AtomicBool,
    flushes: SingleFlight<Result<(), String>>,
}

impl NodeContext {
    pub(crate) fn new(id: NodeId, options: Options, log: NodeLog, connector: Arc<dyn Connector>) -> Arc<NodeContext> {
        let health = log.health();
        let failure = watch::Sender::new(None);
        let identities = Arc::new(Identities::new(id));
        let peers = Peers::new(identities, options.clone(), connector);
        Arc::new(NodeContext {
            id,
            options,
            log,
            health,
            peers,
            awake: Mutex::default(),
            failure,
            repairs: Arc::default(),
            elections: Arc::default(),
            fitness: OwnFitness::default(),
            reports_durable_block: AtomicBool::new(false),
            flushes: SingleFlight::default(),
        })
    }

    /// Flushes the record store, with one flush for concurrent callers. When this returns, the store has
    /// everything that was in memory before the call, of all groups.
    pub(crate) async fn flush_store(&self) -> Result<(), String> {
        let log = self.log.clone();
        let flush = async move {
            let flushed = blocking(log.driver(), move || log.flush()).await;
            flushed.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
        };
        self.flushes.join(flush).await
    }

    /// What this node reports in its answers to pings; `None` if it reports no time.
    pub(crate) fn ping_answer(&self) -> Option<PingAnswer> {
        let now = self.options.clock.0.as_ref()?.now();
        let durable_block = self.reports_durable_block.load(Relaxed).then(|| self.log.durable_block());
        Some(PingAnswer { now, disk_full: self.is_full(), durable_block })
    }

    /// Free bytes above the reserve; `None` if the file system does not report its space.
    pub(crate) fn room_bytes(&self) -> Option<u64> {
        let stats = self.log.stats();
        (stats.free_bytes > 0).then(|| stats.room_bytes())
    }

    /// Whether this node's disk has no room for records.
    pub(crate) fn is_full(&self) -> bool {
        matches!(*self.health.borrow(), Health::DiskFull { .. } | Health::LogFull { .. })
    }
}
