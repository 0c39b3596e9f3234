//! What the record store refers to in one segment of the write-ahead log, and its format.
//!
//! ```text
//! version u8 = 1 │ count u32 │ (group u64, incarnation u64, first index u64, last index u64)…
//! ```
//! All numbers are little endian.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use thalweg_types::GroupId;

use super::Extent;

const VERSION: u8 = 1;

/// The entries of one incarnation of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Part {
    pub(crate) first: u64,
    pub(crate) last: u64,
}

/// The entries that the record store refers to, by group and incarnation. Some may have been dropped since.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Contents {
    pub(crate) parts: BTreeMap<(GroupId, u64), Part>,
}

impl Contents {
    pub(crate) fn add(&mut self, group: GroupId, incarnation: u64, index: u64) {
        let part = self.parts.entry((group, incarnation)).or_insert(Part { first: index, last: index });
        (part.first, part.last) = (part.first.min(index), part.last.max(index));
    }

    pub(crate) fn merge(&mut self, other: Contents) {
        for ((group, incarnation), part) in other.parts {
            self.add(group, incarnation, part.first);
            self.add(group, incarnation, part.last);
        }
    }

    /// Removes the parts of a group of which nothing is left. Returns whether any of its entries here is dropped.
    pub(crate) fn drop_outside(&mut self, group: GroupId, left: Extent) -> bool {
        let parts = self.parts.range((group, 0)..=(group, u64::MAX));
        let cut = parts.filter(|((_, incarnation), part)| !left.contains(*incarnation, part.first));
        let cut: Vec<_> = cut.map(|(key, part)| (*key, part.last)).collect();
        for (key, _) in cut.iter().filter(|((_, incarnation), last)| !left.contains(*incarnation, *last)) {
            self.parts.remove(key);
        }
        !cut.is_empty()
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut bytes = BytesMut::with_capacity(5 + 32 * self.parts.len());
        bytes.put_u8(VERSION);
        bytes.put_u32_le(self.parts.len() as u32);
        for ((group, incarnation), part) in &self.parts {
            [group.0, *incarnation, part.first, part.last].into_iter().for_each(|n| bytes.put_u64_le(n));
        }
        bytes.freeze()
    }

    /// None if the bytes are of a later format or damaged.
    pub(crate) fn decode(mut bytes: Bytes) -> Option<Contents> {
        let (version, count) = (bytes.try_get_u8().ok()?, bytes.try_get_u32_le().ok()?);
        let mut parts = BTreeMap::new();
        for _ in 0..count {
            let mut number = || bytes.try_get_u64_le().ok();
            let key = (GroupId(number()?), number()?);
            parts.insert(key, Part { first: number()?, last: number()? });
        }
        (version == VERSION && bytes.is_empty()).then_some(Contents { parts })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn contents_read_back_and_nothing_shorter_does(entries: Vec<(u64, u64, u64)>) {
            let mut contents = Contents::default();
            entries.into_iter().for_each(|(group, incarnation, index)| contents.add(GroupId(group), incarnation, index));
            let bytes = contents.encode();
            prop_assert_eq!(Contents::decode(bytes.clone()), Some(contents));
            prop_assert_eq!(Contents::decode(bytes.slice(..bytes.len() - 1)), None);
        }
    }
}
