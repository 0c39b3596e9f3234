//! The rules that follow from what the catalog says of a replica. Everything except its identity may change while it
//! runs.

use thalweg_catalog::ReplicaSpec;
use thalweg_raft::CLOCK_TOLERANCE;
use thalweg_types::{SequenceNumber, UnixMillis};

use crate::command::EntryFacts;

/// What a replica derives from its [`ReplicaSpec`].
pub(crate) trait ReplicaRules {
    /// The sequence number of a record.
    fn sequence_number(&self, facts: EntryFacts, record: u32) -> SequenceNumber;

    /// Whether a number is one of this shard, and of this incarnation of it.
    fn owns(&self, number: SequenceNumber) -> bool;

    /// The number of the last record up to and including `last`, or where the shard starts.
    fn end_number(&self, last: Option<EntryFacts>) -> SequenceNumber;

    /// The time with which an entry is stamped when a clock shows `now`. If `now` is long before the
    /// shard was created, the clock is wrong, and the time of creation is used. Otherwise the records
    /// would be past retention as soon as the clock is right again. The time is never before
    /// `trimmed_until`, because a new record is younger than everything that has expired, even if all
    /// clocks were ahead when that happened.
    fn time_of_entry(&self, now: UnixMillis) -> UnixMillis;

    /// Whether the catalog allows appends. A seal that is only planned does not stop them.
    fn takes_appends(&self) -> bool;

    /// Whether the catalog has opened the shard. Before that, a shard of a topic may lack the offsets of its parents.
    fn was_opened(&self) -> bool;
}

impl ReplicaRules for ReplicaSpec {
    fn sequence_number(&self, facts: EntryFacts, record: u32) -> SequenceNumber {
        SequenceNumber::new(self.created_at, self.shard, facts.index, record, facts.arrived)
    }

    fn owns(&self, number: SequenceNumber) -> bool {
        number.shard() == self.shard && number.created_secs() == self.created_at.secs()
    }

    fn end_number(&self, last: Option<EntryFacts>) -> SequenceNumber {
        match last {
            Some(last) => self.sequence_number(last, last.record_count.saturating_sub(1)),
            None => SequenceNumber::shard_start(self.created_at, self.shard),
        }
    }

    fn time_of_entry(&self, now: UnixMillis) -> UnixMillis {
        let is_wrong = now.0.saturating_add(CLOCK_TOLERANCE.as_millis() as u64) < self.created_at.0;
        let stamped = if is_wrong { self.created_at } else { now };
        stamped.max(self.trimmed_until).max(self.dropped_until.unwrap_or_default())
    }

    fn takes_appends(&self) -> bool {
        self.writable || (self.seal.is_some() && !self.closed && !self.is_sealed_by_recovery)
    }

    fn was_opened(&self) -> bool {
        self.takes_appends() || self.closed || self.is_sealed_by_recovery
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::spec;

    #[test]
    fn no_record_is_stamped_as_older_than_its_shard_by_more_than_clocks_differ() {
        let spec = ReplicaSpec { created_at: UnixMillis(700_000_000), ..spec(1) };
        for (now, stamped) in
            [(5, 700_000_000), (699_399_999, 700_000_000), (699_400_000, 699_400_000), (9 << 40, 9 << 40)]
        {
            assert_eq!(spec.time_of_entry(UnixMillis(now)), UnixMillis(stamped));
        }
    }

    #[test]
    fn no_record_is_stamped_as_older_than_what_was_written_off_before_it_came() {
        let spec = ReplicaSpec { trimmed_until: UnixMillis(900_000_000), ..spec(1) };
        assert_eq!(spec.time_of_entry(UnixMillis(800_000_000)), UnixMillis(900_000_000));
        assert_eq!(spec.time_of_entry(UnixMillis(900_000_001)), UnixMillis(900_000_001));
    }
}
