//! Decides which batches are compressed, and with which effort.
//!
//! Data that is compressed already, encrypted or random does not shrink, and trying costs processor time. So after each
//! batch that did not shrink, more batches are sent as they are before the next try. For the same reason a batch is now and
//! then compressed with both efforts, and the next ones get the lesser if it did as well.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::Mutex;
use thalweg_types::RecordBatch;
use thalweg_types::compression::Effort;

/// Most batches between two tries.
const SKIPPED_MAX: u32 = 31;
/// A comparison of the efforts holds for so many times the bytes of its batch. A small batch says little about large ones.
const COMPARISON_REACH: usize = 64;
/// The full effort must save one part in this many.
const FULL_SAVING_MIN_PART: usize = 32;

/// A batch that is compressed when it is first sent. That happens outside the producer's task, which would otherwise limit a
/// stream to one core.
#[derive(Debug)]
pub(super) struct LazyCompressed {
    plain: RecordBatch,
    of_shard: Arc<Mutex<Compression>>,
    sent: OnceLock<Bytes>,
}

impl LazyCompressed {
    pub(super) fn new(plain: RecordBatch, of_shard: Arc<Mutex<Compression>>) -> LazyCompressed {
        LazyCompressed { plain, of_shard, sent: OnceLock::new() }
    }

    /// The batch as it is sent. Every attempt gets the same bytes.
    pub(super) fn bytes(&self) -> Bytes {
        let compress = || {
            // The batches of a shard are compressed in parallel, and the last one's findings count.
            let mut compression = *self.of_shard.lock();
            let batch = compression.apply(self.plain.clone());
            *self.of_shard.lock() = compression;
            batch.bytes().clone()
        };
        self.sent.get_or_init(compress).clone()
    }
}

/// What is known of how well the records of a shard compress.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Compression {
    /// Batches to send as they are after the next one that does not shrink.
    skipped_next: u32,
    /// Batches to send as they are now.
    skipped: u32,
    effort: Effort,
    /// Bytes that get this effort before the next comparison.
    effort_bytes: usize,
}

impl Compression {
    /// The batch as it is sent.
    fn apply(&mut self, batch: RecordBatch) -> RecordBatch {
        if self.skipped > 0 {
            self.skipped -= 1;
            return batch;
        }
        let Some(compressed) = self.compress(&batch) else {
            self.skipped_next = (self.skipped_next * 2 + 1).min(SKIPPED_MAX);
            self.skipped = self.skipped_next;
            if self.effort == Effort::Repetitions {
                // The data may have changed to a kind that only the full effort shrinks.
                self.effort_bytes = 0;
            }
            return batch;
        };
        self.skipped_next = 0;
        compressed
    }

    fn compress(&mut self, batch: &RecordBatch) -> Option<RecordBatch> {
        if let Some(left) = self.effort_bytes.checked_sub(batch.bytes().len()) {
            self.effort_bytes = left;
            return batch.compressed(self.effort);
        }
        let full = batch.compressed(Effort::Full)?;
        let bytes_max = full.bytes().len() + full.bytes().len() / FULL_SAVING_MIN_PART;
        let does_as_well = batch.compressed(Effort::Repetitions).is_some_and(|quick| quick.bytes().len() <= bytes_max);
        self.effort = if does_as_well { Effort::Repetitions } else { Effort::Full };
        self.effort_bytes = batch.bytes().len() * COMPARISON_REACH;
        Some(full)
    }
}

#[cfg(test)]
mod tests {
    use thalweg_types::{BatchBuilder, Record, compression::is_compressed};

    use super::*;

    fn batch(data: Vec<u8>) -> RecordBatch {
        let mut builder = BatchBuilder::with_capacity(0);
        builder.push(&Record::new("k", data)).unwrap();
        builder.finish().unwrap()
    }

    fn random_bytes() -> impl Iterator<Item = u8> {
        let next = |state: &u64| Some(state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1));
        std::iter::successors(Some(1), next).map(|state| (state >> 56) as u8)
    }

    /// Messages with a constant envelope around 64 random bytes, each of which is mapped by `field`.
    fn messages(count: usize, field: fn(u8) -> u8) -> RecordBatch {
        let fields: Vec<u8> = random_bytes().map(field).take(64 * count).collect();
        batch(fields.chunks(64).flat_map(|field| [b"an envelope that is the same each time", field].concat()).collect())
    }

    fn digit(byte: u8) -> u8 {
        b'0' + byte % 10
    }

    #[test]
    fn the_effort_follows_the_data_and_changes_no_record() {
        let (binary, text) = (messages(100, |byte| byte), messages(100, digit));
        let mut compression = Compression::default();
        for (plain, effort) in [(&binary, Effort::Repetitions), (&text, Effort::Full), (&binary, Effort::Repetitions)] {
            for _ in 0..=COMPARISON_REACH {
                let sent = compression.apply(plain.clone()).bytes().clone();
                assert!(is_compressed(&sent));
                assert_eq!(RecordBatch::parse(sent).unwrap().plain_bytes(), plain.bytes());
            }
            assert_eq!(compression.effort, effort);
        }
    }

    #[test]
    fn a_small_batch_does_not_choose_the_effort_for_a_large_one() {
        let (mut compression, large) = (Compression::default(), messages(1_000, digit));
        compression.apply(batch(vec![b'a'; 100]));
        assert_eq!(compression.effort, Effort::Repetitions);
        assert_eq!(compression.apply(large.clone()).bytes(), large.into_compressed().bytes());
    }

    #[test]
    fn a_batch_that_does_not_shrink_causes_a_comparison_only_after_the_lesser_effort() {
        let is_comparison_due_after = |first: RecordBatch| {
            let mut compression = Compression::default();
            compression.apply(first);
            compression.apply(batch(random_bytes().take(1_000).collect()));
            compression.effort_bytes == 0
        };
        assert!(!is_comparison_due_after(messages(100, digit)));
        assert!(is_comparison_due_after(messages(100, |byte| byte)));
    }

    #[test]
    fn data_that_does_not_shrink_is_tried_ever_less_until_it_does() {
        let noise = batch(random_bytes().take(1_000).collect());
        let text = batch(vec![b'a'; 1_000]);
        let mut compression = Compression::default();
        let tries = (0..200).filter(|_| {
            let due = compression.skipped == 0;
            assert!(!is_compressed(compression.apply(noise.clone()).bytes()));
            due
        });
        assert!(tries.count() < 12);
        let first = (0..=SKIPPED_MAX).find(|_| is_compressed(compression.apply(text.clone()).bytes()));
        assert!(first.is_some());
        assert!((0..100).all(|_| is_compressed(compression.apply(text.clone()).bytes())));
    }
}
