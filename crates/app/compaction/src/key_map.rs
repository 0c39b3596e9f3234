//! A table of fixed size from a key to the offset of its newest record. Pure.
//!
//! Holds: the table never grows, and an entry has the same size for every key. Two keys are confused only if their salted
//! 128-bit hashes are equal.

use std::hash::{DefaultHasher, Hasher};

use thalweg_types::{OriginalKey, Partition, RecordRef, looks_packed};

/// The two halves of a hash, and an offset plus one. An empty slot is all zeros, so a new table needs no initialization.
type Slot = [u64; 3];

/// The hash of a partition and a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KeyHash([u64; 2]);

impl KeyHash {
    /// `None` for a record without a key, which a topic can have from the time before it was compacted. Also `None`
    /// for an aggregate of the Kinesis Producer Library, which contains the records of other keys.
    pub(crate) fn of(salt: u64, partition: Partition, record: RecordRef<'_>) -> Option<KeyHash> {
        let marks = record.attributes.marks();
        // The value of a Kafka record, which has a timestamp, may begin like an aggregate by chance.
        if marks.producer_time_ms.is_none() && looks_packed(record.data) {
            return None;
        }
        let key = match marks.key {
            OriginalKey::PartitionKey => record.partition_key.as_bytes(),
            OriginalKey::Binary(key) => key,
            OriginalKey::Null => return None,
        };
        // SipHash has 256 bits of state, so two results from one pass over the key are independent.
        let mut hasher = DefaultHasher::new();
        hasher.write_u64(salt);
        hasher.write_u64(((key.len() as u64) << Partition::BITS) | u64::from(partition));
        hasher.write(key);
        let first = hasher.finish();
        hasher.write_u8(1);
        Some(KeyHash([first, hasher.finish()]))
    }
}

/// An open-addressing table with linear probing. A fifth of its slots stays empty, which keeps searches short.
pub(crate) struct KeyMap {
    slots: Vec<Slot>,
    keys_left: usize,
}

impl KeyMap {
    /// The memory per key.
    pub(crate) const KEY_BYTES: usize = size_of::<Slot>() * 5 / 4;

    /// A table for this many keys, and at least one.
    pub(crate) fn new(keys: usize) -> KeyMap {
        let keys = keys.max(1);
        KeyMap { slots: vec![[0; 3]; keys + keys.div_ceil(4)], keys_left: keys }
    }

    /// The offset of the key's newest record.
    pub(crate) fn newest(&self, key: KeyHash) -> Option<u64> {
        self.slots[self.find(key)][2].checked_sub(1)
    }

    /// Notes a record. Returns `false` if its key is new and the table is full.
    pub(crate) fn insert(&mut self, key: KeyHash, offset: u64) -> bool {
        let place = self.find(key);
        let slot = &mut self.slots[place];
        if slot[2] == 0 {
            let Some(left) = self.keys_left.checked_sub(1) else { return false };
            self.keys_left = left;
        }
        *slot = [key.0[0], key.0[1], slot[2].max(offset + 1)];
        true
    }

    /// The slot of the key, or the empty slot in which it belongs.
    fn find(&self, KeyHash([first, second]): KeyHash) -> usize {
        let mut place = ((u128::from(first) * self.slots.len() as u128) >> u64::BITS) as usize;
        loop {
            let slot = &self.slots[place];
            if slot[2] == 0 || (slot[0] == first && slot[1] == second) {
                return place;
            }
            place = if place + 1 == self.slots.len() { 0 } else { place + 1 };
        }
    }
}

#[cfg(test)]
mod tests {
    use thalweg_types::{Attributes, Marks, Record};

    use super::*;

    fn hash(partition: Partition, key: OriginalKey<'_>) -> Option<KeyHash> {
        let attributes = Attributes::new(Marks { key, ..Marks::default() }, []).unwrap();
        KeyHash::of(7, partition, RecordRef::of(&Record::new("k", ""), attributes.view()))
    }

    #[test]
    fn a_key_is_its_partition_and_the_bytes_that_a_kafka_consumer_sees() {
        assert_eq!(hash(0, OriginalKey::PartitionKey), hash(0, OriginalKey::Binary(b"k")));
        assert_ne!(hash(0, OriginalKey::PartitionKey), hash(1, OriginalKey::PartitionKey));
        assert_eq!(hash(0, OriginalKey::Null), None);
        let keys: [&[u8]; 5] = [b"", b"\0", b"\xff", &[1; 70_000], &[1; 70_001]];
        let mut map = KeyMap::new(4);
        let accepted = keys.map(|key| map.insert(hash(0, OriginalKey::Binary(key)).unwrap(), 0));
        assert_eq!(accepted, [true, true, true, true, false]);
    }
}
