//! Remembers which batches of which producers the shard has, so that a retry is recognised.
//!
//! The last [`WINDOW_BATCHES`] batches of a producer are remembered, for the [`PRODUCERS_MAX`] producers
//! that have written last. What counts is the order in the log, so that every replica forgets the same.
//! The log accepts a forgotten producer at any sequence, but leaders make it begin again with 1. So only
//! a retry of its very first batch looks like a new batch, and may be written twice.
//!
//! A producer with [`Numbering::Rising`] begins with any sequence, so it says which batches are retries. It is refused
//! what may have been forgotten, and what would follow a later batch.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_types::{ProducerId, UnixMillis};

use super::window::Window;
use crate::command::{EntryFacts, MergedBatches, Numbering, ProducerTag};

/// Batches remembered of each producer.
pub const WINDOW_BATCHES: usize = 16;
/// Producers remembered in a shard.
pub const PRODUCERS_MAX: usize = 4_096;
/// The memory of a producer without its batches: in two trees, and in a checkpoint.
const PRODUCER_BYTES: usize = 144;

/// What the sequence of a batch shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SequenceCheck {
    /// It follows the last one, or its producer is new: take it.
    Next,
    /// It was written before, at this place.
    Known(EntryFacts),
    /// The one before it is missing, or a later one was taken. It is not written.
    Gap {
        /// The sequence that has to come.
        expected: u64,
    },
    /// It is older than the window: whether it was written is forgotten.
    Forgotten,
}

/// The windows of all remembered producers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerWindows {
    windows: BTreeMap<ProducerId, Window>,
    /// Index of each producer's newest batch. The producer that has been silent for longest comes first.
    by_last_index: BTreeSet<(u64, ProducerId)>,
    /// The size of all windows.
    packed_bytes: usize,
    window_batches: usize,
    producers_max: usize,
}

impl Default for ProducerWindows {
    fn default() -> Self {
        ProducerWindows::bounded(WINDOW_BATCHES, PRODUCERS_MAX)
    }
}

impl ProducerWindows {
    /// Only tests use other bounds than the default ones, because all replicas must use the same.
    pub(super) fn bounded(window_batches: usize, producers_max: usize) -> ProducerWindows {
        ProducerWindows {
            windows: BTreeMap::new(),
            by_last_index: BTreeSet::new(),
            packed_bytes: 0,
            window_batches,
            producers_max,
        }
    }

    /// What to do with a batch.
    pub fn check_sequence(&self, tag: ProducerTag) -> SequenceCheck {
        if let Numbering::After { previous } = tag.numbering
            && self.last_sequence(tag.producer) < Some(previous)
        {
            return SequenceCheck::Gap { expected: previous };
        }
        let Some(window) = self.windows.get(&tag.producer) else {
            let is_retry = tag.numbering == Numbering::Rising { is_retry: true };
            let may_be_forgotten = is_retry && self.is_full();
            return if may_be_forgotten { SequenceCheck::Forgotten } else { SequenceCheck::Next };
        };
        let last = window.last_sequence();
        if tag.sequence > last {
            let (expected, follows) = (last + 1, tag.is_rising() || tag.sequence == last + 1);
            return if follows { SequenceCheck::Next } else { SequenceCheck::Gap { expected } };
        }
        let found = window.newest_first().find(|(sequence, _)| *sequence == tag.sequence);
        match found {
            Some((_, facts)) => SequenceCheck::Known(facts),
            None if tag.is_rising() && !self.may_have_dropped(window, tag.sequence) => {
                SequenceCheck::Gap { expected: last.saturating_add(1) }
            }
            None => SequenceCheck::Forgotten,
        }
    }

    /// Whether each of these batches follows everything that its producer has written.
    pub(crate) fn are_all_new(&self, batches: &MergedBatches) -> bool {
        batches.as_slice().iter().all(|batch| self.check_sequence(batch.tag()) == SequenceCheck::Next)
    }

    /// Whether a batch that the window does not have may have been in it.
    fn may_have_dropped(&self, window: &Window, sequence: u64) -> bool {
        window.newest_first().nth(self.window_batches - 1).is_some_and(|(first, _)| sequence < first)
    }

    /// Whether producers may have been forgotten to make room for others.
    pub(super) fn is_full(&self) -> bool {
        self.windows.len() >= self.producers_max
    }

