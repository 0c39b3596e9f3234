//! The connections that the peer port accepts.
//!
//! Holds: if nodes must use TLS, a caller without the certificate of a node gets no answer. A slow handshake delays
//! no other one, and ends after [`HANDSHAKE_TIMEOUT`].

use std::io;
use std::io::IoSlice;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::{Stream, StreamExt};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;
use tonic::transport::server::{Connected, TcpConnectInfo};

use super::{NodeTls, Tls};
use crate::descriptors::{Port, Refusals};

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Handshakes at the same time. Further connections wait.
const HANDSHAKES_MAX: usize = 1_024;
/// The first byte of a TLS handshake.
pub(crate) const TLS_HANDSHAKE: u8 = 0x16;

/// A connection of another node.
pub(crate) struct PeerSocket(Either<Box<TlsStream<TcpStream>>, TcpStream>);

/// The connections of a port for nodes.
pub(crate) fn peer_sockets(port: Port, tls: Option<Tls>) -> impl Stream<Item = io::Result<PeerSocket>> {
    let tls = tls.filter(|tls| tls.for_nodes().is_some());
    // Apart from those of the port, whose number says that a limit is too low.
    let refusals = Refusals::default();
    let handshakes = port.into_stream().map(move |socket| {
        let (tls, refusals) = (tls.clone(), refusals.clone());
        async move {
            let Some(tls) = tls else { return socket.map(|socket| PeerSocket(Either::Right(socket))).ok() };
            let greeted = tokio::time::timeout(HANDSHAKE_TIMEOUT, greet(socket.ok()?, &tls)).await;
            greeted.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())).inspect_err(|e| refuse(&refusals, e)).ok()
        }
    });
    handshakes.buffer_unordered(HANDSHAKES_MAX).filter_map(|socket| std::future::ready(socket.map(Ok)))
}

async fn greet(socket: TcpStream, tls: &Tls) -> io::Result<PeerSocket> {
    if tls.settings.nodes == NodeTls::Optional {
        let mut first = [0];
        if socket.peek(&mut first).await? == 1 && first[0] != TLS_HANDSHAKE {
            return Ok(PeerSocket(Either::Right(socket)));
        }
    }
    let acceptor = tls.for_nodes().ok_or(io::ErrorKind::Unsupported)?;
    Ok(PeerSocket(Either::Left(Box::new(acceptor.accept(socket).await?))))
}

fn refuse(refusals: &Refusals, error: &io::Error) {
    tracing::debug!(%error, "a connection to the peer port failed its TLS handshake");
    // rustls reports every protocol and certificate error as `InvalidData`.
    refusals.note(if error.kind() == io::ErrorKind::InvalidData {
        "a client of the peer port did not present a node certificate (`tls.authority`)"
    } else {
        "a client of the peer port did not finish its TLS handshake: check the network and the CPU load of both sides"
    });
}

impl Connected for PeerSocket {
    type ConnectInfo = TcpConnectInfo;

    fn connect_info(&self) -> TcpConnectInfo {
        match &self.0 {
            Either::Left(secured) => secured.get_ref().0.connect_info(),
            Either::Right(plain) => plain.connect_info(),
        }
    }
}

impl AsyncRead for PeerSocket {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buf)
    }
}

impl AsyncWrite for PeerSocket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
