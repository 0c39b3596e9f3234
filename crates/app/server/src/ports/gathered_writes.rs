//! Writes the frames of a long answer to the socket together.
//!
//! Most clients of HTTP/2 accept only frames of 16 KiB, and the library writes and flushes each frame by itself. That is a
//! system call, a packet and a wake-up of the client for each. So a write of that size begins a buffer, which is sent when
//! it is full or when the connection has nothing more to do. Other writes are not copied unless they follow such a one.
//!
//! Holds: bytes leave in their order, and wait only for the socket once [`Flusher::drive`] yields. A connection keeps at
//! most [`BUFFER_BYTES`], and nothing while it is idle.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A full frame of HTTP/2's default size with its header, and perhaps small frames before it.
const FULL_FRAME_BYTES: Range<usize> = 16 * 1024..17 * 1024;
const BUFFER_BYTES: usize = 8 * FULL_FRAME_BYTES.end;

/// The socket for the connection. What it has gathered is left to the [`Flusher`] by a flush, but not by a shutdown.
pub(crate) struct GatheringSocket<I>(Arc<Mutex<Buffered<I>>>);

/// Sends what a [`GatheringSocket`] has gathered.
pub(crate) struct Flusher<I>(Arc<Mutex<Buffered<I>>>);

struct Buffered<I> {
    io: I,
    buffer: Vec<u8>,
    /// So many bytes of the buffer are written.
    written: usize,
}

pub(crate) fn gather_writes<I>(io: I) -> (GatheringSocket<I>, Flusher<I>) {
    let buffered = Arc::new(Mutex::new(Buffered { io, buffer: Vec::new(), written: 0 }));
    (GatheringSocket(buffered.clone()), Flusher(buffered))
}

impl<I: AsyncWrite + Unpin> Flusher<I> {
    /// Runs the connection that has the socket. It must shut the socket down before it ends without an error.
    pub(crate) async fn drive<E: From<io::Error>>(
        &self,
        connection: impl Future<Output = Result<(), E>>,
    ) -> Result<(), E> {
        let mut connection = pin!(connection);
        poll_fn(|cx| {
            let ended = connection.as_mut().poll(cx);
            let mut buffered = self.0.lock();
            if buffered.poll_drain(cx)?.is_ready() {
                buffered.buffer = Vec::new();
            }
            ended
        })
        .await
    }
}

impl<I: AsyncWrite + Unpin> Buffered<I> {
    fn poll_drain(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.buffer.is_empty() {
            return Poll::Ready(Ok(()));
        }
        while self.written < self.buffer.len() {
            match ready!(Pin::new(&mut self.io).poll_write(cx, &self.buffer[self.written..]))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                bytes => self.written += bytes,
            }
        }
        // TLS has a buffer of its own.
        ready!(Pin::new(&mut self.io).poll_flush(cx))?;
        self.buffer.clear();
        self.written = 0;
        Poll::Ready(Ok(()))
    }
}

impl<I: AsyncRead + Unpin> AsyncRead for GatheringSocket<I> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.lock().io).poll_read(cx, buf)
    }
}

impl<I: AsyncWrite + Unpin> AsyncWrite for GatheringSocket<I> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut buffered = self.0.lock();
        let bytes = parts.iter().map(|part| part.len()).sum();
        if buffered.buffer.len() + bytes > BUFFER_BYTES {
            ready!(buffered.poll_drain(cx))?;
        }
        if buffered.buffer.is_empty() {
            if !FULL_FRAME_BYTES.contains(&bytes) {
                return Pin::new(&mut buffered.io).poll_write_vectored(cx, parts);
            }
            buffered.buffer.reserve_exact(BUFFER_BYTES);
        }
        parts.iter().for_each(|part| buffered.buffer.extend_from_slice(part));
        Poll::Ready(Ok(bytes))
    }

    fn is_write_vectored(&self) -> bool {
        self.0.lock().io.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut buffered = self.0.lock();
        if buffered.buffer.is_empty() { Pin::new(&mut buffered.io).poll_flush(cx) } else { Poll::Ready(Ok(())) }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut buffered = self.0.lock();
        ready!(buffered.poll_drain(cx))?;
        Pin::new(&mut buffered.io).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::FutureExt;
    use proptest::prelude::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, BufWriter, duplex};

    use super::*;

    #[tokio::test]
    async fn a_short_answer_leaves_at_once_and_full_frames_when_the_connection_pauses() {
        let (near, mut far) = duplex(BUFFER_BYTES);
        let (mut socket, flusher) = gather_writes(near);
        let mut arrived = || far.read(&mut vec![0; BUFFER_BYTES]).now_or_never().map(Result::unwrap);
        for (bytes, expected) in [(100, Some(100)), (16_393, None), (16_393, None), (14, None)] {
            socket.write_all(&vec![0; bytes]).await.unwrap();
            socket.flush().await.unwrap();
            assert_eq!(arrived(), expected);
        }
        assert!(flusher.drive(std::future::pending::<io::Result<()>>()).now_or_never().is_none());
        assert_eq!((arrived(), flusher.0.lock().buffer.capacity()), (Some(32_800), 0));
    }

    /// What a reader gets of these writes, through a socket with little room and a buffer like that of TLS.
    #[tokio::main(flavor = "current_thread", start_paused = true)]
    async fn received(writes: Vec<Vec<u8>>, room: usize, shuts_down: bool) -> Vec<u8> {
        let (near, mut far) = duplex(room);
        let (mut socket, flusher) = gather_writes(BufWriter::new(near));
        let mut received = vec![0; writes.iter().map(Vec::len).sum()];
        let connection = async move {
            for write in writes {
                socket.write_all(&write).await?;
                socket.flush().await?;
                assert!(socket.0.lock().buffer.capacity() <= BUFFER_BYTES);
            }
            if shuts_down { socket.shutdown().await } else { std::future::pending().await }
        };
        tokio::spawn(async move { flusher.drive(connection).await });
        tokio::time::timeout(Duration::from_secs(1), far.read_exact(&mut received)).await.unwrap().unwrap();
        received
    }

    proptest! {
        #[test]
        fn all_bytes_arrive_in_order(
            sizes in proptest::collection::vec(prop_oneof![8 => FULL_FRAME_BYTES, 2 => 1..99usize, 1 => 1..2 * BUFFER_BYTES], 1..30),
            room in 1_000..2 * BUFFER_BYTES,
            shuts_down: bool,
        ) {
            let writes: Vec<_> = (1u8..).zip(sizes).map(|(byte, size)| vec![byte; size]).collect();
            prop_assert!(writes.concat() == received(writes, room, shuts_down));
        }
    }
}
