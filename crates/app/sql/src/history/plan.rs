//! Gathers what the delivery, the log and the storage say, and divides the records of a scan between objects and log.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use thalweg_client::deliveries::DeliveryDescription;
use thalweg_client::readers::{ReaderHealth, ReaderKind};
use thalweg_client::{GroupShardState, SequenceNumber, ShardDescription, ShardId, UnixMillis};
use thalweg_types::visible;

use super::Archive;
use super::copies::{self, Slice, Source};
use super::coverage::Facts;
use super::survey::{Object, written};
use crate::SqlError;
use crate::bounds::Bounds;
use crate::log::{LOOKUPS_MAX, Log};

/// Records that expire within this time are read from the archive, because the log may drop them while the query runs.
const EXPIRING_MS: u64 = 30 * 60_000;

/// What a scan reads of an archive.
#[derive(Debug)]
pub(crate) struct ArchivePlan {
    pub(super) archive: Arc<Archive>,
    pub(crate) border: Border,
    pub(crate) slices: Vec<Slice>,
    pub(crate) notices: Vec<String>,
    /// Whether `deliver retry` may have written some parts of a packed record later than the others.
    pub(super) has_retried: bool,
}

/// For each shard of the log, the last record that is read from the archive.
#[derive(Debug)]
pub(crate) struct Border(BTreeMap<ShardId, SequenceNumber>);

/// Where the log of a shard begins.
struct Beginning {
    shard: ShardDescription,
    end: u64,
    index: u64,
    arrived: Option<UnixMillis>,
}

impl Archive {
    pub(crate) async fn plan(
        self: &Arc<Archive>,
        log: &Log,
        bounds: &Bounds,
        now: UnixMillis,
        partitions: usize,
    ) -> Result<ArchivePlan, SqlError> {
        let deliveries = self.client.deliveries();
        let (described, counts, trimmed_until) =
            futures::join!(deliveries.describe(&self.delivery), self.counts(log), self.trimmed_until(log));
        let described = described?;
        let positions = self.positions(&described)?;
        let delivery = described.delivery.unwrap_or_default();
        let shards = log.shards().await?;
        let lookups = stream::iter(shards.clone()).map(|shard| Beginning::of(log, shard));
        let beginnings: Vec<_> = lookups.buffer_unordered(LOOKUPS_MAX).try_collect().await?;
        // An object is written before the position passes its records, so the positions must be older than the list.
        let mut survey = self.survey().await?;

        let source =
            |object: &Arc<Object>| source(object, &shards, log.stream.created, UnixMillis(delivery.created_ms));
        let foreign = survey.objects.extract_if(.., |object| source(object).is_none()).last();
        let expiring_until = now.minus_ms(log.retention_ms().saturating_sub(EXPIRING_MS));
        let facts = Facts {
            delivery: &delivery,
            counts: counts.as_ref(),
            oldest_undelivered: described.oldest_waiting_ms.map(UnixMillis),
            survey: &survey,
            stream_created: log.stream.created,
            dropped_until: expiring_until.max(trimmed_until),
            oldest_in_log: beginnings.iter().filter_map(|beginning| beginning.arrived).min(),
        };
        let coverage = facts.coverage(bounds)?;
        // A shard without records may have lost them at any time.
        let all_in_log_after = beginnings.iter().try_fold(expiring_until, |time, shard| Some(time.max(shard.arrived?)));
        let all_in_log_after = all_in_log_after.filter(|_| coverage.prefers_log);
        let border = Border::of(log, beginnings, &positions, coverage.prefers_log.then_some(expiring_until)).await?;

        let within = survey.objects.iter().filter(|object| bounds.overlaps(object.first(), object.last()));
        let sources =
            within.filter(|object| all_in_log_after.is_none_or(|time| object.first() <= time)).filter_map(source);
        let slices = match facts.adds_up() {
            true => sources.map(Source::alone).collect(),
            false => copies::slices(sources.collect(), partitions),
        };
        let mut notices = coverage.notices;
        notices.extend(foreign.map(|object| {
            format!(
                "objects with the records of another stream were skipped, such as `{}`",
                visible(object.meta.location.as_ref())
            )
        }));
        let has_retried = counts.is_some_and(|counts| counts.records_retried > 0);
        Ok(ArchivePlan { archive: self.clone(), border, slices, notices, has_retried })
    }

    fn positions(&self, described: &DeliveryDescription) -> Result<BTreeMap<u32, SequenceNumber>, SqlError> {
        if let Some(unknown) = described.shards.iter().find(|shard| shard.state() == GroupShardState::Unknown) {
            let shard = ShardId(unknown.shard);
            return Err(SqlError::Failed(format!(
                "the position of delivery `{}` in {shard} is not known: try again",
                self.delivery
            )));
        }
        Ok(described.shards.iter().filter_map(|shard| Some((shard.shard, shard.position.parse().ok()?))).collect())
    }

