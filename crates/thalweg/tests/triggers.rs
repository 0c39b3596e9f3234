//! `thalweg trigger` as its users type it. The stream stays empty, so the receiver gets no call.

use serde_json::Value;

use crate::with_cluster::{Dev, text};

#[test]
fn a_trigger_shows_its_secret_once_and_a_mistake_leaves_nothing() {
    let (dev, receiver) = (Dev::start(1, &[]), std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    let url = format!("http://{}/hook", receiver.local_addr().unwrap());
    let object = |arguments: &[&str]| serde_json::from_str::<Value>(&dev.ok(arguments)).unwrap();
    dev.ok(&["stream", "create", "orders", "--shards", "1"]);
    let create = ["trigger", "create", "mail", "--stream", "orders", "--url", &url, "--dead-letters", "mail.dead"];

    let refused = dev.run(&[&create[..], &["--filter", r#"{"type":["paid"]}"#, "--timeout", "120s"]].concat());
    assert!(refused.status.code() == Some(2) && text(&refused.stderr).contains("inside `data`"), "{refused:?}");
    assert!(!dev.ok(&["stream", "ls"]).contains("mail.dead"));

    let created = object(&[&create[..], &["--batch-size", "7"]].concat());
    assert!(created["secret"].as_str().unwrap().starts_with("whsec_") && created["retries"] == 5, "{created}");
    assert!(dev.ok(&["stream", "ls"]).contains("mail.dead"));
    assert!(
        ![&["trigger", "ls"][..], &["trigger", "describe", "mail"]]
            .iter()
            .any(|shown| dev.ok(shown).contains("whsec_"))
    );

    // As after a restore, the trigger has not counted what waits in its dead-letter stream.
    dev.ok(&["put", "mail.dead", "a letter"]);
    assert_eq!(object(&["trigger", "ls"])["health"]["state"], "dead-letters");

    let changed = object(&["trigger", "change", "mail", "--lanes", "2", "--new-secret"]);
    assert!(changed["lanes"] == 2 && changed["batch_size"] == 7 && changed["secret"] != created["secret"], "{changed}");
    assert!(
        text(&dev.run(&["stream", "delete", "mail.dead", "--yes"]).stderr)
            .contains("dead letters of the trigger `mail`")
    );
    let reset = object(&["trigger", "change", "mail", "--reset"]);
    assert!(reset["batch_size"] == 100 && reset["dead_letters"].is_null() && reset["url"] == *url, "{reset}");
    assert_eq!(object(&["trigger", "pause", "mail"])["paused"], true);
    dev.ok(&["trigger", "delete", "mail", "--yes"]);
    assert_eq!(dev.run(&["trigger", "describe", "mail", "--timeout", "120s"]).status.code(), Some(3));
}
