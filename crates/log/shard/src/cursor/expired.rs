//! Counts the records that a trim removes before a reader has handled them.
//!
//! Holds: the leader reads nothing if all readers are past the trim. Otherwise it reads at most [`COUNTED_BYTES`] for each
//! position, and estimates the rest. A failed read does not keep it from trimming.

use std::collections::BTreeMap;

use thalweg_catalog::ConsumerGroup;
use thalweg_types::compression::uncompressed_len;
use thalweg_types::{ReaderCounts, Tally};

use super::ReaderKey;
use crate::command::EntryFacts;
use crate::queue::Place;
use crate::read::{DataPage, data_from, first_since};
use crate::replica::Replica;

const COUNTED_BYTES: usize = 4 * 1024 * 1024;

impl Replica {
    /// How many records up to the batch `last` each of the counted readers has not handled, if any.
    pub(crate) async fn unhandled_until(
        &self,
        last: EntryFacts,
        is_counted: impl Fn(&ConsumerGroup) -> bool,
    ) -> Vec<(ReaderKey, u64)> {
        let spec = self.spec();
        let stream = self.node().catalog().and_then(|catalog| catalog.stream_by_id(spec.stream_id).cloned());
        let Some(stream) = stream else { return Vec::new() };
        let horizon = Place::new(self.state().with(|state| state.horizon()), 0);
        let mut counted = BTreeMap::new();
        let mut unhandled = Vec::new();
        for group in stream.groups.values() {
            if !is_counted(group) {
                continue;
            }
            let (next, open) = self.first_unread(group, last).await;
            let next = next.max(horizon);
            let unread = match counted.get(&next) {
                Some(unread) => *unread,
                None => self.records_between(next, last).await,
            };
            counted.insert(next, unread);
            unhandled.extend((open + unread > 0).then(|| (ReaderKey::of(group, spec.shard), open + unread)));
        }
        unhandled
    }

    /// Adds what [`Replica::unhandled_until`] has found before a trim.
    pub(crate) async fn count_expired(&self, unhandled: Vec<(ReaderKey, u64)>) {
        for (reader, records) in &unhandled {
            let more = ReaderCounts { expired: Tally::new(*records, self.node().clock.now()), ..Default::default() };
            self.change_counts(reader, |counts| counts.add(&more));
        }
        if !unhandled.is_empty()
            && let Err(error) = self.save_counts().await
        {
            tracing::debug!(%error, "the count of expired records is not replicated yet");
        }
    }

    /// Where the records begin that a reader has not had, and how many before them and up to `last` a queue has open.
    pub(crate) async fn first_unread(&self, group: &ConsumerGroup, last: EntryFacts) -> (Place, u64) {
        let shard = self.spec().shard;
        let end = Place::after_batch(last);
        if group.is_kafka {
            // If the count fails, a warning is better than none.
            return (end, self.unread_until(group, last).await.unwrap_or(1));
        }
        let of_queue = self.state().with(|state| {
            let queue = state.queues().get(group.generation).filter(|_| group.is_queue())?;
            Some((queue.next, queue.open_records(false).all().filter(|place| *place < end).count() as u64))
        });
        if let Some(of_queue) = of_queue {
            return of_queue;
        }
        let cursor = self.newest_cursor(&group.name).filter(|cursor| cursor.generation == group.generation_in(shard));
        let cursor = cursor.unwrap_or_default();
        let next = match (cursor.done, group.starts_after(shard), group.since) {
            _ if cursor.finished => end,
            (Some(done), _, _) => Place::new(done.index, done.record).plus(1),
            (None, Some(after), _) => Place::after_record(after),
            (None, None, Some(since)) if since > last.arrived => end,
            (None, None, Some(since)) => Place::new(first_since(self, since).await.unwrap_or(last.index), 0),
            (None, None, None) => Place::default(),
        };
        (next, 0)
    }

    /// The records from `next` to the end of the batch `last`.
    pub(crate) async fn records_between(&self, next: Place, last: EntryFacts) -> u64 {
        let after_next =
            |batch: EntryFacts| Place::after_batch(batch).0.saturating_sub(next.max(Place::new(batch.index, 0)).0);
        if next.index() >= last.index {
            return after_next(last);
        }
        let mut page = data_from(self, next.index(), COUNTED_BYTES).await.unwrap_or_default();
        // A page of tiered records ends with its block.
        let bytes = |page: &DataPage| page.entries.iter().map(|entry| uncompressed_len(&entry.batch)).sum::<usize>();
        while page
            .entries
            .last()
            .is_some_and(|entry| entry.facts.index < last.index && self.is_cold_from(entry.facts.index))
            && let Some(left @ 1..) = COUNTED_BYTES.checked_sub(bytes(&page))
            && let Ok(more) = data_from(self, page.next_index, left).await
            && !more.entries.is_empty()
        {
            page.entries.extend(more.entries);
            page.next_index = more.next_index;
        }
        let batches = || page.entries.iter().map(|entry| entry.facts).filter(|batch| batch.index < last.index);
        let read_entries = page.next_index.saturating_sub(next.index()).max(1);
        let read_records: u64 = batches().map(|batch| u64::from(batch.record_count)).sum();
        let estimated = read_records.saturating_mul(last.index.saturating_sub(page.next_index)) / read_entries;
        batches().map(after_next).sum::<u64>() + estimated + after_next(last)
    }
}
