//! One direction of one quota on one node: its bucket, its usage, and its share of the limit. Pure; time is an argument.
//!
//! Each node refills its bucket at the rate that the demands of the other nodes leave it under max-min fairness. A node
//! without traffic has no demand, and the demand of a node that has failed expires, so neither keeps a share.
//!
//! Holds: the bucket holds one second of the share. When the share shrinks, what was taken stays taken, so nodes that
//! all began with a full bucket pay the excess back.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use thalweg_proto::v1::{QuotaDemand, QuotaTraffic};
use thalweg_types::{Bucket, NodeId, StreamName};

use crate::readers::{ReaderId, Readers};

/// The least cost of a request with records, so that a rate also bounds the number of requests.
const COST_BYTES_MIN: usize = 1024;
/// The bounds of the delay that a throttled caller is told.
const DELAY_MIN: Duration = Duration::from_millis(1);
const DELAY_MAX: Duration = Duration::from_secs(5);
/// How long the report of another node is valid.
const REPORT_LIFE: Duration = Duration::from_secs(2);
/// The period over which demand is averaged, and the longer one for the usage that operators see.
const DEMAND_WINDOW: Duration = Duration::from_secs(2);
const USAGE_WINDOW: Duration = Duration::from_secs(10);
/// How long after throttling a node still claims a full share. Otherwise bursts that reach all nodes at once would find
/// each of them with the shares of the others.
const DEMAND_HOLD: Duration = Duration::from_secs(1);
/// Most throttled streams that are remembered.
const THROTTLED_STREAMS_MAX: usize = 16;

/// What one node has counted since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// The bytes of records.
    pub bytes: u64,
    /// The time during which at least one caller had to wait.
    pub throttled: Duration,
}

#[derive(Clone, Copy)]
struct Sample {
    at: Instant,
    bytes: u64,
    cost: u64,
}

pub(crate) struct Rate {
    limit: Option<u64>,
    /// This node's part of the limit, in bytes per second.
    share: f64,
    bucket: Bucket,
    totals: Totals,
    /// Refunded bytes. They are deducted from later charges, because a counter must not decrease.
    refunded_bytes: u64,
    /// All that was taken from the bucket.
    cost: u64,
    /// The totals at earlier reports, oldest first. Never empty.
    samples: VecDeque<Sample>,
    throttled_until: Instant,
    throttled_streams: BTreeMap<StreamName, Instant>,
    others: BTreeMap<NodeId, (Instant, QuotaDemand)>,
    pub(crate) readers: Readers,
}

/// What a node that wants as much as possible receives of `limit`, beside nodes with these demands.
pub(crate) fn fair_share(limit: u64, mut demands: Vec<u64>) -> f64 {
    demands.sort_unstable();
    let mut left = limit as f64;
    for (served, demand) in demands.iter().enumerate() {
        left -= (*demand as f64).min(left / (demands.len() - served + 1) as f64);
    }
    left
}

impl Rate {
    pub(crate) fn unlimited(now: Instant) -> Rate {
        Rate {
            limit: None,
            share: 0.0,
            bucket: Bucket::full(0.0, now),
            totals: Totals::default(),
            refunded_bytes: 0,
            cost: 0,
            samples: [Sample { at: now, bytes: 0, cost: 0 }].into(),
            throttled_until: now,
            throttled_streams: BTreeMap::new(),
            others: BTreeMap::new(),
            readers: Readers::new(now),
        }
    }

    pub(crate) fn limit(&self) -> Option<u64> {
        self.limit
    }

    /// A new limit starts without debt: one second of a high limit could take hours to pay off at a low one.
    pub(crate) fn set_limit(&mut self, limit: Option<u64>, now: Instant) {
        if self.limit != limit {
            self.limit = limit;
            self.bucket = Bucket::full(0.0, now);
            self.throttled_streams.clear();
            self.readers.forget_all();
            self.divide(now);
        }
    }

    pub(crate) fn share(&self) -> Option<f64> {
        self.limit.map(|_| self.share)
    }

    pub(crate) fn totals(&self) -> Totals {
        self.totals
    }

    pub(crate) fn cost(&self) -> u64 {
        self.cost
    }

    /// The bytes that may still be taken; negative in debt.
    pub(crate) fn balance(&mut self, now: Instant) -> f64 {
        self.bucket.has(0.0, self.share, now);
        if self.limit.is_some() { self.bucket.content() } else { f64::INFINITY }
    }

    /// Whether the bucket is less than half full, so that callers are throttled or about to be.
    pub(crate) fn is_low(&mut self, now: Instant) -> bool {
        self.balance(now) < self.share / 2.0
    }

    /// How long a caller must wait until all but `ignored_bytes` of the debt are paid. A delay is recorded as throttling.
    pub(crate) fn delay(&mut self, stream: &StreamName, ignored_bytes: u64, now: Instant) -> Option<Duration> {
        let debt = -self.balance(now) - ignored_bytes as f64;
        if debt <= 0.0 {
            return None;
        }
        let delay = Duration::from_secs_f64((debt / self.share).min(DELAY_MAX.as_secs_f64())).max(DELAY_MIN);
        self.note_throttled(stream, delay, now);
        Some(delay)
    }

    /// Whether a request of `size` bytes may follow the `before` bytes that were just admitted.
    pub(crate) fn allows(&mut self, reader: Option<ReaderId>, before: usize, size: usize, now: Instant) -> bool {
        before as f64 <= self.balance(now) || reader.is_some_and(|id| self.readers.can_pay(id, before + size, now))
    }

