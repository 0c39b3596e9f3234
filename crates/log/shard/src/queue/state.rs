//! The replicated state of the queues of a shard, and how an entry changes it. Pure.
//!
//! Holds: an entry is applied once. A snapshot contains the newest state, and the entries after the trim point are applied
//! again, so the table skips those up to [`QueueTable::applied`].

use std::collections::{BTreeMap, BTreeSet};

use thalweg_catalog::VISIBILITY_MS_MAX;
use thalweg_types::UnixMillis;

use super::change::{Action, Counted, Opening, QueueChange, ReopenedRecord, Reopening, Turn};
use super::{KnownQueues, Place};
use crate::command::EntryFacts;

/// Most reasons of dead letters that a queue keeps in a shard.
const REASONS_MAX: usize = 256;
/// By how much the clocks of two leaders may differ without showing a record early that is hidden for the longest time.
const CLOCKS_DIFFER_MS: u64 = 60 * 60 * 1_000;
/// Where the count of unanswered deliveries stops. The stored format depends on it.
pub(super) const UNANSWERED_MAX: u8 = 3;
const UNANSWERED_REASON: &str = "no answer within the visibility timeout: the worker crashed or hung while processing \
    the record";

/// A record that was handed out and is not acknowledged. Times are milliseconds since the epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct OpenRecord {
    pub(crate) receives: u32,
    pub(crate) first_received: u64,
    /// When it was received last. It rises with each delivery and with its end, so it tells which receipt is valid.
    pub(crate) received: u64,
    pub(crate) hidden_until: u64,
    pub(crate) is_dead: bool,
    /// Its last deliveries in a row that no receiver has answered, with the present one.
    pub(crate) unanswered: u8,
}

impl OpenRecord {
    /// The record after a delivery.
    pub(crate) fn delivered(self, now: u64, hidden_ms: u64) -> OpenRecord {
        OpenRecord {
            receives: self.receives.saturating_add(1),
            first_received: if self.receives == 0 { now } else { self.first_received },
            received: now.max(self.received.saturating_add(1)),
            hidden_until: now.saturating_add(hidden_ms),
            ..self
        }
    }

    /// The record after an action; `None` if it is done.
    fn after(self, action: &Action, now: u64) -> Option<OpenRecord> {
        // For a dead letter, the count is its reason.
        let unanswered = if self.is_dead { self.unanswered } else { 0 };
        let ended = OpenRecord { received: self.received.saturating_add(1), unanswered, ..self };
        Some(match *action {
            Action::Ack => return None,
            Action::Deliver { hidden_ms } => self.delivered(now, hidden_ms),
            Action::DeliverCounted { hidden_ms } => {
                OpenRecord { unanswered: (self.unanswered + 1).min(UNANSWERED_MAX), ..self.delivered(now, hidden_ms) }
            }
            Action::Extend { hidden_ms } => OpenRecord { hidden_until: now.saturating_add(hidden_ms), ..self },
            Action::Retry { hidden_ms } => OpenRecord { hidden_until: now.saturating_add(hidden_ms), ..ended },
            Action::Release { hidden_ms } => {
                let receives = self.receives.saturating_sub(1);
                let unanswered = unanswered.max(self.unanswered.saturating_sub(1));
                OpenRecord { receives, unanswered, hidden_until: now.saturating_add(hidden_ms), ..ended }
            }
            Action::SetAside { .. } => OpenRecord { is_dead: true, hidden_until: 0, ..ended },
            Action::SetAsideUnanswered => {
                OpenRecord { is_dead: true, hidden_until: 0, unanswered: self.unanswered, ..ended }
            }
            Action::Restore => OpenRecord { is_dead: false, receives: 0, unanswered: 0, hidden_until: 0, ..ended },
        })
    }
}

/// Open records by the time at which they are visible.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ByVisibility(BTreeSet<(u64, Place)>);

