//! Jobs: what the nodes do with the records of a stream by themselves, such as delivering them to a bucket.
//!
//! A job is a consumer group whose members are nodes, so it has positions, a lag and events like any other one. The
//! colon in its name keeps it apart from the groups of applications. What it does is a definition in JSON, which the
//! part of the program that carries it out checks before it is proposed.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use thalweg_types::{StreamName, UnixMillis};

use crate::{Catalog, ConsumerGroup, Finding, Findings, GroupStart, HandledRecords, Refusal, Secret, Stream, tags};

/// Most jobs of one stream.
pub(crate) const JOBS_MAX: usize = 50;
/// Most characters of the name of a delivery or a trigger; at least one.
pub const JOB_NAME_CHARS_MAX: usize = 64;
/// The same for a queue, as in the Kinesis API.
const QUEUE_NAME_CHARS_MAX: usize = 128;
/// Most bytes of a definition.
pub const DEFINITION_BYTES_MAX: usize = 32 * 1024;
/// Most bytes of what a job has learned.
const LEARNED_BYTES_MAX: usize = 512 * 1024;

/// What kind of work a job is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JobKind {
    /// Delivers records to a place outside the cluster.
    Deliver,
    /// Calls a webhook or a function with records.
    Trigger,
    /// Hands each record to one of many receivers. The leaders of the shards do that, so it has no members.
    Queue,
}

impl JobKind {
    /// What messages call a job of this kind.
    pub fn noun(self) -> &'static str {
        match self {
            JobKind::Deliver => "delivery",
            JobKind::Trigger => "trigger",
            JobKind::Queue => "queue",
        }
    }

    /// Most characters of a job's name; at least one.
    pub fn name_chars_max(self) -> usize {
        match self {
            JobKind::Deliver | JobKind::Trigger => JOB_NAME_CHARS_MAX,
            JobKind::Queue => QUEUE_NAME_CHARS_MAX,
        }
    }

    /// The name of the consumer group of a job.
    pub fn group_name(self, job: &str) -> String {
        format!("{self}:{job}")
    }
}

impl fmt::Display for JobKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            JobKind::Deliver => "deliver",
            JobKind::Trigger => "trigger",
            JobKind::Queue => "queue",
        })
    }
}

/// The lease table in which `thalweg sql` keeps its schedules.
pub const SCHEDULES_TABLE: &str = "thalweg-sql-schedules";
/// The boolean attribute that pauses a schedule in that table.
pub const SCHEDULE_PAUSED: &str = "paused";

/// Work that the nodes do by themselves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    /// What kind of work.
    pub kind: JobKind,
    /// Rises with each change of the definition, from 1.
    pub version: u64,
    /// What to do, as JSON.
    pub definition: String,
    /// When the definition was changed last.
    pub changed_at: UnixMillis,
    /// The caller that created it, as the event log names callers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub created_by: Option<String>,
    /// Whether the shards have counted its records since its creation. An older or a restored job has done more.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_counted: bool,
    /// Whether the job is paused: it does nothing until it is resumed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_paused: bool,
    /// How much longer than retention records stay for it if it is behind, in milliseconds.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub hold_ms: u64,
    /// Records that arrived until then are handled at once. Usually a job waits until there are enough of them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub flush_until: Option<UnixMillis>,
    /// What its calls are signed with. It is no part of the definition, which users see.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret: Option<Secret>,
    /// What it has learned from its records, such as the columns of a delivery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub learned: Option<Learned>,
    /// What the nodes have noticed about its records and its table.
    #[serde(default, skip_serializing_if = "Findings::is_empty")]
    pub findings: Findings,
}

/// What a job has learned from its records, and all nodes that work on it must know.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Learned {
    /// Rises by one with each change, from 1.
    pub version: u64,
    /// As JSON.
    pub text: String,
}

impl Learned {
    pub(crate) fn check(&self) -> Result<(), Refusal> {
        let bytes = self.text.len();
        if bytes <= LEARNED_BYTES_MAX { Ok(()) } else { Err(Refusal::JobDefinition { bytes }) }
    }
}

pub(crate) fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// Retention waits for a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetentionHold {
    /// Its consumer group.
    pub group: ConsumerGroup,
    /// For how long at most, in milliseconds.
    pub hold_ms: u64,
}

