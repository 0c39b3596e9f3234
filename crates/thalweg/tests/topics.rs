//! What the commands and the console say about a topic and a group of Kafka's clients.

use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::{Value, json};

use crate::with_cluster::{Dev, text};

const TOPIC: &str = "streams:\n  orders:\n    partitions: 4\n";

pub(crate) fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Runs a command that has to succeed, and returns its output.
pub(crate) fn line(dev: &Dev, line: &str) -> String {
    dev.ok(&words(line))
}

/// Sends a request of Kafka's protocol, and returns the response.
pub(crate) fn kafka(dev: &Dev, (api, version): (u8, u8), body: &[u8]) -> Vec<u8> {
    let request = [&[0, api, 0, version, 0, 0, 0, 1, 0, 0][..], body].concat();
    let mut socket = TcpStream::connect(dev.endpoint()).unwrap();
    socket.write_all(&[&(request.len() as u32).to_be_bytes()[..], &request].concat()).unwrap();
    let mut length = [0; 4];
    socket.read_exact(&mut length).unwrap();
    let mut response = vec![0; u32::from_be_bytes(length) as usize];
    socket.read_exact(&mut response).unwrap();
    response
}

/// Sends `OffsetCommit` of version 2 for one partition of `orders`, with the offset 0.
fn commit(dev: &Dev, group: &str, partition: u8) {
    let no_member = b"\xff\xff\xff\xff\0\0\xff\xff\xff\xff\xff\xff\xff\xff";
    let topic = b"\0\0\0\x01\0\x06orders\0\0\0\x01";
    let request = [&[0, group.len() as u8][..], group.as_bytes(), no_member, topic, &[0, 0, 0, partition], &[0; 10]];
    assert!(kafka(dev, (8, 2), &request.concat()).ends_with(&[0, 0]), "the error code");
}

pub(crate) fn page(dev: &Dev, path: &str) -> String {
    let mut socket = TcpStream::connect(dev.endpoint()).unwrap();
    let head = format!("GET /console/{path} HTTP/1.1\r\nhost: {}\r\nconnection: close\r\n\r\n", dev.endpoint());
    socket.write_all(head.as_bytes()).unwrap();
    std::io::read_to_string(socket).unwrap()
}

#[test]
fn a_group_of_kafka_is_marked_everywhere_and_is_neither_exported_nor_pruned() {
    let (dev, dir) = (Dev::start(1, &[]), tempfile::tempdir().unwrap());
    let object = |arguments: &[&str]| serde_json::from_str::<Value>(&dev.ok(arguments)).unwrap();
    let file = dir.path().join("set-up.yaml");
    std::fs::write(&file, TOPIC).unwrap();
    dev.ok(&["apply", file.to_str().unwrap()]);
    for key in ["a", "b", "c"] {
        dev.ok(&["put", "orders", "x", "--key", key]);
    }
    (0..4).for_each(|partition| commit(&dev, "billing", partition));

    let exported = dev.ok(&["export"]);
    assert!(exported.contains("    partitions: 4\n") && !exported.contains("billing"), "{exported}");
    assert_eq!(dev.ok(&["apply", file.to_str().unwrap(), "--prune", "--yes"]), "");
    assert_eq!(object(&["group", "ls"])["is_kafka"], true);
    assert!(dev.ok(&["group", "ls", "-o", "table"]).contains(" kafka "));
    let described = object(&["group", "describe", "orders", "billing"]);
    assert_eq!([&described["records_behind"], &described["members"]], [&json!(3), &json!([])]);
    let table = dev.ok(&["group", "describe", "orders", "billing", "-o", "table"]);
    assert!(table.contains("members") && table.contains("COMMITTED OFFSET") && !table.contains("HOST"), "{table}");
    let status = dev.run(&["status", "--all", "-o", "table", "--timeout", "120s"]);
    assert!(text(&status.stdout).contains("kafka-group"), "{status:?}");

    let stream = page(&dev, "stream?stream=orders");
    assert!(stream.contains("Partitions") && stream.contains("Kafka group"), "{stream}");
    let group = page(&dev, "group?stream=orders&name=billing");
    assert!(group.contains("Kafka group") && group.contains("Protocol"), "{group}");
    assert!(group.contains("Committed offset") && !group.contains("Partitions not shown"), "{group}");

    let worker = dev.run(&["work", "orders", "--group", "billing", "--", "cat"]);
    assert!(!worker.status.success() && text(&worker.stderr).contains("another protocol"), "{worker:?}");
    dev.ok(&["group", "delete", "orders", "billing", "--yes"]);
    assert_eq!(dev.ok(&["group", "ls"]), "");
}

