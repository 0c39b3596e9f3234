//! Lease tables on the command line, and in backups.

use std::process::Output;

use serde_json::{Value, json};

use crate::with_cluster::{Dev, files, text};

const SCAN: &str = r#"{
    "Items": [
        {"leaseKey": {"S": "shardId-000000000000"}, "leaseOwner": {"S": "a"}, "checkpoint": {"S": "4959"}},
        {"leaseKey": {"S": "shardId-000000000001"}, "leaseCounter": {"N": "7"}, "parentShardId": {"SS": ["x"]}}
    ],
    "Count": 2, "ScannedCount": 2, "ConsumedCapacity": null
}"#;

fn lines(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn refused(output: &Output, code: i32, why: &str) {
    assert!(output.status.code() == Some(code) && text(&output.stderr).contains(why), "{why}: {output:?}");
}

/// A cluster with the table `billing`, from a file as PowerShell writes it.
fn with_billing(folder: &std::path::Path) -> (Dev, String) {
    let (dev, file) = (Dev::start(1, &[]), folder.join("scan.json").to_str().unwrap().to_owned());
    let saved = format!("\u{feff}{}", SCAN.replace('\n', "\r\n"));
    std::fs::write(&file, saved.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>()).unwrap();
    assert_eq!(dev.ok(&["table", "ls"]), "");
    dev.ok(&["table", "load", "billing", &file]);
    (dev, file)
}

#[test]
fn a_scanned_table_is_loaded_shown_saved_and_deleted() {
    let folder = tempfile::tempdir().unwrap();
    let (dev, file) = with_billing(folder.path());
    assert_eq!(lines(&dev.ok(&["table", "ls"]))[0]["items"], 2);
    let shown = lines(&dev.ok(&["table", "show", "billing"]));
    assert_eq!([&shown[0]["owner"], &shown[0]["checkpoint"], &shown[1]["counter"]], ["a", "4959", "7"]);
    refused(&dev.run(&["table", "load", "billing", &file]), 4, "--replace");
    refused(&dev.run(&["table", "show", "biling"]), 3, "thalweg table ls");

    let mut saved = lines(&dev.ok(&["table", "save", "billing"])).remove(0);
    assert_eq!(saved["Items"], serde_json::from_str::<Value>(SCAN).unwrap()["Items"]);
    saved["Table"]["DeletionProtectionEnabled"] = true.into();
    std::fs::write(&file, saved.to_string()).unwrap();
    dev.ok(&["table", "load", "billing", &file, "--replace"]);
    refused(&dev.run(&["table", "delete", "billing", "--yes"]), 4, "--even-if-protected");
    dev.ok(&["table", "delete", "billing", "--yes", "--even-if-protected"]);
    assert_eq!((dev.ok(&["table", "ls"]), dev.ok(&["stream", "ls"])), (String::new(), String::new()));
}

#[test]
fn a_backup_of_all_streams_brings_the_tables_into_another_cluster() {
    let (folder, backups) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let ((old, _), place) = (with_billing(folder.path()), backups.path().to_str().unwrap());
    old.ok(&["stream", "create", "orders"]);
    assert_eq!(lines(&old.ok(&["backup", "create", place, "orders"]))[0]["tables"], json!([]));
    let backup = lines(&old.ok(&["backup", "create", place])).remove(0);
    assert_eq!([&backup["streams"], &backup["tables"]], [&json!(["orders"]), &json!(["billing"])]);
    old.ok(&["backup", "delete", place, "--free-now", "--yes"]);

    let new = Dev::start(1, &[]);
    let restored = lines(&new.ok(&["backup", "restore", place]));
    assert_eq!(restored[1], json!({ "table": "billing", "result": "restored", "items": 2 }));
    assert_eq!(new.ok(&["table", "show", "billing"]), old.ok(&["table", "show", "billing"]));
    refused(&new.run(&["backup", "restore", place, "--table", "billing"]), 4, "thalweg table delete");
    refused(
        &new.run(&["backup", "restore", place, "--table", "other"]),
        3,
        "no backup at this location contains a table `other`",
    );

    let objects = || files(&backups.path().join("tables"));
    std::fs::write(&objects()[0], std::fs::read_to_string(&objects()[0]).unwrap().replace("4959", "4958")).unwrap();
    refused(&new.run(&["backup", "verify", place]), 1, "table billing");
    new.ok(&["table", "delete", "billing", "--yes"]);
    refused(&new.run(&["backup", "restore", place, "--table", "billing"]), 1, "1 tables are damaged");
    old.ok(&["backup", "create", place]);
    new.ok(&["backup", "restore", place, backup["id"].as_str().unwrap(), "--table", "billing"]);
}
