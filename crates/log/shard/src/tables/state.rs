//! The lease tables of a replica, and how far their log may be trimmed. Pure: no clock, no I/O.
//!
//! ```text
//! log   ░░░░░░░░░│w w w w w w w w│w w w w│
//!       trimmed ─┘         mark ─┘       └─ applied
//! ```
//! When enough bytes have followed the mark, the log is trimmed up to it, and the newest entry becomes the mark. So the
//! log is bounded without a timer, and a follower that is a little behind needs no snapshot.
//!
//! Holds: a snapshot has the tables as of `applied`, although it stands for the log up to `trimmed`. A replica that
//! starts from it skips the entries between the two. They are committed, so it receives the same ones.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use thalweg_lease_tables::{Tables, Write};
use thalweg_proto::v1::WriteTablesResponse;
use thalweg_types::UnixMillis;

use super::to_message;

/// Fewest bytes of entries between two marks.
const MARK_BYTES_MIN: u64 = 1024 * 1024;
/// Bytes of entries between two marks for each byte of the tables. Each trim writes all tables to the disk.
const MARK_BYTES_PER_TABLE_BYTE: u64 = 4;
/// What an entry counts for besides its writes.
const ENTRY_OVERHEAD_BYTES: u64 = 128;
/// The first byte of a saved state with tables. It is no version of the shard's own state.
const SAVED_WITH_TABLES: u8 = 0x81;

/// The tables, with their place in the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TablesState {
    tables: Tables,
    /// The last entry whose writes the tables contain; 0 in a shard without tables.
    applied: u64,
    trimmed: u64,
    mark: u64,
    bytes_since_mark: u64,
}

impl TablesState {
    pub(crate) fn tables(&self) -> &Tables {
        &self.tables
    }

    /// The index up to which the log may be trimmed.
    pub(crate) fn trimmed(&self) -> Option<u64> {
        Some(self.trimmed).filter(|index| *index > 0)
    }

    /// Applies the body of an entry. Returns the answers for its proposer.
    pub(crate) fn apply(&mut self, index: u64, at: UnixMillis, body: &[u8]) -> Result<Bytes, String> {
        if index <= self.applied {
            return Ok(Bytes::new());
        }
        let writes = Write::decode_all(body).map_err(|error| error.to_string())?;
        let answers = writes.iter().map(|write| to_message(self.tables.apply(write, at))).collect();
        self.applied = index;
        self.bytes_since_mark += body.len() as u64 + ENTRY_OVERHEAD_BYTES;
        if self.bytes_since_mark >= MARK_BYTES_MIN.max(MARK_BYTES_PER_TABLE_BYTE * self.tables.bytes() as u64) {
            (self.trimmed, self.mark, self.bytes_since_mark) = (self.mark, index, 0);
        }
        Ok(thalweg_proto::encode(&WriteTablesResponse { answers }).into())
    }

    /// Applies the entries after `index` again, because those that the tables include were lost. Their writes stay.
    pub(crate) fn rewind(&mut self, index: u64) {
        self.applied = self.applied.min(index);
        self.mark = self.mark.min(index);
    }

    /// Takes over the trim point of another replica, if that is later.
    pub(crate) fn adopt_later_start(&mut self, other: &TablesState) {
        self.trimmed = self.trimmed.max(other.trimmed);
        self.mark = self.mark.max(self.trimmed);
    }

    /// The saved state of a shard together with its tables, if it has any. Little endian:
    ///
    /// ```text
    /// 0x81 │ applied u64 │ trimmed u64 │ mark u64 │ bytes since mark u64 │ length u64 │ the shard's state │ tables
    /// ```
    pub(crate) fn save_with(&self, shard: Bytes) -> Bytes {
        if self.applied == 0 {
            return shard;
        }
        let mut to = BytesMut::with_capacity(shard.len() + self.tables.bytes());
        to.put_u8(SAVED_WITH_TABLES);
        for number in [self.applied, self.trimmed, self.mark, self.bytes_since_mark, shard.len() as u64] {
            to.put_u64_le(number);
        }
        to.put_slice(&shard);
        self.tables.encode(&mut to);
        to.freeze()
    }

    /// The tables in the result of [`Self::save_with`], and the saved state of the shard.
    pub(crate) fn split(saved: &[u8]) -> Result<(TablesState, &[u8]), String> {
        let Some((&SAVED_WITH_TABLES, mut rest)) = saved.split_first() else {
            return Ok((TablesState::default(), saved));
        };
        let cut_off = || "the saved lease tables are truncated".to_owned();
        let mut number = || rest.try_get_u64_le().map_err(|_| cut_off());
        let (applied, trimmed, mark, bytes_since_mark) = (number()?, number()?, number()?, number()?);
        let length = usize::try_from(number()?).map_err(|_| cut_off())?;
        let (shard, tables) = rest.split_at_checked(length).ok_or_else(cut_off)?;
        let tables = Tables::decode(tables).map_err(|error| error.to_string())?;
        Ok((TablesState { tables, applied, trimmed, mark, bytes_since_mark }, shard))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::{Value, json};
    use thalweg_lease_tables::{Operation, Request};

    use super::*;

    fn entry(operation: Operation, request: &Value) -> Vec<u8> {
        let Ok(Request::Write(write)) = Request::parse(operation, request.to_string().as_bytes()) else { panic!() };
        Write::encode_all(&[write])
    }

    /// The first entry creates a table. Each other one has 30 KB, and counts: applying it twice would show.
    fn apply(state: &mut TablesState, index: u64) {
        let create = json!({ "TableName": "app", "Items": [{ "leaseKey": { "S": "a" } }] });
        let updates =
            json!({ "n": { "Action": "ADD", "Value": { "N": "1" } }, "s": { "Value": { "S": "x".repeat(30_000) } } });
        let count = json!({ "TableName": "app", "Key": { "leaseKey": { "S": "a" } }, "AttributeUpdates": updates });
        let body = if index == 1 { entry(Operation::LoadTable, &create) } else { entry(Operation::UpdateItem, &count) };
        state.apply(index, UnixMillis(index), &body).unwrap();
    }

    #[test]
    fn the_log_stays_bounded_and_a_snapshot_with_the_rest_of_it_gives_the_same_tables() {
        let mut leader = TablesState::default();
        for index in 1..=150 {
            apply(&mut leader, index);
            assert!((index - leader.trimmed) * 30_000 < 2 * MARK_BYTES_MIN + 100_000, "at {index}");
        }
        let saved = leader.save_with(Bytes::from_static(b"shard"));
        let (mut follower, shard) = TablesState::split(&saved).unwrap();
        assert_eq!(shard, b"shard");
        let trimmed = follower.trimmed().unwrap();
        assert!(trimmed < 130, "entries follow the snapshot");
        (trimmed + 1..=190).for_each(|index| apply(&mut follower, index));
        (151..=190).for_each(|index| apply(&mut leader, index));
        assert_eq!(follower, leader);
    }

    #[test]
    fn a_shard_without_tables_is_saved_as_it_is() {
        let shard = Bytes::from_static(&[3, 0, 0]);
        assert_eq!(TablesState::default().save_with(shard.clone()), shard);
        assert_eq!(TablesState::split(&shard), Ok((TablesState::default(), &shard[..])));
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_are_refused(bytes: Vec<u8>) {
            prop_assert!(TablesState::split(&[&[SAVED_WITH_TABLES], &bytes[..]].concat()).is_err());
        }
    }
}
