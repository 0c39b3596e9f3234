//! Sends a round to the shards before the earlier rounds of its connection have an outcome.
//!
//! Each entry names the batches that it follows, and a shard stores it only after them. There is one attempt. If it fails,
//! the batches are written separately when all earlier rounds are finished.
//!
//! Holds: the batches that a connection has in flight for a partition are of one producer, go to one shard, and fit into
//! the window that the shard remembers, so that it recognizes their retries.

use std::collections::BTreeMap;

use futures::FutureExt;
use futures::future::try_join_all;
use kafka_protocol::messages::TopicName;
use thalweg_catalog::FeatureLevel;
use tokio::time::Instant;

use super::CALLS_MAX;
use super::merge::{self, Group};
use super::round::{Lane, Round};
use super::sequence::{Numbered, OpenShards, WINDOW_BATCHES};
use crate::connection::Session;

/// The entries of a round that was sent ahead.
#[derive(Default)]
pub(super) struct Ahead {
    /// See [`merge::waves`].
    pub(super) waves: Vec<Vec<Group>>,
    sent: BTreeMap<(TopicName, i32), Sent>,
    /// Whether some groups have no attempt. Later rounds wait then.
    has_unsent: bool,
}

/// What a round has in flight for a partition.
#[derive(Clone, Copy)]
struct Sent {
    producer: u128,
    shards: OpenShards,
    last: Numbered,
    batches: usize,
}

impl Sent {
    /// Returns `None` unless all batches of the lane are mergeable.
    fn of(lane: &Lane) -> Option<Sent> {
        let (_, last) = lane.batches.last().filter(|_| lane.mergeable == lane.batches.len())?;
        let shards = last.route.as_ref().ok()?.open_shards;
        Some(Sent { producer: last.producer, shards, last: last.numbered, batches: lane.mergeable })
    }

    fn may_follow(&self, earlier: &[Sent]) -> bool {
        earlier.iter().all(|it| it.producer == self.producer && it.shards == self.shards)
            && earlier.iter().map(|it| it.batches).sum::<usize>() + self.batches < WINDOW_BATCHES
    }
}

impl Round {
    /// Resolves when all entries that were sent ahead are stored, or one has failed.
    pub(crate) fn attempts_succeed(&self) -> impl Future<Output = bool> + use<> {
        let attempts = Vec::from_iter(self.ahead.waves.iter().flatten().filter_map(|group| group.attempt.clone()));
        try_join_all(attempts).map(|outcomes| outcomes.is_ok())
    }
}

impl Session {
    /// Starts the attempts of a round, up to the first entry that cannot be sent. Returns false if the round has to wait.
    pub(crate) fn send_ahead(&mut self, round: &mut Round, earlier: &[&Round]) -> bool {
        let entries: usize = earlier.iter().flat_map(|it| &it.ahead.waves).map(Vec::len).sum();
        let is_blocked = entries >= CALLS_MAX || earlier.iter().any(|it| it.ahead.has_unsent);
        if round.level < FeatureLevel::PIPELINED_APPENDS || is_blocked {
            return false;
        }
        let mut sent = BTreeMap::new();
        for (key, lane) in &mut round.lanes {
            let before = Vec::from_iter(earlier.iter().filter_map(|it| it.ahead.sent.get(key).copied()));
            self.find_mergeable(lane, before.last().map(|it| it.last));
            let Some(next) = Sent::of(lane).filter(|next| next.may_follow(&before)) else { return false };
            sent.insert(key.clone(), next);
        }
        if !round.bills.values_mut().all(|bill| self.try_prepay(bill)) {
            return false;
        }
        round.ahead.sent = sent;
        round.ahead.waves = merge::waves(std::mem::take(&mut round.lanes).into_values().collect());
        let deadline = Instant::now() + round.timeout;
        for (nth, group) in round.ahead.waves.iter_mut().flatten().enumerate() {
            group.attempt = (nth < CALLS_MAX).then(|| self.attempt(&group.lanes, deadline)).flatten();
            if group.attempt.is_none() {
                round.ahead.has_unsent = true;
                return true;
            }
        }
        self.settle_round(round);
        true
    }
}
