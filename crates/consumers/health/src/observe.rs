//! Finds the readers of a stream, and brings what is known of each kind into one form.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, Shared, join, join_all};
use thalweg_catalog::{Catalog, ConsumerGroup, FeatureLevel, Job, JobKind, QueueDefinition, Stream};
use thalweg_client::dead_letters::PUT_BACK_GROUP;
use thalweg_client::readers::{KAFKA_COMMIT_INTERVAL_MS_MAX, LATE_AFTER_MS};
use thalweg_consumer_groups::KclSurvey;
use thalweg_proto::permit::CallerPermit;
use thalweg_proto::readers::reader_counts;
use thalweg_proto::v1::{ReaderFacts, ReaderKind};
use thalweg_types::{ReaderError, StreamName, Tally, UnixMillis};

use crate::Health;
use crate::assess::{Observation, counted};
use crate::measure::Readers;
use crate::unmapped::{UnmappedFields, unused_rules};

/// Workers of the KCL report every ten seconds, and a queue hands out a failed record again within a minute.
pub(crate) const SILENT_AFTER_MS: u64 = 60_000;
/// By how much the clock of a node that writes dead letters may differ from that of their shard's leader.
const CLOCKS_DIFFER_MS: u64 = 5_000;
/// How long the workers of a queue may hold a job without finishing any, unless its settings allow a longer job.
const JOB_MS_MAX: u64 = 600_000;
/// How long the nodes may take to join a new or changed job.
const JOB_START_MS: u64 = 5_000;

const NOT_COUNTED: &str =
    "refused records are counted only after all nodes are upgraded and `rollback_window` has passed";

/// Says which readers are wanted, by kind and name.
pub(crate) type Wanted<'a> = &'a (dyn Fn(ReaderKind, &str) -> bool + Sync);

/// One survey of the lease tables for many streams. Their groups are measured meanwhile.
pub(crate) type PendingSurvey = Shared<BoxFuture<'static, Arc<KclSurvey>>>;

impl Health {
    pub(crate) fn survey(&self, age_max: Duration) -> PendingSurvey {
        let leases = self.kcl.leases.clone();
        async move { leases.survey(age_max).await }.boxed().shared()
    }

    /// The readers of a stream. For each, it counts the waiting records in about `counted_bytes` of the stream.
    pub(crate) async fn observe(
        &self,
        catalog: &Catalog,
        stream: &Stream,
        wanted: Wanted<'_>,
        permit: &CallerPermit,
        survey: PendingSurvey,
        counted_bytes: usize,
    ) -> Vec<Observation> {
        let applications = async {
            let survey = survey.await;
            let mut readers = self.kcl.readers(stream, &survey, permit);
            readers.retain(|reader| wanted(ReaderKind::Kcl, &reader.application.name));
            self.observe_applications(catalog, stream, readers, &survey, counted_bytes).await
        };
        let (mut seen, applications) =
            join(self.observe_groups(catalog, stream, wanted, counted_bytes), applications).await;
        seen.extend(applications);
        let quota = self
            .meters
            .as_ref()
            .filter(|_| !seen.is_empty())
            .and_then(|meters| meters.throttling_reads_of(&stream.name));
        // Deliveries and triggers run in the nodes, which are exempt.
        for reader in
            seen.iter_mut().filter(|reader| !matches!(reader.kind, ReaderKind::Delivery | ReaderKind::Trigger))
        {
            reader.throttling_quota = quota.as_deref().map(str::to_owned);
        }
        seen
    }

