//! Chooses the follower in the client's zone that serves reads in place of a leader in another zone.
//!
//! Holds: after that follower has failed, all readers of the shard fall back to the leader for a time that grows with each
//! failure. So an unreachable follower rarely delays a read, and readers return when it has recovered.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_types::ShardId;
use tokio::time::Instant;

use super::Routing;
use crate::client::Client;

/// Short, because every follower is briefly unavailable during an election.
const FALLBACK_MIN: Duration = Duration::from_millis(500);
const FALLBACK_MAX: Duration = Duration::from_secs(30);

/// The same client, whose readers do or do not prefer a nearby follower. A node decides this for each of its callers.
pub fn with_nearby_reads(client: &Client, reads_nearby: bool) -> Client {
    let mut client = client.clone();
    client.reads_nearby = reads_nearby;
    client
}

impl Routing {
    /// The address of the follower that `client` should read from, if any.
    pub(crate) fn nearby_follower(&self, client: &Client, shard: ShardId) -> Option<String> {
        if !client.reads_nearby || self.shared.core.fallbacks.lock().is_active(shard, Instant::now()) {
            return None;
        }
        let image = self.image()?;
        let leader = image.leader_address(shard)?;
        let is_home = |address: &str| client.home_address() == Some(address);
        let own_zone = client.options().zone.as_deref();
        let nearby = image.live_replicas(shard).filter(|(address, zone)| is_home(address) || own_zone == Some(zone));
        let (best, _) = nearby.max_by_key(|(address, _)| (*address == leader, is_home(address)))?;
        (best != leader).then(|| best.to_owned())
    }

    /// Notes that the nearby follower has failed a read.
    pub(crate) fn fall_back_to_leader(&self, shard: ShardId) {
        self.shared.core.fallbacks.lock().begin(shard, Instant::now());
    }
}

/// The end and the length of the recent fallback of each shard.
#[derive(Default)]
pub(super) struct Fallbacks(BTreeMap<ShardId, (Instant, Duration)>);

impl Fallbacks {
    fn is_active(&self, shard: ShardId, now: Instant) -> bool {
        self.0.get(&shard).is_some_and(|(end, _)| now < *end)
    }

    fn begin(&mut self, shard: ShardId, now: Instant) {
        if !self.is_active(shard, now) {
            self.0.retain(|_, (end, _)| now < *end + FALLBACK_MAX);
            let length = self.0.get(&shard).map_or(FALLBACK_MIN, |(_, length)| FALLBACK_MAX.min(2 * *length));
            self.0.insert(shard, (now + length, length));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fallback_doubles_with_each_failed_return_and_is_forgotten_after_a_recovery() {
        let mut fallbacks = Fallbacks::default();
        let mut now = Instant::now();
        let lengths_ms = [0, 0, 0, 0, 0, 0, 0, 0, 30].map(|healthy_seconds| {
            now += Duration::from_secs(healthy_seconds);
            (0..3).for_each(|_reader| fallbacks.begin(ShardId(0), now));
            assert!(fallbacks.is_active(ShardId(0), now) && !fallbacks.is_active(ShardId(1), now));
            let (end, length) = fallbacks.0[&ShardId(0)];
            now = end;
            length.as_millis()
        });
        assert_eq!(lengths_ms, [500, 1_000, 2_000, 4_000, 8_000, 16_000, 30_000, 30_000, 500]);
    }
}
