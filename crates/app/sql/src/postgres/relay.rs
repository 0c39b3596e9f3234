//! Passes the messages of a connection to its process, and the answers back.
//!
//! Holds: the listener keeps one buffer in each direction, however large a message is. It adds an error of its own only
//! between two messages.

use std::future::pending;
use std::io;

use bytes::BytesMut;
use datafusion_postgres::pgwire::error::{ErrorInfo, PgWireError, PgWireResult};
use datafusion_postgres::pgwire::messages::Message;
use thalweg_client::Client;
use thalweg_input::size;
use tokio::io::{AsyncBufRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;

use super::errors;
use super::login::{Peer, revocation};
use crate::SqlError;
use crate::process::Process;

/// Enough for the largest record as a parameter.
const MESSAGE_BYTES_MAX: u32 = 16 * 1024 * 1024;
const BUFFER_BYTES: usize = 64 * 1024;
/// A message begins with its kind, and a length that counts its own four bytes.
const HEAD_BYTES: usize = 5;
const TERMINATE: u8 = b'X';

/// An error that ends its connection.
pub(super) fn fatal(code: &str, why: impl ToString) -> PgWireError {
    PgWireError::UserError(Box::new(ErrorInfo::new("FATAL".to_owned(), code.to_owned(), why.to_string())))
}

/// The same with the code that Postgres has for the error.
pub(super) fn fatal_of(error: SqlError) -> PgWireError {
    fatal(errors::code(&error), error)
}

pub(super) async fn tell(to: &mut (impl AsyncWrite + Unpin), message: impl Message) -> PgWireResult<()> {
    let mut bytes = BytesMut::new();
    message.encode(&mut bytes)?;
    to.write_all(&bytes).await?;
    Ok(to.flush().await?)
}

/// Relays until the connection, its process or its key ends. Returns the error that the user is to get.
pub(super) async fn run(
    peer: &mut Peer,
    process: &Process,
    mut socket: UnixStream,
    client: &Client,
) -> PgWireResult<()> {
    tell(&mut socket, std::mem::take(&mut peer.startup)).await?;
    let (mut answers, mut requests) = socket.split();
    let mut has_said_goodbye = false;
    let asking = async {
        match pass_requests(&mut BufReader::new(&mut peer.reader), &mut requests).await {
            Ok(Some(refused)) => return refused,
            Ok(None) => has_said_goodbye = true,
            Err(_) => {}
        }
        // The process answers what it has got, and then ends.
        let _ = requests.shutdown().await;
        pending().await
    };
    let mut is_between_messages = true;
    let answering = async {
        let mut buffer = vec![0; BUFFER_BYTES];
        let mut borders = Borders::default();
        while let Ok(count @ 1..) = answers.read(&mut buffer).await {
            is_between_messages = false;
            peer.writer.write_all(&buffer[..count]).await?;
            peer.writer.flush().await?;
            is_between_messages = borders.pass(&buffer[..count]);
        }
        io::Result::Ok(())
    };
    let error = tokio::select! {
        refused = asking => fatal_of(refused),
        ended = answering => if ended.is_ok() { fatal_of(process.failure().await) } else { return Ok(()) },
        revoked = revocation(client) => revoked,
    };
    if has_said_goodbye {
        return Ok(());
    }
    let key = client.credentials().and_then(|credentials| credentials.key()).map(|(id, _)| id);
    tracing::warn!(key, %error, "closing a connection");
    if is_between_messages { Err(error) } else { Ok(()) }
}

/// Returns at the end of the requests, or with the refusal of one.
async fn pass_requests(
    from: &mut (impl AsyncBufRead + Unpin),
    to: &mut (impl AsyncWrite + Unpin),
) -> io::Result<Option<SqlError>> {
    let mut head = [0; HEAD_BYTES];
    while from.read_exact(&mut head).await.is_ok() && head[0] != TERMINATE {
        if body_bytes(head) > MESSAGE_BYTES_MAX {
            let most = size::format(MESSAGE_BYTES_MAX.into());
            return Ok(Some(SqlError::Limit(format!(
                "the message is too large: the limit is {most}; send less at once"
            ))));
        }
        to.write_all(&head).await?;
        tokio::io::copy_buf(&mut (&mut *from).take(body_bytes(head).into()), to).await?;
    }
    Ok(None)
}

/// A length that is too small for itself counts as huge.
fn body_bytes([_, length @ ..]: [u8; HEAD_BYTES]) -> u32 {
    u32::from_be_bytes(length).wrapping_sub(4)
}

/// Follows where the messages in a stream of bytes end.
#[derive(Default)]
struct Borders {
    head: Vec<u8>,
    body_bytes_left: usize,
}

impl Borders {
    /// Returns whether a message ends with these bytes.
    fn pass(&mut self, mut bytes: &[u8]) -> bool {
        loop {
            let skipped = self.body_bytes_left.min(bytes.len());
            self.body_bytes_left -= skipped;
            let Some((byte, rest)) = bytes[skipped..].split_first() else {
                return self.head.is_empty() && self.body_bytes_left == 0;
            };
            bytes = rest;
            self.head.push(*byte);
            if let Ok(head) = self.head[..].try_into() {
                self.body_bytes_left = body_bytes(head) as usize;
                self.head.clear();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_ends_of_messages_are_found_however_the_bytes_are_cut(bodies: Vec<Vec<u8>>, step in 1..40_usize) {
            let mut bytes = Vec::new();
            let mut ends = Vec::new();
            for body in bodies {
                bytes.extend([&b"D"[..], &(body.len() as u32 + 4).to_be_bytes(), &body].concat());
                ends.push(bytes.len());
            }
            let mut borders = Borders::default();
            for (nth, part) in bytes.chunks(step).enumerate() {
                prop_assert_eq!(borders.pass(part), ends.contains(&(nth * step + part.len())));
            }
        }
    }
}
