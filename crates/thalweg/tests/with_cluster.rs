//! The binary as a shell sees it, with `thalweg dev` as its cluster.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Output, Stdio};

use serde_json::Value;
use tempfile::TempDir;

/// A cluster that is stopped when the value is dropped.
pub(crate) struct Dev {
    process: Child,
    endpoint: String,
    /// Has the data, which a killed process cannot delete.
    dir: TempDir,
}

impl Dev {
    pub(crate) fn start(nodes: u32, arguments: &[&str]) -> Dev {
        let dir = tempfile::tempdir().unwrap();
        let ready = dir.path().join("ready");
        let mut command = Command::new(env!("CARGO_BIN_EXE_thalweg"));
        command.args(["dev", "--port", "0", "--nodes", &nodes.to_string(), "--ready-file"]).arg(&ready).args(arguments);
        command.env("TMPDIR", dir.path());
        let mut process = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        // The greeting is printed after the ready file is written.
        let mut greeting = BufReader::new(process.stdout.take().unwrap());
        let mut line = String::new();
        greeting.read_line(&mut line).unwrap();
        assert!(line.contains("ready after"), "{line}");
        let ready: Value = serde_json::from_str(&std::fs::read_to_string(ready).unwrap()).unwrap();
        Dev { process, endpoint: ready["endpoints"][0].as_str().unwrap().to_owned(), dir }
    }

    pub(crate) fn endpoint(&self) -> &str {
        &self.endpoint
    }

    pub(crate) fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_thalweg"));
        command.args(arguments).env("THALWEG_ENDPOINT", &self.endpoint).stdin(Stdio::null());
        command
    }

    pub(crate) fn run(&self, arguments: &[&str]) -> Output {
        self.command(arguments).output().unwrap()
    }

    /// Runs a command that has to succeed, also on a busy machine; returns what it printed.
    pub(crate) fn ok(&self, arguments: &[&str]) -> String {
        // These two read a backup without a cluster.
        let needs_no_cluster = matches!(arguments, ["backup", "ls" | "verify", ..]);
        let patience: &[&str] = if needs_no_cluster { &[] } else { &["--timeout", "120s"] };
        let output = self.run(&[arguments, patience].concat());
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

pub(crate) fn text(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).unwrap()
}

#[test]
fn the_cluster_of_a_test_leaves_no_data_behind() {
    let dev = Dev::start(1, &[]);
    let ready: Value = serde_json::from_slice(&std::fs::read(dev.dir.path().join("ready")).unwrap()).unwrap();
    let data = std::path::Path::new(ready["data_dir"].as_str().unwrap());
    assert!(data.is_dir());
    drop(dev);
    assert!(!data.exists());
}

#[test]
fn what_is_named_and_not_there_is_exit_code_3() {
    let dev = Dev::start(1, &[]);
    dev.ok(&["stream", "create", "orders"]);
    for arguments in [
        &["tail", "orders", "--shard", "7"][..],
        &["tail", "orders", "--shard", "7", "--no-follow"],
        &["admin", "events", "--stream", "nowhere"],
        &["admin", "events", "--stream", "nowhere", "--follow"],
        &["admin", "transfer-leader", "orders", "0", "--to", "9"],
        &["stream", "merge", "orders", "0", "9"],
        &["put", "nowhere", "x"],
    ] {
        let output = dev.run(arguments);
        assert_eq!(output.status.code(), Some(3), "{arguments:?}: {output:?}");
        assert!(text(&output.stderr).contains("next: "), "{arguments:?}: {output:?}");
    }
}

#[test]
fn a_closed_shard_is_read_to_its_end_and_no_further() {
    let dev = Dev::start(1, &[]);
    dev.ok(&["stream", "create", "orders"]);
    dev.ok(&["put", "orders", "before the split"]);
    dev.ok(&["stream", "split", "orders", "0"]);
    let output = dev.run(&["tail", "orders", "--shard", "0", "--from", "trim-horizon", "-o", "raw"]);
    assert_eq!((output.status.code(), text(&output.stdout)), (Some(0), "before the split\n"));
    assert!(text(&output.stderr).contains("shardId-000000000001 and shardId-000000000002"), "{output:?}");
}