#[test]
fn a_kafka_group_shows_a_start_and_offsets_after_a_seek_and_a_long_name_widens_no_table() {
    let dev = Dev::start(1, &[]);
    line(&dev, "stream create orders --partitions 1");
    line(&dev, "put orders a b c");
    let group = "g".repeat(200);
    commit(&dev, &group, 0);
    let listed = || {
        let table = line(&dev, "group ls -o table");
        Vec::from_iter(table.lines().nth(1).unwrap().split_whitespace().take(3).map(str::to_owned))
    };
    let shortened = format!("{0}…{0}", "g".repeat(24));
    assert_eq!(listed(), [shortened.as_str(), "orders", "-"]);
    assert!(line(&dev, "group ls").contains(&group));
    let status = dev.run(&words("status --all -o table --timeout 120s"));
    assert!(text(&status.stdout).contains(&shortened), "{status:?}");

    for (to, start, offset) in [("latest", "latest", 3), ("oldest", "trim-horizon", 0)] {
        line(&dev, &format!("group seek {group} --stream orders --to {to} --yes"));
        assert_eq!(listed()[2], start);
        let described = line(&dev, &format!("group describe {group} --stream orders"));
        let described: Value = serde_json::from_str(&described).unwrap();
        assert_eq!(described["partitions"][0]["committed_offset"], offset);
    }
}

#[test]
fn the_console_finds_a_kafka_group_of_any_name_and_quotes_it_in_commands() {
    let dev = Dev::start(1, &[]);
    line(&dev, "stream create orders --partitions 1");
    commit(&dev, "-a/b:c&d ", 0);
    let seek = page(&dev, "change?action=seek&stream=orders&name=-a%2Fb%3Ac%26d+&to=latest");
    assert!(seek.contains(" -- '-a/b:c&amp;d '"), "{seek}");
    assert!(page(&dev, "group?stream=orders&name=-a%2Fb%3Ac%26d+").contains("Kafka group"));
    assert!(!line(&dev, "export").contains("groups:"));
}

#[test]
fn one_command_converts_a_stream_and_adds_partitions() {
    let dev = Dev::start(1, &[]);
    let run = |command: &str| {
        let output = dev.run(&words(&format!("{command} --timeout 120s")));
        (output.status.code().unwrap(), text(&output.stdout).to_owned(), text(&output.stderr).to_owned())
    };
    let warning = "Kafka consumers cannot read it";
    assert!(run("topic create orders --shards 2").2.contains(warning));
    assert!(!run("stream create topic").2.contains(warning));
    assert!(!run("topic create other --partitions 1").2.contains(warning));
    for wrong in ["cleanup.polcy=compact", "cleanup.policy=compact --retention 7d"] {
        assert_eq!(run(&format!("stream change orders --partitions 9 --kafka-setting {wrong}")).0, 2, "{wrong}");
    }
    line(&dev, "put orders old --key k --hash-key 0");

    for (partitions, note) in [(3, "starting at offset 0"), (6, "6 partitions instead of 3")] {
        let (code, printed, notes) = run(&format!("topic alter orders --partitions {partitions}"));
        assert!(code == 0 && notes.contains(note), "{notes}");
        let stream: Value = serde_json::from_str(&printed).unwrap();
        assert_eq!([&stream["partitions"], &stream["status"]], [&json!(partitions), &json!("active")]);
        line(&dev, &format!("put orders with-{partitions} --key k --hash-key 0"));
    }
    let read = |options: &str| {
        line(&dev, &format!("tail orders --from oldest --no-follow --format {{offset}}={{data}}{options}"))
    };
    assert_eq!(read(""), "=old\n0=with-3\n1=with-6\n");
    assert_eq!(read(" --partition 0"), "0=with-3\n1=with-6\n");
    assert_eq!(read(" --partition 5"), "");

    assert_eq!(run("stream change orders --partitions 6").0, 0);
    let (code, _, error) = run("stream change orders --partitions 5");
    assert!(code == 2 && error.contains("can only be added"), "{error}");
}

