//! `thalweg work`: a log message acknowledges no record, and no job outlives the command.

use std::process::Output;

use serde_json::Value;

use crate::with_cluster::{Dev, text};

const READERS: [[&str; 2]; 2] = [["--group", "billing"], ["--queue", "crm"]];

fn with_one_job() -> Dev {
    let dev = Dev::start(1, &[]);
    dev.ok(&["stream", "create", "jobs", "--shards", "1"]);
    dev.ok(&["put", "jobs", "job", "--key", "k"]);
    dev
}

/// Returns when the command and all processes that share its output have exited.
fn work(dev: &Dev, reader: [&str; 2], options: &[&str], script: &str) -> Output {
    dev.run(&[&["work", "jobs", "--timeout", "120s"], &reader[..], options, &["--", "sh", "-c", script]].concat())
}

#[test]
fn with_ack_a_log_message_is_passed_on_and_acknowledges_nothing() {
    let dev = with_one_job();
    let unacknowledged = || {
        let group: Value = serde_json::from_str(&dev.ok(&["group", "describe", "jobs", "billing"])).unwrap();
        let queue: Value = serde_json::from_str(&dev.ok(&["queue", "describe", "crm"])).unwrap();
        let count = |value: &Value| value.as_u64().unwrap();
        [count(&group["records_behind"]), count(&queue["visible"]) + count(&queue["in_flight"])]
    };
    for (rest, printed, left) in [
        ("echo; printf NACK; kill $PPID; exit 1", "\nNACK".to_owned(), 1),
        ("echo ACK; kill $PPID; cat; yes bye | head -n 50000", "bye\n".repeat(50_000), 0),
    ] {
        for reader in READERS {
            let output = work(&dev, reader, &["--ack", "ACK"], &format!("echo ready; read -r r; echo working; {rest}"));
            assert!(text(&output.stdout) == format!("ready\nworking\n{printed}"), "{}", text(&output.stderr));
        }
        assert_eq!(unacknowledged(), [left; 2], "{rest}");
    }
}

#[test]
fn without_ack_a_line_with_text_causes_a_warning() {
    let dev = with_one_job();
    for (queue, line, warns) in [("empty", "", false), ("ok", "ok", false), ("log", "sending mail", true)] {
        let output = work(&dev, ["--queue", queue], &[], &format!("read -r r; echo {line}; kill $PPID; cat"));
        assert_eq!(output.status.code(), Some(130), "{output:?}");
        assert_eq!(text(&output.stderr).contains("Use --ack"), warns, "{output:?}");
    }
}

#[test]
fn a_job_and_its_children_end_when_the_command_dies() {
    let dev = with_one_job();
    for (reader, signal) in READERS.into_iter().zip(["HUP", "KILL"]) {
        // The second signal is for tests that run under `nohup`.
        let script = format!("read -r r; (sleep 60; echo survived) & kill -{signal} $PPID; kill -KILL $PPID; wait");
        let output = work(&dev, reader, &["--each"], &script);
        assert_eq!((output.status.code(), text(&output.stdout)), (None, ""), "{output:?}");
    }
}

#[test]
fn children_in_their_own_process_group_end_with_the_command_whatever_the_kind_of_handler() {
    let dev = with_one_job();
    let script = r#"read -r r; timeout 90 sh -c "kill -KILL $PPID; sleep 60; echo survived >&2"; true"#;
    for (reader, option) in [(["--queue", "each"], "--each"), (READERS[0], "--ack=ACK"), (READERS[1], "--ack=ACK")] {
        let output = work(&dev, reader, &[option], script);
        assert!(output.status.code().is_none() && !text(&output.stderr).contains("survived"), "{output:?}");
    }
}

#[test]
fn the_children_of_a_handler_that_is_killed_end_with_it() {
    let dev = with_one_job();
    for (queue, option, end) in [("overdue", "--time-limit=2s", "wait"), ("killed", "--each", "kill -KILL $$")] {
        let script = format!("read -r r; (sleep 60; echo survived >&2) & kill $PPID; {end}");
        let output = work(&dev, ["--queue", queue], &[option], &script);
        assert!(!text(&output.stderr).contains("survived"), "{output:?}");
    }
}

#[test]
fn a_child_under_timeout_ends_when_one_signal_reaches_the_command_and_its_handler() {
    let dev = with_one_job();
    for signal in ["TERM", "KILL"] {
        let script =
            format!(r#"read -r r; timeout 90 sh -c "kill -{signal} $$ $PPID; sleep 60; echo survived >&2"; true"#);
        for kind in ["--group", "--queue"] {
            let output = work(&dev, [kind, &format!("{signal}{kind}")], &["--ack=ACK"], &script);
            assert!(matches!(output.status.code(), None | Some(1 | 130)), "{output:?}");
            assert!(!text(&output.stderr).contains("survived"), "{output:?}");
        }
    }
}

#[test]
fn a_finished_job_may_leave_a_background_process() {
    let script = "(sleep 1; echo survived) & kill $PPID";
    let output = work(&with_one_job(), ["--queue", "crm"], &["--each"], script);
    assert_eq!(text(&output.stdout), "survived\n", "{output:?}");
}

#[test]
fn a_worker_reports_that_it_has_created_its_queue() {
    let dev = with_one_job();
    for is_new in [true, false] {
        dev.ok(&["put", "jobs", "job", "--key", "k"]);
        let output = work(&dev, ["--queue", "crm"], &["--each"], "kill $PPID");
        assert_eq!(text(&output.stderr).contains("finished jobs will run again"), is_new, "{output:?}");
    }
}
