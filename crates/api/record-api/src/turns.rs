//! The order in which the requests of one call are written.
//!
//! Holds: a request writes to a range of hash keys when all earlier requests with an overlapping range have ended. So the
//! records of one key keep their order while different shards are written concurrently, also when a shard is replaced:
//! the range that counts is then that of the new shard, which may have been merged from several.
//! A request does not wait for one that has moved on to a later shard: its own shard is then closed, and writes nothing.
//! A request may be sent earlier if it names its predecessor in the same shard, because the shard then keeps the order.
//! After the call has ended, nothing begins: the writes of a broken call are cancelled one after the other, and the end
//! of one must not let the next one write.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use thalweg_types::{HashRange, ProducerId, ShardId, StreamId};
use tokio::sync::watch;

/// The turns of one call, which ends when this is dropped.
#[derive(Debug, Default)]
pub(crate) struct Turns {
    requests: AtomicU64,
    call: Arc<CallState>,
}

#[derive(Debug, Default)]
struct CallState {
    taken: Mutex<Vec<TakenTurn>>,
    has_ended: AtomicBool,
}

#[derive(Debug)]
struct TakenTurn {
    request: u64,
    shard: ShardId,
    range: HashRange,
    /// The batch that is on its way, if any. Closes at the end of the turn.
    sent: watch::Receiver<Option<BatchId>>,
}

/// The batch of one request for one shard.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BatchId {
    pub(crate) stream: StreamId,
    pub(crate) shard: ShardId,
    pub(crate) producer: ProducerId,
    pub(crate) sequence: u64,
}

impl BatchId {
    fn can_precede(&self, later: &BatchId) -> bool {
        (self.stream, self.shard, self.producer) == (later.stream, later.shard, later.producer)
            && self.sequence < later.sequence
    }
}

/// A request's turn for one shard. It ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Turn {
    request: u64,
    shard: ShardId,
    range: HashRange,
    call: Arc<CallState>,
    sent: watch::Sender<Option<BatchId>>,
}

impl Turns {
    /// The place of the next request among those of the call.
    pub(crate) fn next_request(&self) -> u64 {
        self.requests.fetch_add(1, Ordering::Relaxed)
    }

    /// Takes a turn of a request for a shard. The turns of earlier requests must have been taken.
    pub(crate) fn take(&self, request: u64, shard: ShardId, range: HashRange) -> Turn {
        Turn::new(&self.call, request, shard, range)
    }
}

impl Drop for Turns {
    fn drop(&mut self) {
        self.call.has_ended.store(true, Ordering::SeqCst);
    }
}

impl Turn {
    fn new(call: &Arc<CallState>, request: u64, shard: ShardId, range: HashRange) -> Turn {
        let sent = watch::Sender::new(None);
        let mut taken = call.taken.lock();
        taken.retain(|turn| turn.sent.has_changed().is_ok());
        taken.push(TakenTurn { request, shard, range, sent: sent.subscribe() });
        Turn { request, shard, range, call: call.clone(), sent }
    }

    /// The same request's turn for a child of the shard.
    pub(crate) fn for_child(&self, child: ShardId, range: HashRange) -> Turn {
        Turn::new(&self.call, self.request, child, range)
    }

    /// Waits until no earlier request can write to the shard any more. Never returns if the call ends meanwhile.
    ///
    /// With `batch`, it returns as soon as the previous request for its range has sent a batch that this one can follow.
    /// The result is then the sequence of that batch, which itself follows all earlier requests.
    pub(crate) async fn begin(&self, batch: Option<BatchId>) -> Option<u64> {
        let can_follow = |sent: &Option<BatchId>| sent.zip(batch).is_some_and(|(sent, batch)| sent.can_precede(&batch));
        let mut previous = None;
        while let Some(mut earlier) = self.predecessor() {
            let sent = earlier.wait_for(can_follow).await.map(|sent| *sent);
            // A request that has ended may have failed.
            previous = sent.ok().flatten().filter(|_| earlier.has_changed().is_ok());
            if previous.is_some() {
                break;
            }
        }
        if self.call.has_ended.load(Ordering::SeqCst) {
            std::future::pending::<()>().await;
        }
        previous.map(|previous| previous.sequence)
    }

    /// Shows later requests which batch they can follow.
    pub(crate) fn set_sent(&self, batch: Option<BatchId>) {
        self.sent.send_replace(batch);
    }

