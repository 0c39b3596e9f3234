//! What all shards of a node share.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

use thalweg_catalog::{Catalog, FeatureLevel};
use thalweg_memory::Purpose;
use thalweg_raft::SteadyClock;
use thalweg_types::Clock;
use tokio::sync::Semaphore;

use crate::agreement::Repairs;
use crate::append::WAITING_REFUSALS_MAX;
use crate::calls::ancestors::Ancestors;
use crate::host::scan::ActiveReplicas;
use crate::host::stream_counters::StreamCounters;
use crate::metrics::Metrics;
use crate::options::Options;
use crate::read::{ColdError, ColdRecords};
use crate::replica::machine::SharedState;
use crate::size::gate::SizeGate;
use crate::topic::cache::BatchCache;

/// What all shards of a node share: bounds, clock, counters, the feature level of the cluster.
pub(crate) struct NodeLimits {
    pub(crate) options: Options,
    pub(crate) clock: Arc<dyn Clock>,
    /// The clock by which records expire.
    pub(crate) steady_clock: Arc<SteadyClock>,
    pub(crate) metrics: Arc<Metrics>,
    /// Refusals that may wait for a leader.
    pub(crate) waiting_refusals: Arc<Semaphore>,
    pub(crate) size_gate: SizeGate,
    pub(crate) stream_counters: StreamCounters,
    feature_level: Arc<AtomicU32>,
    catalog: parking_lot::Mutex<Option<Arc<Catalog>>>,
    pub(crate) cold: OnceLock<Arc<dyn ColdRecords>>,
    pub(crate) ancestors: Ancestors,
    pub(crate) find_commits: OnceLock<crate::FindCommits>,
    pub(crate) batches: BatchCache,
    pub(crate) repairs: Repairs,
    pub(crate) active: Arc<ActiveReplicas>,
}

impl NodeLimits {
    pub(crate) fn new(options: Options, clock: Arc<dyn Clock>) -> Arc<NodeLimits> {
        let waiting_refusals = Arc::new(Semaphore::new(WAITING_REFUSALS_MAX));
        let feature_level = Arc::new(AtomicU32::new(FeatureLevel::FIRST.0));
        let size_gate = SizeGate::default();
        Arc::new(NodeLimits {
            batches: BatchCache::new(options.memory.share(Purpose::PartitionBatches)),
            steady_clock: Arc::new(SteadyClock::new(clock.clone(), options.clock_jump_max)),
            options,
            clock,
            metrics: Arc::default(),
            waiting_refusals,
            size_gate,
            stream_counters: StreamCounters::default(),
            feature_level,
            catalog: Default::default(),
            cold: OnceLock::new(),
            ancestors: Ancestors::new(),
            find_commits: OnceLock::new(),
            repairs: Repairs::default(),
            active: Arc::default(),
        })
    }

    /// The level that all nodes of the cluster understand, as far as this node knows.
    pub(crate) fn feature_level(&self) -> FeatureLevel {
        FeatureLevel(self.feature_level.load(Ordering::Acquire))
    }

    /// Reads tiered records.
    pub(crate) fn cold(&self) -> Result<&dyn ColdRecords, ColdError> {
        self.cold.get().map(AsRef::as_ref).ok_or(ColdError::Unavailable("the node is starting"))
    }

    /// The newest catalog of this node.
    pub(crate) fn catalog(&self) -> Option<Arc<Catalog>> {
        self.catalog.lock().clone()
    }

    pub(crate) fn set_catalog(&self, catalog: Arc<Catalog>) {
        *self.catalog.lock() = Some(catalog);
    }

    /// The state for a replica of this node.
    pub(crate) fn new_state(&self) -> Arc<SharedState> {
        SharedState::at_level(self.feature_level.clone())
    }

    pub(crate) fn set_feature_level(&self, level: FeatureLevel) {
        self.feature_level.store(level.0, Ordering::Release);
    }
}
