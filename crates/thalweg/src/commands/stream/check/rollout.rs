//! Waits until a rolling restart is complete, so that the Helm chart's jobs meet only nodes with the new settings.
//!
//! The chart passes these options as variables. An image of an earlier version ignores them, and checks the replicas.

use bytes::Bytes;
use futures::future::join_all;
use http_body_util::Full;
use hyper::Request;
use thalweg_client::NodeDescription;
use thalweg_input::duration;
use tokio::time::{Duration, Instant, sleep, timeout};

use super::{CheckArgs, POLL, missing};
use crate::exit::{Exit, Failure};
use crate::http;
use crate::output::tell;

const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(clap::Args, Debug)]
pub(super) struct RolloutArgs {
    /// Instead of the replicas, check that every running node is ready and has this DEPLOYMENT_REVISION
    #[arg(long, env = "THALWEG_ROLLOUT_REVISION", hide = true)]
    pub(super) revision: Option<String>,
    /// How long to pause after the rollout, so that other jobs that wait for it run first
    #[arg(long, env = "THALWEG_ROLLOUT_PAUSE", value_parser = duration::parse, hide = true)]
    pause: Option<Duration>,
}

pub(super) async fn wait(args: &CheckArgs, revision: &str) -> anyhow::Result<()> {
    let deadline = Instant::now() + args.wait;
    let mut reported = String::new();
    loop {
        // Until they have restarted, the nodes may refuse this access key or certificate.
        let pending = pending(args, revision).await.unwrap_or_else(|error| format!("{error:#}"));
        if pending.is_empty() {
            tell(&format!("all running nodes have revision {revision}"));
            sleep(args.rollout.pause.unwrap_or_default()).await;
            return Ok(());
        }
        if Instant::now() >= deadline {
            let hint = args.hint.as_ref().map(|hint| format!("; {hint}")).unwrap_or_default();
            return Err(Failure::new(Exit::Conflict, format!("the rollout is not complete: {pending}{hint}")).into());
        }
        if pending != reported {
            tell(&format!("waiting for the rollout: {pending}"));
            reported = pending;
        }
        sleep(POLL).await;
    }
}

/// What the rollout still lacks; empty when it is complete.
async fn pending(args: &CheckArgs, revision: &str) -> anyhow::Result<String> {
    let connection = args.connect.open()?;
    let cluster = connection.cluster().describe().await?;
    anyhow::ensure!(cluster.controller_leader.is_some(), "the controller has no leader");
    let running = cluster.nodes.iter().filter(|node| node.connected);
    let probes: Vec<_> = running.map(|node| obstacle(node, revision)).collect();
    let mut pending = missing(&args.nodes, &cluster.nodes, &[]);
    pending.extend(join_all(probes).await.into_iter().flatten());
    Ok(pending.join("; "))
}

async fn obstacle(node: &NodeDescription, revision: &str) -> Option<String> {
    let address = node.admin_address.as_str();
    let probe = async {
        let request = Request::get("/readyz").header("host", address).body(Full::<Bytes>::default())?;
        let mut sender = http::connect(None, address).await?;
        anyhow::Ok(sender.send_request(request).await?)
    };
    let state = match timeout(PROBE_TIMEOUT, probe).await {
        Ok(Ok(answer)) if answer.headers().get("deployment-revision").is_none_or(|has| has != revision) => {
            "has not restarted with the new settings"
        }
        Ok(Ok(answer)) if answer.status().is_success() => return None,
        Ok(Ok(_)) => "is not ready",
        _ => "does not respond",
    };
    Some(format!("node {} at {address} {state}", node.id))
}
