//! The records that an earlier pass of a round has found to be superseded. Pure.
//!
//! A later pass skips them, so a key occupies the key map at most twice, however often it was written.
//!
//! Holds: the set is only an optimization. It ignores further records when its memory is used up.

use std::collections::BTreeMap;

use thalweg_types::Partition;

const BLOCK_WORDS: usize = 64;
const BLOCK_OFFSETS: u64 = BLOCK_WORDS as u64 * 64;
/// The bits of a block, and its entry in the tree.
const BLOCK_BYTES: usize = BLOCK_WORDS * 8 + 64;

/// One bit per offset, in blocks.
#[derive(Default)]
pub(crate) struct Superseded(BTreeMap<(Partition, u64), Box<[u64; BLOCK_WORDS]>>);

impl Superseded {
    pub(crate) fn bytes(&self) -> usize {
        self.0.len() * BLOCK_BYTES
    }

    pub(crate) fn contains(&self, partition: Partition, offset: u64) -> bool {
        let (word, bit) = bit_of(offset);
        self.0.get(&(partition, offset / BLOCK_OFFSETS)).is_some_and(|block| block[word] & bit != 0)
    }

    /// Adds a record, unless the set would grow beyond `bytes_max`.
    pub(crate) fn insert(&mut self, partition: Partition, offset: u64, bytes_max: usize) {
        let block = (partition, offset / BLOCK_OFFSETS);
        if self.bytes() + BLOCK_BYTES <= bytes_max || self.0.contains_key(&block) {
            let (word, bit) = bit_of(offset);
            self.0.entry(block).or_insert_with(|| Box::new([0; BLOCK_WORDS]))[word] |= bit;
        }
    }

    /// Frees the blocks that end before the position of their partition.
    pub(crate) fn forget_below(&mut self, position: impl Fn(Partition) -> u64) {
        self.0.retain(|(partition, block), _| *block >= position(*partition) / BLOCK_OFFSETS);
    }
}

fn bit_of(offset: u64) -> (usize, u64) {
    ((offset % BLOCK_OFFSETS / 64) as usize, 1 << (offset % 64))
}
