//! What the leader of a shard knows of a reader, for its health. Changes nothing, and asks no other replica.

use thalweg_catalog::ConsumerGroup;
use thalweg_proto::v1::{CursorLag, ReaderFacts};
use thalweg_types::SequenceNumber;

use super::ReaderKey;
use super::lag::CursorStart;
use crate::queue::Place;
use crate::read::{Batches, ReadError, batches_from};
use crate::replica::Replica;
use crate::replica::spec::ReplicaRules;

impl Replica {
    /// Measures a reader of a stream with so many open shards. It counts the waiting records in `counted_bytes` of the log,
    /// and in one batch at least.
    pub async fn reader_facts(
        &self,
        group: &ConsumerGroup,
        open_shards: u32,
        counted_bytes: usize,
    ) -> Result<ReaderFacts, ReadError> {
        let shard = self.spec().shard;
        let reader = ReaderKey::of(group, shard);
        let counts = Some((&self.reader_counts(&reader)).into());
        if group.is_queue()
            && let Some(facts) = self.queue_facts(group, open_shards).await?
        {
            return Ok(ReaderFacts { counts, ..facts });
        }
        let start = CursorStart { after: group.starts_after(shard), since: group.unread_since() };
        let lag = match self.is_kafka_group(&reader.group) {
            true => self.unread(&reader, start).await.map(|unread| (unread.lag, unread.index)),
            false => self.group_lag(&reader, start, counted_bytes).await.map(|(lag, _)| (lag, None)),
        };
        let problem = match &lag {
            Ok((_, index)) => self.key_problem(index.map(|index| Place::new(index, 0)), Batches::WithBase).await,
            Err(error) => Some(error.to_string()),
        };
        let lag = self.or_least(lag.map(|(lag, _)| lag))?;
        let waiting = CursorLag::from(lag);
        Ok(ReaderFacts {
            waiting: Some(waiting),
            oldest_undone_ms: waiting.oldest_arrived_ms,
            oldest_due_ms: self.oldest_due_ms(group, start, waiting.oldest_arrived_ms).await,
            records_uncounted: lag.uncounted,
            counts,
            problem: problem.unwrap_or_default(),
            ..ReaderFacts::default()
        })
    }

    /// The newest record that has expired, or was trimmed or compacted.
    pub fn last_removed(&self) -> Option<SequenceNumber> {
        // A restored log begins after an empty batch.
        let trim = self.state().with(|state| state.trim()).filter(|trim| trim.record_count > 0)?;
        Some(self.spec().end_number(Some(trim)))
    }

    /// A Kafka consumer that starts at the end may commit nothing in a partition until a record arrives there. So in a
    /// partition without a commit, only the records since the group's creation can make the group late.
    async fn oldest_due_ms(&self, group: &ConsumerGroup, start: CursorStart, oldest_ms: u64) -> Option<u64> {
        if !group.is_kafka || group.first_start.is_some() || !(1..group.created_at.0).contains(&oldest_ms) {
            return None;
        }
        let reader = ReaderKey::of(group, self.spec().shard);
        let unread = self.unread(&reader, CursorStart { since: Some(group.created_at), ..start }).await.ok()?;
        Some(unread.lag.oldest.map_or(0, |oldest| oldest.0))
    }

    /// `None` if no call has opened the queue in this shard.
    async fn queue_facts(&self, group: &ConsumerGroup, open_shards: u32) -> Result<Option<ReaderFacts>, ReadError> {
        self.refresh_due(group).await;
        let now = self.node().clock.now();
        let places = self.state().with(|state| {
            let queue = state.queues().get(group.generation)?;
            let fresh = queue.has_fresh(state.last()).then_some(queue.next);
            let open = queue.open_records(false);
            Some((open.visible(now).min().or(fresh), open.all().min().or(fresh), queue.uncounted.is_some()))
        });
        let Some(((visible, undone, has_more), tally)) = places.zip(self.queue_tally(group, open_shards)) else {
            return Ok(None);
        };
        let oldest_held_ms = self.state().with(|state| state.queues().get(group.generation)?.oldest_held_ms(now));
        let (oldest_arrived_ms, problem) = self.arrived_ms(visible).await?;
        Ok(Some(ReaderFacts {
            waiting: Some(CursorLag { records: tally.visible, has_more, oldest_arrived_ms, bytes: 0 }),
            oldest_undone_ms: if undone == visible { oldest_arrived_ms } else { self.arrived_ms(undone).await?.0 },
            problem: self.key_problem(visible, Batches::Appended).await.unwrap_or(problem),
            in_flight: tally.in_flight,
            oldest_held_ms: oldest_held_ms.unwrap_or(0),
            dead_letters: tally.visible_dead_letters + tally.in_flight_dead_letters,
            full_shards: tally.is_full.into(),
            ..ReaderFacts::default()
        }))
    }

    /// Why the first record from `place` on cannot be decrypted. The receivers of queues and Kafka's consumers do not report
    /// their errors. Tiered records are not checked, because every measurement would fetch them again.
    async fn key_problem(&self, place: Option<Place>, kinds: Batches) -> Option<String> {
        let place = place.filter(|place| self.may_be_encrypted() && !self.is_cold_from(place.index()))?;
        let mut entry = batches_from(self, place.index(), 1, kinds).await.ok()?.entries.pop()?;
        if Place::after_batch(entry.facts) <= place {
            entry = batches_from(self, entry.facts.index + 1, 1, kinds).await.ok()?.entries.pop()?;
        }
        self.decrypt(entry).await.err().map(|error| error.to_string())
    }

    /// If the record is tiered and cannot be read: a later time, and the cause.
    async fn arrived_ms(&self, place: Option<Place>) -> Result<(u64, String), ReadError> {
        let Some(place) = place else { return Ok((0, String::new())) };
        let (arrived, problem) = match self.glance(self.is_cold_from(place.index()), self.arrival_from(place)).await {
            Err(ReadError::Cold(error)) => (self.last_cold_arrival(), error.to_string()),
            arrived => (arrived?, String::new()),
        };
        Ok((arrived.map_or(0, |arrived| arrived.0), problem))
    }
}
