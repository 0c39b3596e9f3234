//! Directs clients to other brokers. The protocol has no message for that, so a broker can only refuse a request or close
//! the connection.
//!
//! Holds: after Produce requests were refused to cause a refresh, the connection carries out no further request. Later
//! batches therefore cannot overtake the refused ones.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kafka_protocol::messages::{ApiKey, ProduceRequest};
use thalweg_catalog::Catalog;
use thalweg_types::{Partition, UnixMillis};
use tokio::time::Instant;

use super::detour::Leaders;
use super::{Session, stream_name};
use crate::Kafka;
use crate::failure::{Code, Result};

const CLOSING_STEP_MS: u64 = 250;
const CLOSING_STEPS_MAX: usize = 8;

impl Kafka {
    /// Makes each consumer and idempotent producer refresh its metadata, because another broker has fallen silent.
    pub fn request_refresh(&self) {
        self.refreshes.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn refreshes(&self) -> u64 {
        self.refreshes.load(Ordering::Relaxed)
    }

    /// How long this node waits before it closes a connection to cause a refresh. Java's client asks a broker to which it
    /// is still connected. If all healthy brokers closed at once, that would be the silent one.
    pub(super) fn closing_delay(&self) -> Duration {
        let nodes = (self.parts.cluster)().nodes();
        let rank = nodes.iter().filter(|node| node.id < self.parts.id).count();
        until_closing_step(rank, nodes.len(), self.parts.node.clock.now())
    }

    /// Returns true when this node is cut off and ends its calls. The request in progress may never complete then.
    pub(super) async fn until_sent_away(self: Arc<Self>) -> bool {
        let is_ending = self.parts.node.calls_end.clone().wait_for(Option::is_some).await.is_ok();
        is_ending && (self.parts.cluster)().is_cut_off()
    }
}

/// The brokers take turns by the wall clock. They share no other time: each notices the silence by itself, and each
/// connection has its own idle timer.
fn until_closing_step(rank: usize, brokers: usize, now: UnixMillis) -> Duration {
    let steps = brokers.clamp(1, CLOSING_STEPS_MAX);
    let period_ms = steps as u64 * CLOSING_STEP_MS;
    let offset_ms = (rank % steps) as u64 * CLOSING_STEP_MS;
    Duration::from_millis((period_ms + offset_ms - now.0 % period_ms) % period_ms)
}

impl Session {
    /// Fails once after [`Kafka::request_refresh`]. After this error, librdkafka requests the topic's metadata until a broker
    /// answers. After a closed connection it asks only once, and may ask the silent broker.
    pub(crate) fn take_refresh(&mut self) -> Result<()> {
        let requested = self.front.refreshes();
        match std::mem::replace(&mut self.refreshes, requested) == requested {
            true => Ok(()),
            false => {
                Err(Code::NotLeader.because("another broker has stopped responding: refresh the metadata, and retry"))
            }
        }
    }

    /// Fails if the producer keeps sending partitions here whose leader has moved to another node.
    pub(crate) fn check_detour(&mut self, catalog: &Catalog, requests: &[ProduceRequest]) -> Result<()> {
        let front = &self.front;
        let sample = || {
            let cluster = (front.parts.cluster)();
            let nodes = cluster.nodes();
            let mut leaders = Leaders::default();
            for topic in requests.iter().flat_map(|request| &request.topic_data) {
                let Some(stream) = stream_name(&topic.name).ok().and_then(|name| catalog.stream(&name)) else {
                    continue;
                };
                let partitions = topic.partition_data.iter().flat_map(|data| Partition::try_from(data.index));
                let shards = partitions.filter_map(|partition| stream.shards_of_partition(partition).next());
                for leader in shards.filter_map(|shard| cluster.leader(shard.group)) {
                    let is_listed = cluster.is_up(leader) && nodes.iter().any(|node| node.id == leader);
                    leaders.some_here |= leader == front.parts.id;
                    leaders.some_elsewhere |= leader != front.parts.id && is_listed;
                }
            }
            leaders
        };
        if self.detour.has_lasted(Instant::now(), sample) { Err(Code::NotLeader.into()) } else { Ok(()) }
    }

    /// A consumer that reads only from its preferred replica sends no fetch here that could be refused. Closing its idle
    /// connection makes it refresh the metadata instead.
    pub(super) fn may_prefer_silent_broker(&self) -> bool {
        self.fetcher.redirects.count() > 0 && self.refreshes != self.front.refreshes()
    }

    /// Clients repeat these requests on an open connection if they have one, so a node that is cut off has to close it.
    pub(super) fn has_given_stale_directions(&self) -> bool {
        let gives_directions =
            self.api.is_some_and(|api| matches!(api.key, ApiKey::Metadata | ApiKey::FindCoordinator));
        gives_directions && (self.front.parts.cluster)().is_cut_off()
    }

    /// Ends the connection of a client that other nodes may accept. Clients treat a denial as final, but try another
    /// broker after a closed connection.
    pub(super) fn check_strictness(&self, request: ApiKey) -> Result<(), String> {
        let is_login = matches!(request, ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate);
        match self.caller() {
            Err(why) if !is_login && (self.front.parts.cluster)().may_be_stricter() => Err(why.to_owned()),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_brokers_close_a_step_apart_whenever_their_idle_timers_expire() {
        for brokers in 2..=CLOSING_STEPS_MAX {
            let closes_at = |rank, ms| ms + until_closing_step(rank, brokers, UnixMillis(ms)).as_millis() as u64;
            for other_ms in (8_000..12_000).step_by(10) {
                assert!(closes_at(0, 10_030).abs_diff(closes_at(1, other_ms)) >= CLOSING_STEP_MS);
                assert!(closes_at(1, other_ms) < other_ms + brokers as u64 * CLOSING_STEP_MS);
            }
        }
    }
}
