//! Unmodified clients of Firehose, and of the channels of Kinesis.
//!
//! Terraform runs only where its provider is at hand: see `terraform/README.md`.

use std::path::Path;
use std::time::Duration;

use client_tests::{DevCluster, Program, Server, installed};
use thalweg_sandbox::notice;
use thalweg_test_cluster::eventually;

use crate::{CLI, GO, HANDLED_WITHIN, JAVA, JAVASCRIPT, passes};

/// A program that runs longer than this hangs. Terraform takes minutes on a busy machine.
const RUN_TIMEOUT: Duration = Duration::from_secs(1800);

/// boto3 with Firehose, in the virtual environment that its requirements need.
const BOTO3: Program = Program { folder: "firehose", ..Program::BOTO3 };

/// Microsoft's emulator of Azure's storage.
const AZURITE: Program = Program {
    folder: "azurite",
    tools: &["node", "npm"],
    install: "cp package.json package-lock.json $OUT && cd $OUT && npm ci --silent --ignore-scripts",
    // `firehose/azure_storage.py` starts it.
    run: "false",
};

pub(crate) const TERRAFORM: Program = Program {
    folder: "terraform",
    tools: &["python3", "openssl"],
    // The provider takes only HTTPS for an endpoint, so the receiver needs a certificate.
    install: "python3 -m venv $OUT/venv && $OUT/venv/bin/pip install -q -r ../firehose/requirements.txt && \
              openssl req -x509 -newkey rsa:2048 -nodes -days 3650 -subj /CN=receiver -addext subjectAltName=IP:127.0.0.1 \
              -addext basicConstraints=critical,CA:FALSE -keyout $OUT/receiver.key -out $OUT/receiver.pem",
    run: "PYTHONPATH=../firehose exec $OUT/venv/bin/python -B sequence.py",
};

#[tokio::test]
async fn boto3_delivers() {
    delivers(BOTO3).await;
}

#[tokio::test]
async fn the_aws_cli_delivers() {
    delivers(Program { run: "PATH=$OUT/venv/bin:$PATH exec ./firehose.sh", ..CLI }).await;
}

#[tokio::test]
async fn the_javascript_sdk_delivers() {
    delivers(Program { run: "exec node $OUT/firehose.mjs", ..JAVASCRIPT }).await;
}

#[tokio::test]
async fn the_go_sdk_delivers() {
    delivers(Program { run: "exec $OUT/firehose", ..GO }).await;
}

#[tokio::test]
async fn the_java_sdk_delivers() {
    let run = "exec java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp \"$OUT/classes:$OUT/dependency/*\" Firehose";
    delivers(Program { run, ..JAVA }).await;
}

#[tokio::test]
async fn duckdb_and_pyarrow_read_converted_records() {
    checks_itself(Program { run: "exec $OUT/venv/bin/python -B conversion.py", ..BOTO3 }, "conversion").await;
}

#[tokio::test]
async fn an_http_endpoint_gets_its_key_and_attributes() {
    checks_itself(Program { run: "exec $OUT/venv/bin/python -B endpoint.py", ..BOTO3 }, "endpoint").await;
}

#[tokio::test]
async fn services_that_refuse_throttle_or_hang_cost_no_good_record() {
    checks_itself(Program { run: "exec $OUT/venv/bin/python -B services.py", ..BOTO3 }, "services").await;
}

#[tokio::test]
async fn a_channel_fills_its_bucket() {
    checks_itself(Program { run: "exec $OUT/venv/bin/python -B channel.py", ..BOTO3 }, "channel").await;
}

#[tokio::test]
async fn compressed_and_joined_records_arrive_readable() {
    checks_itself(Program { run: "exec $OUT/venv/bin/python -B processors.py", ..BOTO3 }, "processors").await;
}

#[tokio::test]
async fn places_work_with_keys_roles_profiles_and_a_proxy() {
    let run = "exec $OUT/venv/bin/python -B places.py";
    checks_itself(Program { run, tools: &["python3", "openssl"], ..BOTO3 }, "places").await;
}

#[tokio::test]
async fn deliveries_and_backups_use_the_storage_of_azure() {
    if AZURITE.can_run() {
        AZURITE.install().await.unwrap();
        checks_itself(Program { run: "exec $OUT/venv/bin/python -B azure_storage.py", ..BOTO3 }, "azure").await;
    }
}

#[tokio::test]
async fn terraform_finds_no_difference_after_any_step() {
    if has_terraform() {
        TERRAFORM.install().await.unwrap();
        let cluster = DevCluster::trusting(&installed(TERRAFORM.folder).join("receiver.pem")).await.unwrap();
        passes_with(&cluster, TERRAFORM, "terraform").await;
    }
}

#[tokio::test]
async fn terraform_finds_no_difference_in_tables_after_any_step() {
    if has_terraform() {
        let program = Program { run: "PYTHONPATH=../firehose exec $OUT/venv/bin/python -B tables.py", ..TERRAFORM };
        checks_itself(program, "terraform-tables").await;
    }
}

pub(crate) fn has_terraform() -> bool {
    let has_providers = std::env::var_os("TERRAFORM_PROVIDERS").is_some();
    if !has_providers {
        notice::left_out("terraform", "TERRAFORM_PROVIDERS is not set; see tests/clients/terraform/README.md");
    }
    has_providers && TERRAFORM.can_run()
}

async fn checks_itself(program: Program, name: &str) {
    if program.can_run() {
        program.install().await.unwrap();
        passes_with(&DevCluster::signed().await.unwrap(), program, name).await;
    }
}

/// Runs a program that uses the command `thalweg` too, and looks into the buckets itself.
pub(crate) async fn passes_with(cluster: &DevCluster, program: Program, name: &str) {
    let server = Server { endpoint: cluster.endpoints()[0].clone(), stream: name.to_owned() };
    let mut command = program.command_for(&server);
    command.envs(cluster.operator_environment()).env("NODES", cluster.endpoints().join(" "));
    tokio::time::timeout(RUN_TIMEOUT, passes(command)).await.unwrap();
}

/// Runs a program whose last line lists the records that must arrive in the bucket that is called like its stream.
async fn delivers(program: Program) {
    if !program.can_run() {
        return;
    }
    program.install().await.unwrap();
    let cluster = DevCluster::signed().await.unwrap();
    let server = Server { endpoint: cluster.endpoints()[0].clone(), stream: format!("{}-clicks", program.folder) };
    let last_line = program.start(&server).unwrap().finish().await.unwrap();
    let mut written: Vec<String> = serde_json::from_str(&last_line).unwrap();
    let bucket = cluster.buckets().join(&server.stream);
    written.sort_unstable();
    let delivered = eventually("all records are in the bucket", HANDLED_WITHIN, async || {
        let mut lines = lines_below(&bucket);
        lines.sort_unstable();
        (lines.len() >= written.len()).then_some(lines)
    });
    assert_eq!(delivered.await.unwrap(), written, "each record once");
}

/// The lines of all files in a folder and its folders, which may not exist yet.
fn lines_below(folder: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let lines = entries.flat_map(|entry| match entry.path() {
        path if path.is_dir() => lines_below(&path),
        path => std::fs::read_to_string(path).unwrap_or_default().lines().map(str::to_owned).collect(),
    });
    lines.collect()
}
