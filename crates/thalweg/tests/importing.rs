//! `thalweg import` between two clusters. `tests/import` has the long version, with the KPL and the KCL.

use std::process::{Child, Command, Stdio};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use serde_json::{Value, json};

use crate::with_cluster::{Dev, text};

const SEED: u64 = 116;

fn lines(printed: &str) -> Vec<Value> {
    printed.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn run(dev: &Dev, line: &str) -> Vec<Value> {
    lines(&dev.ok(&Vec::from_iter(line.split(' '))))
}

fn import(source: &Dev, target: &Dev, line: &str) -> Command {
    let mut command = target.command(&Vec::from_iter(["import"].into_iter().chain(line.split(' '))));
    command.args(["--source-endpoint", &format!("http://{}", source.endpoint()), "--timeout", "60s"]);
    command.env("AWS_ACCESS_KEY_ID", "any").env("AWS_SECRET_ACCESS_KEY", "any").env("NO_PROXY", "127.0.0.1");
    command.env_remove("AWS_ENDPOINT_URL_DYNAMODB");
    command
}

/// A copy that is killed when the value is dropped.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn records(dev: &Dev) -> Vec<Value> {
    let mut records = run(dev, "tail orders --from oldest --no-follow -o json");
    // The sort is stable, so it keeps the order of each key.
    records.sort_by_key(|record| record["partition_key"].to_string());
    records
}

#[tokio::test]
async fn two_copies_that_are_killed_store_each_record_once_and_an_application_follows() {
    let (source, target) = (Dev::start(1, &[]), Dev::start(1, &[]));
    let mut draw = StdRng::seed_from_u64(SEED);
    let file = tempfile::NamedTempFile::new().unwrap();
    let path = file.path().to_str().unwrap();
    let copy = || {
        let mut copy = import(&source, &target, "copy orders");
        Running(copy.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap())
    };
    run(&source, "stream create orders --shards 2");
    let mut copies = [copy(), copy()];
    for (round, reshard) in ["split orders 0", "merge orders 3 1", "split orders 2"].into_iter().enumerate() {
        std::fs::write(path, String::from_iter((0..300).map(|nth| format!("{}:{round}-{nth}\n", nth % 30)))).unwrap();
        source.ok(&["put", "orders", "--file", path, "--key-from", "prefix", "--separator", ":"]);
        run(&source, &format!("stream {reshard}"));
        for _ in 0..3 {
            tokio::time::sleep(Duration::from_millis(draw.random_range(0..400))).await;
            copies[draw.random_range(0..2)] = copy();
        }
    }
    let caught_up = import(&source, &target, "copy orders --no-follow").output().unwrap();
    assert!(caught_up.status.success(), "{caught_up:?}");
    let finished = import(&source, &target, "finish orders").output().unwrap();
    assert!(text(&finished.stderr).contains("all 900 copied records are equal"), "{finished:?}");
    let (originals, copied) = (records(&source), records(&target));
    let stamped = copied.iter().map(|copy| (&copy["data"], &copy["headers"][0]["value"]));
    assert!(stamped.eq(originals.iter().map(|original| (&original["data"], &original["sequence_number"]))));

    let nth = originals.iter().position(|record| record["data"].as_str().unwrap().starts_with("1-")).unwrap();
    let lease = |record: &Value| json!({ "leaseKey": { "S": record["shard"] }, "checkpoint": { "S": record["sequence_number"] } });
    std::fs::write(path, lease(&originals[nth]).to_string()).unwrap();
    source.ok(&["table", "load", "billing", path]);
    let moved =
        import(&source, &target, "application billing --stream orders --idle 0s --from oldest").output().unwrap();
    assert!(moved.status.success(), "{moved:?}");
    let checkpoints = Vec::from_iter(run(&target, "table describe billing").iter().map(|it| it["checkpoint"].clone()));
    assert!(checkpoints.contains(&copied[nth]["sequence_number"]), "{checkpoints:?}");

    let warns = |lease: Value| {
        std::fs::write(path, lease.to_string()).unwrap();
        let loaded = target.run(&["table", "load", "other", path, "--replace"]);
        assert!(loaded.status.success(), "{loaded:?}");
        text(&loaded.stderr).contains("thalweg import application")
    };
    let of_aws = "49590338271490256608559692538361571095921575989136588898";
    assert!(warns(lease(&json!({ "shard": "shardId-000000000000", "sequence_number": of_aws }))));
    assert!(!warns(lease(&copied[nth])));
}
