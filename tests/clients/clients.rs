//! Unmodified AWS clients against `thalweg dev`: each creates a stream, writes, reads by polling
//! and by fan-out through a split and a merge, changes settings, deletes, and makes wrong calls.
//!
//! Each language has a folder with its program. The client libraries come from their registries, in the
//! versions that the folder pins. To run a program by itself, against any server: `STREAM=trial
//! AWS_ENDPOINT_URL_KINESIS=http://127.0.0.1:4567 python3 tests/clients/python/client.py`.

mod console;
mod firehose;
mod lambda;
mod localstack;
mod proxies;
mod queues;

use std::io::Write;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use client_tests::{CREDENTIALS, DevCluster, Program, Server, has_tools, installed, report};
use thalweg_client::{CreateStream, StreamName};
use thalweg_sandbox::thalweg_binary;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;
use tokio::sync::Mutex;

/// Generous, because test machines are busy.
const HANDLED_WITHIN: Duration = Duration::from_secs(60);

const CLI: Program = Program {
    folder: "cli",
    tools: &["python3", "jq"],
    install: "python3 -m venv $OUT/venv && $OUT/venv/bin/pip install -q -r requirements.txt",
    run: "PATH=$OUT/venv/bin:$PATH exec ./client.sh",
};

const JAVASCRIPT: Program = Program::JAVASCRIPT;

const GO: Program = Program {
    folder: "go",
    tools: &["go"],
    install: "go build -o $OUT/client . && go build -o $OUT/firehose ./firehose",
    run: "exec $OUT/client",
};

const JAVA: Program = Program::JAVA;

const RUST: Program = Program {
    folder: "rust",
    tools: &["cargo"],
    install: "cargo build --locked --bin client-test --target-dir $OUT",
    run: "exec $OUT/debug/client-test",
};

const GRPC: Program = Program {
    folder: "grpc",
    tools: &["python3"],
    install: "python3 -m venv $OUT/venv && $OUT/venv/bin/pip install -q -r requirements.txt && cp client.py $OUT && \
              $OUT/venv/bin/python -m grpc_tools.protoc -I ../../../proto --python_out=$OUT --grpc_python_out=$OUT \
              thalweg/v1/stream.proto",
    run: "exec $OUT/venv/bin/python $OUT/client.py",
};

/// The library in `clients/python`. Its tests start clusters of their own.
const PYTHON_LIBRARY: Program = Program {
    folder: "groups",
    tools: &["python3"],
    install: "python3 -m venv $OUT/venv && $OUT/venv/bin/pip install -q -r requirements.txt",
    run: "PATH=$OUT/venv/bin:$PATH exec ../../../clients/python/check",
};

#[tokio::test]
async fn the_python_library_passes_its_checks() {
    if PYTHON_LIBRARY.can_run() {
        PYTHON_LIBRARY.install().await.unwrap();
        passes(PYTHON_LIBRARY.command()).await;
    }
}

#[tokio::test]
async fn the_go_library_passes_its_checks() {
    library_passes_its_checks("go", &["go"]).await;
}

#[tokio::test]
async fn the_java_library_passes_its_checks() {
    library_passes_its_checks("java", &["java", "javac", "mvn"]).await;
}

#[tokio::test]
async fn the_typescript_library_passes_its_checks() {
    library_passes_its_checks("typescript", &["node", "npm"]).await;
}

#[tokio::test]
async fn the_program_of_the_rust_page_handles_its_record() {
    let page = include_str!("../../docs/clients/rust.md");
    let (_, program) = include_str!("rust_page.rs").split_once("\n\n").unwrap();
    assert!(page.contains(&format!("```rust\n{program}```")), "the page has another program than rust_page.rs");
    let cluster = DevCluster::signed().await.unwrap();
    let orders: StreamName = "orders".parse().unwrap();
    cluster.client().streams().create(&orders, CreateStream::default()).await.unwrap();
    let (id, secret) = CREDENTIALS;
    let mut command = Command::new(env!("CARGO_BIN_EXE_thalweg-rust-page"));
    command.env("THALWEG_ENDPOINT", &cluster.endpoints()[0]).env("THALWEG_CREDENTIALS", "");
    command.env("AWS_ACCESS_KEY_ID", id).env("AWS_SECRET_ACCESS_KEY", secret);
    let mut running = command.stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let mut lines = BufReader::new(running.stdout.take().unwrap()).lines();
    let handled = tokio::time::timeout(HANDLED_WITHIN, lines.next_line()).await.unwrap().unwrap().unwrap();
    assert!(handled.contains("two apples"), "{handled}");
}

