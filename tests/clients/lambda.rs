//! Unmodified runtimes of Lambda, and unmodified clients of its API.

use client_tests::{DevCluster, Program};

use crate::firehose::{TERRAFORM, has_terraform, passes_with};

const PYTHON: Program = Program {
    folder: "lambda",
    run: "PYTHONPATH=../firehose exec $OUT/venv/bin/python -B ${STREAM#lambda-}.py",
    ..Program::BOTO3
};

/// The runtime for Node.js. It compiles a client of its own, which takes a minute. The headers come with Node.js.
const NODE_JS: Program = Program {
    folder: "lambda-node",
    tools: &["node", "npm", "cmake", "make", "g++"],
    install: "cp package.json package-lock.json $OUT && cd $OUT && \
              npm_config_nodedir=$(node -p 'path.resolve(process.execPath, \"../..\")') CFLAGS=-O0 CXXFLAGS=-O0 \
              npm ci --silent",
    // `lambda/runtimes.py` starts it.
    run: "false",
};

/// Runs `NAME.py`.
async fn passes(name: &str, is_signed: bool) {
    if PYTHON.can_run() {
        PYTHON.install().await.unwrap();
        let cluster = if is_signed { DevCluster::signed().await } else { DevCluster::shared().await };
        passes_with(&cluster.unwrap(), PYTHON, &format!("lambda-{name}")).await;
    }
}

#[tokio::test]
async fn runtimes_for_python_take_records_from_any_node() {
    passes("direct", true).await;
}

#[tokio::test]
async fn the_runtime_for_node_js_is_served_by_a_node_and_by_the_command() {
    if NODE_JS.can_run() {
        NODE_JS.install().await.unwrap();
        passes("nodejs", false).await;
    }
}

#[tokio::test]
async fn a_runtime_may_close_its_connection_and_is_told_a_true_memory_size() {
    passes("habits", false).await;
}

#[tokio::test]
async fn an_emulator_gets_no_event_that_it_would_cut_and_only_its_killer_is_blamed() {
    passes("emulator", false).await;
}

#[tokio::test]
async fn boto3_manages_mappings_and_invokes() {
    passes("mappings", true).await;
}

#[tokio::test]
async fn a_mapping_keeps_what_it_gives_up_whatever_its_destination_is() {
    passes("destinations", true).await;
}

#[tokio::test]
async fn a_processor_that_answers_differently_each_time_puts_each_record_into_one_object() {
    passes("processor", true).await;
}

#[tokio::test]
async fn terraform_finds_no_difference_in_mappings_after_any_step() {
    if has_terraform() {
        TERRAFORM.install().await.unwrap();
        let program = Program { run: "PYTHONPATH=../firehose exec $OUT/venv/bin/python -B mappings.py", ..TERRAFORM };
        passes_with(&DevCluster::signed().await.unwrap(), program, "terraform-mappings").await;
    }
}
