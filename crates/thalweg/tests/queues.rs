//! `thalweg work --queue` with a handler that fails, and `thalweg queue`.

use serde_json::Value;

use crate::with_cluster::{Dev, text};

/// Fails at `poison`. At `last` it interrupts the command, which is its parent.
const HANDLER: &str = r#"while read -r record; do
    case $record in *poison*) exit 7;; esac
    case $record in *last*) kill -TERM $PPID;; esac
    echo
done"#;

fn object(line: &str) -> Value {
    serde_json::from_str(line).unwrap()
}

#[test]
fn a_failing_record_becomes_a_dead_letter_with_its_reason_and_is_restored_or_dropped() {
    let dev = Dev::start(1, &[]);
    dev.ok(&["stream", "create", "signups", "--shards", "1"]);
    ["first", "poison", "last"].iter().for_each(|record| drop(dev.ok(&["put", "signups", record, "--key", "k"])));
    let work = ["work", "signups", "--queue", "crm", "--retries", "0", "--timeout", "120s", "--", "sh", "-c", HANDLER];
    let output = dev.run(&work);
    assert_eq!(output.status.code(), Some(130), "{}", text(&output.stderr));
    let counts = || {
        let described = object(&dev.ok(&["queue", "describe", "crm"]));
        (
            described["visible"].as_u64().unwrap() + described["in_flight"].as_u64().unwrap(),
            described["dead_letters"].clone(),
        )
    };
    assert_eq!(counts(), (0, 1.into()));

    let letter = object(&dev.ok(&["queue", "dead-letters", "crm"]));
    assert!(letter["data"] == "poison" && letter["reason"].as_str().unwrap().contains('7'), "{letter}");
    assert!(text(&dev.run(&["queue", "drop-dead-letters", "crm"]).stderr).contains("--yes"));
    assert_eq!(object(&dev.ok(&["queue", "restore", "crm"]))["restored"], 1);
    assert_eq!(counts(), (1, 0.into()));

    dev.ok(&["put", "signups", "last", "--key", "k"]);
    dev.ok(&["queue", "seek", "crm", "--to", "trim-horizon", "--yes"]);
    dev.run(&work);
    assert_eq!(object(&dev.ok(&["queue", "drop-dead-letters", "crm", "--yes"]))["dropped"], 1);
    assert_eq!(counts().1, 0);
}

#[test]
fn a_broken_program_leaves_the_backlog_in_the_queue() {
    let dev = Dev::start(1, &[]);
    dev.ok(&["stream", "create", "signups", "--shards", "1"]);
    (0..25).for_each(|_| drop(dev.ok(&["put", "signups", "job", "--key", "k"])));
    let output =
        dev.run(&["work", "signups", "--queue", "crm", "--retries", "999", "--timeout", "120s", "--", "false"]);
    assert!(output.status.code() == Some(1) && text(&output.stderr).contains("20 records in a row"), "{output:?}");
    assert_eq!(object(&dev.ok(&["queue", "describe", "crm"]))["dead_letters"], 0);

    // The same after a restart, for handlers that hang, and in a group.
    for (options, program) in
        [("--queue crm --time-limit 20ms", "sleep 600"), ("--group crm --retries 0 --dead-letters dead", "false")]
    {
        let output =
            dev.run(&Vec::from_iter(format!("work signups {options} --each --timeout 120s -- {program}").split(' ')));
        assert!(text(&output.stderr).contains("20 records in a row"), "{output:?}");
    }
}

/// A stream `jobs` with these records.
fn with_jobs(records: &[&str]) -> Dev {
    let dev = Dev::start(1, &[]);
    dev.ok(&["stream", "create", "jobs", "--shards", "1"]);
    records.iter().for_each(|record| drop(dev.ok(&["put", "jobs", record, "--key", "k"])));
    dev
}

fn work(dev: &Dev, options: &[&str], script: &str) -> std::process::Output {
    dev.run(&[&["work", "jobs", "--timeout", "120s"], options, &["--", "sh", "-c", script]].concat())
}

#[test]
fn a_surplus_line_acknowledges_no_later_job_and_ends_the_command() {
    let dev = with_jobs(&["job"; 4]);
    for (queue, script, left) in [
        ("before", "while read -r r; do echo begun; sleep 0.3; echo; done", 3),
        ("together", "while read -r r; do printf 'begun\\n\\n'; done", 3),
        ("banner", "sleep 0.5; echo ready; while read -r r; do echo; done", 4),
    ] {
        let output = work(&dev, &["--queue", queue], script);
        assert!(output.status.code() == Some(1) && text(&output.stderr).contains("more lines"), "{output:?}");
        assert_eq!(object(&dev.ok(&["queue", "describe", queue]))["visible"], left, "{script}");
    }
}

