//! What the application has of each shard that a worker holds. Pure.
//!
//! ```text
//!   begin ──► hand_out, acknowledge … ──┬─► end              the shard is finished or lost
//!                                       └─► revoke ─► release  another worker gets it
//! ```
//! Holds: no record is handed out of a shard that another worker has or is about to get. Such a shard is given back as
//! soon as the records that were handed out are done.

use std::collections::BTreeMap;

use thalweg_types::ShardId;

use super::{LeaseId, RecordPlace};

/// The leases of one call.
#[derive(Debug, Default)]
pub(super) struct Leases {
    call: u64,
    leases: BTreeMap<u64, Lease>,
}

#[derive(Debug)]
struct Lease {
    shard: ShardId,
    token: u64,
    /// The newest record that the application has got.
    handed_out: Option<RecordPlace>,
    /// The newest record that it has acknowledged.
    done: Option<RecordPlace>,
    is_revoked: bool,
}

impl Leases {
    /// Without any lease. What earlier calls have delivered comes again.
    pub(super) fn of_call(call: u64) -> Leases {
        Leases { call, leases: BTreeMap::new() }
    }

    pub(super) fn begin(&mut self, lease: u64, shard: ShardId, token: u64) {
        self.leases.insert(lease, Lease { shard, token, handed_out: None, done: None, is_revoked: false });
    }

    pub(super) fn end(&mut self, lease: u64) {
        self.leases.remove(&lease);
    }

    /// The shard and the token of a lease.
    pub(super) fn shard(&self, lease: u64) -> Option<(ShardId, u64)> {
        self.leases.get(&lease).map(|lease| (lease.shard, lease.token))
    }

    pub(super) fn holds(&self, id: LeaseId) -> bool {
        id.call == self.call && self.leases.contains_key(&id.lease)
    }

    /// Notes that the application gets the record, or records up to it. Returns false if it must not. Of a revoked shard it
    /// gets those before the last one that it has.
    pub(super) fn hand_out(&mut self, id: LeaseId, up_to: RecordPlace) -> bool {
        let is_due = |lease: &Lease| !lease.is_revoked || lease.handed_out >= Some(up_to);
        let held = self.leases.get_mut(&id.lease).filter(|lease| id.call == self.call && is_due(lease));
        held.map(|lease| lease.handed_out = lease.handed_out.max(Some(up_to))).is_some()
    }

    /// Notes what the application has done. Returns whether the shard has to be released now.
    pub(super) fn acknowledge(&mut self, lease: u64, up_to: RecordPlace) -> bool {
        if let Some(lease) = self.leases.get_mut(&lease) {
            lease.done = lease.done.max(Some(up_to));
        }
        self.release(lease)
    }

    /// Notes that another worker gets the shard. Returns whether it has to be released now.
    pub(super) fn revoke(&mut self, lease: u64) -> bool {
        if let Some(lease) = self.leases.get_mut(&lease) {
            lease.is_revoked = true;
        }
        self.release(lease)
    }

    /// Notes that the worker is about to leave.
    pub(super) fn revoke_all(&mut self) {
        self.leases.values_mut().for_each(|lease| lease.is_revoked = true);
    }

    /// Forgets a revoked lease when all records that were handed out are done.
    fn release(&mut self, lease: u64) -> bool {
        let is_done = self.leases.get(&lease).is_some_and(|lease| lease.is_revoked && lease.done >= lease.handed_out);
        is_done && self.leases.remove(&lease).is_some()
    }
}

#[cfg(test)]
mod tests {
    use thalweg_types::{SequenceNumber, UnixMillis};

    use super::*;

    const ID: LeaseId = LeaseId { call: 2, lease: 1 };

    fn place(index: u64) -> RecordPlace {
        SequenceNumber::new(UnixMillis(1_000), ShardId(0), index, 0, UnixMillis(1_000)).into()
    }

    fn holding() -> Leases {
        let mut leases = Leases::of_call(2);
        leases.begin(1, ShardId(0), 7);
        leases
    }

    #[test]
    fn a_revoked_shard_is_released_when_the_records_in_hand_are_done_and_no_others_are_handed_out() {
        let mut leases = holding();
        assert!(leases.hand_out(ID, place(3)) && leases.hand_out(ID, place(5)));
        assert!(!leases.acknowledge(1, place(3)), "no other worker gets the shard");
        assert!(!leases.revoke(1));
        assert!(!leases.hand_out(ID, place(6)));
        assert!(leases.hand_out(ID, place(4)), "it was begun after a later one");
        assert!(!leases.acknowledge(1, place(4)));
        assert!(leases.acknowledge(1, place(5)));
        assert!(!leases.acknowledge(1, place(5)) && !leases.revoke(1), "it is released once");
    }

    #[test]
    fn a_shard_without_records_in_hand_is_released_at_once() {
        let mut leases = holding();
        assert!(leases.revoke(1));
        let mut leases = holding();
        leases.hand_out(ID, place(3));
        leases.acknowledge(1, place(3));
        assert!(leases.revoke(1));
    }

    #[test]
    fn records_of_an_earlier_call_or_of_a_lost_shard_are_not_handed_out() {
        let mut leases = holding();
        assert!(!leases.hand_out(LeaseId { call: 1, ..ID }, place(3)));
        leases.end(1);
        assert!(!leases.hand_out(ID, place(3)));
    }
}
