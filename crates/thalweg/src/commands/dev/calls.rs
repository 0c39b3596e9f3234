//! `thalweg dev health` and `thalweg dev reset`: the two HTTP calls of tests, for an image that has no curl.
//!
//! Holds: they find the cluster by the flags and variables that started it, never by a context. Each failure has exit
//! code 1, the only one that Docker defines for a failed health check.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{anyhow, bail};
use bytes::Bytes;
use clap::Subcommand;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::client::conn::http1;
use hyper::header::HOST;
use hyper::{Method, Request, StatusCode};
use hyper_util::rt::TokioIo;
use thalweg_types::visible;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::variables;
use crate::output::tell;

const HEALTH_TIMEOUT: Duration = Duration::from_secs(5);
/// Longer than the cluster's own limits, so that its reason arrives.
const RESET_TIMEOUT: Duration = Duration::from_secs(300);
const ANSWER_BYTES_MAX: usize = 64 * 1024;

/// A call to a development cluster that runs on this machine.
#[derive(Debug, Subcommand)]
pub(super) enum DevCall {
    /// Succeed if the development cluster on this machine is ready, with all its streams
    Health {
        /// Also succeed if THALWEG_DEV is not set, as in a container that runs another command
        #[arg(long)]
        if_enabled: bool,
    },
    /// Delete everything in the development cluster on this machine, and create what its start created
    Reset,
}

impl DevCall {
    pub(super) async fn run(self, listen: IpAddr, port: u16) -> anyhow::Result<()> {
        let (method, path, limit, state) = match self {
            DevCall::Health { if_enabled: true } if !variables::is_enabled() => {
                tell("nothing was checked, because THALWEG_DEV is not set");
                return Ok(());
            }
            DevCall::Health { .. } => (Method::HEAD, "/health", HEALTH_TIMEOUT, "ready"),
            DevCall::Reset => (Method::POST, "/reset", RESET_TIMEOUT, "reset"),
        };
        // `[::]` takes IPv4 too, and containers often have no IPv6 address on loopback.
        let ip = if listen.is_unspecified() { Ipv4Addr::LOCALHOST.into() } else { listen };
        let address = SocketAddr::new(ip, port);
        match timeout(limit, send(address, method, path)).await {
            Ok(Ok((StatusCode::OK, _))) => tell(&format!("the cluster at {address} is {state}")),
            Ok(Ok((status, why))) => {
                let why = if why.is_empty() { status.to_string() } else { why };
                bail!("the cluster at {address} is not {state}: {}", visible(why.trim()))
            }
            Ok(Err(error)) => bail!("no cluster answers at {address}: {error}; give the --port of `thalweg dev`"),
            Err(_) => bail!("{address} did not answer within {limit:?}"),
        }
        Ok(())
    }
}

async fn send(address: SocketAddr, method: Method, path: &str) -> anyhow::Result<(StatusCode, String)> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(TcpStream::connect(address).await?)).await?;
    tokio::spawn(connection);
    let request = Request::builder().method(method).uri(path).header(HOST, address.to_string());
    let (head, body) = sender.send_request(request.body(Empty::<Bytes>::new())?).await?.into_parts();
    let body = Limited::new(body, ANSWER_BYTES_MAX).collect().await.map_err(|error| anyhow!(error))?;
    Ok((head.status, String::from_utf8_lossy(&body.to_bytes()).into_owned()))
}