    async fn observe_groups(
        &self,
        catalog: &Catalog,
        stream: &Stream,
        wanted: Wanted<'_>,
        counted_bytes: usize,
    ) -> Vec<Observation> {
        let is_wanted = |group: &&ConsumerGroup| group.name != PUT_BACK_GROUP && wanted(kind_of(group), name_of(group));
        let groups: Vec<_> = stream.groups.values().filter(is_wanted).collect();
        if groups.is_empty() {
            return Vec::new();
        }
        let measuring = self.measure(catalog, stream, Readers::groups(&groups), counted_bytes);
        let (measured, kafka_members) = join(measuring, self.count_kafka_members(stream, &groups)).await;
        let has_counts = catalog.feature_level() >= FeatureLevel::MANAGED_JOBS;
        let unknown = match measured.missing.len() as u64 {
            0 => None,
            _ if !has_counts => Some("not all nodes are upgraded, or a leader is not responding".to_owned()),
            shards => {
                Some(format!("no leader is responding for {}: see `thalweg admin nodes`", counted(shards, "shard")))
            }
        };
        let mut all = Vec::with_capacity(groups.len());
        for (group, facts) in groups.iter().copied().zip(measured.facts) {
            let settings = group.job.as_deref().map(self.settings_of).unwrap_or_default();
            let mut seen = of_group(stream, group, facts, self.node.clock.now());
            seen.gathers_ms = seen.gathers_ms.max(settings.gathers_ms);
            seen.has_partial_counts |= settings.has_predecessor;
            seen.is_table = settings.is_table;
            if group.is_kafka {
                seen = of_kafka(seen, kafka_members.get(&group.name).copied(), self.node.clock.now());
            }
            let paused = group.job.as_deref().filter(|job| job.is_paused);
            seen.obstacle = paused.and_then(|job| catalog.obstacle_to_resuming(group.job_name()?, job));
            seen.is_held = self.node.holds_jobs() && matches!(seen.kind, ReaderKind::Delivery | ReaderKind::Trigger);
            seen.is_disputed = catalog.ownership().holds_jobs();
            let needs_counts = seen.kind == ReaderKind::Delivery || settings.dead_letters.is_some();
            seen.unknown = unknown.clone().or_else(|| (needs_counts && !has_counts).then(|| NOT_COUNTED.to_owned()));
            if let Some(letters) = settings.dead_letters
                && self.letters_wait(catalog, &letters, &seen).await
            {
                seen.dead_letters_command = Some(format!("thalweg dead-letters ls {letters}"));
            }
            all.push(self.with_uncounted_refusals(stream, group, seen));
        }
        join_all(all).await
    }

    /// Consults the error output of a delivery whose counts show no refusal, but may have lost one.
    async fn with_uncounted_refusals(&self, stream: &Stream, group: &ConsumerGroup, seen: Observation) -> Observation {
        let now = self.node.clock.now();
        let has_uncounted_refusals = seen.kind == ReaderKind::Delivery
            && seen.should_work()
            && !seen.has_counted_refusals(now)
            && (seen.has_partial_counts || has_lost_shard(stream, group))
            && self.error_outputs.has_recent(stream, group, seen.counts.retried, now).await;
        Observation { has_uncounted_refusals, ..seen }
    }

    /// Whether some of the letters that a trigger has written have neither expired nor been put back.
    async fn letters_wait(&self, catalog: &Catalog, letters: &StreamName, seen: &Observation) -> bool {
        let written = seen.counts.dead;
        // The count begins anew after a seek or a restore. It only has to tell triggers apart that share a stream.
        let names_it = |job: &Job| {
            job.definition.contains(letters.as_str()) && (self.settings_of)(job).dead_letters.as_ref() == Some(letters)
        };
        let is_shared = catalog.jobs().filter(|(_, _, job)| names_it(job)).nth(1).is_some();
        let written_until_ms =
            if is_shared && !seen.has_partial_counts { written.last.0 + CLOCKS_DIFFER_MS } else { u64::MAX };
        let Some(letters) = catalog.stream(letters) else { return false };
        // The group begins with the first letters that are put back. Until then, all wait.
        let unmoved = ConsumerGroup::unregistered(PUT_BACK_GROUP);
        let measured = self
            .measure(catalog, letters, Readers::groups(&[letters.groups.get(PUT_BACK_GROUP).unwrap_or(&unmoved)]), 0)
            .await;
        let is_of_trigger = |facts: &ReaderFacts| (1..written_until_ms).contains(&facts.oldest_undone_ms);
        (written.records > 0 && !measured.missing.is_empty()) || measured.facts.iter().any(is_of_trigger)
    }
}

