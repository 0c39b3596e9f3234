//! The table has every method, and asks for the actions that a change needs.

use std::collections::BTreeSet;

use thalweg_proto::{encode, public_methods};

use super::*;

#[test]
fn the_table_has_every_method_of_the_public_services() {
    let ours = METHODS.iter().map(|method| method.name).filter(|name| name.starts_with("thalweg."));
    let ours: BTreeSet<String> = ours.map(|name| format!("/{name}")).collect();
    assert_eq!(ours, public_methods().into_iter().collect(), "which Kinesis operation does it equal?");
    assert_eq!(required_permission("/thalweg.v1.StreamService/Unknown", &[]).unwrap(), None);
}

#[test]
fn only_changes_of_the_cluster_are_changes() {
    let is_question =
        |name: &str| ["Get", "List", "Describe", "Watch", "Check"].iter().any(|word| name.starts_with(word));
    for Method { name, kind, .. } in METHODS {
        let action = name.rsplit('/').next().unwrap();
        assert!(*kind != Kind::Change || !is_question(action), "{name}");
        assert!(*kind == Kind::Change || !action.starts_with("Create") && !action.starts_with("Delete"), "{name}");
    }
}

#[test]
fn a_change_of_settings_demands_an_action_for_each_setting() {
    let patch = StreamPatch { policy: Some(String::new()), record_bytes_max: Some(1), ..StreamPatch::default() };
    let request = UpdateStreamRequest { name: "orders".into(), patch: Some(patch), ..Default::default() };
    let required = required_permission("/thalweg.v1.StreamService/UpdateStream", &encode(&request)).unwrap().unwrap();
    let actions: Vec<OneOf> = vec![&["UpdateMaxRecordSize"], &["DeleteResourcePolicy"]];
    assert_eq!(required, RequiredPermission::of_stream(actions, "orders".to_owned()));
}

#[test]
fn a_deferred_retention_demands_the_actions_of_a_retention() {
    let patch = StreamPatch { remove_kafka: vec!["retention.ms".to_owned()], ..StreamPatch::default() };
    let actions = ["UpdateStream", "IncreaseStreamRetentionPeriod", "DecreaseStreamRetentionPeriod"];
    assert_eq!(settings_change(&patch).concat(), actions);
}

#[test]
fn no_limit_of_the_account_changes_along_with_its_commitment() {
    let update = |limit| UpdateAccountRequest { commitment: Some(true), shards_max: limit, ..Default::default() };
    for (limit, action) in [(None, "UpdateAccountSettings"), (Some(1), ADMINISTER)] {
        let required =
            required_permission("/thalweg.v1.ClusterService/UpdateAccount", &encode(&update(limit))).unwrap().unwrap();
        assert_eq!(required.actions[0], [action]);
    }
}
