//! The commands that continue a cluster from an older state: `admin rolled-back`, `--offset-gap` and `resume`.

use crate::standby::{refused, typed, until};
use crate::with_cluster::{Dev, text};

#[tokio::test]
async fn rolled_back_asks_first_keeps_queued_records_and_can_be_repeated() {
    let dev = Dev::start(1, &[]);
    typed(&dev, "stream create orders");
    typed(&dev, "queue create crm --stream orders");
    typed(&dev, "put orders old");
    refused(&dev, "admin rolled-back", 2, "--yes");
    refused(&dev, "admin rolled-back --yes --offset-gap 10000000001", 2, "10000000000");
    for (shards, data) in [(2, "new"), (3, "newer")] {
        let done = dev.run(&["admin", "rolled-back", "--yes", "--timeout", "120s"]);
        assert!(done.status.success() && text(&done.stderr).contains("`thalweg status` shows whether"), "{done:?}");
        let put = typed(&dev, &format!("put orders {data}")).remove(0);
        assert_ne!(put["shard"], "shardId-000000000000", "{put}");
        assert_eq!(dev.ok(&["tail", "orders", "--from", "oldest", "--no-follow"]).lines().count(), shards);
    }
    until(&dev, "queue describe crm", |queue| queue["visible"] == 3).await;
    assert_eq!(dev.ok(&["admin", "events"]).matches("\"rolled_back\"").count(), 2);
}

/// The stream stays empty, so the receiver gets no call.
#[tokio::test]
async fn a_restored_webhook_is_not_resumed_without_its_secret() {
    let (old, new, dir) = (Dev::start(1, &[]), Dev::start(1, &[]), tempfile::tempdir().unwrap());
    let receiver = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let (host, place) = (receiver.local_addr().unwrap(), dir.path().display());
    typed(&old, "stream create orders --partitions 2");
    typed(&old, &format!("trigger create mail --stream orders --url http://{host}/hook"));
    typed(&old, &format!("backup create {place}"));
    typed(&new, &format!("backup restore {place} --with-jobs --offset-gap 1000"));

    let remedy = "thalweg trigger change mail --secret-file";
    refused(&new, "trigger resume mail", 2, remedy);
    let file = dir.path().join("resume.yaml");
    let trigger = format!("triggers: {{mail: {{stream: orders, url: 'http://{host}/hook', paused: false}}}}");
    std::fs::write(&file, trigger).unwrap();
    let applied = new.run(&["apply", file.to_str().unwrap(), "--timeout", "120s"]);
    assert!(!applied.status.success() && text(&applied.stderr).contains(remedy), "{applied:?}");
    assert_eq!(typed(&new, "trigger ls")[0]["paused"], true);
    assert!(new.ok(&["trigger", "describe", "mail"]).contains(remedy));

    typed(&new, "trigger change mail --new-secret");
    assert_eq!(typed(&new, "trigger resume mail")[0]["paused"], false);
}
