//! The client libraries of all languages do the same: each plays the same scenarios, through its agent, against a
//! cluster of three nodes, and gets the same verdict.
//!
//! ```text
//!   scenarios/*.toml ──► Play: steps, in every language at once ──► agents ──► cluster
//!                          │                                          │          ▲
//!                          └── kills and pauses, of agents and nodes ─┼──────────┘
//!   complaints ◄── verdict ◄── Log: what was written and handled ◄────┘
//! ```
//! `conformance/README.md` describes the agents. AGENTS=python,go limits the languages, and SCENARIOS=failures the
//! scenarios.

#[path = "conformance/agent.rs"]
mod agent;
#[path = "conformance/evidence.rs"]
mod evidence;
#[path = "conformance/expiry.rs"]
mod expiry;
#[path = "conformance/log.rs"]
mod log;
#[path = "conformance/packed.rs"]
mod packed;
#[path = "conformance/play.rs"]
mod play;
#[path = "conformance/queue.rs"]
mod queue;
#[path = "conformance/scenario.rs"]
mod scenario;
#[path = "conformance/verdict.rs"]
mod verdict;

use agent::Language;
use futures::future::join_all;
use scenario::Scenario;
use thalweg_sandbox::thalweg_binary;
use thalweg_test_cluster::{ClusterOptions, TestCluster};
use tokio::sync::Mutex;

fn options() -> ClusterOptions {
    ClusterOptions::new(thalweg_binary().to_str().expect("the path is text")).set("THALWEG_LOG", evidence::NODE_LOG)
}

#[tokio::test(flavor = "multi_thread")]
async fn every_language_passes_every_scenario() {
    let languages: Vec<Language> = agent::LANGUAGES.into_iter().filter(Language::can_run).collect();
    let scenarios = scenario::all().unwrap();
    join_all(languages.iter().map(|language| async { language.prepare().await.unwrap() })).await;
    let cluster = Mutex::new(TestCluster::start(options()).await.unwrap());

    // A fault of the cluster affects all, so these scenarios are played alone.
    let (alone, together): (Vec<Scenario>, Vec<Scenario>) =
        scenarios.into_iter().partition(Scenario::has_faults_of_nodes);
    // The load of the groups starves the nodes for longer than the visibility of a queue.
    let (queues, groups): (Vec<Scenario>, Vec<Scenario>) =
        together.into_iter().partition(|scenario| scenario.queue().is_some());
    let mut complaints = Vec::new();
    for together in [groups, queues] {
        complaints.extend(join_all(together.iter().map(|scenario| play::play(scenario, &languages, &cluster))).await);
    }
    for scenario in &alone {
        complaints.push(play::play(scenario, &languages, &cluster).await);
    }
    let complaints = complaints.concat();
    assert!(complaints.is_empty(), "\n{}", complaints.join("\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn every_language_gets_packed_records_one_by_one_and_acknowledges_each() {
    let languages: Vec<Language> = agent::LANGUAGES.into_iter().filter(Language::can_run).collect();
    join_all(languages.iter().map(|language| async { language.prepare().await.unwrap() })).await;
    let cluster = TestCluster::start(options()).await.unwrap();
    let played = join_all(languages.iter().map(|language| packed::play(language, &cluster))).await;
    let complaints: Vec<String> = played.into_iter().flatten().collect();
    assert!(complaints.is_empty(), "\n{}", complaints.join("\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn every_library_works_with_a_role_across_expiries_and_under_a_quota() {
    // The Rust client has its own tests for roles.
    let languages = agent::LANGUAGES.into_iter().filter(|language| language.name != "rust" && language.can_run());
    run_script("roles.py", &["python3", "openssl"], languages).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_language_fills_batches_reports_its_state_and_survives_a_bad_network() {
    run_script("services.py", &["python3", "unshare"], agent::LANGUAGES.into_iter().filter(Language::can_run)).await;
}

/// Runs scenarios that start their own nodes.
async fn run_script(name: &str, tools: &[&str], languages: impl Iterator<Item = Language>) {
    let mut command = tokio::process::Command::new("python3");
    command.arg("-B").arg(format!("{}/conformance/{name}", env!("CARGO_MANIFEST_DIR"))).arg(thalweg_binary());
    for language in languages {
        language.prepare().await.unwrap();
        command.arg(language.script()).arg(language.out());
    }
    if client_tests::has_tools(name, tools) {
        let output = command.output().await.unwrap();
        // The summary has the measured pauses, and names the checks that do not apply to a language.
        print!("{}", String::from_utf8_lossy(&output.stdout));
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
}
