//! Backups that were damaged, and operators who make mistakes with them.

use std::path::{Path, PathBuf};
use std::process::Output;

use serde_json::Value;

use crate::with_cluster::{Dev, files, text};

fn json(text: &str) -> Value {
    serde_json::from_str(text).unwrap()
}

/// The only file with this ending.
fn file(folder: &Path, ending: &str) -> PathBuf {
    let mut found: Vec<PathBuf> = files(folder);
    found.retain(|path| path.to_str().unwrap().ends_with(ending));
    assert_eq!(found.len(), 1, "{found:?}");
    found.remove(0)
}

fn refused(output: &Output, code: i32, why: &str) {
    assert!(output.status.code() == Some(code) && text(&output.stderr).contains(why), "{why}: {output:?}");
}

#[test]
fn a_flipped_bit_costs_one_record_and_only_until_the_next_backup() {
    let (dev, dir) = (Dev::start(1, &[]), tempfile::tempdir().unwrap());
    let place = dir.path().to_str().unwrap();
    let read = |stream: &str| dev.ok(&["tail", stream, "--from", "trim-horizon", "--no-follow", "-o", "raw"]);
    dev.ok(&["stream", "create", "orders"]);
    for record in ["one", "two", "three"] {
        dev.ok(&["put", "orders", record, "--key", "k"]);
    }
    let first = json(&dev.ok(&["backup", "create", place]));
    let object = file(dir.path(), ".records");
    let mut content = std::fs::read(&object).unwrap();
    let at = content.windows(3).position(|bytes| bytes == b"two").unwrap();
    content[at] ^= 1;
    std::fs::write(&object, content).unwrap();

    let restore = |name: &str, more: &[&str]| {
        dev.run(
            &[&["backup", "restore", place, "--stream", "orders", "--as", name, "--timeout", "120s"], more].concat(),
        )
    };
    refused(&restore("copy", &[]), 1, "--skip-damaged");
    assert_eq!(json(&dev.ok(&["stream", "describe", "copy"]))["status"], "creating");
    let partial = restore("copy", &["--skip-damaged"]);
    let partial = (partial.status.code(), json(text(&partial.stdout)), text(&partial.stderr).to_owned());
    assert_eq!((partial.0, &partial.1["damaged_records"]), (Some(0), &1.into()), "{partial:?}");
    assert!(partial.2.contains("1 records of copy were skipped"), "{partial:?}");
    assert_eq!(read("copy"), "one\nthree\n");

    refused(&restore("second", &[]), 1, "stream delete");
    dev.ok(&["stream", "delete", "second", "--yes"]);
    dev.ok(&["backup", "create", place]);
    refused(&dev.run(&["backup", "verify", place]), 1, "the next backup will rewrite the affected records");
    assert_eq!(json(&dev.ok(&["backup", "create", place, "orders"]))["records"], 3);
    for backup in [&[][..], &[first["id"].as_str().unwrap()]] {
        dev.ok(&[&["backup", "verify", place], backup].concat());
    }
    assert!(restore("second", &[]).status.success());
    assert_eq!(read("second"), "one\ntwo\nthree\n");
}

#[test]
fn an_older_backup_does_not_take_the_place_of_a_newest_one_that_is_cut_off() {
    let (dev, dir) = (Dev::start(1, &[]), tempfile::tempdir().unwrap());
    let place = dir.path().to_str().unwrap();
    dev.ok(&["stream", "create", "orders"]);
    let older = json(&dev.ok(&["backup", "create", place]));
    let older = older["id"].as_str().unwrap();
    dev.ok(&["put", "orders", "new"]);
    let newest = json(&dev.ok(&["backup", "create", place]));
    let name = format!("backups/{}.json", newest["id"].as_str().unwrap());
    let index = file(dir.path(), &name);
    let content = std::fs::read(&index).unwrap();
    std::fs::write(&index, &content[..content.len() / 2]).unwrap();
    for command in ["verify", "restore"] {
        let output = dev.run(&["backup", command, place]);
        refused(&output, 1, &name);
        refused(&output, 1, &format!("such as {older}"));
    }
    dev.ok(&["backup", "verify", place, older]);
    dev.ok(&["backup", "restore", place, older, "--stream", "orders", "--as", "copy"]);
}

#[test]
fn an_interrupted_restore_goes_on_with_its_backup_although_there_is_a_newer_one() {
    let (dev, dir) = (Dev::start(1, &[]), tempfile::tempdir().unwrap());
    let place = dir.path().to_str().unwrap();
    dev.ok(&["stream", "create", "orders"]);
    dev.ok(&["put", "orders", "one"]);
    let first = json(&dev.ok(&["backup", "create", place]));
    let object = file(dir.path(), ".records");
    let content = std::fs::read(&object).unwrap();
    std::fs::write(&object, "cut").unwrap();
    let restore = ["backup", "restore", place, "--stream", "orders", "--as", "copy", "--timeout", "120s"];
    refused(&dev.run(&restore), 1, "stream delete");
    std::fs::write(&object, content).unwrap();

    dev.ok(&["put", "orders", "two"]);
    dev.ok(&["backup", "create", place]);
    let continued = dev.run(&restore);
    let told = format!("continuing the restore of orders from backup {}", first["id"].as_str().unwrap());
    assert!(continued.status.success() && text(&continued.stderr).contains(&told), "{continued:?}");
    assert_eq!(dev.ok(&["tail", "copy", "--from", "trim-horizon", "--no-follow", "-o", "raw"]), "one\n");
    refused(&dev.run(&restore), 4, "already exists");
}

