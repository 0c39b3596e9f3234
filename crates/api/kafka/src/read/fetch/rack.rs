//! Keeps the records of a consumer with `client.rack` in its zone. Pure.
//!
//! A node in another zone names a *preferred read replica* instead of sending records. It need not know whether that
//! replica lags, because every node serves every partition, if necessary from the leader.
//!
//! Holds: a consumer that cannot use its preferred replica still makes progress.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_catalog::Shard;
use thalweg_types::NodeId;
use tokio::time::Instant;

use super::bookmarks::{BOOKMARKS_MAX, Key};
use crate::{ClusterView, NodeAddresses};

/// How often a partition is redirected at one offset. A client also forgets a redirect when its group rebalances.
const ATTEMPTS_MAX: u8 = 2;
/// How long a partition is then served from the other zone.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// The nodes that are up in a consumer's zone.
pub(super) struct Rack {
    own: NodeId,
    nodes: Vec<NodeAddresses>,
}

impl Rack {
    pub(super) fn new(zone: &str, own: NodeId, cluster: &dyn ClusterView) -> Rack {
        let mut nodes = if zone.is_empty() { Vec::new() } else { cluster.nodes() };
        nodes.retain(|node| node.zone == zone && cluster.is_up(node.id));
        Rack { own, nodes }
    }

    /// The replica of a shard in the zone: its leader, or else this node, or else any.
    pub(super) fn replica(&self, shard: &Shard, leader: Option<NodeId>) -> Option<&NodeAddresses> {
        let replicas = shard.replicas.iter().filter_map(|id| self.nodes.iter().find(|node| node.id == *id));
        replicas.max_by_key(|node| (Some(node.id) == leader, node.id == self.own))
    }

    /// Whether this node is in the zone.
    pub(super) fn is_local(&self) -> bool {
        self.nodes.iter().any(|node| node.id == self.own)
    }

    /// Whether the zone has nodes, and this node is not one of them.
    pub(super) fn is_elsewhere(&self) -> bool {
        !self.nodes.is_empty() && !self.is_local()
    }
}

/// The partitions that a connection has redirected.
#[derive(Default)]
pub(crate) struct Redirects(BTreeMap<Key, Redirect>);

#[derive(Clone, Copy)]
enum Redirect {
    Sent { offset: u64, attempts: u8 },
    Failed { retry_at: Instant },
}

impl Redirects {
    pub(crate) fn count(&self) -> usize {
        self.0.len()
    }

    /// Notes a fetch of a partition that has a preferred replica, and returns whether to redirect it.
    pub(super) fn attempt(&mut self, key: Key, offset: u64, now: Instant) -> bool {
        let next = match self.0.get(&key).copied() {
            Some(Redirect::Failed { retry_at }) if now < retry_at => return false,
            Some(Redirect::Sent { offset: before, attempts }) if before == offset => match attempts {
                ATTEMPTS_MAX => Redirect::Failed { retry_at: now + RETRY_INTERVAL },
                _ => Redirect::Sent { offset, attempts: attempts + 1 },
            },
            None if self.0.len() >= BOOKMARKS_MAX => return false,
            _ => Redirect::Sent { offset, attempts: 1 },
        };
        self.0.insert(key, next);
        matches!(next, Redirect::Sent { .. })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_consumer_that_returns_without_progress_is_served_for_a_while() {
        let mut redirects = Redirects::default();
        let key = (thalweg_types::StreamId(1), 0);
        let now = Instant::now();
        let attempts = [1, 1, 5, 5, 5, 9].map(|offset| redirects.attempt(key, offset, now));
        assert_eq!(attempts, [true, true, true, true, false, false]);
        assert!(redirects.attempt(key, 9, now + RETRY_INTERVAL));
    }
}
