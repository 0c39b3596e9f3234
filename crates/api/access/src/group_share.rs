//! Keeps one access key from using up the Kafka groups of a shared topic.
//!
//! A group from before feature level 6 has no recorded creator. It is charged to every key whose patterns match its name.

use thalweg_catalog::{AccessKey, KAFKA_GROUPS_PER_KEY_MAX, Stream};

use crate::{Access, Caller, rule};

impl Access {
    /// Checks that the caller may add a Kafka group to a topic. The error has the remedy.
    pub fn check_group_share(&self, caller: &Caller, topic: &Stream) -> Result<(), String> {
        let may_add = |key: &AccessKey| {
            !topic.is_group_share_used(&caller.key, |name| key.groups.is_some() && rule::has_group(key, name))
        };
        if topic.groups.len() < KAFKA_GROUPS_PER_KEY_MAX || self.has_key_that(caller, may_add) {
            return Ok(());
        }
        Err(format!(
            "access key `{}` already has its maximum of {KAFKA_GROUPS_PER_KEY_MAX} Kafka groups in topic `{}`: delete \
             unused groups, and reuse group names",
            caller.key, topic.name
        ))
    }
}
