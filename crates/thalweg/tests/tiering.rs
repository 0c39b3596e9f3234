//! The commands of tiering, and its place in `apply`, with a folder as the storage.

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
    refused(&dev, "tiering delete", 4, "needs the storage");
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
