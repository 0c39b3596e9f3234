//! Bounds a page by the size of its records, although the log may have them compressed. Pure.
//!
//! A reader has to keep the records of a page in memory, so compression must not make the page larger for it.

use std::sync::atomic::{AtomicU32, Ordering};

use thalweg_types::compression::uncompressed_len;

use super::data::DataPage;

/// Stands for batches that are not compressed.
const WHOLE: u32 = 1 << 16;

/// The part of their uncompressed size that the last batches had in the log. Without it, most of what is read of a
/// compressed log would not fit into the page, and would be read again for the next one.
#[derive(Debug)]
pub(crate) struct CompressedPart(AtomicU32);

impl Default for CompressedPart {
    fn default() -> CompressedPart {
        CompressedPart(AtomicU32::new(WHOLE))
    }
}

impl CompressedPart {
    /// How much of the log to read for a page with records of this size.
    pub(super) fn log_bytes(&self, page_bytes: usize) -> usize {
        let part = self.0.load(Ordering::Relaxed);
        (page_bytes as u64 * u64::from(part)).div_ceil(u64::from(WHOLE)) as usize
    }

    /// Removes the batches that do not fit into the page, but never the first one.
    pub(super) fn fit(&self, page: &mut DataPage, page_bytes: usize) {
        let (mut log_bytes, mut bytes) = (0, 0);
        let too_large = page.entries.iter().position(|entry| {
            log_bytes += entry.batch.len() as u64;
            bytes += uncompressed_len(&entry.batch) as u64;
            bytes > page_bytes as u64
        });
        if bytes > 0 {
            let part = (log_bytes * u64::from(WHOLE)).div_ceil(bytes).min(u64::from(WHOLE));
            self.0.store(part as u32, Ordering::Relaxed);
        }
        if let Some(at) = too_large.map(|at| at.max(1)).filter(|at| *at < page.entries.len()) {
            page.next_index = page.entries[at].facts.index;
            page.entries.truncate(at);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use thalweg_types::{BatchBuilder, Record, UnixMillis};

    use super::*;
    use crate::command::EntryFacts;
    use crate::read::data::DataEntry;

    fn entry(index: u64, bytes: usize, compressed: bool) -> DataEntry {
        let mut builder = BatchBuilder::with_capacity(0);
        builder.push(&Record::new("k", vec![7; bytes])).unwrap();
        let batch = builder.finish().unwrap();
        let batch = if compressed { batch.into_compressed() } else { batch };
        let facts = EntryFacts { index, arrived: UnixMillis(0), record_count: 1 };
        DataEntry { facts, batch: batch.bytes().clone() }
    }

    proptest! {
        #[test]
        fn a_page_is_as_large_as_its_records_and_misses_none(
            sizes in vec((0usize..5_000, any::<bool>()), 1..20), page_bytes in 1usize..20_000,
        ) {
            let entries: Vec<_> = (1..).zip(&sizes).map(|(index, (bytes, compressed))| entry(index, *bytes, *compressed)).collect();
            let (part, end) = (CompressedPart::default(), entries.len() as u64 + 1);
            let mut page = DataPage { entries: entries.clone(), next_index: end };
            part.fit(&mut page, page_bytes);
            let bytes: usize = page.entries.iter().map(|entry| uncompressed_len(&entry.batch)).sum();
            prop_assert!(bytes <= page_bytes || page.entries.len() == 1);
            prop_assert_eq!(&page.entries[..], &entries[..page.entries.len()]);
            prop_assert_eq!(page.next_index, page.entries.len() as u64 + 1);
            prop_assert!(part.log_bytes(page_bytes) <= page_bytes && part.log_bytes(page_bytes) > 0);
        }
    }

    #[test]
    fn as_much_of_the_log_is_read_as_fits_into_the_page() {
        let part = CompressedPart::default();
        assert_eq!(part.log_bytes(1_000_000), 1_000_000);
        let mut page = DataPage { entries: vec![entry(1, 100_000, true)], next_index: 2 };
        part.fit(&mut page, 1_000_000);
        assert!((100..10_000).contains(&part.log_bytes(1_000_000)), "{}", part.log_bytes(1_000_000));
        let mut page = DataPage { entries: vec![entry(2, 100_000, false)], next_index: 3 };
        part.fit(&mut page, 1_000_000);
        assert_eq!(part.log_bytes(1_000_000), 1_000_000);
    }
}
