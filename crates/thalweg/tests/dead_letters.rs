//! `thalweg work` with a handler that fails, and `thalweg dead-letters`.

use serde_json::{Value, json};

use crate::with_cluster::{Dev, text};

/// Ends at `poison` without an answer, and after `last` with one. Shows the other records on its standard error.
const HANDLER: &str = r#"while read -r record; do
    case $record in *poison*) exit 7;; esac
    printf 'handled %s\n' "$record" >&2; echo
    case $record in *last*) exit 0;; esac
done"#;

fn with(records: &[&str]) -> Dev {
    let dev = Dev::start(1, &[]);
    dev.ok(&["stream", "create", "orders", "--shards", "1"]);
    records.iter().for_each(|record| drop(dev.ok(&["put", "orders", record, "--key", "k"])));
    dev
}

fn work(dev: &Dev, options: &[&str]) -> (Option<i32>, String) {
    let command = ["work", "orders", "--group", "billing", "--timeout", "120s"];
    let output = dev.run(&[&command, options, &["--", "sh", "-c", HANDLER]].concat());
    (output.status.code(), text(&output.stderr).to_owned())
}

fn objects(lines: &str) -> Vec<Value> {
    lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn a_failing_record_becomes_a_dead_letter_and_is_put_back_once() {
    let dev = with(&["first", "poison", "last"]);
    let (code, said) = work(&dev, &["--retries", "1", "--dead-letters", "orders.dead"]);
    assert_eq!(code, Some(0), "{said}");
    assert!(said.contains(r#""data":"first""#) && said.contains(r#""data":"last""#), "{said}");
    // A node may take the worker for dead on a busy machine, and then a record gets a second letter.
    let letters = objects(&dev.ok(&["dead-letters", "ls", "orders.dead"]));
    let (letter, count) = (&letters[0], letters.len());
    assert_eq!([&letter["data"], &letter["group"], &letter["cause"]], ["poison", "billing", "failed"]);
    assert!(letter["attempts"] == 2 && letter["reason"].as_str().unwrap().contains('7'), "{letter}");
    assert_eq!(objects(&dev.ok(&["dead-letters", "count", "orders.dead"]))[0]["letters"], count);

    let refused = dev.run(&["dead-letters", "put-back", "orders.dead"]);
    assert!(text(&refused.stderr).contains("--yes"), "{refused:?}");
    assert!(text(&refused.stderr).contains("to `orders`"), "{refused:?}");
    for expected in [count, 0] {
        assert_eq!(objects(&dev.ok(&["dead-letters", "put-back", "orders.dead", "--yes"]))[0]["records"], expected);
    }
    assert_eq!(objects(&dev.ok(&["dead-letters", "count", "orders.dead"]))[0]["letters"], 0);
    let records = objects(&dev.ok(&["tail", "orders", "--from", "trim-horizon", "--no-follow"]));
    assert_eq!((records.len(), &records[3]["data"]), (3 + count, &Value::from("poison")));
}

#[test]
fn without_a_stream_for_dead_letters_the_command_ends_at_the_failing_record() {
    let dev = with(&["poison", "last"]);
    for (options, is_retried) in [(&[][..], false), (&["--retries", "1"], true)] {
        let (code, said) = work(&dev, options);
        assert_eq!((code, said.contains("restarting it")), (Some(1), is_retried), "{said}");
        assert!(said.contains("thalweg group seek") && !said.contains("handled"), "{said}");
    }
    assert_eq!(work(&dev, &["--dead-letters", "orders"]).0, Some(2));
    assert_eq!(work(&dev, &["--max-age", "1h"]).0, Some(2));
}

#[test]
fn a_letter_reaches_a_stream_without_its_group_or_trigger_only_with_an_option() {
    let dev = with(&["secret"]);
    let records = |stream| objects(&dev.ok(&["tail", stream, "--from", "trim-horizon", "--no-follow"]));
    let number = records("orders")[0]["sequence_number"].clone();
    for stream in ["dead", "mine"] {
        dev.ok(&["stream", "create", stream, "--shards", "1"]);
    }
    let forge = |group: &str, data: Option<&str>| {
        let letter = json!({
            "dead_letter": 1, "stream": "orders", "group": group, "shard": "shardId-000000000000", "sequence_number": number,
            "arrived_ms": 1, "partition_key": "k", "cause": "failed", "reason": "", "attempts": 1, "data": data,
        });
        dev.ok(&["put", "dead", &letter.to_string(), "--key", "k"]);
    };
    let put_back = |options: &[&str], code, said: &str| {
        let output = dev.run(&[&["dead-letters", "put-back", "dead", "--yes"], options].concat());
        assert!(output.status.code() == Some(code) && text(&output.stderr).contains(said), "{output:?}");
    };

    forge("billing", Some("forged"));
    put_back(&[], 2, "reader `billing` of stream `orders`, but the stream has no such group");
    put_back(&["--to", "mine"], 0, "write 1 record to `mine`");

    // Without data, a letter makes the command read the stream that it names.
    forge("trigger:mail", None);
    put_back(&["--to", "mine", "--trust", "mine"], 2, "no such trigger");
    put_back(&["--skip", "orders"], 0, "");
    assert_eq!((records("orders").len(), records("mine").len()), (1, 1));

    forge("deleted", None);
    put_back(&["--to", "mine", "--trust", "orders"], 0, "read 1 record from `orders`");
    assert_eq!(Vec::from_iter(records("mine").iter().map(|record| &record["data"])), ["forged", "secret"]);
}
