//! Counts the records of a shard that a reader has not handled, before a trim or a deletion takes them.

use thalweg_catalog::{ConsumerGroup, UnhandledRecords};
use thalweg_types::UnixMillis;

use super::PAGE_BYTES;
use crate::queue::Place;
use crate::read::{ReadError, data_from, last_before};
use crate::replica::Replica;

impl Replica {
    /// The records that arrived before `before`, and that `group` has not handled. Reads about `max_bytes` at most.
    pub async fn unhandled(
        &self,
        group: &ConsumerGroup,
        before: UnixMillis,
        mut max_bytes: usize,
    ) -> Result<UnhandledRecords, ReadError> {
        let mut unhandled = UnhandledRecords { group: group.name.clone(), ..UnhandledRecords::default() };
        // A group of Kafka may have unread records in the base, even if no batch follows the cut.
        let cut =
            self.extent().trim.filter(|cut| group.is_kafka && cut.arrived < before && self.bases().current.is_some());
        let Some(last) = last_before(self, before).await?.or(cut) else { return Ok(unhandled) };
        let end = Place::after_batch(last);
        let (mut next, open) = self.first_unread(group, last).await;
        let dead_letters = self.state().with(|state| {
            let queue = state.queues().get(group.generation).filter(|_| group.is_queue());
            queue.map_or(0, |queue| queue.open_records(true).all().filter(|place| *place < end).count() as u64)
        });
        unhandled.records = open + dead_letters;
        while next < end && max_bytes > 0 {
            let page = data_from(self, next.index(), max_bytes.min(PAGE_BYTES)).await?;
            for batch in page.entries.iter().map(|entry| entry.facts) {
                let first = next.max(Place::new(batch.index, 0));
                unhandled.records += end.min(Place::after_batch(batch)).0.saturating_sub(first.0);
            }
            next = next.max(Place::new(page.next_index, 0));
            max_bytes = max_bytes.saturating_sub(PAGE_BYTES);
        }
        Ok(UnhandledRecords { has_more: next < end, ..unhandled })
    }
}
