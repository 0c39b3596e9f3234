//! Decides the calls of one turn from the applied state of a queue.
//!
//! Holds: a turn has at most one action for a record, so each is decided from the state to which it is applied.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use thalweg_catalog::FeatureLevel;
use thalweg_proto::receipt::{RECEIPTS_MAX, Receipt};
use thalweg_types::{Attributes, ReaderCounts, ReaderError, Record, ShardId, Tally, UnixMillis};
use tokio::sync::oneshot;

use super::{Answer, Call, Delivery, QueueError, Settled, Take};
use crate::command::EntryFacts;
use crate::queue::change::{Action, REASON_BYTES_MAX, Turn};
use crate::queue::codec::RUN_BYTES_MAX;
use crate::queue::rules::{self, Verdict};
use crate::queue::state::{OpenRecord, QueueState};
use crate::queue::window::Window;
use crate::queue::{Place, QueueSpec};
use crate::replica::Replica;
use crate::state::ReplicatedState;

/// Most runs and reasons of a turn. They fit into the head of an entry.
const RUNS_MAX: usize = 2_000;
const REASONS_MAX: usize = 64;
const _: () = assert!(RUNS_MAX * RUN_BYTES_MAX + REASONS_MAX * (REASON_BYTES_MAX + 2) < 63 * 1024);
/// Most records that one turn changes.
const RECORDS_MAX: usize = 8_000;
/// Most bytes of the records of one receive. A larger record comes alone.
const TAKE_BYTES_MAX: usize = 2 * 1024 * 1024;
/// When a turn hands out so many bytes, or has read so many for retries, it adds no more.
const TURN_BYTES_MAX: usize = 8 * 1024 * 1024;
/// How much of the log is read at a time for fresh records.
const PAGE_BYTES: usize = 128 * 1024;

/// The batches that were read last: for fresh records, and for those that come again.
pub(super) struct Windows {
    fresh: Window,
    open: Window,
    /// The two kinds take turns. Otherwise many records that always fail would starve the fresh ones.
    is_fresh_first: bool,
}

impl Default for Windows {
    fn default() -> Windows {
        Windows { fresh: Window::new(PAGE_BYTES), open: Window::new(1), is_fresh_first: false }
    }
}

/// A call with the answer that it gets if the turn is applied.
pub(super) enum Decided {
    Take(QueueSpec, Take, Answer<Vec<Delivery>>, Vec<Delivery>),
    Settle(QueueSpec, Vec<Receipt>, Verdict, Answer<Settled>, Settled),
}

impl Decided {
    pub(super) fn is_settle(&self) -> bool {
        matches!(self, Decided::Settle(..))
    }

    /// Answers the call, or fails it if the turn has failed. If records of a receive reach no receiver, it returns a call that
    /// releases them. Otherwise a slow commit would use up a receive, and could dead-letter a record that no worker has seen.
    pub(super) fn answer(self, outcome: Result<(), QueueError>, shard: ShardId) -> Option<Call> {
        let (spec, undelivered) = match (self, outcome) {
            (Decided::Settle(_, _, _, answer, settled), outcome) => {
                // The caller may have gone.
                let _ = answer.send(outcome.map(|()| settled));
                return None;
            }
            (Decided::Take(spec, _, answer, deliveries), Ok(())) => (spec, answer.send(Ok(deliveries)).err()?.ok()?),
            // The turn may still be committed.
            (Decided::Take(spec, _, answer, deliveries), Err(error)) => {
                let _ = answer.send(Err(error));
                (spec, deliveries)
            }
        };
        let receipts: Vec<_> = undelivered.iter().map(|delivery| delivery.receipt(shard, spec.generation)).collect();
        let release = Verdict::Unhandled { hidden_ms: 0 };
        (!receipts.is_empty()).then(|| Call::Settle(spec, receipts, release, oneshot::channel().0))
    }

    pub(super) fn into_call(self) -> Call {
        match self {
            Decided::Take(spec, take, answer, _) => Call::Take(spec, take, answer),
            Decided::Settle(spec, receipts, verdict, answer, _) => Call::Settle(spec, receipts, verdict, answer),
        }
    }
}

