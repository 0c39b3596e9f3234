//! The SDK load programs work with `thalweg bench`: each program builds, gets its settings, puts
//! records, and its counts appear in the report.

use std::process::Command;

use client_tests::{DevCluster, Program};
use serde_json::Value;
use thalweg_sandbox::{notice, thalweg_binary};

/// The SDK is in the folder of the program in `clients.rs`, and compiled only once.
const RUST: Program = Program {
    folder: "load/rust",
    tools: &["cargo"],
    install: "OUT=${OUT%/load/rust}/rust PROFILE=dev ./build",
    run: "exec ./run",
};

const JAVA: Program =
    Program { folder: "load/java", tools: &["java", "javac", "mvn"], install: "./build", run: "exec ./run" };

#[tokio::test]
async fn the_rust_sdk_is_a_load() {
    is_a_load(RUST, "aws-sdk-rust", "application/x-amz-json-1.1").await;
}

#[tokio::test]
async fn the_java_sdk_is_a_load() {
    is_a_load(JAVA, "aws-sdk-java-v2", "application/x-amz-cbor-1.1").await;
}

async fn is_a_load(program: Program, sdk: &str, format: &str) {
    if !program.can_run() {
        return;
    }
    program.install().await.unwrap();
    let cluster = DevCluster::shared().await.unwrap();
    for records in [1, 20] {
        let mut report = Value::Null;
        // On a busy machine, no call may end within a short time.
        for duration in ["2s", "10s", "30s"] {
            if !report.is_null() {
                notice::repeated(format!("no call has ended in time; now for {duration}"));
            }
            report = bench(&program, &cluster, records, duration).await;
            assert_eq!((&report["failed_calls"], &report["first_error"]), (&Value::from(0), &Value::Null), "{report}");
            if report["records"].as_u64() > Some(0) && report["ack_latency_us"]["count"].as_u64() > Some(0) {
                break;
            }
        }
        let text = |name: &str| report[name].as_str().unwrap_or_default().to_owned();
        assert!(text("client").starts_with(sdk), "{report}");
        let operation = if records == 1 { "PutRecord" } else { "PutRecords" };
        assert_eq!((&*text("operation"), &*text("format")), (operation, format), "{report}");
        let [counted, calls] = [&report["records"], &report["ack_latency_us"]["count"]].map(|count| count.as_u64());
        assert!(counted > Some(0) && calls > Some(0), "{report}");
        // Callers share batches only briefly, so no batch has more records than all of them send at once.
        let a_batch = report["records_per_batch"].as_f64().unwrap();
        assert!((1.0..=f64::from(4 * records)).contains(&a_batch), "{report}");
    }
}

/// The report of a run with four callers.
async fn bench(program: &Program, cluster: &DevCluster, records: u32, duration: &str) -> Value {
    let mut command = Command::new(thalweg_binary());
    command.args(["bench", "produce", "--api", "kinesis", "--client"]).arg(program.sources().join("run"));
    command.args(["--batch-records", &records.to_string(), "--concurrency", "4", "--shards", "2"]);
    command.args(["--warm-up", "1s", "--duration", duration, "--settle", "0s", "--no-host", "--json"]);
    command.env("THALWEG_ENDPOINT", &cluster.endpoints()[0]).env("PROFILE", "dev");
    let output = tokio::task::spawn_blocking(move || command.output()).await.unwrap().unwrap();
    let (told, complaints) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{}: {complaints}", output.status);
    serde_json::from_str(&told).unwrap_or_else(|_| panic!("no report: {told}{complaints}"))
}
