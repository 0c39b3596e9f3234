//! The recent batches of one producer, packed. Memory and checkpoints have the same bytes.
//!
//! ```text
//! newest batch:  sequence │ index │ arrival │ record count      LEB128 integers
//! each older:    the first three as distances from the batch after it │ record count
//! ```
//! A batch takes about 7 bytes instead of 32.

use bytes::Buf;
use thalweg_types::UnixMillis;

use super::WINDOW_BATCHES;
use crate::command::EntryFacts;

/// A sequence, and where its batch is. Merged batches share their index, and each has its own record count.
pub(super) type Batch = (u64, EntryFacts);

/// At most [`WINDOW_BATCHES`] batches.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Window(Box<[u8]>);

impl Window {
    pub(super) fn of(newest_first: impl Iterator<Item = Batch>) -> Window {
        let mut packed = Vec::with_capacity(16 * WINDOW_BATCHES);
        let mut later = None;
        for (sequence, facts) in newest_first.take(WINDOW_BATCHES) {
            let numbers = [sequence, facts.index, facts.arrived.0];
            subtracted_from(later.replace(numbers), numbers).into_iter().for_each(|number| put(&mut packed, number));
            put(&mut packed, facts.record_count.into());
        }
        Window(packed[..].into())
    }

    /// Returns `None` unless these are the [`bytes`](Self::bytes) of a window.
    pub(super) fn from_bytes(bytes: &[u8]) -> Option<Window> {
        Some(Window(bytes.into())).filter(|window| *window == Window::of(window.newest_first()))
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.0
    }

    pub(super) fn newest_first(&self) -> impl Iterator<Item = Batch> {
        let mut from = self.bytes();
        let mut later = None;
        std::iter::from_fn(move || {
            let numbers = subtracted_from(later, [get(&mut from)?, get(&mut from)?, get(&mut from)?]);
            later = Some(numbers);
            let [sequence, index, arrived] = numbers;
            Some((sequence, EntryFacts { index, arrived: UnixMillis(arrived), record_count: get(&mut from)? as u32 }))
        })
    }

    pub(super) fn oldest_first(&self) -> impl ExactSizeIterator<Item = Batch> {
        Vec::from_iter(self.newest_first()).into_iter().rev()
    }

    pub(super) fn last_sequence(&self) -> u64 {
        self.newest_first().next().map_or(0, |(sequence, _)| sequence)
    }

    pub(super) fn last_index(&self) -> u64 {
        self.newest_first().next().map_or(0, |(_, facts)| facts.index)
    }
}

/// Turns numbers into distances, and distances back into numbers.
fn subtracted_from(later: Option<[u64; 3]>, numbers: [u64; 3]) -> [u64; 3] {
    let Some([sequence, index, arrived]) = later else { return numbers };
    [sequence.wrapping_sub(numbers[0]), index.wrapping_sub(numbers[1]), arrived.wrapping_sub(numbers[2])]
}

fn put(to: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        to.push(number as u8 | 0x80);
        number >>= 7;
    }
    to.push(number as u8);
}

fn get(from: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    let mut shift = 0;
    loop {
        let byte = from.try_get_u8().ok()?;
        number |= u64::from(byte & 0x7f).checked_shl(shift)?;
        if byte < 0x80 {
            return Some(number);
        }
        shift += 7;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn any_batches_read_back(numbers: [(u64, u64, u64, u32); WINDOW_BATCHES], garbage: Vec<u8>) {
            let batches = numbers.map(|(sequence, index, arrived, record_count)| {
                (sequence, EntryFacts { index, arrived: UnixMillis(arrived), record_count })
            });
            let window = Window::of(batches.into_iter());
            prop_assert!(Window::from_bytes(window.bytes()).unwrap().newest_first().eq(batches));
            prop_assert_eq!(Window::from_bytes(&[window.bytes(), &garbage].concat()).is_some(), garbage.is_empty());
        }
    }
}
