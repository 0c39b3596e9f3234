//! Keeps an access key with patterns for group names from using up the Kafka groups of a shared topic.
//!
//! The catalog does not record which key has created a group, so a key is charged for all groups that it may use.

use thalweg_catalog::{AccessKey, KAFKA_GROUPS_MAX, Stream};

use crate::{Access, Caller, rule};

/// Seven eighths, as in a node's pools.
const GROUPS_PER_KEY_MAX: usize = KAFKA_GROUPS_MAX * 7 / 8;

fn may_add<'a>(key: &AccessKey, groups: impl Iterator<Item = &'a str>) -> bool {
    key.groups.is_none() || groups.filter(|name| rule::has_group(key, name)).count() < GROUPS_PER_KEY_MAX
}

impl Access {
    /// Checks that the caller may add a Kafka group to a topic. The error has the remedy.
    pub fn check_group_share(&self, caller: &Caller, topic: &Stream) -> Result<(), String> {
        let groups = topic.groups.values().filter(|group| group.is_kafka).map(|group| group.name.as_str());
        if topic.groups.len() < GROUPS_PER_KEY_MAX || self.has_key_that(caller, |key| may_add(key, groups)) {
            return Ok(());
        }
        Err(format!(
            "access key `{}` already has its maximum of {GROUPS_PER_KEY_MAX} Kafka groups in topic `{}`: delete unused \
             groups, and reuse group names",
            caller.key, topic.name
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_team_leaves_groups_for_the_others() {
        let team = |pattern: &str| AccessKey { groups: Some([pattern.to_owned()].into()), ..AccessKey::default() };
        let names = Vec::from_iter((0..GROUPS_PER_KEY_MAX).map(|nth| format!("a-{nth}")));
        let groups = || names.iter().map(String::as_str);
        assert!(may_add(&team("a-*"), groups().skip(1)) && !may_add(&team("a-*"), groups()));
        assert!(may_add(&team("b-*"), groups()) && may_add(&AccessKey::default(), groups()));
    }
}