/// Three records, packed into one by a library that does what the Kinesis Producer Library does.
const PACKED: &str = "84mawgoKY3VzdG9tZXItNwoKY3VzdG9tZXItORIBNxoLCAAaB3si\
                      biI6MX0aCQgBEAAaA3R3bxoECAAaAM6IpOo47P0OF8SEmtCk6Os=";

#[test]
fn records_that_a_producer_has_packed_are_shown_one_by_one() {
    let dev = Dev::start(1, &[]);
    dev.ok(&["stream", "create", "orders"]);
    let body = format!(r#"{{"StreamName":"orders","PartitionKey":"a","Data":"{PACKED}"}}"#);
    let head = format!(
        "POST / HTTP/1.1\r\nhost: {}\r\ncontent-type: application/x-amz-json-1.1\r\ncontent-length: {}\r\n\
         x-amz-target: Kinesis_20131202.PutRecord\r\nconnection: close\r\n\r\n",
        dev.endpoint,
        body.len()
    );
    let mut connection = TcpStream::connect(&dev.endpoint).unwrap();
    connection.write_all((head + &body).as_bytes()).unwrap();
    let mut answer = String::new();
    connection.read_to_string(&mut answer).unwrap();
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");

    let read = |more: &[&str]| {
        let arguments = [&["tail", "orders", "--from", "trim-horizon", "--no-follow", "-o", "json"][..], more].concat();
        let lines = dev.ok(&arguments);
        let records = lines.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        records.map(|record| (record["partition_key"].clone(), record["data"].clone())).collect::<Vec<_>>()
    };
    let of = |key: &str, data: &str| (Value::from(key), Value::from(data));
    let records = [of("customer-7", "{\"n\":1}"), of("customer-9", "two"), of("customer-7", "")];
    assert_eq!(read(&[]), records);
    assert_eq!(read(&["--aggregated"]), [(Value::from("a"), Value::Null)], "the record as it is stored is no text");
}

#[test]
fn streams_and_nodes_are_named_as_other_tools_name_them() {
    let dev = Dev::start(1, &["--account", "1234-5678-9012"]);
    dev.ok(&["stream", "create", " orders\r"]);
    let arn = "arn:aws:kinesis:eu-west-1:123456789012:stream/orders";
    let described: Value = serde_json::from_str(&dev.ok(&["stream", "describe", arn])).unwrap();
    assert_eq!(described["stream"], "orders");
    let foreign = dev.run(&["stream", "describe", "arn:aws:kinesis:eu-west-1:999999999999:stream/orders"]);
    assert_eq!(foreign.status.code(), Some(3), "{foreign:?}");
    assert!(text(&foreign.stderr).contains("belongs to account 999999999999"), "{foreign:?}");
    for endpoint in
        [format!("http://{}", dev.endpoint), format!("http://{}/ ", dev.endpoint), format!("{}\r", dev.endpoint)]
    {
        let output = dev.command(&["stream", "ls"]).env("THALWEG_ENDPOINT", &endpoint).output().unwrap();
        assert!(output.status.success(), "{endpoint:?}: {output:?}");
    }
}

#[test]
fn a_backup_is_made_listed_checked_and_restored_and_damage_is_named() {
    let (dev, dir) = (Dev::start(1, &[]), tempfile::tempdir().unwrap());
    let place = dir.path().join("new").to_str().unwrap().to_owned();
    let json = |text: &str| serde_json::from_str::<Value>(text).unwrap();
    let code = |arguments: &[&str]| dev.run(arguments).status.code();
    assert_eq!(code(&["backup", "ls", &place]), Some(3), "there is no such folder");
    dev.ok(&["stream", "create", "orders"]);
    dev.ok(&["put", "orders", "kept", "--key", "k"]);
    let created = json(&dev.ok(&["backup", "create", &place]));
    assert_eq!((&created["records"], &created["streams"]), (&1.into(), &serde_json::json!(["orders"])));
    assert_eq!(json(&dev.ok(&["backup", "create", &place]))["new_bytes"], 0, "nothing is new");
    assert_eq!(dev.ok(&["backup", "ls", &place]).lines().count(), 2);
    let id = created["id"].as_str().unwrap();
    assert_eq!(json(&dev.ok(&["backup", "verify", &place, id]))["damage"], serde_json::json!([]));
    assert_eq!(code(&["backup", "restore", &place]), Some(4), "the stream exists");
    assert_eq!(code(&["backup", "restore", &place, "--stream", "other"]), Some(3));
    dev.ok(&["backup", "restore", &place, id, "--stream", "orders", "--as", "copy", "--retention", "7d"]);
    assert_eq!(dev.ok(&["tail", "copy", "--from", "trim-horizon", "-n", "1", "-o", "raw"]), "kept\n");
    assert_eq!(json(&dev.ok(&["stream", "describe", "copy"]))["retention_hours"], 168);
    let arn = "arn:aws:kinesis:us-east-1:000000000000:stream/second\r";
    dev.ok(&["backup", "restore", &place, "--stream", "orders", "--as", arn]);
    assert_eq!(json(&dev.ok(&["stream", "describe", "second"]))["open_shards"], 1);

    let records = files(dir.path()).into_iter().find(|path| path.extension().is_some_and(|end| end == "records"));
    std::fs::write(records.unwrap(), "x").unwrap();
    let damaged = dev.run(&["backup", "verify", &place]);
    assert_eq!(damaged.status.code(), Some(1));
    assert!(text(&damaged.stderr).contains("it has 1 bytes instead of"), "{damaged:?}");
}

#[test]
fn a_backup_that_was_made_beside_writes_has_every_record() {
    let (dev, dir) = (Dev::start(1, &[]), tempfile::tempdir().unwrap());
    let (folder, brief) = (dir.path().to_str().unwrap(), ["--duration", "100ms", "--warm-up", "0s", "--no-host"]);
    let what = ["bench", "backup", "--size", "2MB", "--host-dir", folder, "--shards", "2", "--json"];
    let measured = dev.ok(&[&what[..], &brief].concat());
    let measured: Value = serde_json::from_str(&measured).unwrap();
    assert!(measured["compared_records"].as_u64().unwrap() >= 2_000, "{measured}");
    assert_eq!(files(dir.path()), [""; 0].map(std::path::PathBuf::from), "the backup is deleted");
}

/// All files under a folder.
pub(crate) fn files(folder: &std::path::Path) -> Vec<std::path::PathBuf> {
    let entries = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    entries.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

#[test]
fn a_cluster_for_development_ends_without_a_warning() {
    let mut dev = Dev::start(3, &[]);
    // The command itself reports a refused change, so the log of the cluster does not.
    dev.ok(&["stream", "create", "orders"]);
    assert_eq!(dev.run(&["stream", "create", "orders"]).status.code(), Some(4));
    let interrupted = Command::new("kill").args(["-INT", &dev.process.id().to_string()]).status().unwrap();
    assert!(interrupted.success());
    let mut said = String::new();
    dev.process.stderr.take().unwrap().read_to_string(&mut said).unwrap();
    assert!(dev.process.wait().unwrap().success());
    // Nodes on a busy machine may warn of each other.
    assert!(said.ends_with("shutting down\n") && !said.contains("already exists"), "{said}");
}

#[test]
fn nodes_are_given_up_only_if_the_others_can_take_over() {
    let dev = Dev::start(4, &["--listen", "127.0.0.2"]);
    assert!(dev.endpoint.starts_with("127.0.0.2:"), "{}", dev.endpoint);
    dev.ok(&["stream", "create", "orders", "--shards", "2"]);
    let nodes = dev.ok(&["admin", "nodes", "-o", "json"]);
    let last = nodes.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()).find(|node| node["node"] == 4);
    let host = last.unwrap()["peer_address"].as_str().unwrap().to_owned();
    let drained: Value = serde_json::from_str(&dev.ok(&["admin", "drain", "--entirely", &host])).unwrap();
    assert_eq!((&drained["node"], &drained["state"]), (&4.into(), &"drained".into()));
    let refused = dev.run(&["admin", "drain", "--entirely", "2", "3"]);
    assert_eq!(refused.status.code(), Some(4), "{refused:?}");
    assert!(text(&refused.stderr).contains("1 nodes would be left, but stream `orders` has 3 replicas"), "{refused:?}");
    assert_eq!(dev.run(&["admin", "drain", "pod-9"]).status.code(), Some(3));
    let back = dev.ok(&["admin", "drain", "--cancel", "--ignore-not-found", &host, "pod-9"]);
    assert!(back.contains("in service") && back.lines().count() == 1, "{back}");
}

#[test]
fn load_through_the_kinesis_api_reaches_a_node_that_demands_tls() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name).to_str().unwrap().to_owned();
    let thalweg = |arguments: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_thalweg"));
        command.args(arguments).stdin(Stdio::null());
        command
    };
    let (certificate, key, authority) = (path("127.0.0.1.pem"), path("127.0.0.1-key.pem"), path("authority.pem"));
    let made = thalweg(&["certs", "create", "--node", "127.0.0.1", "--dir", &path("")]).output().unwrap();
    assert!(made.status.success(), "{made:?}");
    let mut server = thalweg(&["server", "--node-id", "1", "--data-dir", &path("data"), "--tls-clients", "required"]);
    for setting in ["public", "peer", "admin"] {
        server.args([&format!("--{setting}-address"), "127.0.0.1:0"]);
    }
    server.args(["--tls-certificate", &certificate, "--tls-key", &key, "--tls-authority", &authority]);
    let mut process = server.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let mut told = BufReader::new(process.stderr.take().unwrap()).lines().map(Result::unwrap);
    let ready: Value =
        told.find_map(|line| Some(serde_json::from_str(line.strip_prefix("ready: ")?).unwrap())).unwrap();
    std::thread::spawn(move || told.for_each(drop));
    let server = Dev { process, endpoint: format!("https://{}", ready["endpoints"][0].as_str().unwrap()), dir };
    let measured = server.ok(&[
        &["bench", "produce", "--api", "kinesis", "--tls-authority", &authority, "--shards", "1", "--no-host"][..],
        &["--duration", "300ms", "--warm-up", "0s", "--settle", "0s", "--concurrency", "2", "--json"],
    ]
    .concat());
    let measured: Value = serde_json::from_str(&measured).unwrap();
    assert!(measured["total_bytes"].as_u64().unwrap() > 0 && measured["failed_calls"] == 0, "{measured}");
}

