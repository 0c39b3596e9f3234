//! Closes a connection whose node is silent.
//!
//! The HTTP/2 library sends the pings, but accepts only their replies as a sign of life, and on a slow network a ping waits
//! behind a large message. So the socket decides: any progress of bytes counts.
//!
//! Holds: a connection fails only if a ping has been due for the whole timeout, and no byte has arrived in that time.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::BytesMut;
use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};
use tonic::transport::{Channel, Endpoint, Error, Uri};
use tower::{BoxError, Service, ServiceExt};

use super::connect::{Keepalive, MESSAGE_BYTES_MAX};

/// How long a ping may wait on a connection that makes progress.
const PING_DELAY_MAX: Duration = Duration::from_secs(300);
const READ_AHEAD_CHUNK_BYTES: usize = 16 * 1024;

/// Tracks the progress of one connection. See [`Connector::connect_watched`](crate::Connector::connect_watched).
#[derive(Clone, Debug)]
pub struct Liveness {
    keepalive: Keepalive,
    progress: Arc<Mutex<Progress>>,
}

#[derive(Debug)]
struct Progress {
    at: Instant,
    received_bytes: u64,
}

impl Liveness {
    pub(crate) fn new(keepalive: Keepalive) -> Liveness {
        Liveness { keepalive, progress: Arc::new(Mutex::new(Progress { at: Instant::now(), received_bytes: 0 })) }
    }

    /// As [`Endpoint::connect_with_connector`], with sockets that fail when the node is silent.
    pub fn connect<D, I>(self, endpoint: Endpoint, dialler: D) -> BoxFuture<'static, Result<Channel, Error>>
    where
        D: Service<Uri, Response = TokioIo<I>, Future: Send + 'static, Error: Into<BoxError>> + Send + 'static,
        I: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        let watch = move |socket: TokioIo<I>| TokioIo::new(WatchedSocket::new(socket.into_inner(), self));
        let dialler = dialler.map_response(watch).map_err(Into::<BoxError>::into);
        Box::pin(async move { endpoint.keep_alive_timeout(PING_DELAY_MAX).connect_with_connector(dialler).await })
    }

    pub(crate) fn note_progress(&self, received_bytes: usize) {
        let mut progress = self.progress.lock();
        progress.at = Instant::now();
        progress.received_bytes += received_bytes as u64;
    }

    pub(crate) fn received_bytes(&self) -> u64 {
        self.progress.lock().received_bytes
    }
}

struct WatchedSocket<I> {
    io: I,
    liveness: Liveness,
    /// Runs until a ping is due, and then again for its timeout, so that a pause of this process is not held against the node.
    timer: Pin<Box<Sleep>>,
    timed_since: Option<Instant>,
    is_ping_due: bool,
    is_write_blocked: bool,
    /// The HTTP/2 library does not read while it waits to write a ping.
    read_ahead: BytesMut,
}

impl<I: AsyncRead + Unpin> WatchedSocket<I> {
    fn new(io: I, liveness: Liveness) -> WatchedSocket<I> {
        liveness.note_progress(0);
        WatchedSocket {
            io,
            timer: Box::pin(sleep(liveness.keepalive.interval)),
            liveness,
            timed_since: None,
            is_ping_due: false,
            is_write_blocked: false,
            read_ahead: BytesMut::new(),
        }
    }

    /// Replaces the result of an operation that has to wait.
    fn poll_silence<T>(&mut self, context: &mut Context<'_>) -> Poll<io::Result<T>> {
        let Keepalive { interval, timeout } = self.liveness.keepalive;
        loop {
            let progress_at = self.liveness.progress.lock().at;
            if self.timed_since.replace(progress_at) != Some(progress_at) {
                self.is_ping_due = false;
                self.timer.as_mut().reset(progress_at + interval);
            }
            ready!(self.timer.as_mut().poll(context));
            if self.try_read_ahead(context)? {
                context.waker().wake_by_ref();
            } else if std::mem::replace(&mut self.is_ping_due, true) {
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "the node stopped responding")));
            } else {
                self.timer.as_mut().reset(Instant::now() + timeout);
            }
        }
    }

    /// Returns whether bytes have arrived.
    fn try_read_ahead(&mut self, context: &mut Context<'_>) -> io::Result<bool> {
        let before = self.read_ahead.len();
        let mut chunk = [0; READ_AHEAD_CHUNK_BYTES];
        while self.read_ahead.len() < MESSAGE_BYTES_MAX {
            let mut chunk = ReadBuf::new(&mut chunk);
            if Pin::new(&mut self.io).poll_read(context, &mut chunk)?.is_pending() || chunk.filled().is_empty() {
                break;
            }
            self.liveness.note_progress(chunk.filled().len());
            self.read_ahead.extend_from_slice(chunk.filled());
        }
        Ok(self.read_ahead.len() > before)
    }

    fn unless_silent(&mut self, context: &mut Context<'_>, polled: Poll<io::Result<()>>) -> Poll<io::Result<()>> {
        if polled.is_pending() { self.poll_silence(context) } else { polled }
    }
}

impl<I: AsyncRead + Unpin> AsyncRead for WatchedSocket<I> {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let free_bytes = into.remaining();
        if !self.read_ahead.is_empty() {
            let bytes = free_bytes.min(self.read_ahead.len());
            into.put_slice(&self.read_ahead.split_to(bytes));
            self.liveness.note_progress(0);
            return Poll::Ready(Ok(()));
        }
        let polled = Pin::new(&mut self.io).poll_read(context, into);
        if polled.is_ready() {
            self.liveness.note_progress(free_bytes - into.remaining());
        }
        self.unless_silent(context, polled)
    }
}

impl<I: AsyncRead + AsyncWrite + Unpin> AsyncWrite for WatchedSocket<I> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.io).poll_write_vectored(context, parts);
        let was_blocked = std::mem::replace(&mut self.is_write_blocked, polled.is_pending());
        if polled.is_pending() {
            return self.poll_silence(context);
        }
        // A write only fills the socket's buffer, but a full buffer drains only if the other side receives.
        if was_blocked {
            self.liveness.note_progress(0);
        }
        polled
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.io).poll_flush(context);
        self.unless_silent(context, polled)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.io).poll_shutdown(context);
        self.unless_silent(context, polled)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_blocked_write_fails_only_after_the_last_heartbeat_and_no_byte_is_lost() {
        let (near, mut far) = duplex(64);
        let mut socket = WatchedSocket::new(near, Liveness::new(Keepalive::USUAL));
        let began = Instant::now();
        let heartbeats = async {
            for number in 0..10 {
                sleep(Duration::from_secs(1)).await;
                far.write_u8(number).await.unwrap();
            }
        };
        let (written, ()) = tokio::join!(socket.write_all(&[0; 65]), heartbeats);
        assert_eq!(written.unwrap_err().kind(), io::ErrorKind::TimedOut);
        assert!((12..15).contains(&began.elapsed().as_secs()), "{:?}", began.elapsed());
        for number in 0..10 {
            assert_eq!(socket.read_u8().await.unwrap(), number);
        }
    }
}
