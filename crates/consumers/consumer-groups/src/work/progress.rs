//! What a member has of one shard: the records that were delivered and are not acknowledged. Pure: time is an argument.
//!
//! Holds: `done` moves only to a record that was delivered and acknowledged, and never back. If the client gets the
//! records that are packed in one, `done` moves to it when the last of them is acknowledged. After a stop nothing is
//! delivered.

use std::collections::VecDeque;
use std::time::Duration;

use thalweg_types::SequenceNumber;
use tokio::time::Instant;

/// Why a lease ends before its shard does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Stop {
    /// Another member gets the shard. The records may still be acknowledged until then.
    Revoked { until: Instant },
    /// The client gave the shard back.
    Released,
    /// The client closed the call.
    Left,
    /// The call ended, and the member may come back.
    Disconnected,
    /// The group was moved to another position or deleted.
    Void,
}

/// What a lease has to tell the shard's leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Due {
    pub(super) done: Option<SequenceNumber>,
    /// How many records the client has acknowledged with this lease.
    pub(super) acknowledged: u64,
    pub(super) finish: bool,
    pub(super) release: bool,
    /// The lease ends although neither is the case.
    pub(super) is_over: bool,
}

impl Due {
    /// Whether the lease ends with this.
    pub(super) fn is_ending(&self) -> bool {
        self.finish || self.release || self.is_over
    }
}

/// A sequence number, and the number in the record that was packed.
pub(super) type Place = (SequenceNumber, u32);

/// A record or a record batch as the client gets it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Delivery {
    pub(super) place: Place,
    pub(super) form: Form,
    pub(super) bytes: u32,
    pub(super) arrived_ms: u64,
}

/// What a delivery stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// A record, or the last of those that are packed in one.
    Record,
    /// A packed record after which others with its sequence number follow.
    Part,
    /// An unopened batch, at the place of its last record. Its room is free when that one is done, because the records
    /// share the client's memory.
    Batch,
    /// A record of which the client gets nothing: the filter drops it, or all that is packed in it belongs to other shards.
    Unsent,
}

impl Delivery {
    fn is_unsent(&self) -> bool {
        self.form == Form::Unsent
    }

    /// Whether this is a batch with that record.
    fn contains(&self, number: SequenceNumber) -> bool {
        let (last, _) = self.place;
        let later = last.record().checked_sub(number.record());
        self.form == Form::Batch && later.is_some_and(|later| number.later_in_batch(later) == last)
    }
}

struct Delivered {
    delivery: Delivery,
    at: Instant,
}

/// A record was acknowledged that was not delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct NotDelivered;

#[derive(Default)]
pub(super) struct Progress {
    /// Whether the claim of the shard has succeeded.
    pub(super) has_begun: bool,
    /// The first of them was sent.
    unacked: VecDeque<Delivered>,
    unacked_bytes: usize,
    /// Those of them that take room which all shards of the call share.
    borrowed_bytes: usize,
    pub(super) newest: Option<Place>,
    done: Option<SequenceNumber>,
    acknowledged: u64,
    /// That count when it was last seen to have risen, and the time.
    last_progress: Option<(u64, Instant)>,
    /// Whether all records of a closed shard were delivered.
    ended: bool,
    /// How far the last page that was read is behind the newest record.
    pub(super) page_lag_ms: u64,
    stop: Option<Stop>,
    /// Whether the lease has ended.
    is_over: bool,
}

impl Progress {
    /// A lease that begins after `done`.
    pub(super) fn after(done: Option<SequenceNumber>) -> Progress {
        Progress { has_begun: true, done, newest: done.map(|done| (done, u32::MAX)), ..Progress::default() }
    }

    /// Notes records that are about to be sent, and that so many bytes were borrowed for them. Returns false if they must
    /// not be sent.
    pub(super) fn deliver(
        &mut self,
        records: impl Iterator<Item = Delivery>,
        borrowed_bytes: usize,
        at: Instant,
    ) -> bool {
        if self.stop.is_some() {
            return false;
        }
        self.borrowed_bytes += borrowed_bytes;
        for delivery in records {
            // Of a run of records that are not sent, only the last one is kept: they take no room, which would bound them.
            self.unacked.pop_back_if(|last| delivery.is_unsent() && last.delivery.is_unsent());
            self.unacked_bytes += delivery.bytes as usize;
            self.unacked.push_back(Delivered { delivery, at });
        }
        self.newest = self.unacked.back().map(|delivered| delivered.delivery.place).or(self.newest);
        self.pass(Delivery::is_unsent);
        true
    }

