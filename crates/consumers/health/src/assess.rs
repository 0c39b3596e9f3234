//! The state of a reader and its reasons, from what was observed. Pure.

use std::time::Duration;

use thalweg_catalog::JOBS_HELD;
use thalweg_client::readers::LATE_AFTER_MS;
use thalweg_input::duration;
use thalweg_proto::permit::PROBLEM_HIDDEN;
use thalweg_proto::v1::{ReaderCondition, ReaderHealth, ReaderKind, ReaderState, WorkerWaits};
use thalweg_types::{ReaderCounts, ReaderError, ShardId, Tally, UnixMillis, visible};

use crate::unmapped::UnmappedFields;

/// An hour before the critical alert.
const EXPIRING_WITHIN_MS: u64 = 2 * 3_600_000;
/// Most unmapped fields, unused rules or paused shards that a reason names.
const FIELDS_NAMED_MAX: usize = 5;

/// All that is known of a reader.
#[derive(Clone, Debug, Default)]
pub(crate) struct Observation {
    pub(crate) kind: ReaderKind,
    pub(crate) name: String,
    pub(crate) stream: String,
    pub(crate) is_kafka: bool,
    pub(crate) is_table: bool,
    /// Whether it is a native reader of a compacted topic, so that compaction can overtake it.
    pub(crate) reads_uncompacted_tail: bool,
    pub(crate) is_paused: bool,
    /// Why it cannot be resumed as it is.
    pub(crate) obstacle: Option<String>,
    pub(crate) is_held: bool,
    /// Whether the hold is for a dispute about the ownership, and not for a move.
    pub(crate) is_disputed: bool,
    /// How long its settings, or its workers, make a record wait.
    pub(crate) gathers_ms: u64,
    /// Why the rest may be incomplete.
    pub(crate) unknown: Option<String>,
    pub(crate) millis_behind: u64,
    /// The age of the oldest record that can make it late, if not every waiting record can.
    pub(crate) overdue_ms: Option<u64>,
    /// Of a KCL application: the shard of that record.
    pub(crate) late_shard: Option<ShardId>,
    /// Whether records after a KCL checkpoint have been removed. They are not counted.
    pub(crate) has_lost: bool,
    /// Whether a KCL application has not run since the upgrade that began to track its workers.
    pub(crate) is_abandoned: bool,
    /// Whether a KCL application sends no metrics that show whether it has caught up.
    pub(crate) lacks_metrics: bool,
    /// Why the stream of a KCL application is unknown.
    pub(crate) unknown_stream: Option<&'static str>,
    pub(crate) records_behind: u64,
    pub(crate) has_more_records: bool,
    pub(crate) records_uncounted: u64,
    pub(crate) millis_to_loss: Option<u64>,
    pub(crate) counts: ReaderCounts,
    pub(crate) has_partial_counts: bool,
    /// Whether its error output has recently refused records, although its counts show none.
    pub(crate) has_uncounted_refusals: bool,
    /// Why its last attempt has failed.
    pub(crate) problem: Option<String>,
    /// Why the commits of a Kafka group are refused. Unlike `problem`, it never quotes a record.
    pub(crate) commit_refusal: Option<String>,
    pub(crate) lacks_workers: bool,
    /// A quota that has recently throttled reads of its stream.
    pub(crate) throttling_quota: Option<String>,
    /// The longest time for which a worker has not acknowledged a record.
    pub(crate) oldest_unacked_ms: u64,
    pub(crate) worker_waits: WorkerWaits,
    /// Whether a worker of a queue has held a job for too long.
    pub(crate) has_stuck_job: bool,
    pub(crate) full_shards: u32,
    /// If dead letters wait, the command that lists them.
    pub(crate) dead_letters_command: Option<String>,
    /// The streams of a schedule, and the beginning of its next window.
    pub(crate) read_streams: Vec<String>,
    pub(crate) oldest_needed: UnixMillis,
    pub(crate) unmapped: UnmappedFields,
    /// The mapping rules that have never filled their columns.
    pub(crate) unused_rules: Vec<String>,
    pub(crate) records_skipped: u64,
    pub(crate) table_warnings: Vec<String>,
}

type Rule = fn(&Observation, UnixMillis) -> Option<String>;