#[test]
fn a_stream_is_restored_from_the_newest_backup_that_has_it() {
    let (dev, dir) = (Dev::start(1, &[]), tempfile::tempdir().unwrap());
    let place = dir.path().to_str().unwrap();
    dev.ok(&["stream", "create", "orders"]);
    dev.ok(&["stream", "create", "bills"]);
    dev.ok(&["backup", "create", place]);
    dev.ok(&["put", "orders", "one"]);
    dev.ok(&["backup", "create", place, "orders"]);
    dev.ok(&["backup", "create", place, "bills"]);
    assert_eq!(json(&dev.ok(&["backup", "restore", place, "--stream", "orders", "--as", "copy"]))["records"], 1);
    refused(&dev.run(&["backup", "restore", place, "--stream", "none"]), 3, "no backup here has a stream `none`");
}

#[test]
fn nightly_backups_keep_the_last_ones_and_others_are_deleted_by_id() {
    let (dev, dir) = (Dev::start(1, &[]), tempfile::tempdir().unwrap());
    let place = dir.path().to_str().unwrap();
    let ids = || -> Vec<String> {
        let listed = dev.ok(&["backup", "ls", place]);
        listed.lines().map(|line| json(line)["id"].as_str().unwrap().to_owned()).collect()
    };
    dev.ok(&["stream", "create", "orders"]);
    dev.ok(&["stream", "create", "bills"]);
    dev.ok(&["put", "orders", "one"]);
    let of_orders = json(&dev.ok(&["backup", "create", place, "orders"]));
    let mut nightly = Vec::new();
    for night in 0..4 {
        dev.ok(&["put", "bills", &format!("night {night}")]);
        nightly.push(json(&dev.ok(&["backup", "create", place, "--keep-last", "2"])));
    }
    assert_eq!((&nightly[1]["deleted"], &nightly[2]["deleted"][0]), (&Value::Array(Vec::new()), &nightly[0]["id"]));
    let left = [&of_orders, &nightly[2], &nightly[3]].map(|backup| backup["id"].as_str().unwrap().to_owned());
    assert_eq!(ids(), left, "the backup of one stream is no nightly one");

    refused(&dev.run(&["backup", "delete", place, &left[0]]), 2, "--yes");
    refused(&dev.run(&["backup", "delete", place, "--yes"]), 2, "ID");
    let slip = dev.run(&["backup", "delete", place, &left[0], "20200101T000000Z-00000000", "--yes"]);
    refused(&slip, 3, "there is no backup");
    assert_eq!(ids(), left, "a slip deletes nothing");
    let deleted = json(&dev.ok(&["backup", "delete", place, &left[0], &left[1], "--free-now", "--yes"]));
    assert!(deleted["freed_bytes"].as_u64() > Some(0) && deleted["waiting_bytes"] == 0, "{deleted}");
    assert_eq!(ids(), left[2..]);
    dev.ok(&["backup", "verify", place]);
}

#[test]
fn a_restore_takes_neither_a_later_backup_of_one_stream_nor_that_of_the_new_cluster() {
    let (old, new, dir) = (Dev::start(1, &[]), Dev::start(1, &[]), tempfile::tempdir().unwrap());
    let place = dir.path().to_str().unwrap();
    old.ok(&["stream", "create", "orders"]);
    old.ok(&["put", "orders", "one"]);
    let of_all = json(&old.ok(&["backup", "create", place]));
    old.ok(&["stream", "create", "bills"]);
    old.ok(&["backup", "create", place, "bills"]);
    let empty = json(&new.ok(&["backup", "create", place]));
    refused(&new.run(&["backup", "restore", place]), 2, of_all["id"].as_str().unwrap());
    new.ok(&["backup", "delete", place, empty["id"].as_str().unwrap(), "--yes"]);
    assert_eq!(json(&new.ok(&["backup", "restore", place]))["records"], 1);
}

#[test]
fn several_streams_are_restored_from_the_newest_backup_that_has_them_all() {
    let (dev, dir) = (Dev::start(1, &[]), tempfile::tempdir().unwrap());
    let place = dir.path().to_str().unwrap();
    for stream in ["a", "b", "c", "d"] {
        dev.ok(&["stream", "create", stream, "--shards", "1"]);
    }
    dev.ok(&["backup", "create", place, "a", "b", "c"]);
    dev.ok(&["put", "a", "later", "--key", "k"]);
    dev.ok(&["backup", "create", place, "a", "d"]);
    for stream in ["a", "b", "c"] {
        dev.ok(&["stream", "delete", stream, "--yes"]);
    }
    let restore = |more: &[&str]| dev.run(&[&["backup", "restore", place, "--stream", "b", "--stream"], more].concat());
    refused(&restore(&["a", "--as", "copy"]), 2, "--as renames one stream");
    refused(&restore(&["typo"]), 3, "`typo`");
    refused(&restore(&["d"]), 3, "restore them separately");
    let output = restore(&["a"]);
    let restored = text(&output.stdout).lines().map(json).map(|it| format!("{} {}", it["stream"], it["records"]));
    assert_eq!(Vec::from_iter(restored), [r#""a" 0"#, r#""b" 0"#], "{output:?}");
}
