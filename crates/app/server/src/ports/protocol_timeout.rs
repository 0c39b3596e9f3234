//! Closes connections that do not reveal their protocol in time.
//!
//! HTTP/1.1 and HTTP/2 are distinguished by the 24 bytes with which HTTP/2 begins. The library that does this
//! waits for them without a limit: a client that sends one byte, or nothing after its TLS handshake, would
//! keep its place until it disconnects. After the 24th byte, the limits of the respective protocol apply.

use std::future::Future;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::connection_memory::Connection;

/// Length of the HTTP/2 preface. No HTTP/1.1 request that a node answers is shorter.
const PREFACE_BYTES: usize = 24;

/// A connection that counts the bytes it has received.
pub(crate) struct CountedReader<I> {
    io: I,
    bytes: Arc<AtomicUsize>,
    memory: Arc<Connection>,
}

/// Returns the connection, and a future that resolves if less than the preface arrives within
/// `timeout`. Otherwise the future never resolves.
pub(crate) fn detect_silence<I>(
    io: I,
    memory: Arc<Connection>,
    timeout: Duration,
) -> (CountedReader<I>, impl Future<Output = ()> + Send) {
    let bytes = Arc::new(AtomicUsize::new(0));
    let so_far = bytes.clone();
    let silent = async move {
        tokio::time::sleep(timeout).await;
        if so_far.load(Ordering::Relaxed) >= PREFACE_BYTES {
            std::future::pending::<()>().await;
        }
    };
    (CountedReader { io, bytes, memory }, silent)
}

impl<I: AsyncRead + Unpin> AsyncRead for CountedReader<I> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        ready!(Pin::new(&mut self.io).poll_read(cx, buf))?;
        let received = buf.filled().len() - before;
        self.bytes.fetch_add(received, Ordering::Relaxed);
        self.memory.note_received(received);
        Poll::Ready(Ok(()))
    }
}

impl<I: AsyncWrite + Unpin> AsyncWrite for CountedReader<I> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
