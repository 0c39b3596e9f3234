//! Shows operators whether replicas agree. The leaders of shards compare and repair; see [`thalweg_shard::agreement`].
//!
//! ```text
//!   replicas on this node ──► findings ──┬─► report: problems, and the counts for metrics
//!   catalog: its comparisons ────────────┴─► service: list, compare now, reconcile, acknowledge
//! ```
//! Holds: every replica reports the findings of its shard, so a report outlasts the failure of the leader. The controller
//! shows the reports of one shard as one problem.

mod catalog;
mod report;
mod service;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_catalog::UnhandledRecords;
use thalweg_consumer_groups::KclLeases;
use thalweg_controller::{ClusterImage, Problems, Topic};
use thalweg_node_handles::Lookup;
use thalweg_proto::convert::to_shard_ref;
use thalweg_proto::v1::{AgreeingNodes, Disagreement, HiddenRecords, RepairedGap, ReplicaFindings};
use thalweg_shard::agreement::{Dispute, Findings, Span};
use thalweg_shard::{Replica, Scan, ShardHost};
use thalweg_types::{ShardId, StreamId};
use tokio::sync::{Semaphore, watch};

use crate::core::Core;
use catalog::CatalogComparer;
pub(crate) use report::Counts;
pub use report::{describe_disagreement, describe_readers};

const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// How old the list of KCL applications in a report may be.
const KCL_AGE_MAX: Duration = Duration::from_secs(60);
/// Shards that a node compares for callers at the same time.
const COMPARISONS_MAX: usize = 32;

/// The findings of one node, and its service.
pub(crate) struct Agreement {
    host: ShardHost,
    image: watch::Receiver<Arc<ClusterImage>>,
    lookup: Lookup,
    pub(crate) catalog: CatalogComparer,
    comparisons: Semaphore,
    /// The KCL applications of the streams that have an unacknowledged gap, as `kcl:NAME`.
    applications: Mutex<BTreeMap<StreamId, Vec<String>>>,
    counts: Mutex<Counts>,
}

impl Agreement {
    pub(crate) fn new(core: &Core) -> Agreement {
        Agreement {
            host: core.host().clone(),
            image: core.image(),
            lookup: core.lookup(),
            catalog: CatalogComparer::new(core),
            comparisons: Semaphore::new(COMPARISONS_MAX),
            applications: Mutex::default(),
            counts: Mutex::default(),
        }
    }

    /// As of the last report.
    pub(crate) fn counts(&self) -> Counts {
        *self.counts.lock()
    }

    /// Keeps the problems and the counts up to date.
    pub(crate) async fn report(self: Arc<Self>, problems: Problems, kcl: Arc<KclLeases>) {
        let mut scan = Scan::default();
        loop {
            tokio::time::sleep(REPORT_INTERVAL).await;
            let mut replicas = self.findings(&mut scan);
            self.find_applications(&replicas, &kcl).await;
            replicas.iter_mut().for_each(|replica| self.add_applications(replica));
            let catalog = self.catalog.disagreement();
            *self.counts.lock() = Counts::of(&replicas, catalog.as_ref());
            problems.set_detailed(Topic::Agreement, report::problems(&replicas, catalog.as_ref()));
        }
    }

    /// The replicas on this node that have findings, ordered by stream id and shard.
    fn findings(&self, scan: &mut Scan) -> Vec<ReplicaFindings> {
        let mut found = BTreeMap::new();
        for replica in scan.next_pass(&self.host) {
            if let Some(findings) = findings_of(&replica) {
                scan.repeat(replica.spec().group);
                found.insert(shard_key(&replica), findings);
            }
        }
        found.into_values().collect()
    }

    /// The positions of KCL applications are not in the shard, so any of the stream's may have passed a gap.
    async fn find_applications(&self, replicas: &[ReplicaFindings], kcl: &KclLeases) {
        let streams = BTreeSet::from_iter(replicas.iter().filter(|it| report::open_gap(it).is_some()).map(stream_id));
        let survey = if streams.is_empty() { Arc::default() } else { kcl.survey(KCL_AGE_MAX).await };
        let catalog = self.lookup.catalog.borrow().clone();
        let applications = streams.into_iter().filter_map(|id| {
            let (known, has_others) = survey.of_stream(catalog.stream_by_id(id)?);
            let names = known.iter().map(|found| found.table.name.as_str());
            let names = names.chain(has_others.then_some("(unidentified)"));
            Some((id, names.map(|name| format!("{}{name}", UnhandledRecords::KCL_PREFIX)).collect()))
        });
        *self.applications.lock() = applications.collect();
    }

    fn add_applications(&self, replica: &mut ReplicaFindings) {
        let applications = self.applications.lock().get(&stream_id(replica)).cloned().unwrap_or_default();
        if let Some(gap) = &mut replica.gap {
            gap.readers.extend(applications);
        }
    }
}

fn shard_key(replica: &Replica) -> (StreamId, ShardId) {
    let spec = replica.spec();
    (spec.stream_id, spec.shard)
}

fn stream_id(replica: &ReplicaFindings) -> StreamId {
    StreamId(replica.shard.unwrap_or_default().stream_id)
}

/// `None` if the replica has nothing to report. A repair that is merely due is normal.
fn findings_of(replica: &Replica) -> Option<ReplicaFindings> {
    let Findings { dispute, gap, pending_copies, hidden, awaits_repair: _, error } = replica.findings();
    let findings = ReplicaFindings {
        disagreement: dispute.map(to_disagreement),
        gap: gap.map(|gap| RepairedGap {
            restored: Some(to_hidden(gap.span)),
            moved_records: gap.moved_records,
            readers: gap.readers,
            repaired_ms: gap.repaired_at.0,
            is_acknowledged: gap.is_acknowledged,
        }),
        pending_copies: pending_copies as u64,
        hidden: hidden.map(to_hidden),
        repair_error: error.unwrap_or_default(),
        ..ReplicaFindings::default()
    };
    (findings != ReplicaFindings::default()).then(|| {
        let spec = replica.spec();
        let shard = Some(to_shard_ref(spec.stream_id, spec.shard));
        ReplicaFindings { shard, stream_name: spec.stream.to_string(), ..findings }
    })
}

fn to_disagreement(Dispute { index, parts, sides }: Dispute) -> Disagreement {
    let sides = sides.into_iter().map(|nodes| AgreeingNodes { node_ids: nodes.iter().map(|node| node.0).collect() });
    Disagreement { log_index: index, parts, sides: sides.collect() }
}

fn to_hidden(span: Span) -> HiddenRecords {
    HiddenRecords {
        first_index: span.first_index,
        first_arrived_ms: span.first_arrived.0,
        last_arrived_ms: span.last_arrived.0,
        records: span.records,
    }
}
