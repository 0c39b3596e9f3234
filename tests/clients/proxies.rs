//! The recipes of `docs/operating/proxies.md`, run by real proxies with only their addresses replaced. Each must serve
//! HTTP/1.1, HTTP/2 and gRPC on one port, and keep signatures valid.

use std::process::Stdio;
use std::time::Duration;

use client_tests::{DevCluster, Program, Server, has_tools, report};
use thalweg_test_cluster::{Port, eventually};
use tokio::net::TcpStream;
use tokio::process::Command;

use crate::{CLI, GO, JAVA, JAVASCRIPT, PYTHON_LIBRARY};

const PAGE: &str = include_str!("../../docs/operating/proxies.md");
const PATIENCE: Duration = Duration::from_secs(60);
/// Each runs as one process in the foreground, and writes only into its working directory.
const NGINX: &str =
    "exec /usr/sbin/nginx -e stderr -p \"$PWD\" -c recipe -g 'daemon off; master_process off; pid pid;'";
const HAPROXY: &str = "exec /usr/sbin/haproxy -db -f recipe";

/// Programs that print the number of records that they have written and read back.
const ROUND_TRIPS: [Program; 2] = [
    Program { run: "exec java -XX:TieredStopAtLevel=1 -cp \"$OUT/classes:$OUT/dependency/*\" Synchronous", ..JAVA },
    Program {
        run: "THALWEG_ENDPOINT=$AWS_ENDPOINT_URL_KINESIS THALWEG_CREDENTIALS= PYTHONPATH=../../../clients/python/src \
              exec $OUT/venv/bin/python -B round_trip.py",
        ..PYTHON_LIBRARY
    },
];

const SDKS: [Program; 4] = [Program::BOTO3, GO, JAVA, JAVASCRIPT];

#[tokio::test]
async fn nginx_serves_the_sdks_and_grpc() {
    serves("nginx", NGINX, &SDKS, &ROUND_TRIPS).await;
}

#[tokio::test]
async fn nginx_serves_the_aws_cli() {
    serves("nginx", NGINX, &[CLI], &[]).await;
}

#[tokio::test]
async fn haproxy_serves_the_sdks_and_grpc() {
    serves("haproxy", HAPROXY, &SDKS, &ROUND_TRIPS).await;
}

#[tokio::test]
async fn haproxy_serves_the_aws_cli() {
    serves("haproxy", HAPROXY, &[CLI], &[]).await;
}

fn recipe(language: &str) -> String {
    let (_, block) = PAGE.split_once(&format!("```{language}\n")).expect("the page has the recipe");
    block.split_once("```").expect("the block ends").0.to_owned()
}

async fn serves(proxy: &str, script: &str, reporting: &[Program], round_trips: &[Program]) {
    if !has_tools("proxies", &[&format!("/usr/sbin/{proxy}")]) {
        return;
    }
    let cluster = DevCluster::new_signed().await.unwrap();
    let port = Port::reserve();
    // The third node refuses connections, as it would during a restart.
    let stopped = Port::reserve();
    let endpoint = port.address().to_string();
    let addresses = [
        ("0.0.0.0:4567", &endpoint),
        ("node-1:4567", &cluster.endpoints()[0]),
        ("node-2:4567", &cluster.endpoints()[1]),
        ("node-3:4567", &stopped.address().to_string()),
    ];
    let mut recipe = recipe(proxy);
    for (printed, actual) in addresses {
        assert!(recipe.contains(printed), "the recipe lacks {printed}");
        recipe = recipe.replace(printed, actual);
    }
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("recipe"), recipe).unwrap();
    let mut command = Command::new("bash");
    command.args(["-c", script]).current_dir(&dir).stdin(Stdio::null()).kill_on_drop(true);
    let _proxy = command.spawn().unwrap();
    eventually("the proxy listens", PATIENCE, async || TcpStream::connect(&endpoint).await.ok()).await.unwrap();

    for program in reporting.iter().copied().filter(Program::can_run) {
        program.install().await.unwrap();
        let server = Server { endpoint: endpoint.clone(), stream: format!("{}-stream", program.folder) };
        let report = program.report(&server).await.unwrap();
        let complaints = report::check(&report, &server.stream.parse().unwrap(), &cluster.client()).await.unwrap();
        assert!(complaints.is_empty(), "{}:\n  {}", report.sdk, complaints.join("\n  "));
    }
    for program in round_trips.iter().copied().filter(Program::can_run) {
        program.install().await.unwrap();
        let server = Server { endpoint: endpoint.clone(), stream: format!("{}-round-trip", program.folder) };
        assert_eq!(program.start(&server).unwrap().finish().await.unwrap(), "4", "{}", program.folder);
    }
}
