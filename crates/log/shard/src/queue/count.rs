//! Counts the records of a queue in a shard.
//!
//! The replicated state counts each record that is appended or handed out. The records that were there before the queue
//! are counted once, by reading the log, and that result is replicated too.

use std::sync::Arc;

use thalweg_catalog::ConsumerGroup;
use thalweg_types::UnixMillis;

use super::change::{Counted, QueueChange};
use super::state::QueueState;
use super::turns::{QueueError, Take};
use super::{Place, QueueSpec, rules};
use crate::cursor::{Cursor, DonePosition};
use crate::read::{ReadError, data_from, first_from, last_before};
use crate::replica::Replica;
use crate::state::ReplicatedState;

/// How much of the log one call reads for the count, and in which steps.
const SCAN_BYTES_MAX: usize = 64 * 1024 * 1024;
const SCAN_PAGE_BYTES: usize = 1024 * 1024;
/// Most turns in which one count sets records aside. Each has as many as a receive.
const SET_ASIDE_TURNS_MAX: usize = 32;
/// More visible records than this make no difference to the nodes that hand them out.
const SUPPLY_MAX: usize = 2_000;

/// How many records of a queue are in each state, in one shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QueueTally {
    /// Records that a receive could get now, as far as they are counted.
    pub visible: u64,
    /// Records that are hidden.
    pub in_flight: u64,
    /// Dead letters that a receive could get now.
    pub visible_dead_letters: u64,
    /// Dead letters that are hidden.
    pub in_flight_dead_letters: u64,
    /// Whether the queue has fresh records, and may not hand them out.
    pub is_full: bool,
}

/// All that a caller learns of a queue in a shard.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Count {
    pub(crate) tally: QueueTally,
    pub(crate) has_more: bool,
    /// Fresh records that wait for the delay. The tally does not have them.
    pub(crate) delayed: u64,
    pub(crate) oldest_visible: Option<UnixMillis>,
}

/// What a receive would find.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Supply {
    /// About how many records are visible; 0 only if there are none.
    pub(crate) visible: usize,
    pub(crate) is_full: bool,
    /// When a hidden record is visible.
    pub(crate) next_visible_at: Option<UnixMillis>,
}

/// A count of fresh records that has begun.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scan {
    /// See [`QueueState::uncounted`].
    since: u64,
    /// The records between these are left to count.
    next: Place,
    end: Place,
    /// Those before `next`, less what the queue had counted when the scan began.
    missing: i64,
}

impl Replica {
    /// The counts of a queue, as this replica has applied them; `None` if no call has opened it in this shard.
    ///
    /// It does not read the log, so a delayed record becomes visible here only when the queue's health is next measured.
    pub fn queue_tally(&self, group: &ConsumerGroup, open_shards: u32) -> Option<QueueTally> {
        let now = self.node().clock.now();
        let due = match group.queue()?.delay_ms {
            0 => u64::MAX,
            _ => self.queue_keeper().due.lock().get(&group.generation).copied().unwrap_or(0),
        };
        self.state().with(|state| {
            let queue = state.queues().get(group.generation)?;
            let tally = tally(state, queue, open_shards, now);
            let delayed = (queue.fresh.max(0) as u64).saturating_sub(due);
            Some(QueueTally { visible: tally.visible - delayed, ..tally })
        })
    }

    /// Counts the undelivered records whose delay has passed, for [`Replica::queue_tally`]. A large backlog is estimated.
    pub(crate) async fn refresh_due(&self, group: &ConsumerGroup) {
        let Some(delay_ms @ 1..) = group.queue().map(|queue| queue.delay_ms) else { return };
        let queue = self.state().with(|state| {
            let queue = state.queues().get(group.generation)?;
            Some((queue.next, queue.fresh.max(0) as u64, state.last()))
        });
        let Some((next, undelivered, newest)) = queue else { return };
        let counting = async {
            Ok(match last_before(self, self.node().clock.now().minus_ms(delay_ms)).await? {
                None => 0,
                last if last == newest => undelivered,
                Some(last) => self.records_between(next, last).await,
            })
        };
        // If the log cannot be read, too many workers are better than none.
        let due = self.glance(self.is_cold_from(next.index()), counting).await.unwrap_or(undelivered);
        let mut all = self.queue_keeper().due.lock();
        self.state().with(|state| all.retain(|generation, _| state.queues().get(*generation).is_some()));
        all.insert(group.generation, due);
    }

