//! What the commands and the console say about a topic and a group of Kafka's clients.

use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::{Value, json};

use crate::with_cluster::{Dev, text};

const TOPIC: &str = "streams:\n  orders:\n    partitions: 4\n";

/// Sends `OffsetCommit` of version 2 for the group `billing` and one partition of `orders`, with the offset 0.
fn commit(dev: &Dev, partition: u8) {
    let header = b"\0\x08\0\x02\0\0\0\x01\0\0";
    let no_member = b"\0\x07billing\xff\xff\xff\xff\0\0\xff\xff\xff\xff\xff\xff\xff\xff";
    let topic = b"\0\0\0\x01\0\x06orders\0\0\0\x01";
    let request = [&header[..], no_member, topic, &[0, 0, 0, partition], &[0; 10]].concat();
    let mut socket = TcpStream::connect(dev.endpoint()).unwrap();
    socket.write_all(&[&(request.len() as u32).to_be_bytes()[..], &request].concat()).unwrap();
    let mut answer = [0; 30];
    socket.read_exact(&mut answer).unwrap();
    assert_eq!(answer[28..], [0, 0], "the error code");
}

fn page(dev: &Dev, path: &str) -> String {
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
    (0..4).for_each(|partition| commit(&dev, partition));

    let exported = dev.ok(&["export"]);
    assert!(exported.contains("    partitions: 4\n") && !exported.contains("billing"), "{exported}");
    assert_eq!(dev.ok(&["apply", file.to_str().unwrap(), "--prune", "--yes"]), "");
    assert_eq!(object(&["group", "ls"])["is_kafka"], true);
    assert!(dev.ok(&["group", "ls", "-o", "table"]).contains(" kafka "));
    let described = object(&["group", "describe", "orders", "billing"]);
    assert_eq!([&described["records_behind"], &described["members"]], [&json!(3), &json!([])]);
    assert!(dev.ok(&["group", "describe", "orders", "billing", "-o", "table"]).contains("PARTITIONS"));
    let status = dev.run(&["status", "--all", "-o", "table", "--timeout", "120s"]);
    assert!(text(&status.stdout).contains("kafka-group"), "{status:?}");

    let stream = page(&dev, "stream?stream=orders");
    assert!(stream.contains("Partitions") && stream.contains("Kafka group"), "{stream}");
    let group = page(&dev, "group?stream=orders&name=billing");
    assert!(group.contains("Kafka group") && group.contains("Protocol"), "{group}");

    let worker = dev.run(&["work", "orders", "--group", "billing", "--", "cat"]);
    assert!(!worker.status.success() && text(&worker.stderr).contains("another protocol"), "{worker:?}");
    dev.ok(&["group", "delete", "orders", "billing", "--yes"]);
    assert_eq!(dev.ok(&["group", "ls"]), "");
}
