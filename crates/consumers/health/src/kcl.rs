//! Observes KCL applications: the shards measure what follows their checkpoints.
//!
//! A record processor usually checkpoints when it receives records and its interval has passed. So on a quiet shard, the
//! last records may be processed but never checkpointed. Only the worker's reports distinguish that from a hang.

use thalweg_catalog::{Catalog, ConsumerGroup, Stream};
use thalweg_consumer_groups::{KclCheckpoints, KclReader, KclSurvey, kcl_group};
use thalweg_proto::v1::{KclApplication, KclPositions, ReaderFacts, ReaderKind};
use thalweg_types::{ReaderCounts, SequenceNumber, ShardId, Tally, UnixMillis};

use crate::Health;
use crate::assess::{Observation, counted};
use crate::measure::Readers;
use crate::observe::{SILENT_AFTER_MS, of_group};

/// How long a record may wait for a checkpoint: twice the interval of AWS's samples.
const CHECKPOINT_WAIT_MS: u64 = 120_000;
/// If a worker reports that it has caught up, that wait begins with the first record that arrives this much later.
const CAUGHT_UP_GRACE_MS: u64 = 180_000;

impl Health {
    pub(crate) async fn observe_applications(
        &self,
        catalog: &Catalog,
        stream: &Stream,
        readers: Vec<KclReader>,
        survey: &KclSurvey,
        counted_bytes: usize,
    ) -> Vec<Observation> {
        let (leased, others): (Vec<_>, Vec<_>) = readers.into_iter().partition(|reader| reader.positions.is_some());
        let mut seen = Vec::from_iter(others.iter().map(|reader| of_reports(reader, stream, self.node.clock.now())));
        if leased.is_empty() {
            return seen;
        }
        let applications = Vec::from_iter(leased.iter().filter_map(|reader| reader.positions.clone()));
        let readers = Readers { groups: &[], applications: &applications };
        let measured = self.measure(catalog, stream, readers, counted_bytes).await;
        let missing = (!measured.missing.is_empty()).then(|| {
            let shards = counted(measured.missing.len() as u64, "shard");
            format!("no upgraded leader is responding for {shards}: see `thalweg admin nodes`")
        });
        let unknown = survey.problem.clone().or(missing);
        for (reader, facts) in leased.iter().zip(measured.facts) {
            let observed = of_checkpoints(reader, facts, stream, self.node.clock.now());
            seen.push(Observation { unknown: unknown.clone(), ..observed });
        }
        seen
    }

    /// `None` if this node does not lead the shard, or cannot read it.
    pub(crate) async fn measure_application(
        &self,
        stream: &Stream,
        shard: ShardId,
        positions: &KclPositions,
        counted_bytes: usize,
    ) -> Option<ReaderFacts> {
        let group = kcl_group(positions, shard);
        let mut facts = self.shards.measure(stream.id, shard, &group, 0, counted_bytes).await?;
        if !positions.caught_up.contains(&shard.0) {
            let removed = self.shards.last_removed(stream.id, shard);
            let start = stream.shards.get(shard)?.starting();
            let checkpoint = group.starts_after(shard).filter(|after| *after != start);
            facts.has_lost =
                removed.is_some_and(|removed| is_lost(removed, checkpoint, UnixMillis(positions.since_ms)));
        } else if facts.oldest_undone_ms > 0 {
            let since = Some(UnixMillis(facts.oldest_undone_ms + CAUGHT_UP_GRACE_MS));
            let later = ConsumerGroup { since, ..ConsumerGroup::unregistered("") };
            facts.oldest_undone_ms = self.shards.measure(stream.id, shard, &later, 0, 0).await?.oldest_undone_ms;
        }
        Some(ReaderFacts { oldest_due_ms: Some(facts.oldest_undone_ms), due_shard: shard.0, ..facts })
    }
}

/// Without a checkpoint, a record from before the application's start may have been removed before that start.
fn is_lost(removed: SequenceNumber, checkpoint: Option<SequenceNumber>, started: UnixMillis) -> bool {
    checkpoint.map_or(removed.record_secs() > started.secs(), |checkpoint| removed > checkpoint)
}