    /// Notes that `up_to` and all records before it are done. Returns the borrowed bytes that are free now.
    pub(super) fn acknowledge(&mut self, up_to: Place) -> Result<usize, NotDelivered> {
        // The client has not read yet that the lease has ended.
        if self.is_over {
            return Ok(0);
        }
        if self.newest.is_none_or(|newest| up_to > newest) {
            return Err(NotDelivered);
        }
        let free = self.pass(|delivery| delivery.place <= up_to || delivery.is_unsent());
        if self.unacked.front().is_some_and(|next| next.delivery.contains(up_to.0)) {
            self.acknowledged += self.undone_in_batch(up_to.0);
            self.done = self.done.max(Some(up_to.0));
        }
        Ok(free)
    }

    /// How many records of an unopened batch are not done, up to this one.
    fn undone_in_batch(&self, last: SequenceNumber) -> u64 {
        let done = self.done.filter(|done| done.raft_index() == last.raft_index()).map_or(0, |done| done.record() + 1);
        (last.record() + 1).saturating_sub(done).into()
    }

    /// Takes the oldest records for done while `is_done` holds. Returns the borrowed bytes that are free now.
    fn pass(&mut self, is_done: impl Fn(&Delivery) -> bool) -> usize {
        let mut bytes = 0;
        while let Some(Delivered { delivery, .. }) = self.unacked.pop_front_if(|next| is_done(&next.delivery)) {
            self.acknowledged += match delivery.form {
                Form::Record | Form::Part => 1,
                Form::Batch => self.undone_in_batch(delivery.place.0),
                Form::Unsent => 0,
            };
            if delivery.form != Form::Part {
                self.done = Some(delivery.place.0);
            }
            bytes += delivery.bytes as usize;
        }
        self.unacked_bytes -= bytes;
        let free = if self.unacked.is_empty() { self.borrowed_bytes } else { self.borrowed_bytes.min(bytes) };
        self.borrowed_bytes -= free;
        free
    }

    /// Bytes that were delivered and not acknowledged, without those for which room was borrowed.
    pub(super) fn own_bytes(&self) -> usize {
        self.unacked_bytes.saturating_sub(self.borrowed_bytes)
    }

    /// Notes that the shard is closed and has no further records. After a stop, some of them were not delivered.
    pub(super) fn end_of_shard(&mut self) {
        self.ended = self.stop.is_none();
    }

    /// Stops the delivery. A later stop replaces one that only revokes.
    pub(super) fn stop(&mut self, stop: Stop) {
        if matches!(self.stop, None | Some(Stop::Revoked { .. })) {
            self.stop = Some(stop);
        }
    }

    pub(super) fn stopped(&self) -> Option<&Stop> {
        self.stop.as_ref()
    }

    /// What there is to tell at `now`.
    pub(super) fn due(&self, now: Instant) -> Due {
        let is_empty = self.unacked.is_empty();
        let finish = self.ended && is_empty && !matches!(self.stop, Some(Stop::Void));
        let (release, is_over) = match &self.stop {
            None => (false, false),
            Some(Stop::Revoked { until }) => (is_empty || now >= *until, false),
            Some(Stop::Released | Stop::Left) => (true, false),
            Some(Stop::Disconnected | Stop::Void) => (false, true),
        };
        Due {
            done: self.done,
            acknowledged: self.acknowledged,
            finish,
            release: release && !finish,
            is_over: is_over && !finish,
        }
    }

    /// When the next thing is due without any event.
    pub(super) fn deadline(&self) -> Option<Instant> {
        match self.stop {
            Some(Stop::Revoked { until }) => Some(until),
            _ => None,
        }
    }

    /// How long the oldest delivered record has been waiting.
    pub(super) fn oldest_unacked(&self, now: Instant) -> Duration {
        self.unacked.front().map_or(Duration::ZERO, |delivered| now.duration_since(delivered.at))
    }

    /// How long the oldest delivered record has been the next one to acknowledge. Records are delivered in advance, so their
    /// age would make a slow worker look stuck. It is as exact as the calls are frequent.
    pub(super) fn stalled(&mut self, now: Instant) -> Duration {
        if self.acknowledged > self.last_progress.map_or(0, |(count, _)| count) {
            self.last_progress = Some((self.acknowledged, now));
        }
        let Some(next) = self.unacked.front() else { return Duration::ZERO };
        now.duration_since(self.last_progress.map_or(next.at, |(_, at)| at.max(next.at)))
    }