impl ByVisibility {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// The visible ones, those that have waited longest first. A record that seems hidden for longer than any can be was
    /// hidden by a leader whose clock was far ahead, and is visible too.
    pub(crate) fn visible(&self, now: UnixMillis) -> impl Iterator<Item = Place> {
        let too_late = now.0 + VISIBILITY_MS_MAX + CLOCKS_DIFFER_MS;
        let (passed, wrong) = (self.0.range(..(now.0 + 1, Place(0))), self.0.range((too_late, Place(0))..));
        passed.chain(wrong).map(|(_, place)| *place)
    }

    /// All, whether they are visible or not.
    pub(crate) fn all(&self) -> impl Iterator<Item = Place> {
        self.0.iter().map(|(_, place)| *place)
    }

    /// When the next hidden one is visible.
    pub(crate) fn next_visible_at(&self, now: UnixMillis) -> Option<UnixMillis> {
        self.0.range((now.0 + 1, Place(0))..).next().map(|(until, _)| UnixMillis(*until))
    }
}

/// One queue in one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct QueueState {
    /// Rises with each turn, and when retention moves `next`.
    pub(crate) version: u64,
    /// The first place whose record has not been handed out.
    pub(crate) next: Place,
    /// The records that were appended after `uncounted`, less those that were handed out since then. Without `uncounted`,
    /// the number of fresh records.
    pub(crate) fresh: i64,
    /// The log index before which fresh records are not counted yet.
    pub(crate) uncounted: Option<u64>,
    /// Whether records have expired that were neither done nor dead letters, and none was acknowledged since.
    pub(crate) has_lost: bool,
    pub(super) open: BTreeMap<Place, OpenRecord>,
    pub(super) reasons: BTreeMap<Place, String>,
    /// Of `open`: those that are no dead letters, and those that are.
    pub(super) by_visibility: [ByVisibility; 2],
}

impl QueueState {
    pub(crate) fn record(&self, place: Place) -> Option<OpenRecord> {
        self.open.get(&place).copied()
    }

    pub(crate) fn reason(&self, place: Place) -> &str {
        match self.record(place) {
            Some(OpenRecord { is_dead: true, unanswered: 1.., .. }) => UNANSWERED_REASON,
            _ => self.reasons.get(&place).map_or("", String::as_str),
        }
    }

    /// The dead letters, or the other open records.
    pub(crate) fn open_records(&self, dead_letters: bool) -> &ByVisibility {
        &self.by_visibility[usize::from(dead_letters)]
    }

    /// When a worker received the oldest record that it still holds. A record that waits for a retry is hidden too, but its
    /// worker has answered.
    pub(crate) fn oldest_held_ms(&self, now: UnixMillis) -> Option<u64> {
        let is_held = |record: &&OpenRecord| !record.is_dead && record.unanswered > 0 && record.hidden_until > now.0;
        self.open.values().filter(is_held).map(|record| record.received).min()
    }

    /// The first place whose record is neither done nor a dead letter.
    pub(crate) fn first_undone(&self) -> Place {
        self.open.iter().find(|(_, record)| !record.is_dead).map_or(self.next, |(place, _)| *place)
    }

    /// Whether records have not been handed out, in a shard whose newest batch is `last`.
    pub(crate) fn has_fresh(&self, last: Option<EntryFacts>) -> bool {
        last.is_some_and(|last| self.next < Place::after_batch(last))
    }

    /// Replaces or removes an open record.
    pub(super) fn set(&mut self, place: Place, record: Option<OpenRecord>) {
        let before = match record {
            Some(record) => self.open.insert(place, record),
            None => self.open.remove(&place),
        };
        if let Some(before) = before {
            self.by_visibility[usize::from(before.is_dead)].0.remove(&(before.hidden_until, place));
            if before.is_dead && !record.is_some_and(|record| record.is_dead) {
                self.reasons.remove(&place);
            }
        }
        if let Some(record) = record {
            self.by_visibility[usize::from(record.is_dead)].0.insert((record.hidden_until, place));
        }
    }

