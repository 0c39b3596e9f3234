//! Simulates the shard host: each replica that the catalog wants on this node exists at once.
//!
//! The first running replica of a shard leads it while a majority of them runs.

use std::collections::BTreeSet;
use std::sync::Arc;

use thalweg_catalog::{ReplicaReport, ReplicaReports, ReplicaSpec, desired_replicas};
use thalweg_controller::ClusterImage;
use thalweg_types::{NodeId, SequenceNumber, UnixMillis};
use tokio::sync::watch;

type RunningNodes = watch::Receiver<(u64, BTreeSet<NodeId>)>;

/// Reports replicas as the newest image wants them, until it is dropped.
pub async fn play(
    me: NodeId,
    mut image: watch::Receiver<Arc<ClusterImage>>,
    mut running: RunningNodes,
    reports: watch::Sender<Arc<ReplicaReports>>,
) {
    loop {
        let catalog = image.borrow_and_update().catalog.clone();
        let specs = desired_replicas(&catalog, me);
        let (starts, up) = running.borrow_and_update().clone();
        // Each change that may give a shard another leader starts a term.
        let term = starts << 32 | catalog.revision();
        let now: ReplicaReports = specs.iter().map(|spec| (spec.group, report(me, spec, term, &up))).collect();
        reports.send_if_modified(|known| {
            let news = **known != now;
            *known = Arc::new(now);
            news
        });
        tokio::select! {
            changed = image.changed() => if changed.is_err() { return },
            changed = running.changed() => if changed.is_err() { return },
        }
    }
}

fn report(me: NodeId, spec: &ReplicaSpec, term: u64, up: &BTreeSet<NodeId>) -> ReplicaReport {
    let alive: Vec<NodeId> = spec.replicas.iter().copied().filter(|node| up.contains(node)).collect();
    let leader = alive.first().copied().filter(|_| alive.len() * 2 > spec.replicas.len());
    if leader != Some(me) {
        return ReplicaReport { leader, term, ..ReplicaReport::default() };
    }
    let last = SequenceNumber::new(spec.created_at, spec.shard, 42, 0, UnixMillis(spec.created_at.0 + 1));
    ReplicaReport {
        behind: false,
        leader,
        term,
        voters: spec.replicas.iter().copied().collect(),
        learners: BTreeSet::new(),
        placed: Some(spec.placement),
        ready: true,
        sealed_at: (spec.seal.is_some() || spec.closed).then_some(last),
        end_offsets: Vec::new(),
        expired: false,
        write: None,
        key_epochs: Default::default(),
    }
}