#[test]
fn any_program_can_be_a_worker_and_what_it_does_not_answer_comes_again() {
    let dev = Dev::start(1, &[]);
    dev.ok(&["stream", "create", "orders", "--shards", "2"]);
    for record in ["a", "b", "c"] {
        dev.ok(&["put", "orders", record, "--key", record]);
    }
    let work = |handler: &str| dev.run(&["work", "orders", "--group", "billing", "--", "sh", "-c", handler]);
    let failed = work("read -r record; exit 5");
    assert_eq!(failed.status.code(), Some(1), "{failed:?}");
    assert!(text(&failed.stderr).contains("delivered again"), "{failed:?}");
    let worked = work("for i in 1 2 3; do read -r record; echo \"$record\" >&2; echo done; done");
    assert!(worked.status.success(), "{worked:?}");
    for record in ["a", "b", "c"] {
        assert!(text(&worked.stderr).contains(&format!("\"data\":\"{record}\"")), "{worked:?}");
    }

    let behind = || {
        let described: Value = serde_json::from_str(&dev.ok(&["group", "describe", "orders", "billing"])).unwrap();
        (described["records_behind"].as_u64().unwrap(), described["shards"].as_array().unwrap().len())
    };
    assert_eq!(behind(), (0, 2));
    dev.ok(&["group", "seek", "orders", "billing", "--to", "trim-horizon", "--yes"]);
    assert_eq!(behind(), (3, 2));
    assert!(dev.ok(&["group", "ls", "orders"]).contains("billing"));
    dev.ok(&["group", "delete", "orders", "billing", "--yes"]);
    assert_eq!(dev.run(&["group", "describe", "orders", "billing"]).status.code(), Some(3));
}