    /// An estimate of the memory, including the copy in the last checkpoint.
    pub(super) fn memory_bytes(&self) -> usize {
        self.windows.len() * PRODUCER_BYTES + 2 * self.packed_bytes
    }

    /// The newest sequence taken of a producer, if any is remembered.
    pub fn last_sequence(&self, producer: ProducerId) -> Option<u64> {
        self.windows.get(&producer).map(Window::last_sequence)
    }

    /// The remembered batches of a producer, each with its sequence.
    pub(crate) fn batches(&self, producer: ProducerId) -> impl Iterator<Item = (u64, EntryFacts)> {
        self.windows.get(&producer).into_iter().flat_map(|window| window.oldest_first())
    }

    /// The time until which producers may have been forgotten to make room for others.
    pub(crate) fn evicted_until(&self) -> Option<UnixMillis> {
        let (_, silent) = self.by_last_index.first().filter(|_| self.is_full())?;
        self.batches(*silent).last().map(|(_, facts)| facts.arrived)
    }

    /// Whether this may be a batch that was written before its producer was forgotten.
    pub(crate) fn may_have_forgotten(&self, tag: ProducerTag) -> bool {
        !tag.is_rising() && tag.sequence > 1 && !self.windows.contains_key(&tag.producer)
    }

    /// Notes a batch that was written. Its index must not be below an earlier one.
    pub(crate) fn remember(&mut self, tag: ProducerTag, facts: EntryFacts) {
        let window = self.windows.entry(tag.producer).or_default();
        self.by_last_index.remove(&(window.last_index(), tag.producer));
        self.packed_bytes -= window.bytes().len();
        *window =
            Window::of([(tag.sequence, facts)].into_iter().chain(window.newest_first()).take(self.window_batches));
        self.packed_bytes += window.bytes().len();
        self.by_last_index.insert((facts.index, tag.producer));
        if self.windows.len() > self.producers_max
            && let Some(&(_, silent)) = self.by_last_index.first()
        {
            self.forget(silent);
        }
    }

    /// Forgets all batches up to and including `index`.
    pub(super) fn forget_through(&mut self, index: u64) {
        self.keep_from(|_| index + 1);
    }

    /// Forgets all batches from `index` on.
    pub(crate) fn forget_from(&mut self, index: u64) {
        let windows =
            std::mem::replace(self, ProducerWindows::bounded(self.window_batches, self.producers_max)).windows;
        for (producer, window) in windows {
            let kept = Window::of(window.newest_first().filter(|(_, facts)| facts.index < index));
            if !kept.bytes().is_empty() {
                self.restore_window(producer, kept);
            }
        }
    }

    /// Forgets all batches of a producer.
    pub(crate) fn forget(&mut self, producer: ProducerId) {
        if let Some(window) = self.windows.remove(&producer) {
            self.by_last_index.remove(&(window.last_index(), producer));
            self.packed_bytes -= window.bytes().len();
        }
    }

    /// Keeps the batches of each window from an index on, and the producers that still have any.
    pub(super) fn keep_from(&mut self, first_index: impl Fn(&Window) -> u64) {
        self.packed_bytes = 0;
        self.windows.retain(|producer, window| {
            let first_index = first_index(window);
            if window.last_index() < first_index {
                self.by_last_index.remove(&(window.last_index(), *producer));
                return false;
            }
            if window.newest_first().any(|(_, facts)| facts.index < first_index) {
                *window = Window::of(window.newest_first().take_while(|(_, facts)| facts.index >= first_index));
            }
            self.packed_bytes += window.bytes().len();
            true
        });
    }

    pub(super) fn windows(&self) -> &BTreeMap<ProducerId, Window> {
        &self.windows
    }

    /// Restores a window from a checkpoint. Returns false if the window cannot be valid.
    pub(super) fn restore_window(&mut self, producer: ProducerId, window: Window) -> bool {
        let is_ordered = window.newest_first().is_sorted_by(|a, b| a.0 > b.0 && a.1.index >= b.1.index);
        self.packed_bytes += window.bytes().len();
        is_ordered
            && !window.bytes().is_empty()
            && self.by_last_index.insert((window.last_index(), producer))
            && self.windows.insert(producer, window).is_none()
    }
}