    /// How long a caller must wait for a request of this size. A reader may have the credit before the debt is paid.
    pub(crate) fn refuse(
        &mut self,
        stream: &StreamName,
        reader: Option<ReaderId>,
        size: usize,
        now: Instant,
    ) -> Option<Duration> {
        let delay = self.delay(stream, 0, now)?;
        let seconds = reader.map_or(f64::INFINITY, |id| self.readers.refuse(id, size, now));
        Some(Duration::from_secs_f64(delay.as_secs_f64().min(seconds)).max(DELAY_MIN))
    }

    pub(crate) fn note_throttled(&mut self, stream: &StreamName, delay: Duration, now: Instant) {
        self.totals.throttled += (now + delay).saturating_duration_since(self.throttled_until.max(now));
        self.throttled_until = self.throttled_until.max(now + delay);
        if self.throttled_streams.len() < THROTTLED_STREAMS_MAX || self.throttled_streams.contains_key(stream) {
            self.throttled_streams.insert(stream.clone(), now);
        }
    }

    pub(crate) fn take(&mut self, reader: Option<ReaderId>, bytes: usize, now: Instant) {
        let is_on_credit = self.balance(now) < cost_of(bytes) as f64;
        if let Some(id) = reader.filter(|_| bytes > 0) {
            self.readers.serve(id, bytes, is_on_credit, now);
        }
        self.bucket.take(cost_of(bytes) as f64);
        self.cost += cost_of(bytes);
        let counted_before = self.refunded_bytes.min(bytes as u64);
        self.refunded_bytes -= counted_before;
        self.totals.bytes += bytes as u64 - counted_before;
    }

    pub(crate) fn refund(&mut self, bytes: usize) {
        self.bucket.take(-(bytes as f64));
        self.cost = self.cost.saturating_sub(bytes as u64);
        self.refunded_bytes += bytes as u64;
    }

    /// Ends a reporting interval, and returns what the other nodes need to know; `None` if this node is idle.
    pub(crate) fn report(&mut self, now: Instant) -> Option<QuotaDemand> {
        self.samples.retain(|sample| now <= sample.at + USAGE_WINDOW);
        self.samples.push_back(Sample { at: now, bytes: self.totals.bytes, cost: self.cost });
        self.throttled_streams.retain(|_, at| now <= *at + USAGE_WINDOW);
        self.divide(now);
        let is_low = self.is_low(now);
        let was_throttled = !self.throttled_streams.is_empty() && now < self.throttled_until + DEMAND_HOLD;
        // Usage cannot show how much more a throttled node wants.
        let wanted_bytes_per_second = match self.limit {
            Some(limit) if is_low || was_throttled => limit,
            _ => self.per_second(DEMAND_WINDOW, now, |sample| self.cost.saturating_sub(sample.cost)),
        };
        let traffic = self.own_traffic(now);
        let is_idle = wanted_bytes_per_second == 0 && traffic == QuotaTraffic::default();
        (!is_idle).then_some(QuotaDemand { wanted_bytes_per_second, traffic: Some(traffic) })
    }

    /// Accepts the report of another node.
    pub(crate) fn receive(&mut self, node: NodeId, demand: QuotaDemand, now: Instant) {
        self.others.insert(node, (now, demand));
        self.divide(now);
    }

    /// The recent traffic of all nodes.
    pub(crate) fn traffic(&self, now: Instant) -> QuotaTraffic {
        let mut sum = self.own_traffic(now);
        for other in self.others.values().filter_map(|(_, demand)| demand.traffic.as_ref()) {
            sum.bytes_per_second = sum.bytes_per_second.saturating_add(other.bytes_per_second);
            sum.is_throttled |= other.is_throttled;
            sum.throttled_streams.extend(other.throttled_streams.iter().cloned());
        }
        sum.throttled_streams.sort();
        sum.throttled_streams.dedup();
        sum
    }

    pub(crate) fn has_throttled(&self, stream: &StreamName) -> bool {
        let others = self.others.values().filter_map(|(_, demand)| demand.traffic.as_ref());
        self.throttled_streams.contains_key(stream)
            || others.flat_map(|traffic| &traffic.throttled_streams).any(|name| name == stream.as_str())
    }

    fn own_traffic(&self, now: Instant) -> QuotaTraffic {
        QuotaTraffic {
            bytes_per_second: self.per_second(USAGE_WINDOW, now, |sample| self.totals.bytes - sample.bytes),
            is_throttled: !self.throttled_streams.is_empty(),
            throttled_streams: self.throttled_streams.keys().map(ToString::to_string).collect(),
        }
    }

    fn per_second(&self, window: Duration, now: Instant, since: impl Fn(&Sample) -> u64) -> u64 {
        let Some(first) = self.samples.iter().find(|sample| now <= sample.at + window) else { return 0 };
        (since(first) as f64 / now.saturating_duration_since(first.at).as_secs_f64().max(1.0)).ceil() as u64
    }

    fn divide(&mut self, now: Instant) {
        self.others.retain(|_, (at, _)| now <= *at + REPORT_LIFE);
        // The time until now is refilled at the previous share.
        self.balance(now);
        let demands = self.others.values().map(|(_, demand)| demand.wanted_bytes_per_second).collect();
        self.share = fair_share(self.limit.unwrap_or(0), demands);
        self.bucket.resize(self.share);
        self.readers.divide(self.share, now);
    }
}

pub(crate) fn cost_of(bytes: usize) -> u64 {
    if bytes == 0 { 0 } else { bytes.max(COST_BYTES_MIN) as u64 }
}
