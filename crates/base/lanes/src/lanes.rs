//! All lanes of a worker, in the order in which their next tasks are due.
//!
//! Holds: a lane exists only while it has unfinished records, and is in the schedule at most once.

use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;
use std::time::Duration;

use crate::batch_limit::BatchLimit;
use crate::lane::{Entry, Lane};
use crate::positions::Positions;
use crate::{Answer, Blame, Finished, Incoming, Rules, Task};

/// How long batches stay smaller after one was too large. The limit of the handler may be raised meanwhile.
const LOWERED_FOR: Duration = Duration::from_secs(600);

/// Unfinished records `R` in lanes `K`. They come from sources `S`, which have positions `P`.
#[derive(Debug)]
pub struct Lanes<K, S, P, R> {
    rules: Rules,
    /// While [`Rules::batch_bytes`] is lowered: its own value, and when that holds again.
    lowered: Option<(usize, Duration)>,
    /// Sets [`Rules::batch_records`].
    batch_limit: BatchLimit,
    lanes: HashMap<K, Lane<S, R>>,
    /// The lanes that can start a task, by its time and the number of its first record.
    schedule: BTreeMap<(Duration, u64), K>,
    positions: Positions<S, P>,
    next_number: u64,
    records: usize,
    bytes: usize,
}

impl<K: Clone + Eq + Hash, S: Clone + Ord, P: Clone, R: Clone> Lanes<K, S, P, R> {
    /// Without records.
    pub fn new(rules: Rules) -> Self {
        let (lanes, schedule, positions) = (HashMap::new(), BTreeMap::new(), Positions::new());
        let batch_limit = BatchLimit::new(rules.batch_records);
        Lanes { rules, lowered: None, batch_limit, lanes, schedule, positions, next_number: 0, records: 0, bytes: 0 }
    }

    /// Adds the next record of a source.
    pub fn add(&mut self, incoming: Incoming<K, S, P, R>, now: Duration) {
        let Incoming { lane, source, position, bytes, age, record } = incoming;
        let number = self.next_number;
        (self.next_number, self.records, self.bytes) = (number + 1, self.records + 1, self.bytes + bytes);
        self.positions.add(source.clone(), number, position);
        let entry = Entry::new(number, source, (record, bytes), age, now);
        self.lanes.entry(lane.clone()).or_insert_with(Lane::new).push(entry);
        self.reschedule(&lane);
    }

    /// Notes that the next record of a source needs no work, for example because a filter drops it. Returns the
    /// position of the source if it has moved.
    pub fn pass(&mut self, source: &S, position: P) -> Option<P> {
        self.positions.pass(source, position)
    }

    /// The task that has been due the longest, if one is due.
    pub fn start(&mut self, now: Duration) -> Option<Task<K, S, R>> {
        if let Some((bytes, _)) = self.lowered.take_if(|(_, until)| *until <= now) {
            self.rules.batch_bytes = bytes;
        }
        loop {
            let key = self.schedule.first_entry().filter(|first| first.key().0 <= now)?.remove();
            let lane = self.lanes.get_mut(&key)?;
            lane.slot = None;
            let started = lane.start(&self.rules, now);
            self.reschedule(&key);
            if let Some((source, work)) = started {
                return Some(Task { lane: key, source, work });
            }
        }
    }

    /// When [`Lanes::start`] has a task if nothing is added or finished until then.
    pub fn due_at(&self) -> Option<Duration> {
        self.schedule.first_key_value().map(|((at, _), _)| *at)
    }

    /// Adapts the size of batches to how long the handler `took` for the oldest open task of a lane. Call it before
    /// [`Lanes::finish`].
    pub fn note_duration(&mut self, key: &K, answer: &Answer, took: Duration, now: Duration) {
        if self.rules.blame == Blame::Alone
            && let Some(count) = self.lanes.get(key).and_then(Lane::open_batch_records)
        {
            self.rules.batch_records = self.batch_limit.after_call(count, answer, took, now);
        }
    }

    /// Ends the oldest open task of a lane. Any answer but [`Answer::Done`] also ends the lane's other open tasks, whose
    /// records come again.
    pub fn finish(&mut self, key: &K, answer: Answer, now: Duration) -> Finished<S, P> {
        let Some(lane) = self.lanes.get_mut(key) else { return Finished { position: None, gives_up: false } };
        if let Answer::TooLarge(_) = answer
            && let Some(bytes) = lane.open_batch_bytes()
        {
            let own = self.lowered.map_or(self.rules.batch_bytes, |(own, _)| own);
            self.lowered = Some((own, now.saturating_add(LOWERED_FOR)));
            self.rules.batch_bytes = self.rules.batch_bytes.min(bytes / 2);
        }
        let entries = lane.finish(answer, &self.rules, now);
        let mut finished = Finished { position: None, gives_up: lane.gives_up() };
        for Entry { number, source, bytes, .. } in entries {
            (self.records, self.bytes) = (self.records - 1, self.bytes - bytes);
            if let Some(position) = self.positions.finish(&source, number) {
                finished.position = Some((source, position));
            }
        }
        self.reschedule(key);
        finished
    }

    /// Ends the newest open task of a lane, which the handler has not seen. Its records come again.
    pub fn take_back(&mut self, key: &K) {
        self.lanes.get_mut(key).map(Lane::take_back);
        self.reschedule(key);
    }

    /// Forgets the records of the newest open task of a lane, because another worker gets their source. Its position
    /// stays before them. The caller has to abandon the later records of that source as well.
    pub fn abandon(&mut self, key: &K) {
        for Entry { source, bytes, .. } in self.lanes.get_mut(key).map(Lane::abandon).unwrap_or_default() {
            (self.records, self.bytes) = (self.records - 1, self.bytes - bytes);
            self.positions.abandon(&source);
        }
        self.reschedule(key);
    }

    /// The number of unfinished records.
    pub fn records(&self) -> usize {
        self.records
    }

    /// Their bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    fn reschedule(&mut self, key: &K) {
        let Some(lane) = self.lanes.get_mut(key) else { return };
        let due = lane.due(&self.rules);
        if due != lane.slot {
            std::mem::replace(&mut lane.slot, due).and_then(|slot| self.schedule.remove(&slot));
            self.schedule.extend(due.map(|slot| (slot, key.clone())));
        }
        if lane.is_empty() {
            self.lanes.remove(key);
        }
    }
}

#[cfg(test)]
mod lanes_test;
#[cfg(test)]
mod model_test;
