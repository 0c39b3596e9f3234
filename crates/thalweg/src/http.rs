//! Opens HTTP/1.1 connections to nodes.

use anyhow::anyhow;
use bytes::Bytes;
use http_body_util::Full;
use hyper::client::conn::http1::{self, SendRequest};
use hyper::rt::{Read, Write};
use hyper_util::rt::TokioIo;
use thalweg_tls::dial::Dialler;
use tokio::net::TcpStream;

/// Connects to `host:port`, with TLS if there is a dialler.
pub(crate) async fn connect(tls: Option<&Dialler>, address: &str) -> anyhow::Result<SendRequest<Full<Bytes>>> {
    if let Some(tls) = tls {
        let stream = tls.connect(address).await.map_err(|error| anyhow!("{error}"))?;
        return Ok(speak(stream).await?);
    }
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    Ok(speak(TokioIo::new(stream)).await?)
}

async fn speak(stream: impl Read + Write + Unpin + Send + 'static) -> hyper::Result<SendRequest<Full<Bytes>>> {
    let (sender, connection) = http1::handshake(stream).await?;
    // When the connection ends, the sender returns an error.
    tokio::spawn(async move { drop(connection.await) });
    Ok(sender)
}
