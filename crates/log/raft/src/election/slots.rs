//! Limits how many elections a node runs at the same time.
//!
//! An election costs a synced vote on every voter, and the work of several tasks on each node. If a
//! thousand groups lose their leader and hold their elections all at once, each election takes longer
//! than its candidate waits. It is then repeated, and the elections never end. So a candidate takes a
//! slot first, and keeps it until its election has ended. The number of slots follows the duration of
//! elections, as TCP's congestion window follows packet loss: a quick election adds a slot, a slow one
//! halves them. Slow elections that ran together halve the slots only once.
//!
//! Slow disks and long distances make each election long, however few run at once, and one sync serves all
//! of them. So quick and slow are also judged by the *floor*: what an election took before others delayed it.
//!
//! Holds: candidates that have not lost yet get a slot before those that have. Among candidates that have
//! lost equally often, the first in the queue of its group precedes the others. So when another candidate
//! gets its slot, the group usually has a leader already, unless the first candidate is unable to lead.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// Slots before any election has ended.
const SLOTS_FIRST: usize = 16;
/// There are at least two, so that one election that waits for a lost message does not hold up all
/// others.
const SLOTS_MIN: usize = 2;
const SLOTS_MAX: usize = 256;
/// An election that takes no longer than this adds a slot. Below [`SLOTS_FIRST`] any that is not slow does.
const QUICK: Duration = Duration::from_millis(100);
/// An election that takes longer than this halves the slots.
const SLOW: Duration = Duration::from_millis(500);
/// A floor counts up to here, so that elections stay far from their timeout.
const FLOOR_MAX: Duration = Duration::from_secs(1);

/// In which order candidates get slots.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rank {
    /// Whether no writer waits for its group.
    pub(crate) is_background: bool,
    /// Elections that it has lost in a row.
    pub(crate) lost: u32,
    /// Its place in the queue of candidates of its group.
    pub(crate) place: usize,
}

/// The slots of one node.
#[derive(Debug, Default)]
pub(crate) struct ElectionSlots(Mutex<SlotState>);

#[derive(Debug, Default)]
struct SlotState {
    window: SlotCount,
    taken: usize,
    waiting: BTreeMap<(Rank, u64), oneshot::Sender<()>>,
    next_request: u64,
}

/// The number of slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct SlotCount {
    slots: usize,
    halved_at: Option<Instant>,
    /// What the first election of a wave took that was not slow, or the latest one with the fewest slots.
    floor: Option<Duration>,
}

impl Default for SlotCount {
    fn default() -> Self {
        SlotCount { slots: SLOTS_FIRST, halved_at: None, floor: None }
    }
}

impl SlotCount {
    /// An election that began at `began` has found a leader at `now`, or has timed out.
    fn note(&mut self, began: Instant, now: Instant) {
        let (took, floor) = (now - began, self.floor.unwrap_or_default());
        if (self.floor.is_none() && took <= SLOW) || self.slots == SLOTS_MIN {
            self.floor = Some(took.min(FLOOR_MAX));
        }
        if took <= QUICK.max(floor * 3 / 2) || (took <= SLOW && self.slots < SLOTS_FIRST) {
            self.slots = (self.slots + 1).min(SLOTS_MAX);
        } else {
            self.halve_if_slow(began, now, floor);
        }
    }

    /// An election was lost. A quick refusal does not show how busy the nodes are, so it adds no slot. But if
    /// votes come too late, fewer elections must run at once.
    fn note_lost(&mut self, began: Instant, now: Instant) {
        self.halve_if_slow(began, now, self.floor.unwrap_or_default());
    }

    fn halve_if_slow(&mut self, began: Instant, now: Instant, floor: Duration) {
        if now - began > SLOW.max(2 * floor) && self.halved_at.is_none_or(|halved_at| began >= halved_at) {
            self.slots = (self.slots / 2).max(SLOTS_MIN);
            self.halved_at = Some(now);
        }
    }
}

impl SlotState {
    /// Gives free slots to those that wait.
    fn grant_free_slots(&mut self) {
        while self.taken < self.window.slots {
            let Some((_, candidate)) = self.waiting.pop_first() else { return };
            self.taken += usize::from(candidate.send(()).is_ok());
        }
    }
}

/// A candidate that waits for a slot.
struct SlotRequest {
    slots: Arc<ElectionSlots>,
    key: (Rank, u64),
    granted: oneshot::Receiver<()>,
    is_taken: bool,
}

impl Drop for SlotRequest {
    fn drop(&mut self) {
        if !self.is_taken {
            let mut state = self.slots.0.lock();
            if state.waiting.remove(&self.key).is_none() {
                state.taken -= 1;
                state.grant_free_slots();
            }
        }
    }
}

/// The right to hold one election; given back when dropped.
pub(crate) struct ElectionSlot {
    slots: Arc<ElectionSlots>,
    began: Instant,
    is_lost: bool,
}

impl ElectionSlot {
    /// Gives the slot back after a lost election.
    pub(crate) fn release_lost(mut self) {
        self.is_lost = true;
    }
}

impl Drop for ElectionSlot {
    fn drop(&mut self) {
        let mut state = self.slots.0.lock();
        state.taken -= 1;
        match self.is_lost {
            true => state.window.note_lost(self.began, Instant::now()),
            false => state.window.note(self.began, Instant::now()),
        }
        tracing::debug!(took = ?self.began.elapsed(), slots = state.window.slots, "an election has ended");
        state.grant_free_slots();
        if state.taken == 0 {
            state.window.floor = None;
        }
    }
}

