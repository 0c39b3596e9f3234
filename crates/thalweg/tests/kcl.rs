//! KCL applications on the command line. Their leases are loaded from files, so they have no workers and send no metrics.

use serde_json::{Value, json};

use crate::with_cluster::{Dev, text};

fn words(command: &str) -> Vec<&str> {
    command.split(' ').collect()
}

fn run(dev: &Dev, command: &str) -> Vec<Value> {
    dev.ok(&words(command)).lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Writes three records, and returns the sequence numbers of all records in the stream.
fn write(dev: &Dev, stream: &str) -> Vec<String> {
    for key in ["a", "b", "c"] {
        dev.ok(&["put", stream, "data", "--key", key]);
    }
    let records = run(dev, &format!("tail {stream} --from oldest --no-follow -o json"));
    records.iter().map(|record| record["sequence_number"].as_str().unwrap().to_owned()).collect()
}

/// Creates the table `billing`, with a lease of shard 0 for each prefix and checkpoint.
fn load(dev: &Dev, leases: &[(&str, &str)]) {
    let lease = |(prefix, checkpoint): &(&str, &str)| {
        let key = format!("{prefix}shardId-000000000000");
        json!({ "leaseKey": { "S": key }, "checkpoint": { "S": checkpoint }, "leaseCounter": { "N": "7" } })
    };
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, json!({ "Items": Vec::from_iter(leases.iter().map(lease)) }).to_string()).unwrap();
    dev.ok(&["table", "load", "billing", file.path().to_str().unwrap(), "--replace"]);
}

/// The stream and the waiting records of each application.
fn waiting(dev: &Dev) -> Value {
    run(dev, "group ls --kcl").iter().map(|found| json!([found["stream"], found["records_behind"]])).collect()
}

#[test]
fn an_application_is_measured_moved_across_a_split_and_named_by_a_trim() {
    let dev = Dev::start(1, &[]);
    run(&dev, "stream create orders");
    let numbers = write(&dev, "orders");
    load(&dev, &[("", &numbers[0])]);
    run(&dev, "stream split orders 0");
    write(&dev, "orders");
    assert_eq!(waiting(&dev), json!([["orders", 5]]), "the children have no leases yet");
    assert_eq!(dev.ok(&["group", "ls"]), "");
    let health = || run(&dev, "group describe orders billing")[0]["health"].clone();
    assert!(health()["millis_to_loss"].as_u64().is_some_and(|left| left < 24 * 3_600_000), "{}", health());

    let after_second = format!("--after {}", numbers[1]);
    for (to, left) in [("--to latest", 0), ("--to -1h", 6), (&after_second, 4), ("--to oldest", 6)] {
        run(&dev, &format!("group seek orders billing {to} --yes"));
        assert_eq!(waiting(&dev), json!([["orders", left]]), "{to}");
    }
    let child = &run(&dev, "table describe billing")[2]["item"];
    assert_eq!(child["parentShardId"]["SS"], json!(["shardId-000000000000"]));
    for (refused, code) in [("billing --to 2999-01-01T00:00:00Z", 2), ("other --kcl --to latest", 3)] {
        assert_eq!(dev.run(&words(&format!("group seek orders {refused} --yes"))).status.code(), Some(code));
    }

    let trimmed = dev.run(&words("stream trim orders --before now --yes --timeout 120s"));
    assert!(text(&trimmed.stderr).contains("6 records that the KCL application `billing`"), "{trimmed:?}");
    assert_eq!(health()["state"], "lost-records");
    assert_eq!(dev.run(&["status"]).status.code(), Some(1));
    run(&dev, "group seek orders billing --to oldest --yes");
    assert_eq!(health()["state"], "active");
}

#[test]
fn streams_that_are_alike_are_distinguished_or_reported_as_unknown() {
    let dev = Dev::start(1, &[]);
    for mut creating in ["clicks", "orders"].map(|name| dev.command(&["stream", "create", name]).spawn().unwrap()) {
        assert!(creating.wait().unwrap().success());
    }
    let numbers = write(&dev, "orders");
    load(&dev, &[("", &numbers[1])]);
    assert_eq!(waiting(&dev), json!([["orders", 1]]));

    load(&dev, &[("", "TRIM_HORIZON")]);
    assert_eq!(waiting(&dev), json!([[null, 0]]));
    assert!(run(&dev, "status")[0]["warnings"].to_string().contains("thalweg:stream"));
    run(&dev, "group seek orders billing --to oldest --yes");
    assert_eq!(waiting(&dev), json!([["orders", 3]]));

    write(&dev, "clicks");
    load(&dev, &[("000000000000:clicks:1:", "TRIM_HORIZON"), ("000000000000:orders:1:", &numbers[0])]);
    assert_eq!(waiting(&dev), json!([["clicks", 3], ["orders", 2]]));
    run(&dev, "group seek clicks billing --to latest --yes");
    assert_eq!(waiting(&dev), json!([["clicks", 0], ["orders", 2]]));

    load(&dev, &[("", &write(&dev, "orders")[5])]);
    run(&dev, "stream delete orders --yes");
    assert_eq!(waiting(&dev), json!([]), "the remaining stream does not inherit the application");
}

#[test]
fn a_seek_needs_its_action_for_both_the_stream_and_the_table() {
    let dev = Dev::start(1, &["--auth"]);
    run(&dev, "stream create orders");
    load(&dev, &[("", &write(&dev, "orders")[0])]);
    let key = tempfile::NamedTempFile::new().unwrap();
    for (rights, left) in [
        ("ListGroups --streams orders,billing", 2),
        ("SeekGroup --streams orders", 2),
        ("SeekGroup --streams billing", 2),
        ("SeekGroup --streams orders,billing", 0),
    ] {
        std::fs::write(&key, dev.ok(&words(&format!("access-key create -o json --allow {rights}")))).unwrap();
        let mut seek = dev.command(&words("group seek orders billing --kcl --to latest --yes"));
        let output = seek.env_remove("AWS_ACCESS_KEY_ID").env("THALWEG_CREDENTIALS", key.path()).output().unwrap();
        assert_eq!((output.status.success(), waiting(&dev)), (left == 0, json!([["orders", left]])), "{output:?}");
    }
}