#[test]
fn a_compacted_topic_keeps_its_settings_through_export_and_apply() {
    let (dev, dir) = (Dev::start(1, &[]), tempfile::tempdir().unwrap());
    let file = dir.path().join("set-up.yaml");
    let apply = |definitions: &str, options: &[&str]| {
        std::fs::write(&file, definitions).unwrap();
        dev.run(&[&["apply", file.to_str().unwrap(), "--timeout", "120s"][..], options].concat())
    };
    let settings = |name: &str| {
        let stream: Value = serde_json::from_str(&line(&dev, &format!("stream describe {name}"))).unwrap();
        json!([stream["partitions"], stream["retention_hours"], stream["kafka_settings"]])
    };
    let create = "stream create state --partitions 2 --kafka-setting cleanup.policy=compact --config segment.ms=600000";
    let created = line(&dev, &format!("{create} -o table"));
    assert!(created.contains("cleanup.policy=compact") && created.contains("only the uncompacted tail"), "{created}");
    assert!(!created.contains("unknown"), "{created}");
    line(&dev, "stream create history --partitions 1 --retention unlimited");
    line(&dev, "stream create plain");
    assert!(page(&dev, "stream?stream=history").contains("<dd>unlimited</dd>"));
    let compacted = json!([2, u32::MAX, {"cleanup.policy": "compact", "segment.ms": "600000"}]);
    assert_eq!(settings("state"), compacted);

    let exported = line(&dev, "export");
    assert!(exported.contains("retention: unlimited") && exported.contains("cleanup.policy: compact"), "{exported}");
    line(&dev, "stream delete state --yes");
    assert!(apply(&exported, &[]).status.success());
    assert_eq!(text(&apply("streams: {state: }", &[]).stdout), "");
    assert_eq!(settings("state"), compacted);

    let changed = "streams:
      state: {partitions: 4, retention: 7d, kafka_settings: {cleanup.policy: 'compact,delete'}}
      plain: {partitions: 3, kafka_settings: {cleanup.policy: compact}}";
    assert!(text(&apply(changed, &[]).stderr).contains("--yes"), "a limit on the retention loses records");
    let applied = apply(changed, &["--yes"]);
    assert!(applied.status.success(), "{applied:?}");
    assert_eq!(text(&apply(changed, &[]).stdout), "");
    assert_eq!(settings("plain"), json!([3, u32::MAX, {"cleanup.policy": "compact"}]));
    line(&dev, "stream change state --remove-kafka-setting segment.ms --retention 2y");
    assert_eq!(settings("state"), json!([4, 17_520, {"cleanup.policy": "compact,delete"}]));
}

#[test]
fn a_deferred_retention_applies_when_a_command_changes_the_cleanup_policy() {
    let (dev, dir) = (Dev::start(1, &[]), tempfile::tempdir().unwrap());
    let file = dir.path().join("set-up.yaml");
    let topic = "{partitions: 1, kafka_settings: {cleanup.policy: compact, retention.ms: 172800000}}";
    std::fs::write(&file, format!("streams: {{stored: {topic}, given: {topic}}}")).unwrap();
    dev.ok(&["apply", file.to_str().unwrap()]);
    for (arguments, hours) in [("stored", 48), ("given --retention 3d", 72)] {
        let changed = line(&dev, &format!("stream change {arguments} --kafka-setting cleanup.policy=compact,delete"));
        let stream: Value = serde_json::from_str(&changed).unwrap();
        assert_eq!(stream["retention_hours"], hours);
        assert_eq!(stream["kafka_settings"], json!({"cleanup.policy": "compact,delete"}));
    }
}

#[test]
fn a_name_with_blanks_means_the_kafka_group_with_exactly_that_name() {
    let dev = Dev::start(1, &[]);
    line(&dev, "stream create orders --partitions 1");
    commit(&dev, "billing", 0);
    commit(&dev, "billing ", 0);
    dev.ok(&["group", "delete", "billing ", "--stream", "orders", "--yes"]);
    let left = line(&dev, "group ls");
    assert!(left.contains(r#""billing""#) && !left.contains(r#""billing ""#), "{left}");
    dev.ok(&["group", "describe", "billing ", "--stream", "orders"]);
}
