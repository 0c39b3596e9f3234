//! Kafka's producers on streams that an operator [trims].
//!
//! Holds: no batch is trimmed while its producer may still retry it. Every acknowledged record that was made after the
//! time of the last trim is read once, in order.

use std::collections::BTreeMap;

use thalweg_types::UnixMillis;

use super::ledger::Mark;
use super::{Actor, KEYED, TOPIC, name, readers};
use crate::workload::{client, trims};

/// For each record, the earliest arrival time that a node may have given it.
#[derive(Default)]
pub(super) struct Arrivals {
    waiting: BTreeMap<Mark, UnixMillis>,
    acknowledged: BTreeMap<Mark, UnixMillis>,
    /// The latest time up to which either stream may be trimmed.
    trimmed_before: UnixMillis,
}

impl Arrivals {
    pub(super) fn send(&mut self, mark: Mark, earliest: UnixMillis) {
        self.waiting.insert(mark, earliest);
    }

    pub(super) fn acknowledge(&mut self, mark: Mark) {
        self.acknowledged.extend(self.waiting.remove_entry(&mark));
    }

    /// Lowers the time of a trim so that it keeps all unacknowledged records.
    fn approve(&mut self, before: UnixMillis) -> UnixMillis {
        let before = self.waiting.values().copied().fold(before, UnixMillis::min);
        self.trimmed_before = self.trimmed_before.max(before);
        before
    }

    fn may_be_trimmed(&self, mark: &Mark) -> bool {
        self.acknowledged.get(mark).is_some_and(|earliest| *earliest < self.trimmed_before)
    }
}

/// Trims a stream until the load ends.
pub(super) async fn trim(actor: Actor, stream: &str) {
    let (world, arrivals) = (&actor.shared.world, &actor.shared.arrivals);
    let approve = |before| arrivals.lock().approve(before);
    trims::trim_during_events(world, &client(world, actor.number.into()), &name(stream), approve).await;
}

/// Reads and judges what the trims have left of both streams.
pub(super) async fn judge(mut actor: Actor) {
    let shared = actor.shared.clone();
    let client = client(&shared.world, actor.number.into());
    for (stream, ledger) in [(TOPIC, &shared.topic), (KEYED, &shared.keyed)] {
        let marks = loop {
            match readers::read_stream(&client, &name(stream)).await {
                Ok(marks) => break marks,
                Err(_) => actor.pause().await,
            }
        };
        let mut ledger = ledger.lock();
        ledger.forget(|mark| shared.arrivals.lock().may_be_trimmed(mark));
        shared.check(ledger.judge(&marks));
    }
}