/// The kind of reader that a group is, or works for.
pub fn kind_of(group: &ConsumerGroup) -> ReaderKind {
    match group.job.as_ref().map(|job| job.kind) {
        None => ReaderKind::Group,
        Some(JobKind::Deliver) => ReaderKind::Delivery,
        Some(JobKind::Trigger) => ReaderKind::Trigger,
        Some(JobKind::Queue) => ReaderKind::Queue,
    }
}

/// The name of that reader.
pub fn name_of(group: &ConsumerGroup) -> &str {
    group.job_name().unwrap_or(&group.name)
}

/// Whether a closed shard has been removed that may have had counts of the group.
fn has_lost_shard(stream: &Stream, group: &ConsumerGroup) -> bool {
    stream.shards.iter().any(|shard| shard.created_at > group.created_at && stream.has_lost_parent(shard))
}

/// Whether the nodes may not have joined a job yet. Its records can be old, so their age does not show that.
fn is_starting(group: &ConsumerGroup, now: UnixMillis) -> bool {
    group.job.as_ref().is_some_and(|job| job.changed_at.0.abs_diff(now.0) < JOB_START_MS)
}

pub(crate) fn of_group(stream: &Stream, group: &ConsumerGroup, facts: ReaderFacts, now: UnixMillis) -> Observation {
    let age = |arrived_ms: u64| (arrived_ms > 0).then(|| now.0.saturating_sub(arrived_ms));
    let waiting = facts.waiting.unwrap_or_default();
    let keeps_closed_counts = matches!(kind_of(group), ReaderKind::Delivery | ReaderKind::Trigger);
    let mut seen = Observation {
        kind: kind_of(group),
        name: name_of(group).to_owned(),
        stream: stream.name.to_string(),
        is_paused: group.job.as_ref().is_some_and(|job| job.is_paused),
        millis_behind: age(waiting.oldest_arrived_ms).unwrap_or(0),
        overdue_ms: facts.oldest_due_ms.map(|due_ms| age(due_ms).unwrap_or(0)),
        records_behind: waiting.records,
        has_more_records: waiting.has_more,
        records_uncounted: facts.records_uncounted,
        millis_to_loss: age(facts.oldest_undone_ms)
            .and_then(|age| Some(group.loses_records_after_ms(stream)?.saturating_sub(age))),
        reads_uncompacted_tail: stream.settings.kafka.is_compacted() && !group.is_kafka,
        counts: reader_counts(facts.counts.as_ref()),
        has_partial_counts: group.has_partial_counts() || (!keeps_closed_counts && has_lost_shard(stream, group)),
        lacks_workers: facts.workers == Some(0) && !is_starting(group, now),
        oldest_unacked_ms: facts.oldest_unacked_ms,
        gathers_ms: facts.waits.as_ref().map_or(0, |waits| waits.batch_wait_ms),
        worker_waits: facts.waits.clone().unwrap_or_default(),
        ..Observation::default()
    };
    if let Some(job) = &group.job {
        seen.unmapped = UnmappedFields::of(job, seen.counts.done.last, now);
        seen.unused_rules = unused_rules(job);
        seen.records_skipped = job.findings.skipped_records;
        seen.table_warnings.clone_from(&job.findings.warnings);
    }
    if group.is_queue() {
        seen = of_queue(seen, group.queue(), &facts, now);
    }
    if !facts.problem.is_empty() {
        seen.counts.error = Some(ReaderError::new(&facts.problem, now));
        seen.problem = Some(facts.problem);
    }
    seen
}