/// The most urgent first. Each returns its reason if it applies.
const RULES: [(ReaderState, Rule); 14] = [
    (ReaderState::LostRecords, lost_records),
    (ReaderState::Expiring, expiring),
    (ReaderState::Held, held),
    (ReaderState::Paused, paused),
    (ReaderState::Failing, failing),
    (ReaderState::Full, full),
    (ReaderState::NoWorkers, no_workers),
    (ReaderState::Refusing, refusing),
    (ReaderState::UnmappedFields, mapping_problems),
    (ReaderState::Unknown, |seen, _| seen.unknown.clone()),
    (ReaderState::Late, late),
    (ReaderState::DeadLetters, dead_letters),
    (ReaderState::TableWarning, |seen, _| Some(seen.table_warnings.join("; ")).filter(|text| !text.is_empty())),
    (ReaderState::UnknownStream, |seen, _| seen.unknown_stream.map(str::to_owned)),
];

pub(crate) fn assess(seen: Observation, now: UnixMillis) -> ReaderHealth {
    let condition =
        |(state, rule): (ReaderState, Rule)| Some(ReaderCondition { state: state.into(), reason: rule(&seen, now)? });
    let mut conditions: Vec<_> = RULES.into_iter().filter_map(condition).collect();
    // An upgrade must not turn a forgotten lease table into an alert.
    if seen.is_abandoned && !conditions.is_empty() {
        conditions = vec![ReaderCondition { state: ReaderState::Abandoned.into(), reason: abandoned(&seen) }];
    }
    let ReaderCounts { done, refused, retried, dead, expired, error } = seen.counts;
    ReaderHealth {
        kind: seen.kind.into(),
        name: seen.name,
        stream_name: seen.stream,
        state: conditions.first().map_or(ReaderState::Active.into(), |condition| condition.state),
        conditions,
        is_kafka: seen.is_kafka,
        batch_wait_ms: seen.gathers_ms,
        millis_behind: seen.millis_behind,
        records_behind: seen.records_behind,
        has_more_records: seen.has_more_records,
        records_uncounted: seen.records_uncounted,
        millis_to_loss: seen.millis_to_loss,
        records_done: done.records,
        records_refused: refused.records,
        records_retried: retried.records,
        records_dead: dead.records,
        records_expired: expired.records,
        last_success_ms: done.last.max(retried.last).0,
        last_error_ms: error.as_ref().map_or(0, |error| error.at().0),
        last_error: error.map(|error| visible(error.text()).to_string()).unwrap_or_default(),
        partial_counts: seen.has_partial_counts || seen.has_uncounted_refusals || seen.unknown.is_some(),
        read_streams: seen.read_streams,
        oldest_needed_ms: seen.oldest_needed.0,
        records_skipped: seen.records_skipped,
        records_unmapped: seen.unmapped.records,
        unmapped_fields: seen.unmapped.fields,
    }
}

impl Observation {
    /// For a caller that may not read the stream: an error may quote a record.
    pub(crate) fn without_error_text(mut self) -> Observation {
        self.counts.error = self.counts.error.map(|error| ReaderError::new("", error.at()));
        self.problem = self.problem.map(|_| PROBLEM_HIDDEN.to_owned());
        self.unmapped = self.unmapped.without_names();
        self
    }

    /// Whether the counts show current refusals that no retry has resolved.
    pub(crate) fn has_counted_refusals(&self, now: UnixMillis) -> bool {
        let ReaderCounts { refused, retried, .. } = self.counts;
        self.is_current(refused, now) && (retried.last < refused.last || retried.records < refused.records)
    }

    pub(crate) fn should_work(&self) -> bool {
        !self.is_paused && !self.is_held
    }

    /// The lag of a whole group includes its paused shards and the longest batch wait of any worker. So each worker is also
    /// judged by its own records.
    fn is_late(&self) -> bool {
        let is_behind = self.overdue_beyond_batch_ms() > LATE_AFTER_MS;
        let has_late_worker = self.has_stuck_job || self.worker_waits.overdue_ms > LATE_AFTER_MS;
        self.should_work() && (has_late_worker || is_behind && self.worker_waits.paused_shards.is_empty())
    }

    fn overdue_beyond_batch_ms(&self) -> u64 {
        self.overdue_ms.unwrap_or(self.millis_behind).saturating_sub(self.gathers_ms)
    }

    fn late_after_ms(&self) -> u64 {
        self.gathers_ms.saturating_add(LATE_AFTER_MS)
    }

    /// Whether a tally has risen lately, or the reader has had no success since.
    fn is_current(&self, tally: Tally, now: UnixMillis) -> bool {
        tally.is_recent(now) || (tally.records > 0 && tally.last > self.counts.done.last)
    }
}

fn abandoned(seen: &Observation) -> String {
    format!(
        "no worker has been seen since the cluster was upgraded: start the application, or remove it with `thalweg table \
         delete {}`",
        seen.name
    )
}

