//! The difference between two versions of a map, without a walk over their shared parts.

use imbl::OrdMap;
use imbl::ordmap::DiffItem;

/// Each key whose value differs between the two maps, with both values, by rising key.
///
/// If one map was derived from the other, the cost depends on the number of changes and not on the size
/// of the maps.
pub fn changed<'a, K: Ord, V: PartialEq>(
    before: &'a OrdMap<K, V>,
    after: &'a OrdMap<K, V>,
) -> impl Iterator<Item = (&'a K, Option<&'a V>, Option<&'a V>)> {
    before.diff(after).map(|difference| match difference {
        DiffItem::Add(key, new) => (key, None, Some(new)),
        DiffItem::Update { old, new } => (new.0, Some(old.1), Some(new.1)),
        DiffItem::Remove(key, old) => (key, Some(old), None),
    })
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    /// A value that counts how often one is compared.
    #[derive(Clone)]
    struct Counted<'c>(u32, &'c Cell<u32>);

    impl PartialEq for Counted<'_> {
        fn eq(&self, other: &Self) -> bool {
            self.1.set(self.1.get() + 1);
            self.0 == other.0
        }
    }

    #[test]
    fn a_change_is_found_without_a_look_at_what_the_maps_share() {
        let compared = Cell::new(0);
        for entries in [100, 10_000, 100_000] {
            let before: OrdMap<u32, Counted<'_>> = (0..entries).map(|key| (key, Counted(key, &compared))).collect();
            let mut after = before.clone();
            after.insert(entries, Counted(1, &compared));
            after.insert(entries / 2, Counted(1, &compared));
            after.remove(&7);
            compared.set(0);
            let keys: Vec<u32> = changed(&before, &after).map(|(key, _, _)| *key).collect();
            assert_eq!(keys, [7, entries / 2, entries]);
            assert!(compared.get() <= 200, "{} comparisons among {entries} entries", compared.get());
        }
    }

    proptest! {
        /// The library skips shared parts of its trees. A change that it missed would never reach other nodes.
        #[test]
        fn every_change_is_found(
            entries in 0u32..3_000,
            edits in vec((0u32..3_000, 1u32..200, proptest::option::of(0u8..3)), 0..6),
        ) {
            let before: OrdMap<u32, u8> = (0..entries).map(|key| (key, 0u8)).collect();
            let mut after = before.clone();
            for (first, count, value) in edits {
                for key in first..first + count {
                    match value {
                        Some(value) => after.insert(key, value),
                        None => after.remove(&key),
                    };
                }
            }
            let expected = (0..3_200).map(|key| (key, before.get(&key), after.get(&key)));
            let found = changed(&before, &after).map(|(key, old, new)| (*key, old, new));
            prop_assert_eq!(Vec::from_iter(found), Vec::from_iter(expected.filter(|(_, old, new)| old != new)));
        }
    }
}
