//! The forms in which tables are kept: entries of the log, snapshots, and saved tables. Later versions must read them.

use serde_json::json;
use thalweg_lease_tables::{Tables, Write};
use thalweg_types::UnixMillis;

use crate::support::{Node, leases_of, s};

const ENTRY: &str = r#"[
{"create":{"table":"gone","definition":{"key":"key","index":null,"protected":false}}},
{"drop":{"table":"gone"}},
{"load":{"table":"app","definition":{"key":"k","index":null,"protected":false},"items":[{"k":{"S":"0"}}],
"policy":null,"replace":false}},
{"policy":{"table":"app","policy":"{}"}},
{"alter":{"table":"app","index":{"name":"owners","attribute":"o","sorted_by":"k"},"protected":true}},
{"item":[{"table":"app","change":{"put":{"k":{"S":"1"},"n":{"N":"5"}}},"condition":{"absent":"k"}},"all_old"]},
{"item":[{"table":"app","change":{"update":[{"k":{"S":"1"}},{"a":{"add":"1"},"d":{"difference":[{"name":"n"},{"name":"n"}]},
"n":"remove","o":{"set":{"value":{"S":"w"}}},"s":{"sum":[{"name":"n"},{"value":{"N":"2"}}]}}]},
"condition":{"any":[{"not":{"exists":"k"}},{"all":[{"compare":[{"name":"n"},"eq",{"value":{"N":"5"}}]}]}]},
"shows_item":true},"none"]},
{"transaction":{"writes":[{"table":"app","change":{"delete":{"k":{"S":"0"}}}},
{"table":"app","change":{"check":{"k":{"S":"1"}}},"condition":{"exists":"k"}}],"token":null}}
]"#;

const SNAPSHOT: &str = r#"[]
{"name":"app","definition":{"key":"k","index":{"name":"owners","attribute":"o","sorted_by":"k"},"protected":true},"policy":"{}","created_ms":7,"items":1}
{"a":{"N":"1"},"d":{"N":"0"},"k":{"S":"1"},"o":{"S":"w"},"s":{"N":"7"}}
"#;

#[test]
fn the_forms_of_entries_and_snapshots_are_fixed() {
    let (writes, mut tables, mut saved) = (Write::decode_all(ENTRY.as_bytes()).unwrap(), Tables::default(), Vec::new());
    assert_eq!(String::from_utf8(Write::encode_all(&writes)).unwrap(), ENTRY.replace('\n', ""));
    writes.iter().for_each(|write| drop(tables.apply(write, UnixMillis(7)).unwrap()));
    tables.encode(&mut saved);
    assert_eq!(String::from_utf8(saved).unwrap(), SNAPSHOT);
    assert_eq!(Tables::decode(SNAPSHOT.as_bytes()), Ok(tables));
    assert!(Tables::decode(&SNAPSHOT.as_bytes()[..SNAPSHOT.len() - 5]).is_err());
}

const RECORDING_ENTRY: &str = r#"[
{"create":{"table":"app","definition":{"key":"k","index":null,"protected":false},"settings":[{"provisioned":true},
{"capacity":{"provisioned":{"read":1,"write":2},"on_demand":{"read":0,"write":0},"warm":{"read":3,"write":4}}}]}},
{"record":{"table":"app","settings":[{"class":"STANDARD"},{"time_to_live":"t"},{"recovery_days":7},
{"encryption_key":""},{"tag":["a","b"]},{"tag":["c",null]}]}}
]"#;

const RECORDING_HEADING: &str = r#"
{"name":"app","definition":{"key":"k","index":null,"protected":false},"policy":null,"recorded":{"is_provisioned":true,
"capacity":{"provisioned":{"read":1,"write":2},"on_demand":{"read":0,"write":0},"warm":{"read":3,"write":4}},
"class":"STANDARD","time_to_live":"t","recovery_days":7,"encryption_key":"","tags":{"a":"b"}},"created_ms":7,"items":0}"#;

#[test]
fn the_forms_of_recorded_settings_are_fixed() {
    let mut tables = Tables::default();
    for write in Write::decode_all(RECORDING_ENTRY.as_bytes()).unwrap() {
        tables.apply(&write, UnixMillis(7)).unwrap();
    }
    assert_eq!(Tables::decode(format!("[]\n{}\n", RECORDING_HEADING.replace('\n', "")).as_bytes()), Ok(tables));
}

#[test]
fn a_saved_table_is_loaded_with_its_index_and_policy_and_replaces_another_only_if_asked() {
    let (mut old, mut new) = (Node::with_app(), Node::default());
    old.put(&json!({ "leaseKey": s("0"), "leaseOwner": s("w") }));
    old.ok("PutResourcePolicy", &json!({ "ResourceArn": "arn:aws:dynamodb:r:1:table/app", "Policy": "text" }));
    let mut load = old.ok("SaveTable", &json!({ "TableName": "app" }));
    load["TableName"] = "app".into();
    new.ok("LoadTable", &load);
    assert_eq!(new.tables, old.tables);
    new.put(&json!({ "leaseKey": s("1"), "leaseOwner": s("w") }));
    assert!(new.refused("LoadTable", &load).starts_with("ResourceInUseException"));
    (load["Replace"], load["Policy"]) = (true.into(), json!(null));
    new.ok("LoadTable", &load);
    new.ok("UpdateTable", &json!({ "TableName": "app", "DeletionProtectionEnabled": true }));
    assert_eq!(new.ok("ListPolicies", &json!({})), json!({ "app": "text" }), "the policy stays");
    assert_eq!(new.ok("Query", &leases_of("w"))["Count"], 1);
}

#[test]
fn the_key_of_scanned_items_is_one_of_those_of_the_kcl() {
    let load = |items| Node::default().call("LoadTable", &json!({ "TableName": "app", "Items": items }));
    for key in ["leaseKey", "key", "wid"] {
        assert_eq!(load(json!([{ key: s("0") }])).unwrap()["TableDescription"]["KeySchema"][0]["AttributeName"], key);
    }
    assert!(load(json!([{ "id": s("0") }])).unwrap_err().message.contains("not from a KCL table"));
    assert!(
        load(json!([{ "key": s("0") }, { "key": s("0") }])).unwrap_err().message.contains("Two items have the key")
    );
}