fn lost_records(seen: &Observation, now: UnixMillis) -> Option<String> {
    let expired = seen.counts.expired;
    let what = match seen.kind {
        ReaderKind::Kcl => "records after its checkpoints".to_owned(),
        ReaderKind::Schedule => counted(expired.records, "window"),
        _ => counted(expired.records, "record"),
    };
    (seen.has_lost || seen.is_current(expired, now)).then(|| match seen.reads_uncompacted_tail {
        true => format!(
            "{what} got compacted or expired before processing: reload the current values with `thalweg tail --from \
             oldest`, and check the topic's `min.compaction.lag.ms` and retention"
        ),
        false => format!(
            "{what} expired or got trimmed before processing: check the retention and the size limit of the stream"
        ),
    })
}

fn expiring(seen: &Observation, _: UnixMillis) -> Option<String> {
    let left = about(seen.millis_to_loss.filter(|left| *left < EXPIRING_WITHIN_MS)?);
    if seen.reads_uncompacted_tail {
        return Some(format!(
            "unprocessed records may be compacted or expire in {left}: raise the topic's `min.compaction.lag.ms`, and \
             its retention if that is limited"
        ));
    }
    Some(format!("unprocessed records expire in {left}: raise the retention of the stream"))
}

fn held(seen: &Observation, _: UnixMillis) -> Option<String> {
    let disputed = "jobs are held, because another cluster has taken the place of this one";
    seen.is_held.then(|| if seen.is_disputed { disputed } else { JOBS_HELD }.to_owned())
}

fn paused(seen: &Observation, _: UnixMillis) -> Option<String> {
    // A short pause is ordinary back-pressure.
    let shards = &seen.worker_waits.paused_shards;
    if !shards.is_empty() && seen.worker_waits.paused_lag_ms.max(seen.overdue_beyond_batch_ms()) > LATE_AFTER_MS {
        return Some(format!(
            "a worker has paused {}, and the group's oldest record has waited for {}: the worker's program has to \
             resume it{}",
            listed(shards.iter().map(|shard| ShardId(*shard).to_string()))?,
            about(seen.millis_behind),
            // Lists show only this state.
            if seen.is_late() { ". A worker is also stuck or slow in a shard that is not paused" } else { "" }
        ));
    }
    let command = match seen.kind {
        ReaderKind::Delivery => "deliver",
        ReaderKind::Schedule => "sql schedule",
        kind => kind.name(),
    };
    let remedy = || format!("resume it with `thalweg {command} resume {}`", seen.name);
    seen.is_paused.then(|| seen.obstacle.clone().unwrap_or_else(remedy))
}

fn failing(seen: &Observation, _: UnixMillis) -> Option<String> {
    let refusal = seen.commit_refusal.as_ref().map(|reason| format!("its commits are refused: {reason}"));
    let problem = seen.problem.clone().filter(|_| seen.should_work());
    refusal.into_iter().chain(problem).reduce(|one, other| format!("{one}; {other}"))
}

fn full(seen: &Observation, _: UnixMillis) -> Option<String> {
    let reason = "it hands out no new records until some are acknowledged, or dead letters are restored or dropped";
    (seen.full_shards > 0).then(|| reason.to_owned())
}

fn no_workers(seen: &Observation, _: UnixMillis) -> Option<String> {
    let is_due = seen.should_work() && seen.millis_behind > LATE_AFTER_MS;
    let reason = match seen.kind {
        ReaderKind::Delivery | ReaderKind::Trigger | ReaderKind::Queue if !seen.is_late() => return None,
        ReaderKind::Delivery | ReaderKind::Trigger => "no node is running it: see `thalweg admin nodes`",
        ReaderKind::Queue => "no worker is receiving its records: the workers have stopped, or are paused",
        ReaderKind::Kcl => "no worker has been seen for a minute: start the application, or delete its lease table",
        ReaderKind::Schedule => "a window is due, and needs a free `thalweg sql worker`",
        // A consumer that is no member shows only when it next commits.
        ReaderKind::Group if seen.is_kafka && seen.millis_behind <= seen.late_after_ms() => return None,
        ReaderKind::Group if seen.is_kafka => {
            "no Kafka client is connected or committing offsets: start a consumer with this `group.id`, or delete the \
             group"
        }
        ReaderKind::Group | ReaderKind::Unspecified => "no worker is connected",
    };
    (seen.lacks_workers && is_due).then(|| reason.to_owned())
}