    fn act(&mut self, place: Place, action: &Action, now: u64) {
        let is_fresh = place >= self.next && matches!(action, Action::Deliver { .. } | Action::DeliverCounted { .. });
        if is_fresh {
            (self.next, self.fresh) = (place.plus(1), self.fresh - 1);
        }
        // A record that has expired since the turn was decided stays gone.
        let Some(record) = self.record(place).or(is_fresh.then(OpenRecord::default)) else { return };
        self.set(place, record.after(action, now));
        match action {
            Action::Ack => self.has_lost = false,
            Action::SetAside { reason } if !reason.is_empty() && self.reasons.len() < REASONS_MAX => {
                self.reasons.insert(place, reason.clone());
            }
            _ => {}
        }
    }

    /// Drops the records up to the batch `trimmed`, which the entry at `index` has removed.
    fn trim(&mut self, index: u64, trimmed: EntryFacts) {
        let end = Place::after_batch(trimmed);
        while let Some((&place, record)) = self.open.first_key_value().filter(|(place, _)| **place < end) {
            self.has_lost |= !record.is_dead;
            self.set(place, None);
        }
        if self.next < end {
            (self.version, self.next, self.has_lost) = (self.version + 1, end, true);
            (self.fresh, self.uncounted) = (0, Some(index));
        }
    }

    /// Without fresh records, there are none to count.
    fn note_end(&mut self, last: Option<EntryFacts>) {
        if !self.has_fresh(last) {
            (self.fresh, self.uncounted) = (0, None);
        }
    }
}

/// The queues of a shard, by generation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueueTable {
    /// The newest entry that is applied to it; 0 as long as the shard has had no queue.
    pub(super) applied: u64,
    /// The newest revision of the catalog by which a queue was forgotten.
    pub(super) revision: u64,
    pub(super) queues: BTreeMap<u64, QueueState>,
}

/// Where the log of the shard begins and ends: its newest batch that is trimmed, and its newest one.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LogEnds {
    pub(crate) trim: Option<EntryFacts>,
    pub(crate) last: Option<EntryFacts>,
}

impl QueueTable {
    /// Whether the shard has ever had a queue.
    pub(crate) fn is_used(&self) -> bool {
        self.applied > 0
    }

    pub(crate) fn get(&self, generation: u64) -> Option<&QueueState> {
        self.queues.get(&generation)
    }

    /// The open records of all queues.
    pub(crate) fn open_records(&self) -> usize {
        self.queues.values().map(|queue| queue.open.len()).sum()
    }

    /// Whether it has a queue that was deleted or moved. Generations are revisions of the catalog, so a queue that is
    /// unknown at a revision and not younger is gone.
    pub(crate) fn has_gone(&self, known: &KnownQueues) -> bool {
        self.queues.keys().any(|generation| is_gone(*generation, known))
    }

    /// Whether the entry at `index` is new to a table that is in use.
    fn advance(&mut self, index: u64) -> bool {
        let is_new = self.is_used() && index > self.applied;
        self.applied = if is_new { index } else { self.applied };
        is_new
    }

    pub(crate) fn append(&mut self, batch: EntryFacts) {
        if self.advance(batch.index) {
            // A restored shard may lack the record after which a queue starts.
            let waiting = self.queues.values_mut().filter(|queue| queue.has_fresh(Some(batch)));
            waiting.for_each(|queue| queue.fresh += i64::from(batch.record_count));
        }
    }

    pub(crate) fn trim(&mut self, index: u64, trimmed: EntryFacts, last: Option<EntryFacts>) {
        if self.advance(index) {
            for queue in self.queues.values_mut() {
                queue.trim(index, trimmed);
                queue.note_end(last);
            }
        }
    }

