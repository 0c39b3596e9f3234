//! `thalweg dev health` and `thalweg dev reset`: the two HTTP calls of tests, for an image that has no curl.
//!
//! Holds: a reset never guesses between two clusters that the environment names. Each failure has exit code 1, the only
//! one that Docker defines for a failed health check.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{anyhow, bail};
use clap::{Args, Subcommand};
use http_body_util::{BodyExt, Full, Limited};
use hyper::header::HOST;
use hyper::{Method, Request, StatusCode};
use thalweg_aws_protocol::sign::{BodyHash, RequestParts, Signer};
use thalweg_cli::context::{self, Contexts};
use thalweg_client::{Client, Credentials};
use thalweg_tls::dial::Dialler;
use thalweg_types::{Clock, SystemClock, visible};
use tokio::time::timeout;

use super::variables;
use crate::cli::ConnectArgs;
use crate::exit::Failure;
use crate::http;
use crate::output::tell;

const HEALTH_TIMEOUT: Duration = Duration::from_secs(5);
/// Longer than the cluster's own limits, so that its reason arrives.
const RESET_TIMEOUT: Duration = Duration::from_secs(300);
const ANSWER_BYTES_MAX: usize = 64 * 1024;

/// A call to a development cluster.
#[derive(Debug, Subcommand)]
pub(super) enum DevCall {
    /// Check that the development cluster and all its streams are ready
    Health {
        /// For container health checks: ignore the endpoint and check the container's own cluster; succeed if
        /// THALWEG_DEV is not set
        #[arg(long, conflicts_with_all = ["endpoint", "context"])]
        if_enabled: bool,
        #[command(flatten)]
        target: Target,
    },
    /// Delete everything in the development cluster, and recreate its initial streams and definitions
    Reset(Target),
}

/// Which cluster is called.
#[derive(Args, Debug)]
pub(super) struct Target {
    /// The --port of a cluster on this machine [default: the endpoint or context, or else THALWEG_DEV_PORT]
    #[arg(long, conflicts_with_all = ["endpoint", "context"])]
    port: Option<u16>,
    /// The --listen of a cluster on this machine
    #[arg(long, value_name = "IP", conflicts_with_all = ["endpoint", "context"])]
    listen: Option<IpAddr>,
    #[command(flatten)]
    connect: ConnectArgs,
}

impl Target {
    fn local(&self, listen: IpAddr, port: u16) -> SocketAddr {
        // `[::]` takes IPv4 too, and containers often have no IPv6 address on loopback.
        let listen = self.listen.unwrap_or(listen);
        let ip = if listen.is_unspecified() { Ipv4Addr::LOCALHOST.into() } else { listen };
        SocketAddr::new(ip, self.port.unwrap_or(port))
    }

    /// Flags count first, then the endpoint or context of all commands, and then `local`.
    fn client(mut self, local: SocketAddr, is_reset: bool) -> Result<Client, Failure> {
        let has_flag = self.connect.context.is_some() || !self.connect.endpoint.is_empty();
        if self.port.is_some() || self.listen.is_some() || !(has_flag || is_cluster_chosen()?) {
            self.connect.endpoint = vec![local.to_string()];
        }
        if !is_reset {
            return self.connect.client_with(|_| Ok(None));
        }
        let client = self.connect.client()?;
        let endpoint = &client.endpoints()[0];
        if !has_flag && variables::has_port() && endpoint.replace("localhost", "127.0.0.1") != local.to_string() {
            return Err(Failure::usage(format!(
                "nothing was reset: THALWEG_DEV_PORT points to {local}, but other commands use {endpoint}; choose \
                 one with --port, --endpoint or --context"
            )));
        }
        Ok(client)
    }
}

fn is_cluster_chosen() -> Result<bool, Failure> {
    Ok(context::overriding_variable().is_some() || Contexts::of_user()?.current() != context::DEFAULT)
}

impl DevCall {
    /// `listen` and `port` are those of the variables, or the defaults.
    pub(super) async fn run(self, listen: IpAddr, port: u16) -> anyhow::Result<()> {
        let is_own = matches!(self, DevCall::Health { if_enabled: true, .. });
        if is_own && !variables::is_enabled() {
            tell("nothing was checked, because THALWEG_DEV is not set");
            return Ok(());
        }
        let (target, method, path, limit, state) = match self {
            DevCall::Health { target, .. } => (target, Method::HEAD, "/health", HEALTH_TIMEOUT, "ready"),
            DevCall::Reset(target) => (target, Method::POST, "/reset", RESET_TIMEOUT, "reset"),
        };
        let (local, limit) = (target.local(listen, port), target.connect.timeout.unwrap_or(limit));
        let client = (!is_own).then(|| target.client(local, method == Method::POST));
        let client = client.transpose().map_err(|failure| anyhow!("{failure}"))?;
        let address = client.as_ref().map_or_else(|| local.to_string(), |client| client.endpoints()[0].clone());
        match timeout(limit, send(client.as_ref(), &address, method, path)).await {
            Ok(Ok((StatusCode::OK, _))) => tell(&format!("the cluster at {address} is {state}")),
            Ok(Ok((status, why))) => {
                let why = if why.is_empty() { status.to_string() } else { why };
                bail!("the cluster at {address} is not {state}: {}", visible(why.trim()))
            }
            Ok(Err(error)) => bail!("cannot reach a cluster at {address}: {error}; specify its --port or --endpoint"),
            Err(_) => bail!("{address} did not respond within {limit:?}"),
        }
        Ok(())
    }
}

/// The headers that sign a request without a body, if the client has a key.
fn signature(client: &Client, address: &str, method: &str, path: &str) -> Option<Vec<(&'static str, String)>> {
    let (id, secret) = client.credentials().and_then(Credentials::key)?;
    let signer = Signer {
        access_key: &id,
        secret: secret.reveal(),
        session_token: None,
        region: "us-east-1",
        now: SystemClock.now(),
    };
    let headers = [("host", address.as_bytes())];
    Some(signer.sign(&RequestParts { method, path, query: "", headers: &headers }, BodyHash::of(b"")))
}

async fn send(
    client: Option<&Client>,
    address: &str,
    method: Method,
    path: &str,
) -> anyhow::Result<(StatusCode, String)> {
    let tls = client.and_then(Client::tls).cloned().map(Dialler::for_http1_client);
    let mut sender = http::connect(tls.as_ref(), address).await?;
    let signed = client.and_then(|client| signature(client, address, method.as_str(), path));
    let mut request = Request::builder().method(method).uri(path).header(HOST, address);
    for (name, value) in signed.unwrap_or_default() {
        request = request.header(name, value);
    }
    let (head, body) = sender.send_request(request.body(Full::default())?).await?.into_parts();
    let body = Limited::new(body, ANSWER_BYTES_MAX).collect().await.map_err(|error| anyhow!(error))?;
    Ok((head.status, String::from_utf8_lossy(&body.to_bytes()).into_owned()))
}
