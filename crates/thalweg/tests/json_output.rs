//! Scripts find the fields in the JSON output of commands that they found with a release.
//!
//! Holds: a command runs only when the state that it shows has settled, so that each run finds the same fields.

use std::time::{Duration, Instant};

use serde_json::Value;
use thalweg_client::{Client, Options, Rejection};

use crate::released::has_all_of;
use crate::with_cluster::Dev;

/// Several times as long as a busy machine takes.
const PATIENCE: Duration = Duration::from_secs(120);

/// The fields of a value, each with its path and kind. Fields without a value are named, and have no kind.
fn fields(path: &str, value: &Value) -> Vec<String> {
    let kind = match value {
        Value::Null => return Vec::new(),
        Value::Object(inner) => {
            let named = |(name, value): (&String, &Value)| {
                let path = format!("{path}.{name}");
                [vec![path.clone()], fields(&path, value)].concat()
            };
            return inner.iter().flat_map(named).collect();
        }
        Value::Array(inner) => return inner.iter().flat_map(|value| fields(&format!("{path}[]"), value)).collect(),
        Value::Bool(_) => "true or false",
        Value::Number(_) => "number",
        Value::String(_) => "text",
    };
    vec![format!("{path} {kind}")]
}

/// Collects the fields that commands print.
struct Output {
    dev: Dev,
    found: Vec<String>,
}

impl Output {
    fn print(&self, command: &str, more: &[&str]) -> Vec<Value> {
        let arguments: Vec<&str> = command.split(' ').chain(more.iter().copied()).chain(["-o", "json"]).collect();
        self.dev.ok(&arguments).lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    fn run(&mut self, command: &str, more: &[&str]) -> Vec<Value> {
        self.run_until(command, more, |_| true)
    }

    /// Repeats a command until its first line `is_settled`.
    fn run_until(&mut self, command: &str, more: &[&str], is_settled: fn(&Value) -> bool) -> Vec<Value> {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let values = self.print(command, more);
            assert!(!values.is_empty(), "{command} prints nothing");
            if is_settled(&values[0]) {
                self.found.extend(values.iter().flat_map(|value| fields(command, value)));
                return values;
            }
            assert!(Instant::now() < deadline, "{command}: {values:?}");
        }
    }
}

