//! The metric about the expiry of access keys and roles. It follows from the catalog, so every node reports it.

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::registry::Unit;
use thalweg_access::is_key_in_use;
use thalweg_node_handles::NodeHandles;

use super::encode::{Encoded, gauges};

pub(crate) struct KeyMetrics {
    pub(crate) node: NodeHandles,
}

impl std::fmt::Debug for KeyMetrics {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("KeyMetrics")
    }
}

impl Collector for KeyMetrics {
    fn encode(&self, mut to: DescriptorEncoder<'_>) -> Encoded {
        let catalog = self.node.catalog.borrow().clone();
        let now = self.node.clock.now();
        let in_use = catalog.access_keys().filter(|key| is_key_in_use(key.last_used_at, now));
        let left = in_use
            .filter_map(|key| Some(([("key", key.id.clone())], key.expires_at?.secs() as i64 - now.secs() as i64)));
        let help = "Time until an access key or role expires, if it was used in the last 8 days; negative afterwards";
        gauges(&mut to, "access_key_expiry", help, Some(&Unit::Seconds), left)
    }
}
