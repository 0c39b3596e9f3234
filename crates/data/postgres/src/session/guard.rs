//! Two limits on a server for which the driver has no setting.
//!
//! Holds: a request for the password in clear reaches the driver only if the connection demands TLS. An answer has a
//! bounded size.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::address::TlsMode;

/// The message `AuthenticationCleartextPassword`. The driver accepts it only as the first one.
const CLEAR_PASSWORD: &[u8] = b"R\0\0\0\x08\0\0\0\x03";
/// An error may quote the largest record twice.
const ANSWER_BYTES_MAX: usize = 32 << 20;

pub(super) struct Guarded<S> {
    stream: S,
    tls: TlsMode,
    first_bytes: Vec<u8>,
    /// Read since the last write.
    answer_bytes: usize,
}

impl<S> Guarded<S> {
    pub(super) fn new(stream: S, tls: TlsMode) -> Self {
        Guarded { stream, tls, first_bytes: Vec::new(), answer_bytes: 0 }
    }

    fn admit(&mut self, read: &[u8]) -> io::Result<()> {
        self.first_bytes.extend(read.iter().take(CLEAR_PASSWORD.len() - self.first_bytes.len()));
        if self.tls < TlsMode::Require && self.first_bytes == CLEAR_PASSWORD {
            return Err(io::Error::other(
                "the server asks for the password in clear text: configure it to use scram-sha-256, or add `?sslmode=verify-full` \
                 to the --url of the connection",
            ));
        }
        self.answer_bytes += read.len();
        if self.answer_bytes > ANSWER_BYTES_MAX {
            return Err(io::Error::other(format!("a response exceeds the maximum of {ANSWER_BYTES_MAX} bytes")));
        }
        Ok(())
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Guarded<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        Poll::Ready(self.admit(&buffer.filled()[before..]).inspect_err(|_| buffer.set_filled(before)))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Guarded<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write(cx, bytes));
        self.answer_bytes = 0;
        Poll::Ready(written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_for_the_password_is_noticed_in_pieces_of_any_size() {
        for size in 1..=CLEAR_PASSWORD.len() {
            for (tls, is_admitted) in [(TlsMode::Disable, false), (TlsMode::Prefer, false), (TlsMode::Require, true)] {
                let mut guarded = Guarded::new((), tls);
                assert_eq!(CLEAR_PASSWORD.chunks(size).all(|piece| guarded.admit(piece).is_ok()), is_admitted);
            }
        }
    }

    #[test]
    fn an_endless_answer_ends_the_connection() {
        let mut guarded = Guarded::new((), TlsMode::Require);
        assert_eq!((0..99).take_while(|_| guarded.admit(&[0; 1 << 20]).is_ok()).count(), 32);
    }
}