#[test]
fn json_lines_have_the_fields_that_they_had_in_a_release() {
    let mut output = Output { dev: Dev::start(1, &[]), found: Vec::new() };
    streams_and_cluster(&mut output);
    output.run("stream create", &["orders", "--shards", "1"]);
    output.run("put", &["orders", r#"{"n":1}"#]);
    // No record is sent to this address: the triggers have an empty stream, and no delivery uses the place.
    let receiver = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", receiver.local_addr().unwrap());
    deliveries(&mut output, &url);
    triggers(&mut output, &url);
    queues(&mut output);
    tables(&mut output);
    has_all_of("output.txt", output.found);
}

fn streams_and_cluster(output: &mut Output) {
    output.run("stream create", &["a", "--shards", "3"]);
    let put = output.run("put", &["a", "hello", "--hash-key", "7"]);
    output.run("stream ls", &[]);
    output.run("stream describe", &["a"]);
    output.run("stream shards", &["a"]);
    output.run("stream split", &["a", "0"]);
    output.run("stream merge", &["a", "1", "2"]);
    output.run("stream scale", &["a", "--shards", "1"]);
    output.run("stream retention", &["a", "7d"]);
    output.run("stream set", &["a", "--mode", "on-demand"]);
    output.run("tail", &["a", "--from", put[0]["sequence_number"].as_str().unwrap(), "-n", "1"]);
    output.run("group create", &["a", "billing"]);
    output.run("group ls", &["a"]);
    output.run("group describe", &["a", "billing"]);
    output.run("group seek", &["a", "billing", "--to", "latest", "--yes"]);
    let backups = tempfile::tempdir().unwrap();
    let folder = backups.path().to_str().unwrap();
    output.run("backup create", &[folder]);
    output.run("backup ls", &[folder]);
    output.run("backup verify", &[folder]);
    output.run("admin nodes", &[]);
    output.run("admin events", &[]);
    output.run("admin access-key create", &["--allow", "ListStreams"]);
    output.run("admin access-key ls", &[]);
}

/// Whether a node works on the job that is described.
fn is_running(job: &Value) -> bool {
    let is_filled = |list: &Value| list.as_array().is_some_and(|list| !list.is_empty());
    is_filled(&job["nodes"]) && !is_filled(&job["problems"])
}

fn deliveries(output: &mut Output, url: &str) {
    let columns = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&columns, "n int").unwrap();
    output.run("admin place put", &["lake", "--url", url]);
    output.run("admin place ls", &[]);
    output.run("admin schema put", &["shop/orders", columns.path().to_str().unwrap()]);
    output.run("admin schema show", &["shop/orders"]);
    let target = ["archive", "--stream", "orders", "--to", "file:///archive/", "--every", "15min"];
    output.run("deliver create", &[&target[..], &["--format", "parquet", "--schema", "shop/orders"]].concat());
    output.run("admin schema ls", &[]);
    output.run("deliver ls", &[]);
    output.run_until("deliver describe", &["archive"], |job| is_running(job) && job["records_waiting"] == 1);
    output.run("deliver change", &["archive", "--hold", "1d"]);
    output.run("deliver retry", &["archive"]);
    output.run("deliver pause", &["archive"]);
    output.run("deliver resume", &["archive"]);
    output.run("deliver seek", &["archive", "--to", "latest", "--yes"]);
}

fn triggers(output: &mut Output, url: &str) {
    output.run("stream create", &["empty", "--shards", "1"]);
    output.run("function put", &["mail", "--new-secret"]);
    output.run("function put", &["resize", "--url", url]);
    output.run("trigger create", &["mail", "--stream", "empty", "--function", "mail"]);
    let webhook = ["chat", "--stream", "empty", "--url", url, "--dead-letters", "chat.dead", "--max-age", "6h"];
    output.run("trigger create", &[&webhook[..], &["--filter", r#"{"data":{"n":[1]}}"#]].concat());
    output.run("function ls", &[]);
    output.run("function describe", &["mail"]);
    output.run("trigger ls", &[]);
    output.run_until("trigger describe", &["chat"], is_running);
    output.run("trigger change", &["chat", "--new-secret"]);
    output.run("trigger pause", &["chat"]);
    output.run("trigger resume", &["chat"]);
    output.run("trigger seek", &["chat", "--to", "latest", "--yes"]);
}

fn queues(output: &mut Output) {
    output.run("queue create", &["crm", "--stream", "orders"]);
    output.run("queue ls", &[]);
    output.run_until("queue describe", &["crm"], |queue| queue["visible"] == 1);
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let options = Options { request_timeout: PATIENCE, ..Options::new([output.dev.endpoint()]) };
        let queue = Client::connect(options).unwrap().queue("crm");
        let received = queue.receive(1, Duration::from_secs(20)).await.unwrap().records;
        let rejection = Rejection::GiveUp { reason: "no such customer".to_owned() };
        assert_eq!(queue.reject(vec![received[0].receipt.clone()], rejection).await.unwrap(), []);
    });
    output.run("queue dead-letters", &["crm"]);
    output.run("queue restore", &["crm"]);
    output.run("queue change", &["crm", "--visibility", "1min"]);
    output.run("queue seek", &["crm", "--to", "latest", "--yes"]);
}

fn tables(output: &mut Output) {
    let scan = tempfile::NamedTempFile::new().unwrap();
    let lease = r#"{"leaseKey":{"S":"0"},"leaseOwner":{"S":"a"},"leaseCounter":{"N":"7"},"checkpoint":{"S":"4959"}}"#;
    std::fs::write(&scan, format!(r#"{{"Items":[{lease}]}}"#)).unwrap();
    output.run("table load", &["billing", scan.path().to_str().unwrap()]);
    output.run("table ls", &[]);
    output.run("table show", &["billing"]);
}
