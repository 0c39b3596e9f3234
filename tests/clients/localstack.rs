//! Tests as people write them for LocalStack, against the entry point of the image with only variables set.

use client_tests::Program;

use crate::firehose::has_terraform;
use crate::passes;

const PYTEST: Program =
    Program { folder: "localstack", run: "exec $OUT/venv/bin/python -Bm pytest $0", ..Program::BOTO3 };

const TIMED: &str = "test_reset.py::test_a_reset_takes_less_than_a_second";

async fn pytest(arguments: &str) {
    if PYTEST.can_run() {
        PYTEST.install().await.unwrap();
        let mut command = PYTEST.command();
        command.arg(arguments);
        passes(command).await;
    }
}

#[tokio::test]
async fn the_entry_point_is_ready_by_itself() {
    pytest("test_start.py").await;
}

#[tokio::test]
async fn boto3_gets_an_answer_from_every_service() {
    pytest("test_services.py").await;
}

#[tokio::test]
async fn a_reset_leaves_what_the_start_made() {
    pytest(&format!("test_reset.py --deselect {TIMED}")).await;
}

#[tokio::test]
async fn a_reset_takes_less_than_a_second() {
    pytest(TIMED).await;
}

#[tokio::test]
async fn the_examples_of_the_manual_work() {
    pytest("test_pages.py").await;
}

#[tokio::test]
async fn terraform_needs_no_skip_flags() {
    if has_terraform() {
        pytest("test_terraform.py").await;
    }
}
