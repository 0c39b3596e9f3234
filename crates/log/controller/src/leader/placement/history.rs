//! What this leader has seen of moves over time: which are stuck, and which have failed. A new leader starts afresh.
//!
//! Holds: a throttled transfer is not stuck. Transfers take turns, so the progress of any of them counts for all transfers
//! to the same node, and a low catch-up rate extends the time limit.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use thalweg_catalog::{Catalog, FeatureLevel};
use thalweg_types::{GroupId, NodeId};
use tokio::time::Instant;

use super::{FitnessOf, targets};
use crate::leader::hub::ClusterView;

/// Long enough for a restart of the target, which keeps what it has received.
const STUCK_AFTER: Duration = Duration::from_secs(120);
/// The same limit for a target whose disk is full or stalled.
const UNWRITABLE_STUCK_AFTER: Duration = Duration::from_secs(10);
/// What a throttled leader may send to other nodes between two turns of a transfer.
const OTHER_TURNS_BYTES: u64 = 64 * 1024 * 1024;
/// How long a shard avoids the node to which its transfer failed.
const AVOIDED_FOR: Duration = Duration::from_secs(600);
/// Balancing can be paused only once an upgrade is final. The operator then has this long, or a shorter rollback window.
const UPGRADE_GRACE: Duration = Duration::from_secs(600);

/// The group and the target of a transfer.
pub(crate) type TransferId = (GroupId, NodeId);

#[derive(Clone, Copy)]
struct Progress {
    applied: u64,
    at: Instant,
}

pub(crate) struct MoveHistory {
    progress: BTreeMap<TransferId, Progress>,
    stuck: BTreeSet<TransferId>,
    failed_at: BTreeMap<TransferId, Instant>,
    grace_until: Option<Instant>,
}

impl MoveHistory {
    pub(crate) const fn new() -> MoveHistory {
        MoveHistory { progress: BTreeMap::new(), stuck: BTreeSet::new(), failed_at: BTreeMap::new(), grace_until: None }
    }

    /// Notes the progress of all transfers.
    pub(crate) fn observe(&mut self, catalog: &Catalog, view: &ClusterView, fitness: FitnessOf<'_>) {
        let now = Instant::now();
        self.grace_until = self.grace_until.filter(|until| now < *until);
        self.failed_at.retain(|_, at| now < *at + AVOIDED_FOR);
        let before = std::mem::take(&mut self.progress);
        let mut latest: BTreeMap<NodeId, Instant> = BTreeMap::new();
        for (_, shard) in catalog.unsettled_shards() {
            for to in targets(view, shard) {
                let applied = view.replica_usage(to, shard.group).applied;
                // A complete copy receives nothing while it waits for the shard's other new replicas.
                let is_complete =
                    applied > 0 && shard.hosts().all(|host| view.replica_usage(host, shard.group).applied <= applied);
                if is_complete && targets(view, shard).count() > 1 {
                    continue;
                }
                let unchanged = before.get(&(shard.group, to)).filter(|progress| applied <= progress.applied);
                let progress = unchanged.copied().unwrap_or(Progress { applied, at: now });
                self.progress.insert((shard.group, to), progress);
                latest.entry(to).and_modify(|at| *at = progress.at.max(*at)).or_insert(progress.at);
            }
        }
        let throttled_s = catalog.movement().catch_up_bytes_per_s.and_then(|rate| OTHER_TURNS_BYTES.checked_div(rate));
        latest.retain(|node, at| {
            let reports_no_progress =
                view.feature_levels.get(node).is_some_and(|level| *level < FeatureLevel::BALANCING);
            match fitness(*node, GroupId::CONTROLLER).has_unusable_disk() {
                true => now >= *at + UNWRITABLE_STUCK_AFTER,
                false if reports_no_progress => false,
                false if !view.connected.contains(node) => view.absence(*node) >= STUCK_AFTER,
                false => now >= *at + STUCK_AFTER + Duration::from_secs(throttled_s.unwrap_or(0)),
            }
        });
        self.stuck = self.progress.keys().copied().filter(|(_, to)| latest.contains_key(to)).collect();
    }

    pub(crate) fn note_failed(&mut self, failed: &[TransferId]) {
        for &(group, to) in failed {
            tracing::warn!(%group, %to, "cancelling a move, because its target lacks space or receives nothing");
            self.progress.remove(&(group, to));
            self.failed_at.insert((group, to), Instant::now());
        }
    }

    /// Notes that the upgrade from a release that did not balance disks is not final yet.
    pub(crate) fn note_upgrading(&mut self, rollback_window: Duration) {
        self.grace_until = Some(Instant::now() + UPGRADE_GRACE.min(rollback_window));
    }

    pub(super) fn is_just_upgraded(&self) -> bool {
        self.grace_until.is_some()
    }

    pub(super) fn is_stuck(&self, group: GroupId, to: NodeId) -> bool {
        self.stuck.contains(&(group, to))
    }

    pub(super) fn avoided(&self, group: GroupId) -> impl Iterator<Item = NodeId> {
        self.failed_at.range((group, NodeId(0))..=(group, NodeId(u64::MAX))).map(|((_, node), _)| *node)
    }
}
