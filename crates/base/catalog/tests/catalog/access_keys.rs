//! Changes of access keys, the trust rules of roles, and the rotation of the key in the nodes' files.

use std::collections::BTreeSet;

use proptest::prelude::*;
use thalweg_catalog::{
    AccessKey, Applied, Catalog, CatalogOperation, Command, FeatureLevel, KeyChange, KeyFile, KeyPatch, NodeChange,
    Outcome, Secret, TrustRule,
};
use thalweg_types::{NodeId, UnixMillis};

use crate::support::{START, ask, cluster};

fn upgraded() -> Catalog {
    let mut catalog = cluster(&["a", "b", "c"]);
    catalog.apply(&Command::RaiseFeatureLevel { to: FeatureLevel::OWNERSHIP }).unwrap();
    catalog
}

fn change(catalog: &mut Catalog, change: KeyChange) -> Outcome {
    let before = catalog.clone();
    let outcome = ask(catalog, CatalogOperation::ChangeKeys { change: Box::new(change) }, START);
    catalog.check().unwrap();
    assert_eq!(&before.with(catalog.changes_since(&before)).unwrap(), catalog);
    assert_eq!(&Catalog::decode(&catalog.encode()).unwrap(), catalog);
    outcome
}

/// A node reports a file with `ID:SECRET`. Returns all pairs that may sign afterwards.
fn report(catalog: &mut Catalog, node: u64, file: &str) -> String {
    let file = file.split_once(':').map(|(id, secret)| KeyFile { id: id.to_owned(), secret: Secret::new(secret) });
    change(catalog, KeyChange::NoteFile { node: NodeId(node), file }).unwrap();
    let mut valid = BTreeSet::new();
    for key in catalog.access_keys() {
        valid.extend(catalog.key_secrets(key).map(|secret| format!("{}:{}", key.id, secret.reveal())));
    }
    Vec::from_iter(valid).join(" ")
}

fn roll(catalog: &mut Catalog, file: &str) -> [String; 3] {
    [1, 2, 3].map(|node| report(catalog, node, file))
}

fn key() -> AccessKey {
    AccessKey { id: "k".to_owned(), secret: Secret::new("s"), ..AccessKey::default() }
}

fn trust(subject: &str) -> TrustRule {
    let subjects = [subject.to_owned()].into();
    TrustRule {
        issuer: "https://issuer.test".to_owned(),
        audience: "thalweg".to_owned(),
        subjects,
        ..TrustRule::default()
    }
}

#[test]
fn an_old_secret_lasts_until_no_node_has_it_and_returns_only_when_all_have_it() {
    let catalog = &mut upgraded();
    assert_eq!(roll(catalog, "a:1"), ["a:1", "a:1", "a:1"]);
    assert_eq!(roll(catalog, "a:2"), ["a:1 a:2", "a:1 a:2", "a:2"]);
    assert_eq!(roll(catalog, "a:1"), ["a:2", "a:2", "a:1"], "a rollback");
    assert_eq!(roll(catalog, "b:1"), ["a:1 b:1", "a:1 b:1", "b:1"], "another id");
    assert_eq!(roll(catalog, ""), ["b:1", "b:1", "b:1"], "the setting is removed");
    assert!(!catalog.is_key_from_file("b"));
}

#[test]
fn a_dead_node_neither_keeps_a_secret_valid_nor_brings_it_back() {
    let catalog = &mut upgraded();
    roll(catalog, "a:1");
    report(catalog, 1, "a:2");
    report(catalog, 2, "a:2");
    let mark = |change| Command::ChangeNode { node: NodeId(3), change, now: START };
    catalog.apply(&mark(NodeChange::MarkDead)).unwrap();
    assert!(catalog.awaits_key_file(NodeId(1), Some(&KeyFile { id: "a".to_owned(), secret: Secret::new("2") })));
    assert_eq!(report(catalog, 1, "a:2"), "a:2");
    catalog.apply(&mark(NodeChange::MarkAlive)).unwrap();
    assert_eq!(report(catalog, 3, "a:1"), "a:2");
    assert_eq!(Vec::from_iter(catalog.nodes_with_old_key_file()), [NodeId(3)]);
}

