//! Input as people type and save it, with a real node: times, keys, files from Windows, bad lines, Ctrl-C.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::process::{Child, Command, Output, Stdio};

use rustix::fs::{Mode, OFlags};
use rustix::process::{Pid, Signal, kill_process};
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use serde_json::Value;
use tempfile::TempDir;

/// One node with a stream called `s`. It is stopped when the value is dropped.
struct Cluster {
    node: Child,
    endpoint: String,
    dir: TempDir,
}

impl Cluster {
    fn start() -> Cluster {
        let dir = tempfile::tempdir().unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_thalweg"));
        command.args(["dev", "--nodes", "1", "--port", "0", "--data-dir"]).arg(dir.path().join("data"));
        command.arg("--ready-file").arg(dir.path().join("ready"));
        let mut node = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
        // The greeting is printed after the ready file is written.
        let mut greeting = String::new();
        BufReader::new(node.stdout.as_mut().unwrap()).read_line(&mut greeting).unwrap();
        let ready: Value = serde_json::from_slice(&std::fs::read(dir.path().join("ready")).unwrap()).unwrap();
        let endpoint = ready["endpoints"][0].as_str().unwrap().to_owned();
        let cluster = Cluster { node, endpoint, dir };
        assert!(cluster.run(&["stream", "create", "s"], b"").status.success());
        cluster
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_thalweg"));
        command.args(arguments).args(["--timeout", "120s"]).env("THALWEG_ENDPOINT", &self.endpoint);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    fn run(&self, arguments: &[&str], input: &[u8]) -> Output {
        let mut child = self.command(arguments).spawn().unwrap();
        let mut stdin = child.stdin.take().unwrap();
        // A command that ends early leaves the rest unread.
        let _ = stdin.write_all(input);
        drop(stdin);
        child.wait_with_output().unwrap()
    }

    /// The records from a place to the end, as key and data.
    fn records(&self, from: &str) -> Vec<(String, String)> {
        let output = self.run(&["tail", "s", "--from", from, "--no-follow", "-o", "json"], b"");
        assert!(output.status.success(), "{output:?}");
        let field = |record: &Value, name: &str| record[name].as_str().unwrap_or_default().to_owned();
        let records = text(&output.stdout).lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        records.map(|record| (field(&record, "partition_key"), field(&record, "data"))).collect()
    }

    fn file(&self, name: &str, bytes: &[u8]) -> String {
        let path = self.dir.path().join(name);
        std::fs::write(&path, bytes).unwrap();
        path.to_str().unwrap().to_owned()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let _ = self.node.kill();
        let _ = self.node.wait();
    }
}

fn text(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).unwrap()
}

fn pairs(expected: &[(&str, &str)]) -> Vec<(String, String)> {
    expected.iter().map(|(key, data)| ((*key).to_owned(), (*data).to_owned())).collect()
}

const PREFIX: [&str; 4] = ["put", "s", "--key-from", "prefix"];

#[test]
fn a_time_with_an_offset_finds_what_was_written_since() {
    let cluster = Cluster::start();
    assert!(cluster.run(&["put", "s", "first", "--key", "k"], b"").status.success());
    let output = cluster.run(&["tail", "s", "--from", "TRIM_HORIZON", "-n", "1", "-o", "json"], b"");
    let first: Value = serde_json::from_slice(&output.stdout).unwrap();
    let arrived: jiff::Timestamp = first["arrived"].as_str().unwrap().parse().unwrap();
    for offset in [1, -8, 0] {
        let written = arrived.display_with_offset(jiff::tz::offset(offset)).to_string();
        assert_eq!(cluster.records(&written), pairs(&[("k", "first")]), "{written}");
    }
    assert_eq!(cluster.records(&arrived.as_millisecond().to_string()), pairs(&[("k", "first")]));
    assert_eq!(cluster.records(&arrived.as_second().to_string()), pairs(&[("k", "first")]));
    let later = arrived.as_millisecond() + 1;
    assert_eq!(cluster.records(&later.to_string()), []);
}

