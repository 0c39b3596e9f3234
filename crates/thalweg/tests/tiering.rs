//! The commands of tiering, and its place in `apply`, with a folder as the storage.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::Value;

use crate::standby::{refused, typed, until};
use crate::with_cluster::Dev;

const SET_UP: &str = "\
tiering:
  default:
    to: file:///cold
    delete_after: 2h
streams:
  orders:
    retention: 365d
    keep_local: 1s
";

#[tokio::test]
async fn a_stream_is_tiered_by_a_file_and_each_mistake_is_named() {
    let (dev, dir) = (Dev::start(1, &[]), tempfile::tempdir().unwrap());
    refused(&dev, "tiering describe", 3, "thalweg tiering create");
    refused(&dev, "stream create orders --keep-local 1h", 2, "thalweg tiering create");
    refused(&dev, "tiering create s3://lake --connection none", 2, "no connection `none`");
    typed(&dev, "tiering create file:///first");
    refused(&dev, "tiering create file:///second", 4, "already");
    typed(&dev, "tiering delete");

    let file = dir.path().join("set-up.yaml");
    let apply = |text: &str| {
        std::fs::write(&file, text).unwrap();
        dev.ok(&["apply", file.to_str().unwrap()]).lines().count()
    };
    assert_eq!((apply(SET_UP), apply(SET_UP)), (2, 0));
    let exported = dev.ok(&["export"]);
    assert!(exported.contains("keep_local: 1s") && exported.contains("delete_after: 2h"), "{exported}");
    assert_eq!(apply(&exported), 0);

    typed(&dev, "put orders cold");
    until(&dev, "stream describe orders", |stream| stream["bytes"] == 0 && stream["tiered_bytes"] != 0).await;
    assert_eq!(dev.ok(&["tail", "orders", "--from", "oldest", "--no-follow", "--format", "{data}"]), "cold\n");
    refused(&dev, "tiering change file:///empty", 2, "copy the folder");
    assert_eq!(typed(&dev, "stream change orders --keep-local all")[0]["keep_local_seconds"], Value::Null);
    refused(&dev, "tiering delete", 4, "is still in use");
}

#[tokio::test]
async fn a_benchmark_ends_although_the_last_entry_of_a_log_is_no_record() {
    let dev = Dev::start(1, &[]);
    typed(&dev, "tiering create file:///cold");
    typed(&dev, "stream create orders --shards 1 --keep-local 1s");
    typed(&dev, "put orders in-the-parent");
    typed(&dev, "stream scale orders --shards 2");
    typed(&dev, "put orders in-a-child");
    until(&dev, "stream describe orders", |stream| stream["bytes"] == 0 && stream["tiered_bytes"] != 0).await;
    for api in ["native", "kinesis"] {
        let report = typed(&dev, &format!("bench consume --stream orders --api {api}")).remove(0);
        assert_eq!(report["read"]["records"], 2, "{report}");
    }
}

#[tokio::test]
async fn a_lost_object_is_abandoned_by_its_printed_address_and_the_rest_is_restored_in_another_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let dev = Dev::start(1, &["--data-dir", dir.path().to_str().unwrap()]);
    typed(&dev, "tiering create file:///cold --delete-after 4s");
    typed(&dev, "stream create orders --shards 1 --keep-local 1s");
    for data in ["a", "b", "c"] {
        typed(&dev, &format!("put orders {data}"));
        until(&dev, "stream describe orders", |stream| stream["bytes"] == 0).await;
    }
    let location = dir.path().join("delivered/cold");
    let folder = location.join(typed(&dev, "tiering describe")[0]["folder"].as_str().unwrap()).join("records");
    let files =
        |folder: &Path| BTreeSet::from_iter(std::fs::read_dir(folder).unwrap().map(|file| file.unwrap().path()));
    let shard = files(&files(&folder).pop_first().unwrap()).pop_first().unwrap();
    let second = files(&shard).into_iter().nth(1).unwrap();
    refused(&dev, &format!("tiering abandon {} --yes", second.display()), 4, "is intact");
    refused(&dev, "tiering abandon orders --yes", 2, "not the address of a tiered object");

    std::fs::remove_file(second).unwrap();
    until(&dev, "tiering describe", |tiering| tiering["problems"][0].is_string()).await;
    let problem = typed(&dev, "tiering describe")[0]["problems"][0].clone();
    let object = problem.as_str().unwrap().split('\'').nth(1).unwrap();
    refused(&dev, &format!("tiering abandon {object}"), 2, "1 record of shardId-000000000000 that arrived between");
    assert_eq!(typed(&dev, &format!("tiering abandon {object} --yes"))[0]["records"], 1);
    until(&dev, "tiering describe", |tiering| tiering["problems"][0].is_null() && tiering["gaps"][0]["records"] == 1)
        .await;
    assert_eq!(typed(&dev, "stream describe orders")[0]["abandoned_records"], 1);
    assert!(dev.ok(&["admin", "events"]).contains("tiered_object_abandoned"));
    let tail = |dev: &Dev| dev.ok(&["tail", "orders", "--from", "oldest", "--no-follow", "--format", "{data}"]);
    assert_eq!(tail(&dev), "a\nc\n");
    drop(dev);

    let dev = Dev::start(1, &[]);
    let restore = format!("tiering restore {}", location.display());
    assert_eq!(typed(&dev, &restore)[0]["stream"], "orders");
    refused(&dev, &format!("{restore} --stream clicks"), 3, "without --stream");
    typed(&dev, &format!("{restore} --stream orders --skip-damaged"));
    assert_eq!(tail(&dev), "a\nc\n");
}