    /// `None` from nodes that do not count. The log is preferred then.
    async fn counts(&self, log: &Log) -> Option<ReaderHealth> {
        let readers = self.client.readers().of_stream(Some(&log.stream.name)).of_kind(ReaderKind::Delivery);
        readers.named(&self.delivery).health().await.ok()?.readers.pop()
    }

    /// Nodes of earlier releases tell trims only to administrators.
    async fn trimmed_until(&self, log: &Log) -> UnixMillis {
        if let Some(time) = log.stream.trimmed_until {
            return time;
        }
        let source = self.client.backups().source(&log.stream.name).await;
        source.map(|source| source.definition.trimmed_until).unwrap_or_default()
    }
}

/// `None` for an object of another stream, which existed beside this one. `shards` are in the order of their ids.
fn source(
    object: &Arc<Object>,
    shards: &[ShardDescription],
    stream_created: UnixMillis,
    delivery_created: UnixMillis,
) -> Option<Source> {
    let is_own_shard = object.numbers.as_ref().and_then(|numbers| {
        let place = shards.binary_search_by_key(&numbers.start().shard(), |shard| shard.id).ok()?;
        Some(shards[place].created.secs() == numbers.start().created_secs())
    });
    let is_of_former_delivery = written(&object.meta) < delivery_created;
    // The time alone is no proof, because the clock of a shard's leader may be behind that of the controller.
    let is_of_former_stream = object.last() < stream_created && (is_of_former_delivery || is_own_shard != Some(true));
    let source = Source { object: object.clone(), is_of_former_stream, is_of_former_delivery };
    (is_of_former_stream || is_own_shard != Some(false)).then_some(source)
}

impl Beginning {
    async fn of(log: &Log, shard: ShardDescription) -> Result<Beginning, SqlError> {
        let end = log.end(shard.id).await?;
        let page = log.page(shard.id, 0..end, 1).await?;
        let oldest = page.as_ref().map(|page| &page.records[0]);
        let index = oldest.map_or(end, |record| record.sequence_number.raft_index());
        Ok(Beginning { shard, end, index, arrived: oldest.map(|record| record.arrived) })
    }

    /// A number between the records before an index and those at it. The index of a shard that has expired is 0.
    fn before(&self, index: u64) -> SequenceNumber {
        let ShardDescription { id, created, .. } = self.shard;
        match index.checked_sub(1) {
            Some(index) => SequenceNumber::new(created, id, index, u32::MAX, created),
            None => SequenceNumber::shard_end(created, id),
        }
    }
}

impl Border {
    /// The positions of the delivery, but not after `log_since`, and not before the beginning of the log.
    async fn of(
        log: &Log,
        beginnings: Vec<Beginning>,
        positions: &BTreeMap<u32, SequenceNumber>,
        log_since: Option<UnixMillis>,
    ) -> Result<Border, SqlError> {
        let lookups = stream::iter(beginnings).map(|beginning| async move {
            let shard = beginning.shard.id;
            let mut last = positions.get(&shard.0).copied().unwrap_or(beginning.shard.starting);
            if let Some(since) = log_since {
                last = last.min(beginning.before(log.index_at(shard, since, beginning.end).await?));
            }
            Ok::<_, SqlError>((shard, last.max(beginning.before(beginning.index))))
        });
        Ok(Border(lookups.buffer_unordered(LOOKUPS_MAX).try_collect().await?))
    }

    /// Whether a record is read from the archive. A shard that the border lacks has expired, or else it is newer than all.
    pub(crate) fn is_archived(&self, number: SequenceNumber) -> bool {
        match self.0.get(&number.shard()) {
            Some(last) => number <= *last,
            None => self.0.last_key_value().is_some_and(|(newest, _)| number.shard() < *newest),
        }
    }

    /// Where reading the log begins. The entry there may have archived records too.
    pub(crate) fn first_index(&self, shard: ShardId) -> u64 {
        self.0.get(&shard).map_or(0, |last| last.raft_index())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expired_shards_are_in_the_archive_and_shards_after_the_border_in_the_log() {
        let number =
            |shard, index, record| SequenceNumber::new(UnixMillis(0), ShardId(shard), index, record, UnixMillis(0));
        let border = Border(BTreeMap::from([(ShardId(2), number(2, 7, 1))]));
        let records = [number(0, 9, 0), number(2, 7, 1), number(2, 7, 2), number(3, 1, 0)];
        assert_eq!(records.map(|record| border.is_archived(record)), [true, true, false, false]);
    }
}