/// A change of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobChange {
    /// Creates it. Repeating this changes nothing.
    Create {
        /// What kind of work.
        kind: JobKind,
        /// What to do, as JSON.
        definition: String,
        /// How much longer than retention records stay for it.
        #[serde(default)]
        hold_ms: u64,
        /// Where it starts.
        start: GroupStart,
        /// Shards in which it starts after a certain record.
        handled: HandledRecords,
        /// The caller, as the event log names callers.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        created_by: Option<String>,
        /// Whether it does nothing until it is resumed.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_paused: bool,
    },
    /// Replaces the definition.
    Define {
        /// The new one, as JSON.
        definition: String,
        /// How much longer than retention records stay for it.
        #[serde(default)]
        hold_ms: u64,
        /// The version that the caller has seen. Another one is refused.
        version: u64,
    },
    /// Pauses it, or lets it go on.
    Pause(bool),
    /// Handles what is there without waiting for more.
    Flush,
    /// Sets its secret, or replaces it.
    Secret(Secret),
    /// Replaces what it has learned, if that has the preceding version. Otherwise nothing changes.
    Learn(Learned),
    /// Adds to its findings.
    Report(Finding),
}

impl ConsumerGroup {
    /// Whether the counts in the shards may lack what the reader did before an upgrade, a restore or a move.
    pub fn has_partial_counts(&self) -> bool {
        self.first_start.is_some() || self.job.as_ref().is_some_and(|job| !job.is_counted)
    }

    /// The name of the job that this group belongs to.
    pub fn job_name(&self) -> Option<&str> {
        self.job.as_ref()?;
        self.name.split_once(':').map(|(_, name)| name)
    }
}

impl Catalog {
    /// The streams whose jobs call a function, one for each job.
    pub fn streams_calling<'c>(&'c self, function: &'c str) -> impl Iterator<Item = &'c Arc<Stream>> {
        let calls = move |job: &Job| job.definition.contains(function) && job.settings()["function"] == function;
        self.jobs().filter(move |(_, _, job)| calls(job)).map(|(stream, _, _)| stream)
    }

    /// The job of this kind and name, with its stream.
    pub fn find_job(&self, kind: JobKind, name: &str) -> Option<(&Arc<Stream>, &ConsumerGroup)> {
        let group = kind.group_name(name);
        self.streams().find_map(|stream| Some((stream, stream.groups.get(&group)?)))
    }

    /// All jobs, with their streams.
    pub fn jobs(&self) -> impl Iterator<Item = (&Arc<Stream>, &ConsumerGroup, &Arc<Job>)> {
        let groups = self.streams().flat_map(|stream| stream.groups.values().map(move |group| (stream, group)));
        groups.filter_map(|(stream, group)| Some((stream, group, group.job.as_ref()?)))
    }
}

impl Stream {
    /// The jobs for which retention waits.
    pub(crate) fn holds(&self) -> Vec<RetentionHold> {
        let hold = |group: &ConsumerGroup| {
            let hold_ms = group.job.as_ref()?.hold_ms;
            // What it does has no meaning for a shard.
            (hold_ms > 0).then(|| RetentionHold { group: ConsumerGroup { job: None, ..group.clone() }, hold_ms })
        };
        self.groups.values().filter_map(hold).collect()
    }
}

/// Checks the name of a consumer group that belongs to a job.
pub(crate) fn check_group_name(kind: JobKind, group: &str) -> Result<(), Refusal> {
    let allowed = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'.' | b'-');
    let name = group.strip_prefix(&kind.group_name("")).unwrap_or_default();
    let good = (1..=kind.name_chars_max()).contains(&name.len()) && name.bytes().all(allowed);
    if good { Ok(()) } else { Err(Refusal::JobName { name: tags::shown(name), chars_max: kind.name_chars_max() }) }
}

pub(crate) fn check_definition(definition: &str) -> Result<(), Refusal> {
    match definition.len() {
        ..=DEFINITION_BYTES_MAX => Ok(()),
        bytes => Err(Refusal::JobDefinition { bytes }),
    }
}

impl JobChange {
    pub(crate) fn needs_managed_jobs(&self) -> bool {
        matches!(self, JobChange::Create { created_by: Some(_), .. } | JobChange::Learn(_))
    }

    pub(crate) fn needs_room(&self) -> bool {
        matches!(self, JobChange::Create { .. } | JobChange::Define { .. } | JobChange::Secret(_))
    }
}

/// The name of the stream and the group of a job, for messages.
pub(crate) fn named(stream: &StreamName, group: &str) -> (String, String) {
    let name = group.split_once(':').map_or(group, |(_, name)| name);
    (tags::shown(name), stream.to_string())
}
