//! Decides which received records and which events the application gets next. Pure: time is an argument.
//!
//! Holds: a lease yields `Assigned`, then its batches in order, and then exactly one other event. Only records of leases
//! that the worker still holds are kept, so they take no more memory than the cluster leaves unacknowledged.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use thalweg_proto::v1::Heartbeat;
use thalweg_types::ShardId;
use tokio::time::Instant;

use super::{GroupBatch, LeaseId, RecordPlace, ShardChange, ShardEvent, WorkItem};

/// How long the application may be busy with one item before the worker stops reporting its batch wait.
const BUSY_MAX: Duration = Duration::from_secs(10);

/// How large a batch should be, and how long its first record may wait for that.
#[derive(Clone, Copy, Debug)]
pub(super) struct Batching {
    pub(super) records_max: usize,
    pub(super) wait_max: Duration,
}

impl Batching {
    /// Batches stay as they arrive.
    pub(super) const NONE: Batching = Batching { records_max: usize::MAX, wait_max: Duration::ZERO };
}

#[derive(Debug)]
pub(super) struct Pending {
    batching: Batching,
    leases: BTreeMap<LeaseId, Lease>,
    /// Numbers the batches, so that the shards are served in the order of arrival.
    arrivals: u64,
    are_all_paused: bool,
    /// The shards that were paused or resumed by their numbers.
    paused: BTreeMap<ShardId, bool>,
    is_stopping: bool,
    /// When the application received the oldest item that it is still busy with.
    busy_since: Option<Instant>,
}

#[derive(Debug)]
struct Lease {
    shard: ShardId,
    token: u64,
    ancestors: Vec<u32>,
    is_announced: bool,
    batches: VecDeque<Waiting>,
    /// The event that follows the batches.
    end: Option<ShardChange>,
}

#[derive(Debug)]
struct Waiting {
    batch: GroupBatch,
    arrival: u64,
    /// Until when it waits for more records.
    fills_until: Option<Instant>,
}

impl Pending {
    pub(super) fn new(batching: Batching) -> Pending {
        Pending {
            batching,
            leases: BTreeMap::new(),
            arrivals: 0,
            are_all_paused: false,
            paused: BTreeMap::new(),
            is_stopping: false,
            busy_since: None,
        }
    }

    pub(super) fn begin(&mut self, id: LeaseId, shard: ShardId, token: u64, ancestors: Vec<u32>) {
        if !self.is_stopping {
            self.leases.insert(
                id,
                Lease { shard, token, ancestors, is_announced: false, batches: VecDeque::new(), end: None },
            );
        }
    }

    pub(super) fn push(&mut self, mut batch: GroupBatch, now: Instant) {
        let Batching { records_max, wait_max } = self.batching;
        let Some(lease) = self.leases.get_mut(&batch.lease).filter(|lease| lease.end.is_none()) else { return };
        let is_filling = |batch: &GroupBatch| !wait_max.is_zero() && batch.records.len() < records_max;
        let mut until = now + wait_max;
        if let Some(last) = lease.batches.pop_back_if(|last| is_filling(&last.batch)) {
            until = last.fills_until.unwrap_or(now);
            batch = last.batch.followed_by(batch);
        }
        for batch in batch.divide(records_max) {
            self.arrivals += 1;
            let fills_until = is_filling(&batch).then_some(until);
            lease.batches.push_back(Waiting { batch, arrival: self.arrivals, fills_until });
            until = now + wait_max;
        }
    }

    /// Ends the wait for more records.
    pub(super) fn flush(&mut self, id: LeaseId, is_shard_end: bool) {
        let Some(lease) = self.leases.get_mut(&id) else { return };
        if let Some(last) = lease.batches.back_mut() {
            last.fills_until = None;
        }
        lease.end = lease.end.or(is_shard_end.then_some(ShardChange::Ended));
    }

