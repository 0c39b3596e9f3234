//! `tail` and the console show the partitions and offsets of a topic's records, and start at them.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use serde_json::Value;

use crate::topics::{kafka, line, page, words};
use crate::with_cluster::{Dev, text};

/// A hash key in each partition of a topic with two.
const HASH_KEYS: [u128; 2] = [0, u128::MAX];

fn put(dev: &Dev, partition: usize, records: &str) {
    line(dev, &format!("put orders {records} --key k --hash-key {}", HASH_KEYS[partition]));
}

/// Partition 1 has `a` to `e`, in three shards one after another. Partition 0 has `x` and `y`.
fn resharded(dev: &Dev) {
    line(dev, "stream create orders --partitions 2");
    put(dev, 0, "x");
    put(dev, 1, "a b");
    line(dev, "stream split orders 0");
    put(dev, 1, "c");
    put(dev, 0, "y");
    line(dev, "stream merge orders 1 2");
    put(dev, 1, "d e");
}

fn tail(dev: &Dev, options: &str) -> String {
    let printed = line(dev, &format!("tail orders --no-follow --format {{partition}}@{{offset}}={{data}} {options}"));
    Vec::from_iter(printed.lines()).join(" ")
}

#[test]
fn tail_shows_offsets_and_reads_a_partition_across_splits_and_merges() {
    let dev = Dev::start(1, &[]);
    resharded(&dev);
    assert_eq!(tail(&dev, "--from oldest"), "0@0=x 1@0=a 1@1=b 0@1=y 1@2=c 1@3=d 1@4=e");
    assert!(tail(&dev, "--from oldest --key k").ends_with(" 1@3=d 1@4=e"), "a node that filters passes offsets on");
    for (options, printed) in [
        ("--partition 1 --offset 1", "1@1=b 1@2=c 1@3=d 1@4=e"),
        ("--partition 1 --offset 4", "1@4=e"),
        ("--partition 1 --offset 5", ""),
        ("--partition 1 --offset 1 -n 2", "1@1=b 1@2=c"),
        ("--partition 1 --last 3", "1@2=c 1@3=d 1@4=e"),
        ("--partition 0 --offset earliest", "0@0=x 0@1=y"),
        ("--partition 0 --from -1h", "0@0=x 0@1=y"),
        ("--partition 0 --from -2h --until -1h", ""),
        ("--partition 0 --from oldest --where _key='other'", ""),
    ] {
        assert_eq!(tail(&dev, options), printed, "{options}");
    }
    let object: Value = serde_json::from_str(&line(&dev, "tail orders -p 1 --offset 3 -n 1")).unwrap();
    assert_eq!((object["partition"].as_u64(), object["offset"].as_u64()), (Some(1), Some(3)));
    assert!(line(&dev, "tail orders -p 1 --offset 3 -n 1 -o text").ends_with("  1@3  k  d\n"));
    assert!(line(&dev, "tail orders -p 1 --offset 3 -n 1 -o table").ends_with("  1@3  k  d\n"));
    assert!(line(&dev, "stream ls -o text").contains("SHARDS"));

    line(&dev, "stream create plain");
    for (wrong, remedy) in [
        ("tail orders -p 1 --offset 6", "up to 5"),
        ("tail orders -p 2", "0 to 1"),
        ("tail plain -p 0", "--partitions N"),
    ] {
        let output = dev.run(&words(&format!("{wrong} --timeout 120s")));
        assert!(output.status.code() == Some(2) && text(&output.stderr).contains(remedy), "{output:?}");
    }

    // A follower crosses a split that happens while it waits.
    let mut following = dev.command(&words("tail orders -p 1 --offset 2 -n 4 -o raw --timeout 120s"));
    let mut following = following.stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(following.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert_eq!(Vec::from_iter(lines.by_ref().take(3)), ["c", "d", "e"]);
    line(&dev, "stream split orders 3");
    put(&dev, 0, "z");
    put(&dev, 1, "f");
    assert_eq!(Vec::from_iter(lines), ["f"]);
    assert!(following.wait().unwrap().success());
}

#[test]
fn deleted_records_are_skipped_with_a_note_in_tail_and_in_the_console() {
    let dev = Dev::start(1, &[]);
    resharded(&dev);
    let listed = |query: &str| {
        let page = page(&dev, &format!("records?stream=orders&{query}"));
        let has =
            |offset: &u64| page.contains(&format!(r#"<td class="n">1</td><td class="n">{offset}</td><td class="clip"#));
        (Vec::from_iter((0..5).filter(has)), page)
    };
    let (offsets, from_one) = listed("partition=1&offset=1");
    assert_eq!(offsets, [1, 2, 3, 4], "{from_one}");
    assert!(from_one.contains("--offset 1"), "{from_one}");
    assert_eq!(listed("partition=0").0, [0; 0]);
    assert!(listed("offset=1").1.contains("nter the partition too"));

    // DeleteRecords of version 0, for partition 1 below the offset 3.
    let request = [&b"\0\0\0\x01\0\x06orders\0\0\0\x01\0\0\0\x01"[..], &3_u64.to_be_bytes(), &60_000_u32.to_be_bytes()];
    assert!(kafka(&dev, (21, 0), &request.concat()).ends_with(&[0, 3, 0, 0]), "the new start, and no error");

    let output = dev.run(&words("tail orders -p 1 --offset 1 --no-follow -o raw --timeout 120s"));
    assert_eq!(text(&output.stdout), "d\ne\n");
    assert!(text(&output.stderr).contains("starting at offset 3"), "{output:?}");
    assert_eq!(tail(&dev, "--partition 1 --last 9"), "1@3=d 1@4=e");
    for options in ["--from oldest", "--from oldest --key k", "--last 9"] {
        let printed = tail(&dev, options);
        let mut records = Vec::from_iter(printed.split(' '));
        records.sort_unstable();
        assert_eq!(records, ["0@0=x", "0@1=y", "1@3=d", "1@4=e"], "{options}");
    }
    assert_eq!(line(&dev, "tail orders --from oldest --shard 3 -n 1 -o raw"), "d\n");
    assert_eq!(listed("partition=1").0, [3, 4]);
    assert!(listed("partition=1&offset=0").1.contains("The next record has offset 3"));
}

#[test]
fn the_right_to_read_a_topic_is_enough_to_start_at_an_offset() {
    let (dev, dir) = (Dev::start(1, &["--auth"]), tempfile::tempdir().unwrap());
    let run = |command: &str, key: Option<&str>| {
        let mut command = dev.command(&words(&format!("{command} --timeout 120s")));
        command.env_remove("AWS_ACCESS_KEY_ID").envs(key.map(|key| ("THALWEG_CREDENTIALS", dir.path().join(key))));
        command.output().unwrap()
    };
    for command in ["stream create orders --partitions 1", "put orders a b"] {
        assert!(run(command, None).status.success(), "{command}");
    }
    for (allow, printed) in [("read", "b\n"), ("write", "")] {
        let key = run(&format!("admin access-key create --allow {allow} --streams orders -o json"), None);
        std::fs::write(dir.path().join(allow), key.stdout).unwrap();
        let output = run("tail orders -p 0 --offset 1 --no-follow -o raw", Some(allow));
        assert_eq!((text(&output.stdout), output.status.success()), (printed, allow == "read"), "{output:?}");
    }
}
