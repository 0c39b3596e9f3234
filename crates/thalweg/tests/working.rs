//! `thalweg work` as its users run it: handlers are programs, and workers are stopped and added.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use crate::with_cluster::{Dev, text};

/// Writes a line to a log when it begins and when it ends a record, which takes a while. After the fifth record it takes
/// longer until the file `$2` exists, if one is given.
const HANDLER: &str = r#"handled=0
while read -r record; do
    number=${record##*\"data\":\"}; number=${number%%\"*}; handled=$((handled + 1))
    echo "begin $number" >> "$0"; sleep "$1"; echo "end $number" >> "$0"
    if [ "$2" ] && [ "$handled" -ge 5 ] && [ ! -e "$2" ]; then sleep 2; fi
    echo
done"#;

/// Writes the same lines as [`HANDLER`], but ends a record only when the file `$1` exists.
const WAITING_HANDLER: &str = r#"while read -r record; do
    number=${record##*\"data\":\"}; number=${number%%\"*}
    echo "begin $number" >> "$0"
    while [ -e "$0" ] && [ ! -e "$1" ]; do sleep 0.1; done
    echo "end $number" >> "$0"; echo
done"#;

/// A worker that is killed when the value is dropped.
struct Running(Option<Child>);

impl Running {
    fn terminate(&self) {
        let id = self.0.as_ref().unwrap().id().to_string();
        assert!(Command::new("kill").args(["-TERM", &id]).status().unwrap().success());
    }

    /// Sends the first signal to a busy worker, and waits until the worker has reacted to it.
    fn begin_stopping(&mut self) {
        self.terminate();
        let said = BufReader::new(self.0.as_mut().unwrap().stderr.as_mut().unwrap()).lines();
        assert!(said.map(Result::unwrap).any(|line| line.contains("interrupt again")));
    }

    fn wait(mut self) -> Output {
        self.0.take().unwrap().wait_with_output().unwrap()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(mut process) = self.0.take() {
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

struct Work {
    dev: Dev,
    dir: tempfile::TempDir,
}

impl Work {
    /// A stream with so many records: 0, 1, 2 …
    fn with(shards: &str, records: usize) -> Work {
        let work = Work { dev: Dev::start(1, &[]), dir: tempfile::tempdir().unwrap() };
        work.dev.ok(&["stream", "create", "orders", "--shards", shards]);
        let lines: String = (0..records).map(|number| format!("{number}:{number}\n")).collect();
        let path = work.dir.path().join("records");
        std::fs::write(&path, lines).unwrap();
        work.dev.ok(&["put", "orders", "--key-from", "prefix", "--file", path.to_str().unwrap()]);
        work
    }

    fn log(&self, member: &str) -> PathBuf {
        self.dir.path().join(member)
    }

    /// Starts a worker whose handler takes `seconds` for a record.
    fn start(&self, member: &str, seconds: &str) -> Running {
        self.start_with(member, HANDLER, &[seconds])
    }

    /// Starts a worker with a shell script, which gets the member's log as `$0`.
    fn start_with(&self, member: &str, script: &str, parameters: &[&str]) -> Running {
        let log = self.log(member);
        let handler = ["--", "sh", "-c", script, log.to_str().unwrap()];
        let arguments =
            [&["work", "orders", "--group", "billing", "--member", member][..], &handler, parameters].concat();
        Running(Some(self.dev.command(&arguments).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()))
    }
}

fn lines(log: &Path) -> Vec<String> {
    std::fs::read_to_string(log).unwrap_or_default().lines().map(str::to_owned).collect()
}

fn numbers(log: &Path, what: &str) -> Vec<u32> {
    lines(log).iter().filter_map(|line| line.strip_prefix(what)?.trim().parse().ok()).collect()
}

/// The records whose handling has ended, each once.
fn ended(log: &Path) -> BTreeSet<u32> {
    numbers(log, "end").into_iter().collect()
}

fn until(what: &str, is_so: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(300);
    while !is_so() {
        assert!(Instant::now() < deadline, "{what}");
        std::thread::park_timeout(Duration::from_millis(20));
    }
}

#[test]
fn a_stopped_worker_finishes_the_record_that_it_has_begun_and_others_get_the_rest() {
    let work = Work::with("1", 30);
    let proceed = work.dir.path().join("proceed");
    let mut first = work.start_with("first", WAITING_HANDLER, &[proceed.to_str().unwrap()]);
    until("the first worker begins", || !lines(&work.log("first")).is_empty());
    first.begin_stopping();
    std::fs::write(proceed, "").unwrap();
    let output = first.wait();
    assert_eq!(output.status.code(), Some(130), "{output:?}");
    assert_eq!(lines(&work.log("first")), ["begin 0", "end 0"], "{output:?}");

    let second = work.start("second", "0");
    until("the second worker has the rest", || ended(&work.log("second")).range(1..).count() >= 29);
    second.terminate();
    second.wait();
    let rest = numbers(&work.log("second"), "end");
    assert!(rest.iter().copied().eq(1..30), "not each record once, and in order: {rest:?}");
}

#[test]
fn a_second_signal_ends_the_handler_at_once() {
    let work = Work::with("1", 3);
    let mut worker = work.start("first", "600");
    until("the worker begins", || !lines(&work.log("first")).is_empty());
    worker.terminate();
    let said = BufReader::new(worker.0.as_mut().unwrap().stderr.take().unwrap()).lines();
    assert!(said.map(Result::unwrap).any(|line| line.contains("interrupt again")));
    worker.terminate();
    let stopped = Instant::now();
    let output = worker.wait();
    assert_eq!(output.status.code(), Some(130), "{output:?}");
    // The record would take ten minutes.
    assert!(stopped.elapsed() < Duration::from_secs(120));
}

#[test]
fn a_new_worker_gets_shards_and_no_record_is_handled_twice() {
    let work = Work::with("4", 120);
    let [first_log, second_log] = ["first", "second"].map(|member| work.log(member));
    let proceed = work.dir.path().join("proceed");
    let first = work.start_with("first", HANDLER, &["0.1", proceed.to_str().unwrap()]);
    until("the first worker begins", || ended(&first_log).len() > 4);
    let second = work.start("second", "0.1");
    until("the second worker has shards", || ended(&second_log).len() > 4);
    std::fs::write(proceed, "").unwrap();
    until("all records are handled", || ended(&first_log).union(&ended(&second_log)).count() >= 120);
    [first, second].into_iter().for_each(|worker| {
        worker.terminate();
        worker.wait();
    });
    let all = [&first_log, &second_log].map(|log| numbers(log, "end"));
    assert!(all.concat().into_iter().collect::<BTreeSet<u32>>().into_iter().eq(0..120), "{all:?}");
    assert_eq!(all.concat().len(), 120, "records were handled twice: {all:?}");
}

/// Some handlers collect records, and others forget to flush what they write.
#[test]
fn a_handler_that_answers_many_records_at_once_gets_them_up_to_a_bound() {
    let work = Work::with("1", 50);
    let handle = |group: &str, more: &[&str], handler: &str| {
        let arguments = [&["work", "orders", "--group", group], more, &["--", "sh", "-c", handler]].concat();
        let worked = work.dev.run(&arguments);
        assert!(worked.status.success(), "{worked:?}");
        text(&worked.stderr).lines().filter(|line| line.contains("\"data\":")).count()
    };
    let all = "for i in $(seq 50); do read -r record; done; for i in $(seq 50); do echo; done";
    handle("billing", &[], all);
    // The handler may begin long before the worker has its first record.
    let two = r#"read -r first; read -r second; printf '%s\n' "$first" "$second" >&2"#;
    assert_eq!(handle("audit", &["--in-flight", "2"], &format!("{two}; timeout 3 cat >&2; echo; echo")), 2);
}
