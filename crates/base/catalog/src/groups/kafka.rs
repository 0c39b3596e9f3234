//! The names, the number and the lifetime of the consumer groups of Kafka's clients.
//!
//! Clients create these groups implicitly, with their first commit, and rarely delete them. So a stream accepts many more
//! of them than of other groups, and idle ones expire.
//!
//! Holds: below feature level 5, Kafka's groups have the names and share the limit of other groups.

use super::{GROUPS_MAX, check_name};
use crate::{FeatureLevel, JobKind, Refusal, Stream, tags};

/// Most groups of Kafka's clients in one stream: a new one every five minutes, until the first expires.
pub const KAFKA_GROUPS_MAX: usize = 2_500;
/// Most of them that one access key can create: seven eighths, as in a node's pools.
pub const KAFKA_GROUPS_PER_KEY_MAX: usize = KAFKA_GROUPS_MAX * 7 / 8;
/// Most bytes of the name of such a group. Shards store its length in one byte.
pub(crate) const KAFKA_GROUP_NAME_BYTES_MAX: usize = 255;
/// The default of Kafka's `offsets.retention.minutes`.
const IDLE_MS: u64 = 7 * 24 * 3_600_000;

/// Whether a name in [`Stream::groups`] is reserved for a job.
pub fn is_job_group(name: &str) -> bool {
    let kinds = [JobKind::Deliver, JobKind::Trigger, JobKind::Queue];
    name.split_once(':').is_some_and(|(prefix, _)| kinds.iter().any(|kind| kind.to_string() == prefix))
}

/// Checks that `name` is valid for a group of Kafka's clients.
pub fn check_kafka_group_name(name: &str) -> Result<(), Refusal> {
    let is_valid = (1..=KAFKA_GROUP_NAME_BYTES_MAX).contains(&name.len())
        && !name.contains(char::is_control)
        && !is_job_group(name);
    if is_valid { Ok(()) } else { Err(Refusal::KafkaGroupName { name: tags::shown(name) }) }
}

/// The level from which all nodes accept a group of Kafka's clients with this name.
pub fn kafka_group_level(name: &str) -> FeatureLevel {
    if check_name(name).is_ok() { FeatureLevel::MANAGED_JOBS } else { FeatureLevel::OWNERSHIP }
}

impl Stream {
    /// Checks that the stream accepts one more group of an application, in a cluster at this level. Jobs do not count.
    pub fn check_group_count(&self, is_kafka: bool, level: FeatureLevel) -> Result<(), Refusal> {
        let is_shared = level < FeatureLevel::OWNERSHIP;
        let limit = if is_kafka && !is_shared { KAFKA_GROUPS_MAX } else { GROUPS_MAX };
        let groups = self.groups.values().filter(|it| it.job.is_none() && (is_shared || it.is_kafka == is_kafka));
        if groups.count() < limit { Ok(()) } else { Err(Refusal::GroupLimit { stream: self.name.clone(), limit }) }
    }

    /// Whether an access key has used up its share of the Kafka groups. It is charged for those that it has created, and
    /// for those without a known creator whose names it `claims`.
    pub fn is_group_share_used(&self, key: &str, claims: impl Fn(&str) -> bool) -> bool {
        let groups = self.groups.values().filter(|group| group.is_kafka);
        let charged =
            groups.filter(|group| group.creator.as_deref().map_or_else(|| claims(&group.name), |by| by == key));
        self.groups.len() >= KAFKA_GROUPS_PER_KEY_MAX && charged.count() >= KAFKA_GROUPS_PER_KEY_MAX
    }

    /// How long a group of Kafka's clients stays without members and commits.
    ///
    /// A group normally keeps its offsets until the records at them have expired. Kafka's seven days apply if records never
    /// expire, or if idle groups would soon keep new ones out.
    pub fn kafka_group_idle_ms_max(&self) -> u64 {
        let is_crowded = self.groups.values().filter(|group| group.is_kafka).count() > KAFKA_GROUPS_MAX / 2;
        if is_crowded || self.has_unlimited_retention() { IDLE_MS } else { IDLE_MS.max(self.retention_ms()) }
    }
}
