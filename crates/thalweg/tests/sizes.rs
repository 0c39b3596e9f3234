//! Sizes, limits, trims and deletions as their users type them.

use serde_json::Value;

use crate::with_cluster::{Dev, text};

#[test]
fn a_full_stream_says_so_survives_a_backup_and_takes_records_after_a_trim() {
    let dev = Dev::start(1, &[]);
    let object = |arguments: &[&str]| serde_json::from_str::<Value>(&dev.ok(arguments)).unwrap();
    assert_eq!(dev.run(&["stream", "create", "orders", "--when-full", "drop-oldest"]).status.code(), Some(2));
    dev.ok(&["stream", "create", "orders", "--max-size", "1KiB"]);
    // Digits without a pattern, which compression leaves above the limit.
    let data: String = (1..400u64).map(|n| n.wrapping_pow(41).to_string()).collect();
    let put = ["put", "orders", &data, "--key", "k"];
    dev.ok(&put);
    let refused = dev.run(&put);
    assert!(!refused.status.success() && text(&refused.stderr).contains("`orders` is full"), "{refused:?}");
    let listed = object(&["stream", "ls"]);
    assert!(listed["bytes"].as_u64() > Some(1024) && listed["full"] == true, "{listed}");

    let folder = tempfile::tempdir().unwrap();
    let place = folder.path().to_str().unwrap();
    dev.ok(&["backup", "create", place]);
    dev.ok(&["stream", "delete", "orders", "--yes"]);
    dev.ok(&["backup", "restore", place]);
    let restored = object(&["stream", "describe", "orders"]);
    assert!(restored["bytes"] == listed["bytes"] && restored["size_limit_bytes"] == 1024, "{restored}");

    assert_eq!(dev.run(&["stream", "trim", "orders", "--before", "now"]).status.code(), Some(2));
    assert_eq!(dev.run(&["stream", "trim", "orders", "--before", "2200-01-01", "--yes"]).status.code(), Some(2));
    assert_eq!(object(&["stream", "trim", "orders", "--before", "-1h", "--yes"])["trimmed_bytes"], 0);
    assert_eq!(object(&["stream", "trim", "orders", "--before", "now", "--yes"])["trimmed_bytes"], listed["bytes"]);
    dev.ok(&put);
    assert_eq!(object(&["stream", "set", "orders", "--when-full", "drop-oldest"])["size_limit_bytes"], 1024);
    assert_eq!(object(&["stream", "set", "orders", "--max-size", "1GiB"])["when_full"], "drop-oldest");
    assert!(object(&["stream", "set", "orders", "--max-size", "unlimited"])["size_limit_bytes"].is_null());
}

#[test]
fn a_deletion_delivers_first_and_names_what_is_lost() {
    let folder = tempfile::tempdir().unwrap();
    let dev = Dev::start(1, &["--data-dir", folder.path().to_str().unwrap()]);
    let told = |arguments: &[&str]| {
        let output = dev.run(&[arguments, &["--yes", "--timeout", "120s"]].concat());
        assert!(output.status.success(), "{output:?}");
        text(&output.stderr).to_owned()
    };
    dev.ok(&["stream", "create", "orders"]);
    for name in ["lake", "held"] {
        let to = format!("file:///{name}/");
        dev.ok(&["deliver", "create", name, "--stream", "orders", "--to", &to, "--hold", "1d"]);
    }
    dev.ok(&["deliver", "pause", "held"]);
    dev.ok(&["queue", "create", "work", "--stream", "orders"]);
    dev.ok(&["put", "orders", "trimmed", "--key", "k"]);
    let trimmed = told(&["stream", "trim", "orders", "--before", "now", "--now"]);
    assert!(trimmed.contains("lost: 1 record that the delivery `held` has not processed"), "{trimmed}");
    assert_eq!(dev.ok(&["tail", "orders", "--from", "trim-horizon", "--no-follow"]), "");

    dev.ok(&["put", "orders", "one", "--key", "k"]);
    dev.ok(&["put", "orders", "two", "--key", "k"]);
    let of_queue = "2 records that the queue `work` has not processed";
    assert!(told(&["queue", "delete", "work"]).contains(of_queue));
    let deleted = told(&["stream", "delete", "orders"]);
    let of_delivery = "2 records that the delivery `held` has not processed";
    assert!(deleted.contains(of_delivery) && !deleted.contains("`lake`"), "{deleted}");
    assert!(std::fs::read_dir(folder.path().join("delivered/lake")).unwrap().next().is_some());
    let events = dev.ok(&["admin", "events"]);
    assert!([of_queue, of_delivery, "stream_trimmed"].iter().all(|named| events.contains(named)), "{events}");
}