impl ElectionSlots {
    /// Waits for a slot.
    pub(crate) async fn take(self: &Arc<Self>, rank: Rank) -> ElectionSlot {
        let mut request = self.request(rank);
        // The sender is dropped only when it has sent.
        let _ = (&mut request.granted).await;
        request.is_taken = true;
        ElectionSlot { slots: self.clone(), began: Instant::now(), is_lost: false }
    }

    /// Halves the slots, because this node is busy. Without this, the first elections of a busy node would all
    /// be late.
    pub(crate) fn note_busy(&self) {
        let window = &mut self.0.lock().window;
        window.slots = (window.slots / 2).max(SLOTS_MIN);
    }

    fn request(self: &Arc<Self>, rank: Rank) -> SlotRequest {
        let (sender, granted) = oneshot::channel();
        let mut state = self.0.lock();
        state.next_request += 1;
        let key = (rank, state.next_request);
        state.waiting.insert(key, sender);
        state.grant_free_slots();
        SlotRequest { slots: self.clone(), key, granted, is_taken: false }
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt, poll};
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_number_of_slots_follows_the_time_that_elections_take(took in proptest::collection::vec(0u64..5_000, 0..200)) {
            let (mut window, mut now) = (SlotCount::default(), Instant::now());
            for took in took {
                let (before, began) = (window.slots, now);
                now += Duration::from_millis(took);
                window.note(began, now);
                prop_assert!((SLOTS_MIN..=SLOTS_MAX).contains(&window.slots));
                let took = now - began;
                prop_assert!(took > QUICK || window.slots >= before);
                prop_assert!(took <= 2 * FLOOR_MAX || window.slots == SLOTS_MIN || window.slots < before);
            }
        }
    }

    /// Holds 2,000 elections, each of which takes as long as `duration` says for the number of those that run.
    /// Returns the time of all, and that of the longest.
    async fn elect(duration: fn(u32) -> Duration) -> (Duration, Duration) {
        let (slots, began) = (Arc::new(ElectionSlots::default()), Instant::now());
        let election = |_| {
            let slots = slots.clone();
            tokio::spawn(async move {
                let _slot = slots.take(Rank::default()).await;
                let took = duration(slots.0.lock().taken as u32);
                tokio::time::sleep(took).await;
                took
            })
        };
        let took = futures::future::try_join_all((0..2_000).map(election)).await.unwrap();
        (began.elapsed(), took.into_iter().max().unwrap())
    }

    #[tokio::test(start_paused = true)]
    async fn slow_syncs_do_not_make_elections_wait_for_each_other() {
        let (all, _) = elect(|_| Duration::from_millis(600)).await;
        assert!(all < Duration::from_secs(15), "{all:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn elections_that_delay_each_other_stay_short() {
        let (_, longest) = elect(|running| running * Duration::from_millis(20)).await;
        assert!(longest < 2 * SLOW, "{longest:?}");
    }

    #[test]
    fn slow_elections_that_were_under_way_together_halve_the_slots_once() {
        let (mut window, began) = (SlotCount::default(), Instant::now());
        (0..10).for_each(|_| window.note(began, began + 2 * SLOW));
        assert_eq!(window.slots, SLOTS_FIRST / 2);
    }

    #[tokio::test]
    async fn the_second_candidate_gets_a_slot_after_the_first_and_a_loser_after_both() {
        let slots = Arc::new(ElectionSlots::default());
        let mut taken: Vec<ElectionSlot> = Vec::new();
        for _ in 0..SLOTS_FIRST {
            taken.push(slots.take(Rank::default()).await);
        }
        let mut lost = Box::pin(slots.take(Rank { lost: 1, ..Rank::default() }));
        let mut second = Box::pin(slots.take(Rank { place: 1, ..Rank::default() }));
        let mut first = Box::pin(slots.take(Rank::default()));
        assert!(poll!(&mut lost).is_pending() && poll!(&mut second).is_pending() && poll!(&mut first).is_pending());
        taken.pop().unwrap().release_lost();
        assert!(poll!(&mut lost).is_pending() && poll!(&mut second).is_pending());
        drop(first.now_or_never().expect("the first has a slot"));
        // The quick election added a slot.
        drop((second.now_or_never().expect("then its stand-in"), lost.now_or_never().expect("then the loser")));
    }

    #[tokio::test(start_paused = true)]
    async fn an_election_that_is_lost_because_votes_come_late_halves_the_slots() {
        let slots = Arc::new(ElectionSlots::default());
        let [late, refused] = [slots.take(Rank::default()).await, slots.take(Rank::default()).await];
        refused.release_lost();
        assert_eq!(slots.0.lock().window.slots, SLOTS_FIRST);
        tokio::time::advance(2 * SLOW).await;
        late.release_lost();
        assert_eq!(slots.0.lock().window.slots, SLOTS_FIRST / 2);
    }

    #[tokio::test]
    async fn a_candidate_that_gives_up_leaves_no_slot_taken() {
        let slots = Arc::new(ElectionSlots::default());
        drop(poll!(Box::pin(slots.take(Rank::default()))));
        let granted = slots.request(Rank::default());
        drop(granted);
        let state = slots.0.lock();
        assert_eq!((state.taken, state.waiting.len()), (0, 0));
    }
}