    /// Leaves the records to the shard's next worker, except for a batch that was filling. Returns the end of that batch.
    pub(super) fn revoke(&mut self, id: LeaseId) -> Option<RecordPlace> {
        let keeps_one = !self.batching.wait_max.is_zero() && !self.is_paused(self.leases.get(&id)?);
        let lease = self.leases.get_mut(&id)?;
        if lease.end.is_none() || lease.batches.len() > usize::from(keeps_one) {
            lease.end = Some(ShardChange::Revoked);
        }
        lease.batches.truncate(usize::from(keeps_one));
        let kept = lease.batches.front_mut()?;
        kept.fills_until = None;
        kept.batch.end()
    }

    /// Drops the records of leases that are over.
    pub(super) fn lose(&mut self, is_lost: impl Fn(LeaseId) -> bool) {
        self.leases.retain(|id, lease| lease.is_announced || !is_lost(*id));
        for (_, lease) in self.leases.iter_mut().filter(|(id, _)| is_lost(**id)) {
            lease.batches.clear();
            lease.end = lease.end.filter(|end| *end == ShardChange::Revoked).or(Some(ShardChange::Lost));
        }
    }

    pub(super) fn stop(&mut self) {
        self.is_stopping = true;
        for id in self.leases.keys().copied().collect::<Vec<_>>() {
            self.revoke(id);
        }
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.is_stopping
    }

    pub(super) fn pause(&mut self, shard: Option<ShardId>) {
        self.set_paused(shard, true);
    }

    pub(super) fn resume(&mut self, shard: Option<ShardId>) {
        self.set_paused(shard, false);
    }

    fn set_paused(&mut self, shard: Option<ShardId>, is_paused: bool) {
        match shard {
            Some(shard) => _ = self.paused.insert(shard, is_paused),
            None => {
                self.are_all_paused = is_paused;
                self.paused.clear();
            }
        }
    }

    /// A shard without a setting of its own has that of its nearest ancestor.
    fn is_paused(&self, lease: &Lease) -> bool {
        if self.paused.is_empty() {
            return self.are_all_paused;
        }
        let mut lineage = std::iter::once(lease.shard).chain(lease.ancestors.iter().copied().map(ShardId));
        lineage.find_map(|shard| self.paused.get(&shard).copied()).unwrap_or(self.are_all_paused)
    }

    pub(super) fn set_busy_since(&mut self, since: Option<Instant>) {
        self.busy_since = since;
    }

    /// Reports the waits that the application has chosen, so that the group does not count as late because of them.
    /// The batch wait is omitted while the application is stuck, because it would hide that.
    pub(super) fn heartbeat(&self, call: u64, now: Instant) -> Heartbeat {
        let is_stuck = self.busy_since.is_some_and(|since| now > since + BUSY_MAX);
        let paused = self.leases.iter().filter(|(id, lease)| id.call == call && self.is_paused(lease));
        Heartbeat {
            batch_wait_ms: if is_stuck { 0 } else { self.batching.wait_max.as_millis() as u64 },
            paused_leases: paused.map(|(id, _)| id.lease).collect(),
            ..Heartbeat::default()
        }
    }

    pub(super) fn is_all_paused(&self) -> bool {
        self.are_all_paused && self.paused.values().all(|is_paused| *is_paused)
    }

    /// The first batch of each lease that is not paused. A pause does not delay a handover.
    fn firsts(&self) -> impl Iterator<Item = &Waiting> {
        let runs = |lease: &&Lease| !self.is_paused(lease) || lease.end == Some(ShardChange::Revoked);
        self.leases.values().filter(runs).filter_map(|lease| lease.batches.front())
    }

    pub(super) fn take(&mut self, now: Instant) -> Option<WorkItem> {
        if let Some(event) = self.take_event() {
            return Some(WorkItem::Shard(event));
        }
        let due = self.firsts().filter(|first| first.fills_until.is_none_or(|until| until <= now));
        let id = due.min_by_key(|first| first.arrival)?.batch.lease;
        Some(WorkItem::Batch(self.leases.get_mut(&id)?.batches.pop_front()?.batch))
    }