#[test]
fn what_stands_before_a_bad_line_is_written_and_told() {
    let cluster = Cluster::start();
    let mut lines: Vec<String> = (1..=5_000).map(|number| format!("k:{number}\n")).collect();
    lines[4_000] = "no key\n".to_owned();
    let output = cluster.run(&PREFIX, lines.concat().as_bytes());
    let error = text(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{error}");
    for part in ["line 4001", "4000 records written, 0 refused, 0 unknown", "no `:` in `no key`", "--keep-going"] {
        assert!(error.contains(part), "{part}: {error}");
    }
    assert_eq!(text(&output.stdout).lines().count(), 4_000);
    assert_eq!(cluster.records("trim-horizon").len(), 4_000);
}

#[test]
fn a_line_that_is_larger_than_its_stream_allows_ends_the_command_before_what_follows_is_written() {
    let cluster = Cluster::start();
    let lines = ["k:1\n", "k:2\n", &format!("k:{}\n", "x".repeat(1 << 20)), "k:4\n", "k:5\n"].concat();
    let output = cluster.run(&PREFIX, lines.as_bytes());
    let error = text(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{error}");
    for part in ["stopped at line 3", "2 records written, 0 refused, 0 unknown", "maximum of 1048576", "--keep-going"] {
        assert!(error.contains(part), "{part}: {error}");
    }
    assert_eq!(cluster.records("trim-horizon"), pairs(&[("k", "1"), ("k", "2")]));
    let output = cluster.run(&[&PREFIX[..], &["--keep-going"]].concat(), lines.as_bytes());
    assert!(text(&output.stderr).contains("4 records written, 0 refused, 0 unknown, 1 skipped"), "{output:?}");
}

#[test]
fn without_a_server_the_reason_is_told_and_no_record_counts_as_refused() {
    // A port that is bound and does not listen refuses connections, and no other process can take it.
    let bound = tokio::net::TcpSocket::new_v4().unwrap();
    bound.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let nobody = bound.local_addr().unwrap().to_string();
    let mut command = Command::new(env!("CARGO_BIN_EXE_thalweg"));
    command.args(["put", "s", "a", "b", "--deadline", "5s"]).env("THALWEG_ENDPOINT", nobody).stdin(Stdio::null());
    let output = command.output().unwrap();
    let error = text(&output.stderr);
    assert_eq!(output.status.code(), Some(6), "{error}");
    for part in ["Connection refused", "0 records written, 0 refused, 0 unknown, 2 not written in time"] {
        assert!(error.contains(part), "{part}: {error}");
    }
}

#[test]
fn bad_lines_can_be_left_out_and_are_named_up_to_a_bound() {
    let cluster = Cluster::start();
    let long_key = format!("{}:a\n", "k".repeat(257));
    let lines = ["a:1\n", "bad\n", &long_key, "b:2\n", &"worse\n".repeat(1_000), "c:3\n"].concat();
    let output = cluster.run(&[&PREFIX[..], &["--keep-going"]].concat(), lines.as_bytes());
    let error = text(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{error}");
    for part in [
        "line 2: the partition key is missing: no `:`",
        "line 3: partition key must be 1 to 256 characters long, but has 257",
        "line 5: ",
        "3 records written",
        "1002 skipped",
    ] {
        assert!(error.contains(part), "{part}: {error}");
    }
    assert!((100..110).contains(&error.lines().count()), "{error}");
    assert_eq!(cluster.records("trim-horizon"), pairs(&[("a", "1"), ("b", "2"), ("c", "3")]));
}

#[test]
fn a_command_that_is_interrupted_tells_what_it_has_written() {
    let cluster = Cluster::start();
    let mut put = cluster.command(&["put", "s", "--key", "k", "-o", "json"]).spawn().unwrap();
    let mut stdin = put.stdin.take().unwrap();
    stdin.write_all(b"a\nb\nc\n").unwrap();
    let mut positions = BufReader::new(put.stdout.take().unwrap()).lines();
    assert!(positions.by_ref().take(3).all(|line| line.unwrap().contains("sequence_number")));
    kill_process(Pid::from_child(&put), Signal::INT).unwrap();
    let output = put.wait_with_output().unwrap();
    let error = text(&output.stderr);
    assert_eq!(output.status.code(), Some(130), "{error}");
    assert!(error.contains("after line 3: 3 records written, 0 refused, 0 unknown"), "{error}");
}

#[test]
fn what_has_no_answer_when_a_command_is_interrupted_is_told_as_unknown() {
    // Accepts connections and never answers.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_thalweg"));
    command.args(["put", "s", "a", "b"]).env("THALWEG_ENDPOINT", silent.local_addr().unwrap().to_string());
    let put = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let _connection = silent.accept().unwrap();
    kill_process(Pid::from_child(&put), Signal::TERM).unwrap();
    let output = put.wait_with_output().unwrap();
    let error = text(&output.stderr);
    assert_eq!(output.status.code(), Some(130), "{error}");
    assert!(error.contains("after argument 2: 0 records written, 0 refused, 2 unknown"), "{error}");
}

#[test]
fn a_reader_that_goes_away_does_not_stop_the_writing() {
    let cluster = Cluster::start();
    let mut put = cluster.command(&["put", "s", "--key", "k", "-o", "json"]).spawn().unwrap();
    drop(put.stdout.take());
    let lines: String = (0..20_000).map(|number| format!("{number}\n")).collect();
    put.stdin.take().unwrap().write_all(lines.as_bytes()).unwrap();
    let output = put.wait_with_output().unwrap();
    assert_eq!((output.status.code(), text(&output.stderr)), (Some(0), ""));
    assert_eq!(cluster.records("trim-horizon").len(), 20_000);
}

#[test]
fn records_are_the_same_however_windows_saved_them() {
    let cluster = Cluster::start();
    let lines = "k1:grün\r\nk2:b\r\n\r\n";
    let utf_16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    let marked = cluster.file("utf-8", format!("\u{feff}{lines}").as_bytes());
    let wide = cluster.file("utf-16", &utf_16(&format!("\u{feff}{lines}")));
    let unmarked = cluster.file("unmarked", &utf_16(lines));
    let put = |more: &[&str]| cluster.run(&[&PREFIX[..], more].concat(), b"");
    assert!(put(&["--file", &marked, "--file", &wide]).status.success());
    assert!(put(&["--file", &unmarked, "--encoding", "utf-16le"]).status.success());
    assert_eq!(cluster.records("trim-horizon"), pairs(&[("k1", "grün"), ("k2", "b")].repeat(3)));
    let refused = put(&["--file", &unmarked]);
    let error = text(&refused.stderr);
    assert_eq!(refused.status.code(), Some(2), "{error}");
    assert!(error.contains("UTF-16LE") && error.contains("--encoding utf-16le"), "{error}");
    assert_eq!(cluster.records("trim-horizon").len(), 6);
}

#[test]
fn a_terminal_is_told_that_lines_are_read_and_how_to_end() {
    let cluster = Cluster::start();
    let terminal = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).unwrap();
    grantpt(&terminal).unwrap();
    unlockpt(&terminal).unwrap();
    let name = ptsname(&terminal, Vec::new()).unwrap();
    let keyboard = rustix::fs::open(name, OFlags::RDWR | OFlags::NOCTTY, Mode::empty()).unwrap();
    std::fs::File::from(terminal.try_clone().unwrap()).write_all(b"typed\n\x04").unwrap();
    let put = cluster.command(&["put", "s", "--key", "k"]).stdin(keyboard).spawn().unwrap();
    let output = put.wait_with_output().unwrap();
    let told = text(&output.stderr);
    assert_eq!((output.status.code(), told.lines().count()), (Some(0), 1), "{told}");
    assert!(told.contains("each line is a record") && told.contains("Ctrl-D"), "{told}");
    assert_eq!(cluster.records("trim-horizon"), pairs(&[("k", "typed")]));
}

#[test]
fn input_whose_format_is_not_detected_is_written_with_a_warning_if_it_has_no_lines() {
    let cluster = Cluster::start();
    let put = |more: &[&str], input: &[u8]| {
        let output = cluster.run(&[&PREFIX[..2], more].concat(), input);
        assert!(output.status.success(), "{output:?}");
        (text(&output.stdout).lines().count(), text(&output.stderr).to_owned())
    };
    let gzip = b"\x1f\x8b\x08abc";
    let rows = b"id,n\r1,a\r2,b\r";
    for ((records, warning), cause) in [
        (put(&[], gzip), "gzip"),
        (put(&["--file", &cluster.file("a.csv.gz", gzip), "--split", "csv"], b""), "gzip"),
        (put(&[], rows), "--split csv"),
    ] {
        assert!(records == 1 && warning.contains(cause), "{records}: {warning}");
    }
    assert_eq!(put(&["--file", &cluster.file("cr.csv", rows)], b""), (3, String::new()));
}