proptest! {
    #[test]
    fn after_any_history_only_the_key_of_all_files_is_valid(
        history in proptest::collection::vec((1..=3u64, "[ab]:[12]"), 0..12), last in "[ab]:[12]",
    ) {
        let catalog = &mut upgraded();
        for (node, file) in history {
            prop_assert_ne!(report(catalog, node, &file), "", "some key is valid at all times");
        }
        prop_assert_eq!(&roll(catalog, &last)[2], &last);
    }
}

#[test]
fn a_rule_that_would_trust_strangers_is_refused() {
    let with_claim = |name: &str, pattern: &str| TrustRule {
        claims: [(name.to_owned(), [pattern.to_owned()].into())].into(),
        ..trust("*")
    };
    for (rule, why) in [
        (trust("*"), "every subject"),
        (trust("?*"), "every subject"),
        (with_claim("email", "*"), "every subject"),
        (with_claim("aud", "thalweg"), "role's audience"),
        (TrustRule { audience: String::new(), ..trust("app") }, "exact audience"),
        (TrustRule { issuer: "issuer.test".to_owned(), ..trust("app") }, "`iss`"),
    ] {
        let refused = change(&mut upgraded(), KeyChange::Create { key: AccessKey { trust: Some(rule), ..key() } });
        assert!(refused.unwrap_err().to_string().contains(why), "{why}");
    }
    assert_eq!(with_claim("groups", "ops").check(), Ok(()));
}

#[test]
fn no_caller_learns_or_chooses_the_secret_of_a_role() {
    let sets_trust = KeyPatch { trust: Some(trust("app")), ..KeyPatch::default() };
    let sets_secret = KeyPatch { secret: Some(Secret::new("chosen")), ..KeyPatch::default() };
    for (trust, patch) in [(None, sets_trust), (Some(trust("app")), sets_secret)] {
        let catalog = &mut upgraded();
        change(catalog, KeyChange::Create { key: AccessKey { trust, ..key() } }).unwrap();
        assert!(change(catalog, KeyChange::Update { id: "k".to_owned(), patch, is_secret_generated: false }).is_err());
    }
}

#[test]
fn only_a_key_with_new_settings_needs_the_new_level() {
    let level = |key| CatalogOperation::create_key(key).command(&upgraded(), START, 7).unwrap().feature_level();
    assert_eq!(level(key()), FeatureLevel::FIRST);
    assert_eq!(serde_json::to_string(&key()).unwrap(), r#"{"id":"k","secret":"s","description":"","created_at":0}"#);
    for key in [
        AccessKey { expires_at: Some(START), ..key() },
        AccessKey { groups: Some(["g".to_owned()].into()), ..key() },
        AccessKey { trust: Some(trust("app")), ..key() },
        AccessKey { created_by_apply: true, ..key() },
    ] {
        assert_eq!(level(key), FeatureLevel::OWNERSHIP);
    }
}

#[test]
fn the_last_use_moves_neither_back_nor_into_the_future() {
    let catalog = &mut upgraded();
    change(catalog, KeyChange::Create { key: key() }).unwrap();
    for (at, applied) in [(UnixMillis(u64::MAX), Applied::Changed), (UnixMillis(1), Applied::Unchanged)] {
        assert_eq!(change(catalog, KeyChange::NoteUses { uses: [("k".to_owned(), at)].into() }), Ok(applied));
        assert_eq!(catalog.access_key("k").unwrap().last_used_at, Some(START));
    }
    assert_eq!(change(catalog, KeyChange::Create { key: key() }), Ok(Applied::Unchanged), "a repeated import");
}