#[test]
fn a_handler_that_answers_while_it_reads_a_large_record_writes_no_surplus_line() {
    let large = "x".repeat(100_000);
    let dev = with_jobs(&[&large, "small", &large, "last"]);
    let script = "{ tee /dev/fd/3 | { grep -q last; kill -TERM $PPID; cat > /dev/null; }; } 3>&1";
    let output = work(&dev, &["--queue", "crm"], script);
    assert_eq!(output.status.code(), Some(130), "{output:?}");
    assert_eq!(object(&dev.ok(&["queue", "describe", "crm"]))["visible"], 0);
}

/// Prints, fails at `poison`, hangs in a child at `hang`, and interrupts the command at `last`.
const JOB: &str =
    "echo one; echo two; case $(cat) in *poison*) exit 7;; *hang*) sleep 600; true;; *last*) kill $PPID;; esac";

#[test]
fn with_a_process_for_each_job_only_the_exit_code_counts() {
    let dev = with_jobs(&["first", "poison", "hang", "last"]);
    for (reader, list) in [
        (&["--queue", "crm"][..], ["queue", "dead-letters", "crm"]),
        (&["--group", "crm", "--dead-letters", "dead"], ["dead-letters", "ls", "dead"]),
    ] {
        let output = work(&dev, &[reader, &["--each", "--retries", "0", "--time-limit", "2s"]].concat(), JOB);
        assert!(output.status.code() == Some(130) && text(&output.stdout) == "one\ntwo\n".repeat(4), "{output:?}");
        let reasons = Vec::from_iter(dev.ok(&list).lines().map(|line| object(line)["reason"].clone()));
        assert_eq!(reasons, ["the handler ended (exit status: 7)", "the job has passed its time limit of 2s"]);
    }
}

#[test]
fn the_time_limit_begins_when_a_handler_reads_its_first_record() {
    let dev = with_jobs(&["job"]);
    for (queue, job, dead_letters) in [("quick", "echo", 0), ("slow", "sleep 30; echo", 1)] {
        let script = format!("sleep 3; read -r r; kill $PPID; {job}");
        let output = work(&dev, &["--queue", queue, "--retries", "0", "--time-limit", "2s"], &script);
        assert_eq!(object(&dev.ok(&["queue", "describe", queue]))["dead_letters"], dead_letters, "{output:?}");
    }
}

#[test]
fn one_dead_letter_is_restored_or_dropped_by_itself_and_a_purge_empties_the_queue() {
    let dev = with_jobs(&["poison", "poison", "poison", "last"]);
    work(&dev, &["--queue", "crm", "--each", "--retries", "0"], JOB);
    let letters = Vec::from_iter(dev.ok(&["queue", "dead-letters", "crm"]).lines().map(object));
    let number = |index: usize| letters[index]["sequence_number"].as_str().unwrap();
    dev.ok(&["queue", "restore", "crm", number(1)]);
    dev.ok(&["queue", "drop-dead-letters", "crm", number(0), "--yes"]);
    assert_eq!(dev.run(&["queue", "drop-dead-letters", "crm", number(1), "--yes"]).status.code(), Some(3));
    assert_eq!(object(&dev.ok(&["queue", "dead-letters", "crm"])), letters[2]);
    let visible = || object(&dev.ok(&["queue", "describe", "crm"]))["visible"].clone();
    assert_eq!(visible(), 1);
    dev.ok(&["queue", "purge", "crm", "--yes"]);
    assert_eq!(visible(), 0);
    assert!(text(&dev.run(&["queue", "delete", "crm", "--yes"]).stderr).contains("rerun all finished jobs"));
}

#[test]
fn text_before_a_crash_acknowledges_at_most_one_job() {
    let dev = with_jobs(&["job"; 4]);
    let last = "test $((n += 1)) = 4 && kill $PPID";
    for (queue, script, left) in [
        ("unfinished", "read -r r; printf working; kill $PPID; exit 1", 4),
        ("finished", "read -r r; printf done; kill $PPID; sleep 0.5", 3),
        ("message", "read -r r; echo working; exit 1", 3),
        ("binary", &format!("while read -r r; do {last}; printf '\\351\\n'; done"), 0),
    ] {
        work(&dev, &["--queue", queue], script);
        let described = object(&dev.ok(&["queue", "describe", queue]));
        assert_eq!(described["visible"].as_u64().unwrap() + described["in_flight"].as_u64().unwrap(), left, "{script}");
    }
}

#[test]
fn a_job_that_is_signalled_with_its_worker_is_not_at_fault() {
    let dev = with_jobs(&["job"]);
    work(&dev, &["--queue", "crm", "--each", "--retries", "0"], "kill $PPID $$");
    assert_eq!(object(&dev.ok(&["queue", "describe", "crm"]))["visible"], 1);
}