    /// The counts of an open queue, with all that was acknowledged before.
    pub(crate) async fn count_queue(self: &Arc<Self>, spec: &QueueSpec) -> Result<Count, QueueError> {
        self.set_exhausted_aside(spec).await?;
        let scan = self.scan(spec.generation).await?;
        self.read_barrier().await?;
        let now = self.node().clock.now();
        let counted = self.state().with(|state| {
            let queue = state.queues().get(spec.generation)?;
            let mut tally = tally(state, queue, spec.open_shards, now);
            if let Some(scan) = scan.filter(|scan| queue.uncounted == Some(scan.since)) {
                tally.visible +=
                    (queue.fresh + scan.missing).max(queue.fresh).max(0) as u64 - queue.fresh.max(0) as u64;
            }
            let fresh = queue.has_fresh(state.last()).then_some(queue.next);
            let again = queue.open_records(false);
            let fresh_records = tally.visible + tally.in_flight - again.len() as u64;
            let count = Count { tally, has_more: queue.uncounted.is_some(), delayed: 0, oldest_visible: None };
            Some((count, fresh.map(|first| (first, fresh_records)), again.visible(now).min().or(fresh)))
        });
        let (mut count, fresh, oldest) = counted.ok_or(QueueError::Gone)?;
        if let Some((first, records)) = fresh.filter(|_| spec.delay_ms > 0) {
            let (due, has_more) = self.count_due(spec, first, now).await?;
            count.delayed = records.saturating_sub(due);
            count.tally.visible -= count.delayed;
            count.has_more |= has_more;
        }
        if let Some(place) = oldest.filter(|_| count.tally.visible > 0 || count.delayed == 0) {
            count.oldest_visible = self.arrival_from(place).await?;
        }
        Ok(count)
    }

    /// The records from `first` on whose delay has passed, and whether there are more than one call reads.
    async fn count_due(&self, spec: &QueueSpec, first: Place, now: UnixMillis) -> Result<(u64, bool), ReadError> {
        let mut due = 0;
        let mut index = first.index();
        for _ in 0..SCAN_BYTES_MAX / SCAN_PAGE_BYTES {
            let page = data_from(self, index, SCAN_PAGE_BYTES).await?;
            for batch in page.entries.iter().map(|entry| entry.facts) {
                if spec.delays(batch.arrived, now).is_some() {
                    return Ok((due, false));
                }
                due += Place::after_batch(batch).0.saturating_sub(first.max(Place::new(batch.index, 0)).0);
            }
            index = page.next_index;
            if self.state().with(|state| state.last().is_none_or(|last| last.index < index)) {
                return Ok((due, false));
            }
        }
        Ok((due, true))
    }

    /// A record whose last receive has passed is a dead letter, also if no worker is left whose receive would find that.
    async fn set_exhausted_aside(self: &Arc<Self>, spec: &QueueSpec) -> Result<(), QueueError> {
        for _ in 0..SET_ASIDE_TURNS_MAX {
            let now = self.node().clock.now();
            let first =
                self.state().with(|state| rules::exhausted(state.queues().get(spec.generation)?, spec, now).next());
            if first.is_none() {
                break;
            }
            self.take(spec.clone(), Take { limit: 0, hidden_ms: 0, dead_letters: false }).await?;
        }
        Ok(())
    }

    /// When the first record from `place` on arrived.
    pub(crate) async fn arrival_from(&self, place: Place) -> Result<Option<UnixMillis>, ReadError> {
        let batch = match first_from(self, place.index()).await? {
            Some(batch) if Place::after_batch(batch) <= place => first_from(self, batch.index + 1).await?,
            batch => batch,
        };
        Ok(batch.map(|batch| batch.arrived))
    }

