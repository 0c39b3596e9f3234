//! Judges a node by the results of its work, whatever their cause: whether its reads return and its shards commit. Pure.
//!
//! Holds: a node whose shards are slow because it does much work, or because the disks of its peers are slow too, has no
//! fault. Another leader would fare no better.

use std::collections::VecDeque;
use std::time::Duration;

use thalweg_storage::ReadPace;
use thalweg_types::NodeId;
use tokio::time::Instant;

use super::monitor::{SLOW_FROM, SLOWER_FACTOR, STALLED_FROM, STALLED_SAMPLES, Sample};
use super::recent::{Delays, FORGIVEN_AFTER, SUSTAINED_FOR};

/// Reads fail if one has failed in so many consecutive samples, which is two seconds.
const FAILING_SAMPLES: u32 = 8;
/// Commits are a fault only if half of the samples reach this.
const SLOW_COMMIT_FROM: Duration = Duration::from_millis(750);
/// Every sample must exceed this. It is lower, because a congested link delivers entries in bursts.
const QUICK_COMMIT: Duration = Duration::from_millis(150);
/// A wait that has gone unmeasured for this long was an outage of the followers, and says nothing about this node.
const OUTAGE_FROM: Duration = Duration::from_secs(2);
/// A node whose shards accept this much is busy, not slow.
const BUSY_BYTES_PER_S: u64 = 8_000_000;

/// Why records cannot be read from the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadFault {
    /// The disk reports errors.
    Failing,
    /// A read does not return, while those of the peers do.
    Hanging,
}

#[derive(Debug, Default)]
pub(super) struct Reads {
    pub(super) delays: Delays,
    failing_samples: u32,
    hanging_samples: u32,
}

impl Reads {
    pub(super) fn examine(&mut self, sample: &Sample, now: Instant) -> Option<ReadFault> {
        let ReadPace { slowest, waiting, failed } = sample.reads;
        self.delays.record(slowest.max((!waiting.is_zero()).then_some(waiting)), now);
        let is_unusual = sample.conditions().next().is_some()
            && waiting >= SLOWER_FACTOR * sample.of_peers(|peer| peer.slowest_read_ms).unwrap_or_default();
        let hangs = waiting >= STALLED_FROM && (is_unusual || self.hanging_samples >= STALLED_SAMPLES);
        self.hanging_samples = if hangs { self.hanging_samples.saturating_add(1) } else { 0 };
        self.failing_samples = match failed {
            Some(_) => self.failing_samples.saturating_add(1),
            // The failed read is being repeated.
            None if sample.repeats_read => self.failing_samples,
            None => 0,
        };
        let failing = (self.failing_samples >= FAILING_SAMPLES).then_some(ReadFault::Failing);
        (self.hanging_samples >= STALLED_SAMPLES).then_some(ReadFault::Hanging).or(failing)
    }
}

#[derive(Debug, Default)]
pub(super) struct Commits {
    delays: Delays,
    /// The bytes that were proposed in each recent sample, the newest first.
    proposed: VecDeque<(Instant, u64)>,
    last_typical: Option<(Instant, Duration)>,
    /// Whether most commits were slow, without an overload, when the node last led a busy shard.
    was_suspect: bool,
    are_slow: bool,
    /// Whether the node has led no busy shard since it was slow.
    has_abandoned: bool,
}

impl Commits {
    /// Returns whether the shards of this node commit much more slowly than those of its peers.
    pub(super) fn examine(&mut self, me: NodeId, sample: &Sample, now: Instant) -> bool {
        if sample.commit_delay >= Some(OUTAGE_FROM) && self.last_typical.is_some_and(|(at, _)| now - at >= OUTAGE_FROM)
        {
            self.delays = Delays::default();
        }
        self.delays.record(sample.commit_delay, now);
        if sample.commit_delay.is_some() {
            self.last_typical = self.delays.typical().map(|typical| (now, typical));
        }
        self.proposed.push_front((now, sample.proposed_bytes));
        self.proposed.retain(|(at, _)| now - *at < SUSTAINED_FOR);
        let bytes: u64 = self.proposed.iter().map(|(_, bytes)| bytes).sum();
        let is_overload = bytes >= BUSY_BYTES_PER_S * SUSTAINED_FOR.as_secs()
            || sample.of_peers(|peer| peer.typical_write_ms) >= Some(SLOW_FROM);
        let of_former_leaders = sample.conditions().filter_map(|(_, peer)| peer.abandoned_commit_ms).max();
        let of_peers = sample.of_peers(|peer| peer.typical_commit_ms).max(of_former_leaders.map(Duration::from_millis));
        let floor = SLOWER_FACTOR * of_peers.unwrap_or_default();
        // A handover pauses the writes, so the last few commits before it are quick. The median ignores them.
        let is_suspect = !is_overload && self.delays.half_sustained() >= Some(SLOW_COMMIT_FROM.max(floor));
        let leads = sample.commit_delay.is_some();
        let is_slow = leads && is_suspect && self.delays.sustained() > Some(QUICK_COMMIT.max(floor));
        if leads {
            self.was_suspect = is_suspect;
        }
        // Once it has handed over, the node commits nothing. If it cannot even follow, it could not lead either.
        let lags = sample.conditions().any(|(_, peer)| peer.lagging.contains(&me.0));
        // A congested link also delays pings, so the node may lose its shards in elections before it finds the fault.
        let has_lost_shards = !leads && self.was_suspect && is_suspect && lags;
        // If a successor is as slow, the cause was the shard's load.
        let slowest_peer = sample.conditions().filter_map(|(_, peer)| peer.typical_commit_ms).max().unwrap_or(0);
        let is_excused =
            !leads && self.typical(now).is_some_and(|own| own <= SLOWER_FACTOR * Duration::from_millis(slowest_peer));
        let was_slow = self.are_slow || has_lost_shards;
        self.has_abandoned = !leads && (was_slow || self.has_abandoned);
        self.are_slow = is_slow || (was_slow && (lags || is_suspect) && !is_excused);
        self.are_slow
    }

    /// The typical commit of the shards that this node has given up. Their next leader is slow only if it is much slower
    /// still, so that an overloaded shard is not passed around.
    pub(super) fn abandoned(&self, now: Instant) -> Option<Duration> {
        self.typical(now).filter(|_| self.has_abandoned)
    }

    /// What the peers compare their commits with.
    pub(super) fn typical(&self, now: Instant) -> Option<Duration> {
        self.last_typical.filter(|(at, _)| now < *at + FORGIVEN_AFTER).map(|(_, typical)| typical)
    }
}
