//! Creates and changes jobs. They are moved and deleted as other consumer groups are.

use std::sync::Arc;

use thalweg_types::{StreamName, UnixMillis};

use crate::jobs::{self, JOBS_MAX, Job, JobChange};
use crate::{
    Applied, Catalog, ConsumerGroup, FIREHOSE_PREFIX, FeatureLevel, Findings, JobKind, KafkaSettings, Outcome, Refusal,
    Stream,
};

impl Catalog {
    pub(super) fn change_job(
        &mut self,
        stream: &StreamName,
        group: &str,
        change: &JobChange,
        now: UnixMillis,
    ) -> Outcome {
        if let JobChange::Create { .. } = change {
            return self.create_job(stream, group, change, now);
        }
        let known = self.known_stream(stream)?.groups.get(group);
        let Some((known, job)) = known.and_then(|known| Some((known, known.job.as_ref()?))) else {
            let (name, stream) = jobs::named(stream, group);
            return Err(Refusal::JobUnknown { name, stream });
        };
        let changed = match change {
            JobChange::Define { definition, version, hold_ms } if *version == job.version => {
                jobs::check_definition(definition)?;
                let definition = definition.clone();
                Job { version: version + 1, definition, hold_ms: *hold_ms, changed_at: now, ..Job::clone(job) }
            }
            JobChange::Define { version, .. } => {
                return Err(Refusal::JobVersion { seen: *version, version: job.version });
            }
            JobChange::Pause(is_paused) => Job { is_paused: *is_paused, ..Job::clone(job) },
            JobChange::Flush => Job { flush_until: Some(now), ..Job::clone(job) },
            JobChange::Secret(secret) => {
                jobs::check_definition(secret.reveal())?;
                Job { secret: Some(secret.clone()), ..Job::clone(job) }
            }
            JobChange::Learn(learned) if learned.version == job.learned.as_ref().map_or(1, |last| last.version + 1) => {
                learned.check()?;
                Job { learned: Some(learned.clone()), ..Job::clone(job) }
            }
            JobChange::Report(finding) => Job { findings: job.findings.clone().with(finding, now), ..Job::clone(job) },
            JobChange::Learn(_) | JobChange::Create { .. } => return Ok(Applied::Unchanged),
        };
        if changed == **job {
            return Ok(Applied::Unchanged);
        }
        if changed.version != job.version {
            self.check_output(stream, group, &changed)?;
        }
        let changed = ConsumerGroup { job: Some(Arc::new(changed)), ..known.clone() };
        self.stream_mut(stream)?.groups.insert(group.to_owned(), changed);
        Ok(Applied::Changed)
    }

    fn create_job(&mut self, stream: &StreamName, group: &str, change: &JobChange, now: UnixMillis) -> Outcome {
        let JobChange::Create { kind, definition, hold_ms, start, handled, created_by, is_paused } = change else {
            return Ok(Applied::Unchanged);
        };
        jobs::check_group_name(*kind, group)?;
        jobs::check_definition(definition)?;
        let found = self.serving_stream(stream)?;
        if found.groups.values().filter(|group| group.job.is_some()).count() >= JOBS_MAX {
            return Err(Refusal::JobLimit { stream: stream.clone(), limit: JOBS_MAX });
        }
        if let Some((other, known)) = self.job_with_name(group) {
            // The caller repeats the request, because the first answer was lost.
            let is_same = known.job.as_ref().is_some_and(|job| job.version == 1 && job.definition == *definition);
            let is_same = is_same && other == *stream && known.is_created_by(*start);
            let (name, shown) = jobs::named(&other, group);
            let stream = if other == *stream { shown } else { String::new() };
            return if is_same { Ok(Applied::Unchanged) } else { Err(Refusal::JobExists { name, stream }) };
        }
        let generation = self.revision + 1;
        let (kind, definition, hold_ms) = (*kind, definition.clone(), *hold_ms);
        let job = Job {
            kind,
            version: 1,
            definition,
            hold_ms,
            changed_at: now,
            created_by: created_by.clone(),
            is_counted: self.feature_level() >= FeatureLevel::MANAGED_JOBS,
            is_paused: *is_paused,
            flush_until: None,
            secret: None,
            learned: None,
            findings: Findings::default(),
        };
        self.check_output(stream, group, &job)?;
        found.settings.kafka.check_start(stream, *start, job.shape(self.feature_level))?;
        let created = ConsumerGroup::created(group, (*start, handled), generation, now);
        let created = ConsumerGroup { job: Some(Arc::new(job)), ..created };
        self.stream_mut(stream)?.groups.insert(group.to_owned(), created);
        Ok(Applied::Changed)
    }

    /// Checks that compaction would not remove the records that are written for a job.
    fn check_output(&self, stream: &StreamName, group: &str, job: &Job) -> Result<(), Refusal> {
        let Some((name, records)) = output(stream, group, job) else { return Ok(()) };
        self.streams.get(&name).map_or(Ok(()), |output| output.settings.kafka.check_keeps_all(&name, records))
    }

    /// Checks the same for all jobs, if `next` makes the stream a compacted topic.
    pub(super) fn check_new_compaction(&self, stream: &Stream, next: &KafkaSettings) -> Result<(), Refusal> {
        if stream.settings.kafka.is_compacted() || !next.is_compacted() {
            return Ok(());
        }
        let mut outputs = self.jobs().filter_map(|(source, group, job)| output(&source.name, &group.name, job));
        let found = outputs.find(|(name, _)| *name == stream.name);
        found.map_or(Ok(()), |(name, records)| next.check_keeps_all(&name, records))
    }
}

/// The stream to which the nodes write records for a job, and a description of those records. The description omits the
/// name of the job, which may belong to another team.
fn output(stream: &StreamName, group: &str, job: &Job) -> Option<(StreamName, &'static str)> {
    match job.kind {
        JobKind::Trigger => {
            let letters: StreamName = job.settings()["dead_letters"].as_str()?.parse().ok()?;
            Some((letters, "the dead letters of a trigger"))
        }
        JobKind::Deliver => {
            let delivery = stream.as_str().strip_prefix(FIREHOSE_PREFIX)?;
            (job.kind.group_name(delivery) == group).then(|| (stream.clone(), "the records of a Firehose stream"))
        }
        JobKind::Queue => None,
    }
}