fn refusing(seen: &Observation, now: UnixMillis) -> Option<String> {
    let ReaderCounts { done, refused, retried, .. } = seen.counts;
    let all = counted(done.records.saturating_add(refused.records), "record");
    let mut remedy = format!("fix the cause, then run `thalweg deliver retry {}`", seen.name);
    if seen.has_partial_counts && !seen.is_table {
        remedy += ". If a seek has delivered them since, delete their objects instead, or they are written twice";
    }
    if seen.has_uncounted_refusals {
        return Some(format!(
            "its error output has records, possibly from before a seek, a restore or a rename: {remedy}"
        ));
    }
    let resolved =
        if retried.records > 0 { format!(", and retries resolved {}", retried.records) } else { String::new() };
    let at_least = if seen.has_partial_counts { "at least " } else { "" };
    let reason = format!("{at_least}{} of {all} went to the error output{resolved}: {remedy}", refused.records);
    seen.has_counted_refusals(now).then_some(reason)
}

fn mapping_problems(seen: &Observation, _: UnixMillis) -> Option<String> {
    unused_rules(seen).into_iter().chain(unmapped_fields(seen)).reduce(|one, other| format!("{one}; {other}"))
}

fn unused_rules(seen: &Observation) -> Option<String> {
    let rules = listed(seen.unused_rules.iter().map(|rule| format!("`{}`", visible(rule))))?;
    Some(format!(
        "no record has contained the source of --map {rules}: correct it with `thalweg deliver change {}`, or append \
         `?` to the rule if the source field is optional",
        seen.name
    ))
}

fn unmapped_fields(seen: &Observation) -> Option<String> {
    let fields = seen.unmapped.alarming.as_ref()?;
    let names = listed(fields.iter().map(|field| format!("`{}` ({})", field.name, counted(field.records, "record"))));
    let names = names.unwrap_or_else(|| "some fields".to_owned());
    Some(format!(
        "no column can store {names}: add a column or fix its type, or run `thalweg deliver change {}` with --map \
         COLUMN=FIELD or --ignore-fields FIELDS",
        seen.name
    ))
}

fn late(seen: &Observation, _: UnixMillis) -> Option<String> {
    let behind = about(seen.millis_behind);
    if let Some(quota) = seen.throttling_quota.as_ref().filter(|_| seen.is_late()) {
        return Some(format!(
            "its oldest record has waited for {behind}, and quota `{quota}` is throttling reads of its stream: see \
             `thalweg quota describe {quota}`"
        ));
    }
    if let Some(shard) = seen.late_shard.filter(|_| seen.is_late()) {
        if seen.lacks_metrics && !seen.lacks_workers {
            return Some(format!(
                "its oldest record has waited for {behind} to be checkpointed in {shard}. Without its metrics, an idle \
                 application looks like one that hangs: set `metricsLevel` to SUMMARY and send its CloudWatch calls to \
                 this cluster, or checkpoint after every batch. If it already sends metrics, set the tag \
                 `thalweg:application` of its lease table to its `applicationName`"
            ));
        }
        return Some(format!(
            "its oldest record has waited for {behind} to be processed and checkpointed: check the worker that holds the \
             lease of {shard}"
        ));
    }
    seen.is_late().then(|| match seen.kind {
        ReaderKind::Schedule => format!("its next window has been due for {behind}"),
        _ if seen.has_stuck_job => format!(
            "a worker is not finishing a job, and the oldest job has waited for {behind}: check the handlers, or \
             allow longer jobs with `thalweg queue change {} --time-limit`",
            seen.name
        ),
        _ if seen.is_kafka => format!("its oldest record has waited for {behind} to be read and committed"),
        _ if seen.oldest_unacked_ms > LATE_AFTER_MS => {
            format!("a worker is not acknowledging its records, and the oldest has waited for {behind}")
        }
        _ => format!("its oldest record has waited for {behind}"),
    })
}

fn dead_letters(seen: &Observation, _: UnixMillis) -> Option<String> {
    let command = seen.dead_letters_command.as_ref()?;
    Some(format!("some records could not be processed: `{command}` shows why"))
}

fn listed(names: impl ExactSizeIterator<Item = String>) -> Option<String> {
    let omitted = names.len().saturating_sub(FIELDS_NAMED_MAX);
    let names = names.take(FIELDS_NAMED_MAX).chain((omitted > 0).then(|| format!("and {omitted} more")));
    names.reduce(|list, name| format!("{list}, {name}"))
}

pub(crate) fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

fn about(millis: u64) -> String {
    duration::about(Duration::from_millis(millis))
}

#[cfg(test)]
mod assess_test;
