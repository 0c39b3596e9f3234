//! Queues: views of a stream in which each record goes to one of many receivers. The catalog keeps a queue as a job,
//! with this definition; the shards keep the states of its records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{Catalog, ConsumerGroup, JobKind, Refusal, Stream, tags};

/// For how long a record is hidden at most, from its receive, in milliseconds.
pub const VISIBILITY_MS_MAX: u64 = 12 * 60 * 60 * 1_000;
/// The highest number of receives after which a record can become a dead letter.
pub const MAX_RECEIVES_MAX: u32 = 1_000;

/// The settings of a queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueDefinition {
    /// Tells it from an earlier queue of the same name, in the form of a UUID.
    pub id: String,
    /// How long a received record is hidden, in milliseconds.
    pub visibility_ms: u64,
    /// A record that was received this often becomes a dead letter; 0 for never.
    pub max_receives: u32,
    /// How long after its arrival a record is first handed out, in milliseconds.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub delay_ms: u64,
    /// How long the handler of a record may run, in milliseconds; 0 for no limit.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub time_limit_ms: u64,
    /// Its tags.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, String>,
}

fn is_zero(millis: &u64) -> bool {
    *millis == 0
}

impl QueueDefinition {
    /// A queue with the default settings.
    pub fn new(id: u128) -> QueueDefinition {
        let hex = format!("{id:032x}");
        let id = [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-");
        QueueDefinition {
            id,
            visibility_ms: 30_000,
            max_receives: 6,
            delay_ms: 0,
            time_limit_ms: 0,
            tags: BTreeMap::new(),
        }
    }

    /// Removes and then sets tags, by the rules for those of streams.
    pub fn change_tags(&mut self, set: &BTreeMap<String, String>, remove: &BTreeSet<String>) -> Result<(), Refusal> {
        tags::check_change(&self.tags, set, remove)?;
        self.tags = tags::changed(&self.tags, set, remove)?;
        Ok(())
    }

    /// The definition of its job.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("strings and numbers are always JSON")
    }
}

impl ConsumerGroup {
    /// Whether this group is a queue.
    pub fn is_queue(&self) -> bool {
        self.job.as_ref().is_some_and(|job| job.kind == JobKind::Queue)
    }

    /// The settings, if this group is a queue.
    pub fn queue(&self) -> Option<QueueDefinition> {
        serde_json::from_str(&self.job.as_ref().filter(|_| self.is_queue())?.definition).ok()
    }
}

impl Stream {
    /// Its queues, by name.
    pub fn queues(&self) -> impl Iterator<Item = &ConsumerGroup> {
        self.groups.values().filter(|group| group.is_queue())
    }
}

impl Catalog {
    /// The queue with this id, with its stream.
    pub fn find_queue_by_id(&self, id: &str) -> Option<(&Arc<Stream>, &ConsumerGroup)> {
        // Most definitions are not parsed, because each call of the Kinesis API names its queue by the id.
        let mut candidates =
            self.jobs().filter(|(_, _, job)| job.kind == JobKind::Queue && job.definition.contains(id));
        let found = candidates.find(|(_, group, _)| group.queue().is_some_and(|queue| queue.id == id));
        found.map(|(stream, group, _)| (stream, group))
    }
}
