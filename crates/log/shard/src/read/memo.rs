//! The last answers to questions about tiered records.
//!
//! The health of a reader that stands among tiered records is measured every few seconds. Without this, each measurement
//! would fetch the same blocks from object storage. Holds: tiered records never change, so an answer is never outdated.

use std::collections::VecDeque;

use parking_lot::Mutex;
use thalweg_types::UnixMillis;

use crate::command::EntryFacts;
use crate::cursor::lag::Counting;

/// More than the readers that usually lag in one shard.
const ANSWERS_MAX: usize = 16;

/// What a replica remembers. It takes no memory beyond itself until a question is asked.
#[derive(Debug, Default)]
pub(crate) struct ColdMemo {
    /// The first batch from an index on.
    pub(crate) first_from: Memo<u64, EntryFacts>,
    /// The newest batch before a time, by the horizon and that time.
    pub(crate) last_before: Memo<(u64, UnixMillis), Option<EntryFacts>>,
    /// How far a count has come, by how it began.
    pub(crate) counts: Memo<Counting, Counting>,
}

#[derive(Debug)]
pub(crate) struct Memo<K, V, const MAX: usize = ANSWERS_MAX>(Mutex<VecDeque<(K, V)>>);

impl<K, V, const MAX: usize> Default for Memo<K, V, MAX> {
    fn default() -> Self {
        Memo(Mutex::default())
    }
}

impl<K: PartialEq, V: Clone, const MAX: usize> Memo<K, V, MAX> {
    pub(crate) fn get(&self, question: &K) -> Option<V> {
        self.0.lock().iter().find(|(asked, _)| asked == question).map(|(_, answer)| answer.clone())
    }

    pub(crate) fn clear(&self) {
        self.0.lock().clear();
    }

    pub(crate) fn set(&self, question: K, answer: V) {
        let mut answers = self.0.lock();
        answers.retain(|(asked, _)| *asked != question);
        answers.truncate(MAX - 1);
        answers.push_front((question, answer));
    }
}