    /// Notes that the client has paused the shard, so that the time until `now` does not count as a stall.
    pub(super) fn note_pause(&mut self, now: Instant) {
        self.last_progress = Some((self.acknowledged, now));
    }

    /// The age of the oldest unacknowledged record.
    pub(super) fn unacked_age_ms(&self, now_ms: u64) -> Option<u64> {
        self.unacked.front().map(|oldest| now_ms.saturating_sub(oldest.delivery.arrived_ms))
    }

    /// How far the client is behind. A fast client has no unacknowledged record between two pages of a backlog.
    pub(super) fn lag_ms(&self, now_ms: u64) -> u64 {
        self.unacked_age_ms(now_ms).unwrap_or(self.page_lag_ms)
    }

    pub(super) fn unacked_bytes(&self) -> u64 {
        self.unacked_bytes as u64
    }

    /// Ends the lease: forgets what was not acknowledged, and returns the bytes that were borrowed for it.
    pub(super) fn end(&mut self) -> usize {
        self.is_over = true;
        self.unacked.clear();
        self.unacked_bytes = 0;
        std::mem::take(&mut self.borrowed_bytes)
    }
}

#[cfg(test)]
mod tests {
    use thalweg_types::{ShardId, UnixMillis};

    use super::*;

    fn number(index: u64) -> SequenceNumber {
        SequenceNumber::new(UnixMillis(1_000), ShardId(0), index, 0, UnixMillis(1_000))
    }

    fn alone(index: u64) -> Delivery {
        Delivery { place: place(index), form: Form::Record, bytes: 10, arrived_ms: 0 }
    }

    fn place(index: u64) -> Place {
        (number(index), 0)
    }

    fn delivered(indexes: &[u64], at: Instant) -> Progress {
        let mut progress = Progress::default();
        assert!(progress.deliver(indexes.iter().copied().map(alone), 10 * indexes.len(), at));
        progress
    }

    #[tokio::test(start_paused = true)]
    async fn a_worker_that_slowly_acknowledges_prefetched_records_is_not_stuck() {
        let start = Instant::now();
        let minute = Duration::from_secs(60);
        let mut progress = delivered(&[3, 4, 7], start);
        assert_eq!(progress.stalled(start + minute), minute);
        progress.acknowledge(place(3)).unwrap();
        assert_eq!(progress.stalled(start + 2 * minute), Duration::ZERO);
        assert_eq!(progress.oldest_unacked(start + 2 * minute), 2 * minute);
        progress.acknowledge(place(3)).unwrap();
        assert_eq!(progress.stalled(start + 3 * minute), minute, "a repeated acknowledgement is no progress");
    }

    #[tokio::test(start_paused = true)]
    async fn an_acknowledgement_covers_all_records_before_it_and_none_that_was_not_delivered() {
        let now = Instant::now();
        let mut progress = delivered(&[3, 4, 7], now);
        assert_eq!(progress.acknowledge(place(4)), Ok(20));
        assert_eq!(progress.due(now).done, Some(number(4)));
        assert_eq!(progress.acknowledge(place(3)), Ok(0), "an old one changes nothing");
        assert_eq!(progress.acknowledge(place(8)), Err(NotDelivered));
        assert_eq!(progress.acknowledge(place(7)), Ok(10));
        assert_eq!(progress.due(now).done, Some(number(7)));
        assert_eq!(Progress::default().acknowledge(place(1)), Err(NotDelivered));
        progress.end();
        assert_eq!(progress.acknowledge(place(8)), Ok(0), "the client may not know yet that the lease has ended");
    }

