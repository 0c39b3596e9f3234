//! The Helm chart `helm/thalweg` and the packages, tested by the Python programs in `helm/`.
//!
//! They render the chart, compare it with `golden/`, and run its pods as processes. To run one by itself:
//! `THALWEG_BIN=PATH pytest tests/chart/helm/test_pods.py`.

use std::time::Duration;

use client_tests::Program;
use thalweg_sandbox::{notice, thalweg_binary};

/// Several times as long as the slowest takes on a busy machine.
const RUN_TIMEOUT: Duration = Duration::from_secs(600);

const HELM: Program = Program {
    folder: "helm",
    tools: &["python3", "setpriv"],
    install: "python3 -m venv $OUT/venv && $OUT/venv/bin/pip install -q -r requirements.txt",
    run: "export PATH=$OUT/venv/bin:$PATH PYTHONDONTWRITEBYTECODE=1; exec \"$@\"",
};

const PROMETHEUS: Program = Program { tools: &["python3", "setpriv", "promtool"], ..HELM };
const LANGUAGES: Program = Program { tools: &["python3", "go", "npm", "mvn"], ..HELM };

#[tokio::test]
async fn the_programs_are_typed_and_free_of_lint() {
    succeeds(HELM, "ruff check --no-cache . && ruff format --no-cache --check . && mypy --cache-dir $OUT/mypy .").await;
}

#[tokio::test]
async fn manifests_are_valid_and_wrong_values_are_refused() {
    succeeds(HELM, "exec pytest test_manifests.py test_values.py test_upgrades.py test_image.py test_service.py").await;
}

#[tokio::test]
async fn the_project_can_be_published_under_other_names() {
    succeeds(LANGUAGES, "exec pytest test_names.py").await;
}

#[tokio::test]
async fn pods_lose_no_record_through_the_life_of_a_cluster() {
    succeeds(HELM, "exec pytest -s test_pods.py test_sites.py").await;
}

#[tokio::test]
async fn a_cluster_converges_to_its_values() {
    succeeds(HELM, "exec pytest test_converge.py test_selectors.py").await;
}

#[tokio::test]
async fn pods_and_clients_meet_by_name_over_ipv6() {
    succeeds(HELM, "exec ./with-ipv6 pytest test_ipv6.py").await;
}

#[tokio::test]
async fn alerts_use_known_metrics_and_fire_in_time() {
    succeeds(PROMETHEUS, "exec pytest test_monitoring.py").await;
}

async fn succeeds(program: Program, script: &str) {
    if !program.can_run() {
        return;
    }
    program.install().await.unwrap();
    let binary = tokio::task::spawn_blocking(thalweg_binary).await.unwrap();
    let mut command = program.command();
    command.args(["bash", "bash", "-euc", script]).env("THALWEG_BIN", binary);
    let output = tokio::time::timeout(RUN_TIMEOUT, command.output()).await.expect("it ends in time").unwrap();
    let (told, complaints) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    println!("{told}");
    assert!(output.status.success(), "{script}: {}\n{told}{complaints}", output.status);
    if let Some(why) = told.lines().find_map(|line| line.strip_prefix("not run here: ")) {
        notice::not_tested(script, why);
    }
}