/// A client of Kafka that chooses its partitions itself is no member, and shows only in its commits.
pub(crate) fn of_kafka(seen: Observation, members: Option<u32>, now: UnixMillis) -> Observation {
    Observation {
        is_kafka: true,
        gathers_ms: KAFKA_COMMIT_INTERVAL_MS_MAX,
        lacks_workers: members == Some(0) && seen.counts.done.last < now.minus_ms(SILENT_AFTER_MS),
        // What a group has read before its first commit in a shard is not counted.
        has_partial_counts: true,
        ..seen
    }
}

/// A queue has no members, so its workers show only in what they do.
fn of_queue(
    mut seen: Observation,
    queue: Option<QueueDefinition>,
    facts: &ReaderFacts,
    now: UnixMillis,
) -> Observation {
    let failed_at = seen.counts.error.as_ref().map(ReaderError::at).unwrap_or_default();
    let done_at = seen.counts.done.last;
    seen.lacks_workers = facts.in_flight == 0 && failed_at.max(done_at) < now.minus_ms(SILENT_AFTER_MS);
    if failed_at > done_at && facts.oldest_undone_ms > 0 && !seen.lacks_workers {
        seen.problem = Some("its workers are rejecting their records".to_owned());
    }
    // Workers keep a job hidden while its handler hangs, so nothing waits if they have received all records.
    let job_ms_max = queue.as_ref().map_or(0, |queue| queue.time_limit_ms.max(queue.visibility_ms)).max(JOB_MS_MAX);
    let held_for_ms = now.0.saturating_sub(facts.oldest_held_ms);
    if facts.oldest_held_ms > 0 && held_for_ms > job_ms_max + LATE_AFTER_MS {
        seen.has_stuck_job = true;
        seen.millis_behind = seen.millis_behind.max(held_for_ms);
    }
    seen.gathers_ms = queue.map_or(0, |queue| queue.delay_ms);
    seen.full_shards = facts.full_shards;
    seen.counts.dead = Tally::new(facts.dead_letters, now);
    seen.dead_letters_command = (facts.dead_letters > 0).then(|| format!("thalweg queue dead-letters {}", seen.name));
    seen
}

#[cfg(test)]
mod tests {
    use thalweg_types::ReaderCounts;

    use super::*;

    #[test]
    fn only_a_job_that_has_just_changed_is_starting() {
        let job = serde_json::json!({"kind": "deliver", "version": 1, "definition": "{}", "changed_at": 0});
        let mut group = ConsumerGroup::unregistered("archive");
        assert!(!is_starting(&group, UnixMillis(1)));
        group.job = Some(Arc::new(serde_json::from_value(job).unwrap()));
        assert_eq!([1, JOB_START_MS].map(|now| is_starting(&group, UnixMillis(now))), [true, false]);
    }

    #[test]
    fn a_group_of_kafka_may_commit_once_a_minute_with_or_without_members() {
        let now = UnixMillis(10 * SILENT_AFTER_MS);
        let state = |members, millis_behind| {
            let seen = Observation { kind: ReaderKind::Group, millis_behind, ..Observation::default() };
            crate::assess::assess(of_kafka(seen, Some(members), now), now).state().name()
        };
        assert_eq!([state(1, 65_000), state(0, 65_000)], ["active", "active"]);
        assert_eq!([state(1, 75_000), state(0, 75_000)], ["late", "no-workers"]);
    }

    #[test]
    fn a_group_of_kafka_lacks_workers_only_if_it_is_known_to_have_neither_members_nor_commits() {
        let now = UnixMillis(10 * SILENT_AFTER_MS);
        let lacks_workers = |members, silent_ms| {
            let counts = ReaderCounts { done: Tally::new(1, now.minus_ms(silent_ms)), ..ReaderCounts::default() };
            of_kafka(Observation { counts, ..Observation::default() }, members, now).lacks_workers
        };
        assert!(lacks_workers(Some(0), 2 * SILENT_AFTER_MS));
        assert!(!lacks_workers(Some(0), 5_000));
        assert!(!lacks_workers(Some(1), 2 * SILENT_AFTER_MS));
        assert!(!lacks_workers(None, 2 * SILENT_AFTER_MS));
    }
}
