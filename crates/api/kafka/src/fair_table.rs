//! A bounded table that never refuses an entry. Pure.
//!
//! Holds: a full table drops the oldest entry of the owner that has the most, so an owner that floods it displaces only
//! its own entries and those of larger owners.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) struct FairTable<K, V> {
    capacity: usize,
    entries: BTreeMap<K, Entry<V>>,
    /// The keys of each owner, by the number of their insertion. No inner map is empty.
    owners: BTreeMap<Arc<str>, BTreeMap<u64, K>>,
    insertions: u64,
}

struct Entry<V> {
    owner: Arc<str>,
    insertion: u64,
    value: V,
}

impl<K: Ord + Clone, V> FairTable<K, V> {
    pub(crate) fn new(capacity: usize) -> Self {
        FairTable { capacity, entries: BTreeMap::new(), owners: BTreeMap::new(), insertions: 0 }
    }

    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        self.entries.get(key).map(|entry| &entry.value)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &V> {
        self.entries.values().map(|entry| &entry.value)
    }

    /// Adds or replaces an entry. Returns the value that was dropped to stay within the capacity.
    pub(crate) fn insert(&mut self, owner: &str, key: K, value: V) -> Option<V> {
        self.remove(&key);
        self.insertions += 1;
        let owner = Arc::<str>::from(owner);
        self.owners.entry(owner.clone()).or_default().insert(self.insertions, key.clone());
        self.entries.insert(key, Entry { owner, insertion: self.insertions, value });
        if self.entries.len() <= self.capacity {
            return None;
        }
        let largest = self.owners.values().max_by_key(|keys| (keys.len(), Reverse(keys.keys().next().copied())))?;
        let oldest = largest.values().next()?.clone();
        self.remove(&oldest)
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        let Entry { owner, insertion, value } = self.entries.remove(key)?;
        let keys = self.owners.get_mut(&owner).expect("every entry is listed under its owner");
        keys.remove(&insertion);
        if keys.is_empty() {
            self.owners.remove(&owner);
        }
        Some(value)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn an_owner_within_its_equal_part_loses_nothing(steps in prop::collection::vec(("[ab]", 2u8..30, any::<bool>()), 0..80)) {
            let mut table = FairTable::new(6);
            table.insert("modest", 0, ());
            table.insert("modest", 1, ());
            for (owner, key, is_insertion) in steps {
                if is_insertion { table.insert(&owner, key, ()) } else { table.remove(&key) };
                prop_assert_eq!(table.get(&key).is_some(), is_insertion);
                prop_assert!(table.values().count() <= 6 && table.get(&0).and(table.get(&1)).is_some());
                prop_assert_eq!(table.owners.values().map(BTreeMap::len).sum::<usize>(), table.entries.len());
            }
        }
    }
}
