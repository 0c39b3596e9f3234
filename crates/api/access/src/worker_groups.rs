//! The step *authorize* for Kafka groups whose members read no topic, such as the workers of Kafka Connect.
//!
//! The members of such a group elect a leader and divide work, so any member can disrupt the others.
//!
//! Holds: a key that is limited to streams reaches only the groups whose names match its patterns of groups, or
//! else its patterns of streams.

use thalweg_catalog::AccessKey;
use thalweg_types::visible;

use crate::{Access, Caller, cut_for_log, rule};

/// The action of joining, listing and describing such a group.
const JOIN_WORKER_GROUP: &str = "JoinWorkerGroup";

fn allows(key: &AccessKey, group: &str) -> bool {
    let is_own = if key.groups.is_some() { rule::has_group(key, group) } else { rule::has_name(key, group) };
    rule::names_action(key, JOIN_WORKER_GROUP).unwrap_or(true) && is_own
}

impl Access {
    /// Checks that the caller may take part in a worker group. The error names the missing right and the remedy.
    pub fn authorize_worker_group(&self, caller: &Caller, group: &str) -> Result<(), String> {
        self.authorize_group(caller, group).map_err(|refused| refused.to_string())?;
        if self.has_key_that(caller, |key| allows(key, group)) {
            return Ok(());
        }
        Err(format!(
            "access key `{}` does not allow {JOIN_WORKER_GROUP} on group `{}`: use an access key that lists the action \
             in `--allow` and, if it is limited to streams, has a pattern that matches the name of the group",
            caller.key,
            visible(cut_for_log(group))
        ))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn joins(allowed: Value, streams: Value, group: &str) -> bool {
        let key = json!({ "id": "a", "secret": "s", "created_at": 1, "streams": streams, "allowed": allowed });
        allows(&serde_json::from_value(key).unwrap(), group)
    }

    #[test]
    fn a_restricted_key_needs_the_action() {
        assert!(joins(Value::Null, Value::Null, "any name"));
        assert!(joins(json!([JOIN_WORKER_GROUP]), Value::Null, "any name"));
        assert!(!joins(json!(["Get*", "Put*", "CreateGroup"]), Value::Null, "connect"));
    }

    #[test]
    fn no_action_lets_a_key_join_the_workers_of_another_team() {
        for allowed in [Value::Null, json!(["*"]), json!([JOIN_WORKER_GROUP])] {
            assert!(joins(allowed.clone(), json!(["a-*"]), "a-connect"));
            assert!(!joins(allowed, json!(["a-*"]), "b-connect"));
        }
    }
}
