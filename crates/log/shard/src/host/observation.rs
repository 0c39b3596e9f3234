//! What this node knows of its replicas, published as one value.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use thalweg_catalog::ReplicaReport;
use tokio::time::{Instant, MissedTickBehavior};

use super::Host;
use crate::replica::Replica;
use crate::replica::retention;
use crate::replica::spec::ReplicaRules;

/// Changes that come this close together are published as one.
const COALESCE: Duration = Duration::from_millis(1);
/// Each publication causes work here and in the controller that grows with the number of replicas. So the next one waits
/// this long for each replica, up to the maximum. That matters when thousands of them elect leaders at once.
const REST_A_REPLICA: Duration = Duration::from_micros(20);
const REST_MAX: Duration = Duration::from_millis(100);

impl Host {
    pub(super) fn observe(&self, replica: &Replica) {
        let status = replica.status();
        let spec = replica.spec();
        let (sealed, last) = replica.state().with(|state| (state.sealed(), state.last()));
        let inherits =
            spec.topic.as_ref().filter(|_| sealed.is_some() && spec.was_opened() && spec.children.is_empty());
        let ends = inherits.map(|shard| replica.state().with(|state| state.partitions().all(shard)));
        // The server finds out which other replicas are behind. It looks when this changes.
        let behind = status.learners.contains(&replica.node_id());
        let (voters, learners) =
            if status.leading { (status.voters, status.learners) } else { (BTreeSet::new(), BTreeSet::new()) };
        // After a recovery of the controller, the log may have a fence that the catalog does not know.
        let key_epochs = Some(replica.state().with(|state| state.key_epochs()))
            .filter(|epochs| spec.key_epoch > 0 || epochs.fenced > 0);
        let observation = ReplicaReport {
            ready: status.leading && !status.fenced,
            placed: replica.placed().filter(|placed| status.leading && placed.term == status.term).map(|p| p.placement),
            leader: status.leader,
            term: status.term,
            voters,
            learners,
            sealed_at: sealed.map(|_| spec.end_number(last)),
            end_offsets: ends.iter().flatten().map(|end| end.offset).collect(),
            expired: sealed.is_some()
                && self.node.steady_clock.now().is_ok_and(|now| retention::is_expired(replica, now)),
            behind,
            write: replica.write_rate(),
            key_epochs: key_epochs.unwrap_or_default(),
        };
        let mut observed = self.observed.lock();
        if !replica.is_removed() && observed.get(&spec.group) != Some(&observation) {
            observed.insert(spec.group, observation);
            self.observed_changed.notify_one();
        }
    }
}

/// Measures the traffic of all shards that this node leads, and updates the observations whose rate has
/// changed. There is one timer for the node, and an idle shard costs two loads of a counter.
pub(super) async fn measure(host: Arc<Host>) {
    let mut ticks = tokio::time::interval(host.node.options.rate_interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut before = ticks.tick().await;
    loop {
        ticks.tick().await;
        let now = Instant::now();
        let took = now - std::mem::replace(&mut before, now);
        let changed = host.replicas().into_iter().filter(|replica| replica.measure(took));
        changed.for_each(|replica| host.observe(&replica));
    }
}

/// Publishes the observations of the supervisors. A copy shares all entries that stay the same.
pub(super) async fn publish(host: Arc<Host>) {
    loop {
        host.observed_changed.notified().await;
        tokio::time::sleep(COALESCE).await;
        let observed = Arc::new(host.observed.lock().clone());
        let rest = REST_A_REPLICA.saturating_mul(observed.len().try_into().unwrap_or(u32::MAX)).min(REST_MAX);
        host.observations.send_replace(observed);
        if rest > COALESCE {
            tokio::time::sleep(rest - COALESCE).await;
        }
    }
}
