//! What the leader of a shard knows of a reader, for its health. Changes nothing, and asks no other replica.

use thalweg_catalog::ConsumerGroup;
use thalweg_proto::v1::{CursorLag, ReaderFacts};

use super::ReaderKey;
use super::lag::CursorStart;
use crate::queue::Place;
use crate::read::ReadError;
use crate::replica::Replica;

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
            && let Some(facts) = self.queue_facts(group.generation, open_shards).await?
        {
            return Ok(ReaderFacts { counts, ..facts });
        }
        let start = CursorStart { after: group.starts_after(shard), since: group.unread_since() };
        let lag = self.group_lag(&reader, start, counted_bytes).await.map(|(lag, _)| lag);
        let problem = lag.as_ref().err().map(ToString::to_string).unwrap_or_default();
        let lag = self.or_least(lag)?;
        let waiting = CursorLag::from(lag);
        Ok(ReaderFacts {
            waiting: Some(waiting),
            oldest_undone_ms: waiting.oldest_arrived_ms,
            records_uncounted: lag.uncounted,
            counts,
            problem,
            ..ReaderFacts::default()
        })
    }

    /// `None` if no call has opened the queue in this shard.
    async fn queue_facts(&self, generation: u64, open_shards: u32) -> Result<Option<ReaderFacts>, ReadError> {
        let now = self.node().clock.now();
        let places = self.state().with(|state| {
            let queue = state.queues().get(generation)?;
            let fresh = queue.has_fresh(state.last()).then_some(queue.next);
            let open = queue.open_records(false);
            Some((open.visible(now).min().or(fresh), open.all().min().or(fresh), queue.uncounted.is_some()))
        });
        let Some(((visible, undone, has_more), tally)) = places.zip(self.queue_tally(generation, open_shards)) else {
            return Ok(None);
        };
        let (oldest_arrived_ms, problem) = self.arrived_ms(visible).await?;
        Ok(Some(ReaderFacts {
            waiting: Some(CursorLag { records: tally.visible, has_more, oldest_arrived_ms, bytes: 0 }),
            oldest_undone_ms: if undone == visible { oldest_arrived_ms } else { self.arrived_ms(undone).await?.0 },
            problem,
            in_flight: tally.in_flight,
            dead_letters: tally.visible_dead_letters + tally.in_flight_dead_letters,
            full_shards: tally.is_full.into(),
            ..ReaderFacts::default()
        }))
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
