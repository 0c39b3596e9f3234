//! What the nodes learn about the workers and the checkpoints of applications.

use proptest::prelude::*;
use serde_json::json;
use thalweg_lease_tables::{LeasePage, Operation, RecentActivity, Request, Tables};
use thalweg_types::UnixMillis;

use crate::support::{Node, about, create, s};

const SHARD: &str = "shardId-000000000003";

fn page(node: &mut Node, after: &str) -> LeasePage {
    serde_json::from_value(node.ok("ListLeases", &json!({ "ExclusiveStartTableName": after }))).unwrap()
}

#[test]
fn only_leases_are_listed_and_each_table_is_on_one_page() {
    let mut node = Node::with_app();
    node.ok("CreateTable", &create("locks", "key"));
    node.ok("CreateTable", &create("other", "leaseKey"));
    for key in (0..20).map(|worker| format!("worker-{worker}")).chain([format!("1:orders:2:{SHARD}")]) {
        node.put(&json!({ "leaseKey": s(&key), "checkpoint": s("LATEST"), "state": s(&"x".repeat(60_000)) }));
    }
    let first = page(&mut node, "");
    let [(table, leases)] = &first.tables[..] else { panic!("{first:?}") };
    assert_eq!((table.activity, leases.len(), &*leases[0].prefix, leases[0].shard), (None, 1, "1:orders:2:", 3));
    let second = page(&mut node, &first.next.unwrap());
    assert_eq!((&*second.tables[0].0.name, second.next), ("other", None));
}

proptest! {
    #[test]
    fn the_last_renewal_survives_a_restart_to_within_ten_seconds(pauses in prop::collection::vec(0..15_000u64, 1..9)) {
        let mut node = Node { now_ms: 1_000_000, ..Node::with_app() };
        let mut recent = RecentActivity::default();
        let renewal = about(SHARD, &json!({ "AttributeUpdates": { "leaseOwner": { "Value": s("a") } } })).to_string();
        let Ok(Request::Write(renewal)) = Request::parse(Operation::UpdateItem, renewal.as_bytes()) else { panic!() };
        for pause in &pauses {
            node.now_ms += pause;
            for write in recent.note(std::slice::from_ref(&renewal), &node.tables, UnixMillis(node.now_ms)) {
                node.tables.apply(&write, UnixMillis(node.now_ms)).unwrap();
            }
        }
        let mut saved = Vec::new();
        node.tables.encode(&mut saved);
        node.tables = Tables::decode(&saved).unwrap();
        let activity = page(&mut node, "").tables[0].0.activity.unwrap();
        prop_assert!(node.now_ms - activity.renewed_ms < 10_000);
        prop_assert_eq!(activity.started_ms, 1_000_000 + pauses[0]);
    }
}