    fn take_event(&mut self) -> Option<ShardEvent> {
        let has_event = |lease: &Lease| !lease.is_announced || (lease.end.is_some() && lease.batches.is_empty());
        let (&id, lease) = self.leases.iter_mut().find(|(_, lease)| has_event(lease))?;
        let event = ShardEvent { change: ShardChange::Assigned, shard: lease.shard, token: lease.token };
        match std::mem::replace(&mut lease.is_announced, true) {
            true => Some(ShardEvent { change: self.leases.remove(&id)?.end?, ..event }),
            false => Some(event),
        }
    }

    /// When the next batch has waited long enough.
    pub(super) fn due_at(&self) -> Option<Instant> {
        self.firsts().filter_map(|first| first.fills_until).min()
    }
}

#[cfg(test)]
mod tests {
    use thalweg_proto::errors::{Reason, WireError};

    use super::*;
    use crate::WorkError;
    use crate::worker::inbox::{EndGuard, Inbox};

    fn begin_with_batch(pending: &mut Pending, call: u64, now: Instant) {
        let lease = LeaseId { call, lease: 1 };
        let (records, sub_sequence_numbers, attributes) = Default::default();
        let batch = GroupBatch {
            lease,
            shard: ShardId(0),
            token: 1,
            records,
            millis_behind_latest: 0,
            sub_sequence_numbers,
            attributes,
        };
        pending.begin(lease, ShardId(0), 1, Vec::new());
        pending.push(batch, now);
    }

    fn taken(pending: &mut Pending, now: Instant) -> Vec<String> {
        let name = |item| match item {
            WorkItem::Batch(batch) => format!("batch {}", batch.lease.call),
            WorkItem::Shard(event) => format!("{:?}", event.change),
        };
        std::iter::from_fn(|| pending.take(now)).map(name).collect()
    }

    #[test]
    fn a_new_call_replaces_what_earlier_ones_delivered() {
        let now = Instant::now();
        let wait_max = Duration::from_secs(5);
        let mut pending = Pending::new(Batching { records_max: 500, wait_max });
        begin_with_batch(&mut pending, 1, now);
        assert_eq!(taken(&mut pending, now), ["Assigned"]);
        for call in 2..=3 {
            pending.lose(|_| true);
            begin_with_batch(&mut pending, call, now);
        }
        assert_eq!(taken(&mut pending, now + wait_max), ["Lost", "Assigned", "batch 3"]);
    }

    #[test]
    fn the_batch_wait_is_not_reported_while_the_application_is_stuck() {
        let now = Instant::now();
        let mut pending = Pending::new(Batching { records_max: 2, wait_max: Duration::from_secs(3_600) });
        begin_with_batch(&mut pending, 1, now);
        pending.pause(None);
        pending.set_busy_since(Some(now));
        assert_eq!(pending.heartbeat(1, now + BUSY_MAX).batch_wait_ms, 3_600_000);
        let later = now + 2 * BUSY_MAX;
        assert_eq!(pending.heartbeat(1, later), Heartbeat { paused_leases: vec![1], ..Heartbeat::default() });
        pending.set_busy_since(None);
        assert_eq!(pending.heartbeat(1, later).batch_wait_ms, 3_600_000);
    }

    #[tokio::test]
    async fn the_error_of_a_worker_follows_its_batches_and_is_returned_once() {
        let inbox = Inbox::new(Batching { records_max: 500, wait_max: Duration::ZERO });
        inbox.change(|pending| begin_with_batch(pending, 2, Instant::now()));
        inbox.end(Some(WorkError::Refused(WireError::new(Reason::GroupNotFound, "deleted"))));
        drop(EndGuard(&inbox));
        let next = || inbox.next(|item| matches!(item, WorkItem::Batch(_)));
        assert!(matches!(next().await, Some(Ok(WorkItem::Batch(batch))) if batch.lease.call == 2));
        assert!(next().await.unwrap().is_err());
        assert!(next().await.is_none());
    }
}