pub(crate) fn of_checkpoints(reader: &KclReader, facts: ReaderFacts, stream: &Stream, now: UnixMillis) -> Observation {
    let reported = of_reports(reader, stream, now);
    let has_lost = facts.has_lost;
    let late_shard = (facts.oldest_undone_ms > 0).then_some(ShardId(facts.due_shard));
    let undone_ms = late_shard.map(|_| now.0.saturating_sub(facts.oldest_undone_ms));
    let overdue_ms = undone_ms.unwrap_or(0).max(reader.reported_lag_ms);
    let measured = of_group(stream, &ConsumerGroup::unregistered(&reported.name), facts, now);
    // Compaction does not wait for the KCL. Its window may be minutes, so it is a threat only to a late application.
    let compacted_after_ms =
        stream.settings.compaction().filter(|_| overdue_ms > CHECKPOINT_WAIT_MS).map(|policy| policy.min_lag_ms);
    let kept_ms =
        (!stream.has_unlimited_retention()).then(|| stream.retention_ms()).into_iter().chain(compacted_after_ms).min();
    Observation {
        kind: ReaderKind::Kcl,
        gathers_ms: CHECKPOINT_WAIT_MS,
        millis_behind: measured.millis_behind.max(reader.reported_lag_ms),
        overdue_ms: Some(overdue_ms),
        millis_to_loss: kept_ms
            .filter(|_| undone_ms.is_some() || overdue_ms > 0)
            .map(|kept| kept.saturating_sub(overdue_ms)),
        counts: reported.counts,
        has_partial_counts: true,
        lacks_workers: reported.lacks_workers,
        is_abandoned: reader.is_abandoned,
        lacks_metrics: reader.lacks_metrics,
        has_lost,
        late_shard,
        ..measured
    }
}

/// An application that stores its leases elsewhere.
fn of_reports(reader: &KclReader, stream: &Stream, now: UnixMillis) -> Observation {
    let KclApplication { records, silent_ms, .. } = reader.application;
    let lacks_workers = silent_ms > SILENT_AFTER_MS;
    // A silent application falls further behind.
    let millis_behind = reader.reported_lag_ms.saturating_add(if lacks_workers { silent_ms } else { 0 });
    Observation {
        kind: ReaderKind::Kcl,
        name: reader.application.name.clone(),
        stream: stream.name.to_string(),
        millis_behind,
        has_more_records: millis_behind > 0,
        millis_to_loss: (millis_behind > 0 && !stream.has_unlimited_retention())
            .then(|| stream.retention_ms().saturating_sub(millis_behind)),
        counts: ReaderCounts { done: Tally::new(records, now.minus_ms(silent_ms)), ..ReaderCounts::default() },
        lacks_workers,
        ..Observation::default()
    }
}

/// The applications whose stream is unknown. A stopped one whose stream is gone has nothing to lose, and is omitted.
pub(crate) fn unmatched(survey: &KclSurvey, now: UnixMillis) -> Vec<Observation> {
    let observe = |(KclCheckpoints { table, .. }, streams): (&KclCheckpoints, usize)| {
        let is_running = table.activity.is_some_and(|activity| activity.renewed_ms > now.minus_ms(SILENT_AFTER_MS).0);
        let reason = match streams {
            0 if !is_running => return None,
            0 => {
                "its leases fit no stream of this cluster that its access keys may read: if the stream was created \
                  again, stop the workers and run `thalweg group seek --kcl`"
            }
            _ => {
                "its leases fit several streams, so its lag is not measured: set the tag `thalweg:stream` of its lease \
                  table to the stream's name"
            }
        };
        Some(Observation {
            kind: ReaderKind::Kcl,
            name: table.name.clone(),
            unknown_stream: Some(reason),
            ..Observation::default()
        })
    };
    survey.unmatched().filter_map(observe).collect()
}