    /// The newest turn of an earlier request whose records may still reach the shard.
    fn predecessor(&self) -> Option<watch::Receiver<Option<BatchId>>> {
        let precedes = |turn: &&TakenTurn| {
            turn.request < self.request
                && turn.shard <= self.shard
                && turn.range.overlaps(&self.range)
                && turn.sent.has_changed().is_ok()
        };
        self.call.taken.lock().iter().filter(precedes).max_by_key(|turn| turn.request).map(|turn| turn.sent.clone())
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn take(turns: &Turns, range: HashRange) -> Turn {
        turns.take(turns.next_request(), ShardId(0), range)
    }

    fn may_write(turn: &Turn) -> bool {
        turn.begin(None).now_or_never().is_some()
    }

    #[test]
    fn turns_with_overlapping_ranges_follow_each_other() {
        let (turns, parts) = (Turns::default(), HashRange::tile(4));
        let whole = HashRange::tile(1)[0];
        let (first, beside, after) = (take(&turns, parts[0]), take(&turns, parts[1]), take(&turns, whole));
        assert!(may_write(&first) && may_write(&beside));
        assert!(!may_write(&after));
        drop((first, beside));
        let last = take(&turns, parts[3]);
        assert!(!may_write(&last));
        drop(after);
        assert!(may_write(&last));
    }

    #[test]
    fn a_request_that_waits_for_one_child_delays_neither_the_other_nor_the_closed_parent() {
        let turns = Turns::default();
        let halves = HashRange::tile(2);
        let first = take(&turns, HashRange::FULL);
        let retry = take(&turns, HashRange::FULL);
        let newest = turns.take(turns.next_request(), ShardId(1), halves[0]);
        let mut waiting = newest.begin(None).boxed();
        assert_eq!((&mut waiting).now_or_never(), None);
        let stalled = first.for_child(ShardId(1), halves[0]);
        drop(first);
        assert!(may_write(&retry) && may_write(&retry.for_child(ShardId(2), halves[1])));
        drop(retry);
        assert_eq!((&mut waiting).now_or_never(), None);
        drop(stalled);
        assert_eq!(waiting.now_or_never(), Some(None));
    }

    fn batch(shard: u32, sequence: u64) -> BatchId {
        BatchId { stream: StreamId(1), shard: ShardId(shard), producer: ProducerId(1), sequence }
    }

    #[test]
    fn a_request_follows_the_previous_one_as_soon_as_that_is_sent_to_the_same_shard() {
        let turns = Turns::default();
        let [first, second, third] = [(); 3].map(|()| take(&turns, HashRange::FULL));
        let follows = || third.begin(Some(batch(0, 9))).now_or_never();
        first.set_sent(Some(batch(0, 3)));
        for unrelated in
            [None, Some(batch(1, 5)), Some(batch(0, 9)), Some(BatchId { producer: ProducerId(2), ..batch(0, 5) })]
        {
            second.set_sent(unrelated);
            assert_eq!(follows(), None, "{unrelated:?}");
        }
        second.set_sent(Some(batch(0, 5)));
        assert_eq!(follows(), Some(Some(5)));
        assert!(!may_write(&third));
        drop(second);
        assert_eq!(follows(), Some(Some(3)));
        drop(first);
        assert_eq!(follows(), Some(None));
        drop(turns);
        assert_eq!(follows(), None);
    }

    /// The merged shard would refuse the earlier request after the later one.
    #[test]
    fn requests_for_shards_that_are_merged_reach_the_new_shard_in_order() {
        let (turns, halves, whole) = (Turns::default(), HashRange::tile(2), HashRange::tile(1)[0]);
        let (first, second) = (take(&turns, halves[0]), take(&turns, halves[1]));
        let second = second.for_child(ShardId(2), whole);
        assert!(may_write(&first.for_child(ShardId(2), whole)) && !may_write(&second));
        drop(first);
        assert!(may_write(&second));
    }

    #[test]
    fn the_parts_of_one_request_do_not_wait_for_each_other() {
        let (turns, halves, whole) = (Turns::default(), HashRange::tile(2), HashRange::tile(1)[0]);
        let request = turns.next_request();
        let parts = halves.iter().map(|half| turns.take(request, ShardId(0), *half)).collect::<Vec<_>>();
        assert!(parts.iter().all(|part| may_write(&part.for_child(ShardId(2), whole))));
    }

    /// The later request would be written without the earlier one, which its client then sends again in vain.
    #[test]
    fn the_end_of_a_call_does_not_let_a_later_request_overtake_an_earlier_one() {
        let (turns, whole) = (Turns::default(), HashRange::tile(1)[0]);
        let (first, second) = (take(&turns, whole), take(&turns, whole));
        drop(turns);
        drop(first);
        assert!(!may_write(&second));
    }
}