    #[tokio::test(start_paused = true)]
    async fn filtered_records_behind_an_open_one_take_no_memory_and_are_done_with_it() {
        let now = Instant::now();
        let mut progress = delivered(&[3], now);
        progress.deliver((4..1_000).map(|index| Delivery { form: Form::Unsent, bytes: 0, ..alone(index) }), 0, now);
        assert_eq!((progress.unacked.len(), progress.due(now).done), (2, None));
        progress.acknowledge(place(3)).unwrap();
        assert_eq!(progress.due(now).done, Some(number(999)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_shard_is_finished_when_its_last_record_is_acknowledged() {
        let now = Instant::now();
        let mut progress = delivered(&[3], now);
        progress.end_of_shard();
        assert!(!progress.due(now).finish);
        progress.acknowledge(place(3)).unwrap();
        assert!(progress.due(now).finish);
    }

    #[tokio::test(start_paused = true)]
    async fn a_revoked_shard_is_released_when_its_records_are_done_or_the_time_is_over() {
        let now = Instant::now();
        let until = now + Duration::from_secs(30);
        let mut progress = delivered(&[3], now);
        progress.stop(Stop::Revoked { until });
        assert!(!progress.deliver(std::iter::once(alone(4)), 0, now), "nothing more is delivered");
        progress.end_of_shard();
        assert!(!progress.due(now).release && progress.due(until).release);
        progress.acknowledge(place(3)).unwrap();
        let due = progress.due(now);
        assert!(due.release && !due.finish, "the next member gets the records that were not delivered");
    }

    #[tokio::test(start_paused = true)]
    async fn a_record_is_done_when_all_that_is_packed_in_it_is_acknowledged() {
        let now = Instant::now();
        let packed = |place, form| Delivery { place: (number(4), place), form, ..alone(4) };
        let mut progress = delivered(&[3], now);
        assert!(progress.deliver([packed(0, Form::Part), packed(2, Form::Part)].into_iter(), 20, now));
        assert_eq!(progress.acknowledge((number(4), 2)), Ok(30));
        assert_eq!(progress.due(now).done, Some(number(3)), "the last one was not delivered yet");
        assert_eq!(progress.acknowledge((number(4), 2)), Ok(0), "a repetition is no mistake");
        assert!(progress.deliver([packed(3, Form::Part), packed(4, Form::Record), alone(5)].into_iter(), 30, now));
        assert_eq!(progress.acknowledge((number(4), 0)), Ok(0), "the number of the record does not cover all in it");
        assert_eq!(progress.acknowledge((number(4), 3)), Ok(10));
        assert_eq!(progress.due(now).done, Some(number(3)));
        assert_eq!(progress.acknowledge((number(4), 4)), Ok(10));
        assert_eq!(progress.due(now).done, Some(number(4)));
        assert_eq!(progress.acknowledge(place(6)), Err(NotDelivered));
    }

    #[tokio::test(start_paused = true)]
    async fn a_record_of_which_the_client_gets_nothing_is_done_with_the_one_before_it() {
        let now = Instant::now();
        let nothing = |index| Delivery { form: Form::Unsent, bytes: 0, ..alone(index) };
        let mut progress = Progress::default();
        assert!(progress.deliver([nothing(2), alone(3), nothing(4)].into_iter(), 10, now));
        assert_eq!(progress.due(now).done, Some(number(2)));
        assert_eq!(progress.acknowledge(place(3)), Ok(10));
        assert_eq!(progress.due(now).done, Some(number(4)));
        progress.end_of_shard();
        assert!(progress.due(now).finish);
    }

    #[tokio::test(start_paused = true)]
    async fn each_record_of_an_unopened_batch_is_done_by_itself_and_the_last_one_frees_the_room() {
        let now = Instant::now();
        let within = |index, record| (number(index).later_in_batch(record), 0);
        let batch = |index| Delivery { place: within(index, 9), form: Form::Batch, bytes: 100, arrived_ms: 0 };
        let mut progress = Progress::default();
        progress.deliver([batch(3), batch(5)].into_iter(), 200, now);
        let mut acknowledge = |up_to| (progress.acknowledge(up_to), (progress.due(now).done.unwrap(), 0));
        assert_eq!(acknowledge(within(3, 4)), (Ok(0), within(3, 4)));
        assert_eq!(acknowledge(within(3, 2)), (Ok(0), within(3, 4)), "an old one changes nothing");
        assert_eq!(acknowledge(within(3, 10)), (Ok(100), within(3, 9)), "the batch has no such record");
        assert_eq!(acknowledge(within(4, 2)), (Ok(0), within(3, 9)), "there is no such batch");
        assert_eq!(acknowledge(within(5, 0)), (Ok(0), within(5, 0)));
        assert_eq!(acknowledge(within(5, 10)), (Err(NotDelivered), within(5, 0)));
        assert_eq!(acknowledge(within(5, 9)), (Ok(100), within(5, 9)));
        assert_eq!(progress.due(now).acknowledged, 20);
    }
}
