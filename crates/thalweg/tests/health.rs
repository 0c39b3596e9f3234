//! What `ls`, `describe`, `flush` and `status` say about a delivery that refuses its records.

use serde_json::Value;

use crate::with_cluster::{Dev, text};

#[test]
fn a_delivery_that_sends_all_to_its_error_output_is_nowhere_called_well() {
    let dev = Dev::start(1, &[]);
    let object = |arguments: &[&str]| serde_json::from_str::<Value>(&dev.ok(arguments)).unwrap();
    dev.ok(&["stream", "create", "orders", "--shards", "2"]);
    let to = "file:///r=!{partitionKeyFromQuery:r}/";
    dev.ok(&["deliver", "create", "lake", "--stream", "orders", "--to", to, "--partition-by", "r=.region"]);
    for key in ["a", "b", "c"] {
        dev.ok(&["put", "orders", r#"{"area":"eu"}"#, "--key", key]);
    }

    let flushed = dev.run(&["deliver", "flush", "lake", "--timeout", "120s"]);
    let said = text(&flushed.stderr);
    assert!(flushed.status.success() && said.contains("refused 3 records") && !said.contains("everything"), "{said}");
    assert_eq!(serde_json::from_slice::<Value>(&flushed.stdout).unwrap()["health"]["records_refused"], 3);
    let health = &object(&["deliver", "describe", "lake"])["health"];
    assert!(health["state"] == "refusing" && health["records_refused"] == 3 && health["records_done"] == 0, "{health}");
    assert!(health["last_error"].as_str().unwrap().contains("no partition key `r`"), "{health}");
    assert_eq!(&object(&["deliver", "ls"])["health"], health);
    for command in [&["deliver", "ls", "-o", "table"][..], &["deliver", "describe", "lake", "-o", "table"]] {
        let shown = dev.ok(command);
        assert!(shown.contains("3 of 3 records") && !shown.contains("active") && !shown.contains("works"), "{shown}");
    }
    let status = dev.run(&["status", "--timeout", "120s"]);
    assert_eq!(status.status.code(), Some(1));
    assert_eq!(&serde_json::from_slice::<Value>(&status.stdout).unwrap()["readers"][0]["health"], health);

    dev.ok(&["deliver", "change", "lake", "--partition-by", "r=.area"]);
    dev.ok(&["deliver", "retry", "lake"]);
    let status = object(&["status", "--all"]);
    assert!(status["ok"] == true && status["readers"][0]["health"]["records_retried"] == 3, "{status}");

    let flush = || text(&dev.run(&["deliver", "flush", "lake", "--timeout", "120s"]).stderr).to_owned();
    assert!(flush().contains("everything"));
    dev.ok(&["put", "orders", "{}"]);
    assert!(flush().contains("refused 1 record"));
    dev.ok(&["deliver", "seek", "lake", "--to", "latest", "--yes"]);
    assert!(flush().contains("in its error output"), "a move resets the counts");
    assert_eq!(dev.run(&["status", "--timeout", "120s"]).status.code(), Some(1));
    for command in [&["seek", "--to", "oldest", "--yes"][..], &["flush", "--strict"], &["retry"]] {
        let ended = dev.run(&[&["deliver"], command, &["lake", "--timeout", "120s"]].concat());
        assert!(text(&ended.stderr).contains("a retry would duplicate them"), "{ended:?}");
    }
}

#[test]
fn status_mentions_neither_access_keys_without_authentication_nor_progress_without_a_terminal() {
    let dev = Dev::start(1, &[]);
    let status = dev.run(&["status", "-o", "table", "--timeout", "120s"]);
    let table = text(&status.stdout);
    assert!(table.contains("readers") && !table.contains("access key"), "{status:?}");
    assert!(!text(&status.stderr).contains("querying the nodes\n"), "{status:?}");
}