/// One turn while it is decided.
pub(super) struct Plan<'r> {
    replica: &'r Replica,
    pub(super) turn: Turn,
    pub(super) at: UnixMillis,
    pub(super) decided: Vec<Decided>,
    /// What it adds to the counts of the queue.
    pub(super) counts: ReaderCounts,
    /// Whether all replicas know the actions that count unanswered deliveries.
    counts_answers: bool,
    touched: BTreeSet<Place>,
    /// After the last fresh record that it hands out, and how many those are.
    next: Place,
    fresh: usize,
    reasons: usize,
    bytes: usize,
}

/// The records of one receive.
struct Taken {
    take: Take,
    deliveries: Vec<Delivery>,
    bytes: usize,
}

impl<'r> Plan<'r> {
    pub(super) fn new(replica: &'r Replica, generation: u64, version: u64) -> Plan<'r> {
        Plan {
            replica,
            turn: Turn { generation, version, runs: Vec::new() },
            at: replica.node().clock.now(),
            decided: Vec::new(),
            counts: ReaderCounts::default(),
            counts_answers: replica.node().feature_level() >= FeatureLevel::MANAGED_JOBS,
            touched: BTreeSet::new(),
            next: Place::default(),
            fresh: 0,
            reasons: 0,
            bytes: 0,
        }
    }

    /// Takes calls in their order, until the turn is full.
    pub(super) async fn add_all(&mut self, waiting: &mut VecDeque<Call>, windows: &mut Windows) {
        let mut later = VecDeque::new();
        windows.open.read_bytes = 0;
        while self.has_room(&windows.open)
            && let Some(call) = waiting.pop_front()
        {
            match call {
                Call::Take(_, _, answer) if answer.is_closed() => {}
                Call::Take(spec, take, answer) => match self.take(&spec, take, windows).await {
                    Ok(deliveries) => self.decided.push(Decided::Take(spec, take, answer, deliveries)),
                    Err(error) => Call::Take(spec, take, answer).fail(error),
                },
                Call::Settle(spec, receipts, verdict, answer) => match self.settle(&spec, &receipts, &verdict) {
                    Some(settled) => self.decided.push(Decided::Settle(spec, receipts, verdict, answer, settled)),
                    None => later.push_back(Call::Settle(spec, receipts, verdict, answer)),
                },
            }
        }
        later.append(waiting);
        *waiting = later;
        windows.fresh.keep_or_drop(self.replica);
        windows.open.keep_or_drop(self.replica);
    }

    /// Whether any call fits. A receive may set as many records aside as it hands out.
    fn has_room(&self, open: &Window) -> bool {
        let is_small = self.bytes < TURN_BYTES_MAX && open.read_bytes < TURN_BYTES_MAX;
        is_small && self.turn.runs.len() + 2 * RECEIPTS_MAX <= RUNS_MAX && self.touched.len() < RECORDS_MAX
    }

    fn queue<T>(&self, look: impl FnOnce(&ReplicatedState, &QueueState) -> T) -> Option<T> {
        self.replica.state().with(|state| state.queues().get(self.turn.generation).map(|queue| look(state, queue)))
    }

    fn act(&mut self, place: Place, action: Action) {
        self.touched.insert(place);
        self.turn.push(place, action);
    }

    /// `None` if the call has to wait for the next turn.
    fn settle(&mut self, spec: &QueueSpec, receipts: &[Receipt], verdict: &Verdict) -> Option<Settled> {
        let reasons = match verdict {
            Verdict::Failed { .. } | Verdict::GiveUp { .. } => receipts.len().min(REASONS_MAX),
            _ => 0,
        };
        let is_touched = receipts.iter().any(|receipt| self.touched.contains(&Place(receipt.place)));
        if is_touched || self.reasons + reasons > REASONS_MAX {
            return None;
        }
        let decide = |queue: &QueueState, receipt| rules::settle(queue, spec, (receipt, verdict), self.at);
        let decided: Vec<_> = self.queue(|_, queue| receipts.iter().map(|receipt| decide(queue, receipt)).collect())?;
        let settled = decided.iter().map(|action| action.as_ref().map(drop).map_err(|error| *error)).collect();
        // In the order of the log, neighbours join to runs. A receipt that is there twice counts once.
        let places = receipts.iter().map(|receipt| Place(receipt.place));
        let actions: BTreeMap<Place, Action> =
            places.zip(decided).filter_map(|(place, action)| Some((place, action.ok()??))).collect();
        if !actions.is_empty() && !receipts.iter().any(|receipt| receipt.is_dead_letter) {
            self.count(verdict, actions.len() as u64);
        }
        for (place, mut action) in actions {
            if let Action::SetAside { reason } = &mut action {
                self.reasons += 1;
                reason.truncate(if self.reasons > REASONS_MAX { 0 } else { reason.len() });
            }
            self.act(place, action);
        }
        self.reasons = self.reasons.min(REASONS_MAX);
        Some(settled)
    }

    fn count(&mut self, verdict: &Verdict, records: u64) {
        match verdict {
            Verdict::Ack => self.counts.done = Tally::new(self.counts.done.records + records, self.at),
            Verdict::Failed { reason, .. } | Verdict::GiveUp { reason } => {
                self.counts.error = Some(ReaderError::new(reason, self.at));
            }
            _ => {}
        }
    }

    /// Hands out records that come again, and fresh ones.
    async fn take(&mut self, spec: &QueueSpec, take: Take, windows: &mut Windows) -> Result<Vec<Delivery>, QueueError> {
        if take.limit == 0 {
            return self.set_exhausted_aside(spec).map(|()| Vec::new());
        }
        let mut taken = Taken { take, deliveries: Vec::new(), bytes: 0 };
        let mut failure = Ok(());
        windows.is_fresh_first ^= !take.dead_letters;
        for is_fresh in [windows.is_fresh_first, !windows.is_fresh_first] {
            let read = match is_fresh {
                true if take.dead_letters => continue,
                true => self.take_fresh(spec, &mut taken, &mut windows.fresh).await,
                false => self.take_open(spec, &mut taken, &mut windows.open).await,
            };
            failure = failure.and(read);
        }
        // A record that cannot be read must not hold up the others.
        if taken.deliveries.is_empty() {
            failure?;
        }
        Ok(taken.deliveries)
    }

    fn set_exhausted_aside(&mut self, spec: &QueueSpec) -> Result<(), QueueError> {
        let places: Option<BTreeSet<Place>> = self.queue(|_, queue| {
            let untouched = rules::exhausted(queue, spec, self.at).filter(|place| !self.touched.contains(place));
            untouched.take(RECEIPTS_MAX).collect()
        });
        for place in places.ok_or(QueueError::Gone)? {
            self.set_aside(place);
        }
        Ok(())
    }

    fn set_aside(&mut self, place: Place) {
        let unanswered = self.queue(|_, queue| queue.record(place)).flatten().map_or(0, |record| record.unanswered);
        let action = match self.counts_answers && unanswered > 0 {
            true => Action::SetAsideUnanswered,
            false => Action::SetAside { reason: String::new() },
        };
        self.act(place, action);
    }

    async fn take_open(&mut self, spec: &QueueSpec, taken: &mut Taken, window: &mut Window) -> Result<(), QueueError> {
        let visible = self.queue(|_, queue| {
            let visible = queue.open_records(taken.take.dead_letters).visible(self.at);
            let places =
                visible.filter(|place| !self.touched.contains(place)).take(taken.take.limit - taken.deliveries.len());
            let record = |place| Some((place, (queue.record(place)?, queue.reason(place).to_owned())));
            places.filter_map(record).collect::<BTreeMap<_, _>>()
        });
        for (place, (state, reason)) in visible.ok_or(QueueError::Gone)? {
            // The record was in an abandoned object, so it can never be handed out again.
            if self.replica.spec().gap_at(place.index()).is_some() {
                self.act(place, Action::Ack);
                continue;
            }
            if rules::is_exhausted(&state, spec) {
                self.set_aside(place);
                continue;
            }
            if window.read_bytes >= TURN_BYTES_MAX {
                break;
            }
            let is_single = rules::is_received_singly(&state, spec);
            if is_single && !taken.deliveries.is_empty() {
                continue;
            }
            let batch = window.batch_from(self.replica, place.index()).await?;
            // Otherwise it has just expired.
            let Some((batch, records)) = batch.filter(|(batch, _)| batch.index == place.index()) else { continue };
            let Some(record) = records.get(place.record() as usize) else { continue };
            if !self.deliver(taken, (place, batch, record), (state, reason)) {
                break;
            }
            if is_single {
                taken.deliveries[0].is_alone = rules::goes_alone(&state, spec);
                taken.take.limit = 1;
                break;
            }
        }
        Ok(())
    }

    async fn take_fresh(&mut self, spec: &QueueSpec, taken: &mut Taken, window: &mut Window) -> Result<(), QueueError> {
        let facts =
            self.queue(|state, queue| (queue.next, state.last(), rules::room(state.queues(), queue, spec.open_shards)));
        let (next, last, room) = facts.ok_or(QueueError::Gone)?;
        let (mut place, end) = (self.next.max(next), last.map(Place::after_batch).unwrap_or_default());
        while place < end && self.fresh < room && taken.deliveries.len() < taken.take.limit {
            let Some((batch, records)) = window.batch_from(self.replica, place.index()).await? else {
                self.skip_last_gap(place, end);
                break;
            };
            if spec.delays(batch.arrived, self.at).is_some() {
                break;
            }
            place = place.max(Place::new(batch.index, 0));
            for record in records.iter().skip(place.record() as usize).take(room - self.fresh) {
                if !self.deliver(taken, (place, batch, record), Default::default()) {
                    return Ok(());
                }
                place = place.plus(1);
                (self.next, self.fresh) = (place, self.fresh + 1);
            }
            place = Place::new(batch.index + 1, 0);
        }
        Ok(())
    }

    /// Moves the queue to the end of the shard if all its fresh records were abandoned. Only a delivery moves a queue, so
    /// the last record is delivered to no receiver, and a later turn acknowledges it.
    fn skip_last_gap(&mut self, place: Place, end: Place) {
        let spec = self.replica.spec();
        let last = Place(end.0 - 1);
        if place <= last && spec.gap_at(last.index()).is_some() {
            self.act(last, Action::Deliver { hidden_ms: 0 });
            self.next = end;
        }
    }

    /// Returns false if the receive has no room for the record.
    fn deliver(
        &mut self,
        taken: &mut Taken,
        (place, batch, (record, attributes)): (Place, EntryFacts, &(Record, Attributes)),
        (state, reason): (OpenRecord, String),
    ) -> bool {
        let (Take { limit, hidden_ms, .. }, bytes) = (taken.take, record.counted_bytes() + attributes.counted_bytes());
        if taken.deliveries.len() >= limit || (taken.bytes > 0 && taken.bytes + bytes > TAKE_BYTES_MAX) {
            return false;
        }
        // A part of the batch would keep all of it in memory until the answer is sent.
        let record = Record { data: Bytes::copy_from_slice(&record.data), ..record.clone() };
        let attributes = attributes.view().to_owned();
        let state = state.delivered(self.at.0, hidden_ms);
        taken.deliveries.push(Delivery { place, batch, record, attributes, state, reason, is_alone: false });
        (taken.bytes, self.bytes) = (taken.bytes + bytes, self.bytes + bytes);
        let is_counted = self.counts_answers && !state.is_dead;
        self.act(place, if is_counted { Action::DeliverCounted { hidden_ms } } else { Action::Deliver { hidden_ms } });
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many records are released after a receive of one record.
    fn released(outcome: Result<(), QueueError>, caller_waits: bool) -> usize {
        let delivery = Delivery {
            place: Place::new(7, 0),
            batch: EntryFacts { index: 7, arrived: UnixMillis(1), record_count: 1 },
            record: Record::new("key", "job"),
            attributes: Attributes::NONE,
            state: OpenRecord::default().delivered(5, 1_000),
            reason: String::new(),
            is_alone: false,
        };
        let (answer, caller) = oneshot::channel();
        let _caller = caller_waits.then_some(caller);
        let take = Take { limit: 1, hidden_ms: 1_000, dead_letters: false };
        match Decided::Take(QueueSpec::default(), take, answer, vec![delivery]).answer(outcome, ShardId(0)) {
            Some(Call::Settle(_, receipts, Verdict::Unhandled { hidden_ms: 0 }, _)) => receipts.len(),
            _ => 0,
        }
    }

    #[test]
    fn records_that_reach_no_receiver_are_released() {
        assert_eq!(released(Ok(()), true), 0);
        assert_eq!(released(Ok(()), false), 1);
        assert_eq!(released(Err(crate::append::AppendError::NotLeader { leader: None }.into()), true), 1);
    }
}