    /// Goes on counting the fresh records that the queue has not counted. Returns the scan if it has not ended.
    async fn scan(&self, generation: u64) -> Result<Option<Scan>, QueueError> {
        let mut scans = self.queue_keeper().scans.lock().await;
        let begun = self.state().with(|state| {
            scans.retain(|generation, scan| {
                let uncounted = state.queues().get(*generation).and_then(|queue| queue.uncounted);
                uncounted == Some(scan.since) && !has_expired(state, scan.next)
            });
            let (queue, end) = (state.queues().get(generation)?, Place::after_batch(state.last()?));
            Some(Scan { since: queue.uncounted?, next: queue.next, end, missing: -queue.fresh })
        });
        let Some(begun) = begun else { return Ok(None) };
        let scan = scans.entry(generation).or_insert(begun);
        for _ in 0..SCAN_BYTES_MAX / SCAN_PAGE_BYTES {
            let page = data_from(self, scan.next.index(), SCAN_PAGE_BYTES).await?;
            if self.state().with(|state| has_expired(state, scan.next)) {
                return Ok(None);
            }
            for batch in page.entries.iter().map(|entry| entry.facts) {
                let (first, end) = (scan.next.max(Place::new(batch.index, 0)), scan.end.min(Place::after_batch(batch)));
                scan.missing += end.0.saturating_sub(first.0) as i64;
            }
            scan.next = scan.next.max(Place::new(page.next_index, 0));
            if scan.next >= scan.end {
                let counted = Counted { generation, since: scan.since, missing: scan.missing.max(0) as u64 };
                self.change_queues(QueueChange::Counted(counted), self.node().clock.now()).await?;
                scans.remove(&generation);
                return Ok(None);
            }
        }
        Ok(Some(*scan))
    }

    /// Until when the first fresh record is delayed. If it cannot be read, a receive reports that.
    async fn delayed_until(&self, spec: &QueueSpec, now: UnixMillis) -> Option<UnixMillis> {
        let next = self.state().with(|state| {
            state.queues().get(spec.generation).filter(|queue| queue.has_fresh(state.last())).map(|queue| queue.next)
        })?;
        spec.delays(self.arrival_from(next).await.ok()??, now)
    }

    /// What a receive would find now.
    pub(crate) async fn queue_supply(&self, spec: &QueueSpec, dead_letters: bool) -> Supply {
        let now = self.node().clock.now();
        let delayed_until = if spec.delay_ms == 0 || dead_letters { None } else { self.delayed_until(spec, now).await };
        self.state().with(|state| {
            let Some(queue) = state.queues().get(spec.generation) else {
                return Supply { visible: usize::from(!dead_letters && has_begun(state, spec)), ..Supply::default() };
            };
            let open = queue.open_records(dead_letters);
            let (again, next_visible_at) = (open.visible(now).take(SUPPLY_MAX).count(), open.next_visible_at(now));
            if dead_letters || delayed_until.is_some() || !queue.has_fresh(state.last()) {
                let next_visible_at = next_visible_at.into_iter().chain(delayed_until).min();
                return Supply { visible: again, is_full: false, next_visible_at };
            }
            let room = rules::room(state.queues(), queue, spec.open_shards);
            let fresh = if queue.uncounted.is_some() { SUPPLY_MAX } else { queue.fresh.max(1) as usize };
            Supply { visible: (again + fresh.min(room)).min(SUPPLY_MAX), is_full: room == 0, next_visible_at }
        })
    }

    /// A queue as a consumer group whose records are done up to the first one that is not, and whether it has lost some.
    pub(crate) fn queue_as_cursor(&self, generation: u64) -> Option<(Cursor, bool)> {
        self.state().with(|state| {
            let queue = state.queues().get(generation)?;
            let before = Place(queue.first_undone().0.saturating_sub(1));
            let done = Some(DonePosition { index: before.index(), record: before.record(), arrived_secs: 0 });
            Some((Cursor { generation, done, released: true, ..Cursor::default() }, queue.has_lost))
        })
    }
}

fn tally(state: &ReplicatedState, queue: &QueueState, open_shards: u32, now: UnixMillis) -> QueueTally {
    let [(again, in_flight), (visible_dead_letters, in_flight_dead_letters)] = [false, true].map(|dead_letters| {
        let open = queue.open_records(dead_letters);
        let visible = open.visible(now).count();
        (visible as u64, (open.len() - visible) as u64)
    });
    let is_full = queue.has_fresh(state.last()) && rules::room(state.queues(), queue, open_shards) == 0;
    let visible = again + queue.fresh.max(0) as u64;
    QueueTally { visible, in_flight, visible_dead_letters, in_flight_dead_letters, is_full }
}

/// Whether records from `place` on were trimmed.
fn has_expired(state: &ReplicatedState, place: Place) -> bool {
    state.trim().is_some_and(|trim| place < Place::after_batch(trim))
}

/// Whether the shard has records for a queue that is not open yet.
fn has_begun(state: &ReplicatedState, spec: &QueueSpec) -> bool {
    let last = state.last().filter(|_| !state.is_empty());
    last.is_some_and(|last| match spec.start.after {
        Some(after) => Place::after_record(after) < Place::after_batch(last),
        None => spec.start.since <= Some(last.arrived),
    })
}