    /// Fits the queues to a log whose batches have changed at the entry `index`. Open records stay only in the batches for
    /// which `is_data` holds, fresh records are counted again, and a turn that was decided before has no effect.
    pub(crate) fn realign(&mut self, index: u64, log: LogEnds, is_data: impl Fn(u64) -> bool) {
        if !self.is_used() {
            return;
        }
        self.applied = index;
        for queue in self.queues.values_mut() {
            log.trim.into_iter().for_each(|trimmed| queue.trim(index, trimmed));
            let gone = Vec::from_iter(queue.open.keys().copied().filter(|place| !is_data(place.index())));
            gone.into_iter().for_each(|place| queue.set(place, None));
            queue.version += 1;
            (queue.fresh, queue.uncounted) = (0, Some(index));
            queue.note_end(log.last);
        }
    }

    /// Applies a change. Returns false if it was decided for another state, and has no effect.
    pub(crate) fn apply(&mut self, index: u64, change: &QueueChange, at: UnixMillis, log: LogEnds) -> bool {
        if index <= self.applied {
            return false;
        }
        self.applied = index;
        match change {
            QueueChange::Forget(known) => {
                self.queues.retain(|generation, _| !is_gone(*generation, known));
                self.revision = self.revision.max(known.revision);
                true
            }
            QueueChange::Open(opening) => self.open(index, opening, log),
            QueueChange::Turn(turn) => self.turn(turn, at, log),
            QueueChange::Counted(counted) => self.counted(counted),
            QueueChange::Reopen(reopening) => self.reopen(reopening, log),
        }
    }

    fn open(&mut self, index: u64, opening: &Opening, log: LogEnds) -> bool {
        if opening.revision < self.revision || self.queues.contains_key(&opening.generation) {
            return false;
        }
        let next = opening.start.max(log.trim.map(Place::after_batch).unwrap_or_default());
        let mut queue = QueueState { next, uncounted: Some(index), ..QueueState::default() };
        queue.note_end(log.last);
        self.queues.insert(opening.generation, queue);
        true
    }

    /// Only before the first turn, so that no acknowledged record comes back.
    fn reopen(&mut self, reopening: &Reopening, log: LogEnds) -> bool {
        let Some(queue) = self.queues.get_mut(&reopening.generation).filter(|queue| queue.version == 0) else {
            return false;
        };
        // Records may have expired while the shard was loaded.
        let retained = log.trim.map(Place::after_batch).unwrap_or_default()..queue.next;
        for record in reopening.records.iter().filter(|record| retained.contains(&record.place)) {
            let ReopenedRecord { place, receives, first_received, is_dead, ref reason } = *record;
            queue.set(place, Some(OpenRecord { receives, first_received, is_dead, ..OpenRecord::default() }));
            if is_dead && !reason.is_empty() && queue.reasons.len() < REASONS_MAX {
                queue.reasons.insert(place, reason.clone());
            }
        }
        true
    }

    fn turn(&mut self, turn: &Turn, at: UnixMillis, log: LogEnds) -> bool {
        let Some(queue) = self.queues.get_mut(&turn.generation).filter(|queue| queue.version == turn.version) else {
            return false;
        };
        queue.version += 1;
        for run in &turn.runs {
            (0..run.records).for_each(|offset| queue.act(run.first.plus(offset.into()), &run.action, at.0));
        }
        queue.note_end(log.last);
        true
    }

    fn counted(&mut self, counted: &Counted) -> bool {
        let queue = self.queues.get_mut(&counted.generation).filter(|queue| queue.uncounted == Some(counted.since));
        let Some(queue) = queue else { return false };
        (queue.fresh, queue.uncounted) = (queue.fresh.saturating_add_unsigned(counted.missing), None);
        true
    }
}

fn is_gone(generation: u64, known: &KnownQueues) -> bool {
    generation <= known.revision && !known.generations.contains(&generation)
}
