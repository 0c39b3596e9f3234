//! Keys and sessions over time: what they sign, when their open calls end, and how often their use is reported.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use proptest::prelude::*;
use serde_json::{Value, json};
use thalweg_types::ManualClock;
use tokio::sync::watch;
use tokio::time::timeout;

use super::*;
use crate::{Access, AccessConfig, Auth, Caller, issue_session};

const NOW: UnixMillis = UnixMillis(600_000);
const LATER: UnixMillis = UnixMillis(900_000);
const WAIT: Duration = Duration::from_secs(60);

/// A catalog with the key `key`, as the first release stored it, and the role `role`. Both get these fields.
fn catalog(fields: &Value) -> Arc<Catalog> {
    let mut catalog = json!(Catalog::new());
    for id in ["key", "role"] {
        catalog["access_keys"][id] = json!({"id": id, "secret": "s", "created_at": 1});
        catalog["access_keys"][id].as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    }
    catalog["access_keys"]["role"]["trust"] = json!({"issuer": "kubernetes", "audience": "a", "subjects": ["app"]});
    Arc::new(serde_json::from_value(catalog).unwrap())
}

fn node() -> (Arc<Access>, watch::Sender<Arc<Catalog>>, Arc<ManualClock>) {
    let (catalogs, current) = watch::channel(catalog(&json!({})));
    let clock = Arc::new(ManualClock::at(NOW));
    let config = AccessConfig { auth: Auth::Required, account: "0".repeat(12), region: "us-east-1".to_owned() };
    (Access::new(config, current, clock.clone()), catalogs, clock)
}

proptest! {
    #[test]
    fn a_session_signs_only_under_its_own_id_and_until_it_expires(subject: String, seconds in 901..u64::MAX) {
        let catalog = catalog(&json!({}));
        let session = issue_session(catalog.role("role").unwrap(), &subject, LATER);
        let signs = |id: &str, now| secrets_of(&catalog, id, now).iter().any(|secret| secret == session.secret.reveal());
        prop_assert!(signs(&session.id, NOW) && !signs(&session.id, LATER));
        let prolonged = session.id.replace("@900@", &format!("@{seconds}@"));
        prop_assert!(!signs(&prolonged, NOW));
        prop_assert!(secrets_of(&catalog, &session.id.replace("role", "key"), NOW).is_empty());
        prop_assert!(secrets_of(&catalog, "role", NOW).is_empty());
        prop_assert_eq!(Caller::new(&session.id, None).key, "role");
    }
}

#[test]
fn a_key_of_an_earlier_release_never_expires_and_uses_every_group() {
    let (access, catalogs, _) = node();
    catalogs.send_replace(catalog(&json!({"streams": ["a-*"], "allowed": ["Get*"]})));
    assert_eq!(secrets_of(&access.catalog(), "key", UnixMillis(u64::MAX)), ["s"]);
    assert_eq!(access.authorize_group(&Caller::new("key", None), "any name"), Ok(()));
}

#[tokio::test(start_paused = true)]
async fn an_open_call_survives_harmless_changes_and_ends_retriably_with_its_session() {
    let (access, catalogs, clock) = node();
    let session = issue_session(access.catalog().role("role").unwrap(), "app", LATER);
    let mut call = pin!(access.revoked(&Caller::new(&session.id, None), || Ok(())));
    catalogs.send_replace(catalog(&json!({"description": "new", "last_used_at": 5, "expires_at": 2_000_000})));
    assert!(timeout(WAIT, &mut call).await.is_err());
    clock.set(LATER);
    assert!(timeout(WAIT, call).await.unwrap().is_retriable());
}

#[tokio::test(start_paused = true)]
async fn an_open_call_ends_with_the_credentials_that_opened_it() {
    for (fields, why) in [
        (json!({"expires_at": NOW}), "expired at 1970-01-01T00:10:00Z"),
        (json!({"secret": "new"}), "was replaced"),
        (json!({"created_at": 2}), "was deleted"),
    ] {
        let (access, catalogs, _) = node();
        let call = access.revoked(&Caller::new("key", None), || Ok(()));
        catalogs.send_replace(catalog(&fields));
        assert!(timeout(WAIT, call).await.unwrap().to_string().contains(why), "{why}");
    }
}

#[test]
fn a_busy_key_is_reported_once_per_minute() {
    let (access, _catalogs, clock) = node();
    let mut reports = 0;
    for _ in 0..180 {
        access.note_use("key");
        access.note_use("unknown");
        let uses = access.unreported_uses();
        access.mark_uses_reported(&uses);
        reports += uses.len();
        clock.advance_ms(1_000);
    }
    assert_eq!(reports, 3);
}