/// Runs `clients/LANGUAGE/check`. The tests of a library start clusters of their own, so one library is checked at a
/// time.
async fn library_passes_its_checks(language: &str, tools: &[&str]) {
    static TURN: Mutex<()> = Mutex::const_new(());
    if has_tools(language, tools) {
        let _turn = TURN.lock().await;
        let out = installed(&format!("library-{language}"));
        std::fs::create_dir_all(&out).unwrap();
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../clients").join(language);
        let mut command = Command::new("./check");
        command.current_dir(folder).env("OUT", out).stdin(Stdio::null()).kill_on_drop(true);
        passes(command).await;
    }
}

async fn passes(mut check: Command) {
    let output = check.env("THALWEG_BIN", thalweg_binary()).output().await.unwrap();
    let said = [output.stdout, output.stderr].map(|text| String::from_utf8_lossy(&text).into_owned()).concat();
    assert!(output.status.success(), "{said}");
    // The test runner looks for skipped tests in this output, so it must bypass the capture of the harness.
    std::io::stderr().write_all(format!("\n{said}\n").as_bytes()).unwrap();
}

#[tokio::test]
async fn a_grpc_client_in_another_language_shows_an_access_key() {
    if !GRPC.can_run() {
        return;
    }
    GRPC.install().await.unwrap();
    let cluster = DevCluster::signed().await.unwrap();
    let server = Server { endpoint: cluster.endpoints()[0].clone(), stream: "grpc-stream".to_owned() };
    let said = GRPC.start(&server).unwrap().finish().await.unwrap();
    assert_eq!(said, "True UNAUTHENTICATED UNAUTHENTICATED");
}

#[tokio::test]
async fn boto3_works_unmodified() {
    works_unmodified(Program::BOTO3, FanOut::Yes).await;
}

#[tokio::test]
async fn the_aws_cli_works_unmodified() {
    works_unmodified(CLI, FanOut::No).await;
}

#[tokio::test]
async fn the_javascript_sdk_works_unmodified() {
    works_unmodified(JAVASCRIPT, FanOut::OverHttp1Too).await;
}

#[tokio::test]
async fn the_go_sdk_works_unmodified() {
    works_unmodified(GO, FanOut::Yes).await;
}

#[tokio::test]
async fn the_java_sdk_works_unmodified() {
    works_unmodified(JAVA, FanOut::Yes).await;
}

#[tokio::test]
async fn the_rust_sdk_works_unmodified() {
    works_unmodified(RUST, FanOut::Yes).await;
}

/// The ways in which a client can read besides polling.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FanOut {
    No,
    Yes,
    OverHttp1Too,
}

async fn works_unmodified(program: Program, fan_out: FanOut) {
    if !program.can_run() {
        return;
    }
    program.install().await.unwrap();
    let cluster = DevCluster::signed().await.unwrap();
    let stream: StreamName = format!("{}-stream", program.folder).parse().unwrap();
    let server = Server { endpoint: cluster.endpoints()[0].clone(), stream: stream.to_string() };
    let report = program.report(&server).await.unwrap();
    assert_eq!(report.fanned_out.is_some(), fan_out != FanOut::No, "{}", report.sdk);
    assert_eq!(report.fanned_out_http1.is_some(), fan_out == FanOut::OverHttp1Too, "{}", report.sdk);
    let complaints = report::check(&report, &stream, &cluster.client()).await.unwrap();
    assert!(complaints.is_empty(), "{}:\n  {}", report.sdk, complaints.join("\n  "));
}
