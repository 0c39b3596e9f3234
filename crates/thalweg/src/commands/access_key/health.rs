//! What `thalweg status` reports about access keys and roles.
//!
//! Administrators learn about all keys, and other callers only about their own.

use std::time::Duration;

use thalweg_client::{AccessKeyDescription, CallError, Client, UnixMillis};
use thalweg_definitions::KeyActions;
use thalweg_input::duration;
use thalweg_server::is_key_in_use;

use crate::human;

const HOUR_MS: u64 = 3_600_000;
/// How long before its expiry a key in use is reported.
const WARNING_MS: u64 = 7 * 24 * HOUR_MS;
/// How long after its expiry a key is reported, if it was used in its last hour.
const PROBLEM_MS: u64 = 24 * HOUR_MS;
/// Most keys that are reported.
const KEYS_SHOWN: usize = 20;

#[derive(Debug, Default)]
pub(crate) struct KeyHealth {
    /// What will fail unless an administrator acts.
    pub(crate) warnings: Vec<String>,
    /// What fails now.
    pub(crate) problems: Vec<String>,
}

impl KeyHealth {
    /// Returns `None` if the node's version has no keys that expire.
    pub(crate) async fn read(client: Client, now: UnixMillis) -> Result<Option<KeyHealth>, CallError> {
        let Some(caller) = client.cluster().describe_caller().await? else { return Ok(None) };
        if let Some(own) = caller.key.filter(|key| !KeyActions::of(key.allowed.clone()).admin) {
            return Ok(Some(KeyHealth::of(vec![AccessKeyDescription { last_used_at: Some(now), ..own }], now)));
        }
        let mut health = KeyHealth::of(client.cluster().access_keys().await?, now);
        health.warnings.extend(caller.nodes_with_old_key_file.iter().map(|node| {
            format!(
                "`access_key_file` of node {node} does not contain the newest access key: give all nodes the same \
                 file to finish the rotation"
            )
        }));
        Ok(Some(health))
    }

    fn of(mut keys: Vec<AccessKeyDescription>, now: UnixMillis) -> KeyHealth {
        keys.sort_by_key(|key| key.expires_at);
        let mut health = KeyHealth::default();
        for key in keys.iter().filter(|key| is_key_in_use(key.last_used_at, now)) {
            let Some(at) = key.expires_at else { continue };
            let id = &key.id;
            let (noun, command) = if key.trust.is_some() { ("role", "role") } else { ("access key", "access-key") };
            let remedy = format!(
                "extend it with `thalweg {command} update {id} --expires TIME`, or delete it when its clients have another"
            );
            if now < at && at.minus_ms(WARNING_MS) <= now {
                let left = duration::about(Duration::from_millis(at.0 - now.0));
                health.warnings.push(format!("{noun} `{id}` is in use, and expires in {left}: {remedy}"));
            } else if (now.minus_ms(PROBLEM_MS)..=now).contains(&at) && key.last_used_at >= Some(at.minus_ms(HOUR_MS)) {
                let at = human::instant(at);
                health.problems.push(format!("{noun} `{id}` expired at {at} while it was in use: {remedy}"));
            }
        }
        health.warnings.truncate(KEYS_SHOWN);
        health.problems.truncate(KEYS_SHOWN);
        health
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_expiry_of_a_key_in_use_is_reported() {
        let hour = |hours: u64| UnixMillis(hours * HOUR_MS);
        for (used, expires, reported) in [
            (Some(999), 1_100, (1, 0)),
            (Some(999), 1_200, (0, 0)),
            (None, 1_100, (0, 0)),
            (Some(700), 1_100, (0, 0)),
            (Some(990), 990, (0, 1)),
            (Some(980), 990, (0, 0)),
            (Some(900), 900, (0, 0)),
        ] {
            let key = AccessKeyDescription {
                last_used_at: used.map(hour),
                expires_at: Some(hour(expires)),
                ..Default::default()
            };
            let health = KeyHealth::of(vec![key], hour(1_000));
            assert_eq!((health.warnings.len(), health.problems.len()), reported, "{used:?} {expires}");
        }
    }
}
