//! What nodes notice about the records of a stream: that it takes no more, or that readers lose some.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{JobKind, LostObject};

/// Most readers that one event names. The event log keeps many events.
const READERS_MAX: usize = 10;

/// What operators should know of a stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StreamNote {
    /// It has reached its limit, and refuses writes.
    Full {
        /// The limit.
        limit_bytes: u64,
    },
    /// A change has taken records from readers that had not handled them.
    Lost {
        /// The change.
        cause: LossCause,
        /// The readers.
        readers: Vec<UnhandledRecords>,
    },
    /// An operator has given up the records of a tiered object.
    Abandoned {
        /// The object.
        object: Box<LostObject>,
    },
}

/// A change by which readers lose records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LossCause {
    /// The stream was deleted.
    StreamDeleted,
    /// The stream was trimmed.
    StreamTrimmed,
    /// The job was deleted.
    JobDeleted,
}

/// Records that a reader has not handled.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnhandledRecords {
    /// A consumer group, that of a job, or a KCL application.
    pub group: String,
    /// How many were counted, with the dead letters of a queue.
    pub records: u64,
    /// Whether there may be more.
    pub has_more: bool,
}

impl UnhandledRecords {
    /// What precedes the name of a KCL application in `group`.
    pub const KCL_PREFIX: &str = "kcl:";

    /// The kind and the name of the reader, if it is a job.
    pub fn job(&self) -> Option<(JobKind, &str)> {
        let named = |kind: JobKind| Some((kind, self.group.strip_prefix(&kind.group_name(""))?));
        [JobKind::Deliver, JobKind::Trigger, JobKind::Queue].into_iter().find_map(named)
    }
}

impl fmt::Display for UnhandledRecords {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (noun, name) = match (self.job(), self.group.strip_prefix(Self::KCL_PREFIX)) {
            (Some((kind, name)), _) => (kind.noun(), name),
            (None, Some(name)) => ("KCL application", name),
            (None, None) => ("consumer group", &*self.group),
        };
        let plural = if self.records == 1 { "" } else { "s" };
        match (self.records, self.has_more) {
            (0, true) => f.write_str("an unknown number of records")?,
            (records, true) => write!(f, "at least {records} record{plural}")?,
            (records, false) => write!(f, "{records} record{plural}")?,
        }
        write!(f, " that the {noun} `{name}` has not processed")
    }
}

impl StreamNote {
    /// The notes that name all these readers.
    pub fn of_loss(cause: LossCause, readers: &[UnhandledRecords]) -> Vec<StreamNote> {
        readers.chunks(READERS_MAX).map(|readers| StreamNote::Lost { cause, readers: readers.to_vec() }).collect()
    }

    pub(super) fn name(&self) -> &'static str {
        match self {
            StreamNote::Full { .. } => "stream_full",
            StreamNote::Lost { .. } => "unhandled_records_lost",
            StreamNote::Abandoned { .. } => "tiered_object_abandoned",
        }
    }

    /// What happened, for people.
    pub fn what(&self) -> String {
        match self {
            StreamNote::Full { .. } => "is full and rejects writes".to_owned(),
            StreamNote::Abandoned { object } => format!("lost: {object}"),
            StreamNote::Lost { readers, .. } => {
                format!("lost: {}", readers.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))
            }
        }
    }

    /// Why it happened.
    pub fn why(&self) -> String {
        match self {
            StreamNote::Full { limit_bytes } => at_limit(*limit_bytes),
            StreamNote::Abandoned { object } => {
                format!("an operator abandoned a tiered object that {}", object.problem)
            }
            StreamNote::Lost { cause: LossCause::StreamDeleted, .. } => "the stream was deleted".to_owned(),
            StreamNote::Lost { cause: LossCause::StreamTrimmed, .. } => "the stream was trimmed".to_owned(),
            StreamNote::Lost { cause: LossCause::JobDeleted, .. } => "the job was deleted".to_owned(),
        }
    }
}

pub(super) fn at_limit(limit_bytes: u64) -> String {
    format!("the stream has reached its size limit of {limit_bytes} bytes")
}
