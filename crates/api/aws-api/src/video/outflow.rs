//! The body of an answer that a task writes after its handler has returned, with [`transfer`].
//!
//! Holds: the task keeps the grant of its request. The body ends in order only if the task says so.

use std::io;
use std::time::Duration;

use ::http::Response;
use ::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::body::Body;
use axum::response::IntoResponse;
use bytes::Bytes;
use futures::{StreamExt, stream};
use thalweg_access::Flow;
use thalweg_aws_protocol::ErrorKind;
use thalweg_memory::Share;
use thalweg_proto::grant::Grant;
use thalweg_video::transfer;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tracing::Instrument;

use super::Exception;
use super::target::Reading;

/// A connection drops what it has not written when its body fails.
const FLUSH_PAUSE: Duration = Duration::from_millis(100);

/// How a body ends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    Complete,
    /// The client sees a broken answer.
    Cut,
}

/// Where a task writes its answer.
pub(super) struct Outflow {
    pieces: mpsc::Sender<Bytes>,
    /// The share of which the task holds a part.
    memory: Share,
    /// Whether a send was given up, so that nothing may follow.
    is_torn: bool,
}

/// An answer that is for its caller alone.
pub(super) fn uncached(content_type: &'static str, body: Body) -> Response<Body> {
    ([(CONTENT_TYPE, content_type), (CACHE_CONTROL, "no-store")], body).into_response()
}

/// Starts the task of an answer.
pub(super) fn spawn<F>(content_type: &'static str, memory: Share, work: impl FnOnce(Outflow) -> F) -> Response<Body>
where
    F: Future<Output = End> + Send + 'static,
{
    let (pieces, mut taken) = mpsc::channel(1);
    let work = work(Outflow { pieces, memory, is_torn: false }).in_current_span();
    let task = match Grant::current() {
        Some(grant) => tokio::spawn(grant.run(work)),
        None => tokio::spawn(work),
    };
    let end = stream::once(task).filter_map(|end| async move {
        if end.is_ok_and(|end| end == End::Complete) {
            return None;
        }
        sleep(FLUSH_PAUSE).await;
        Some(Err(io::Error::other("the response is incomplete")))
    });
    uncached(
        content_type,
        Body::from_stream(stream::poll_fn(move |context| taken.poll_recv(context)).map(Ok).chain(end)),
    )
}

impl Outflow {
    /// Sends bytes that belong together. A short part is one chunk of HTTP. If the client is gone, they are dropped.
    pub(super) async fn send(&mut self, parts: &[&[u8]]) -> Result<(), Exception> {
        let stalled = || Exception::new(ErrorKind::RequestTimeout, "the client did not read the response in time");
        if std::mem::replace(&mut self.is_torn, true) {
            return Err(stalled());
        }
        let sent = transfer::send(parts, &self.pieces, &self.memory).await;
        self.is_torn = sent.is_err_and(|error| error.kind() != io::ErrorKind::BrokenPipe);
        if self.is_torn { Err(stalled()) } else { Ok(()) }
    }

    /// Sends one chunk, which a cancelled call does not tear.
    pub(super) async fn send_line(&mut self, line: &str) -> Result<(), Exception> {
        self.is_torn = false;
        self.send(&[line.as_bytes()]).await
    }

    /// Resolves when the client is gone.
    pub(super) fn closed(&self) -> impl Future<Output = ()> + use<> {
        let pieces = self.pieces.clone();
        async move { pieces.closed().await }
    }
}

impl Reading {
    /// Does the work of an answer until it fails or is interrupted, or its client is `gone`.
    pub(super) async fn guard(
        &self,
        gone: impl Future<Output = ()>,
        work: impl Future<Output = Result<(), Exception>>,
    ) -> Result<(), Exception> {
        let outcome = tokio::select! {
            biased;
            () = gone => Ok(()),
            error = self.target.interruption() => Err(error),
            outcome = work => outcome,
        };
        outcome.inspect_err(|error| self.target.note_failure(error))
    }

    /// Sends video, and counts it.
    pub(super) async fn send(&self, out: &mut Outflow, parts: &[&[u8]]) -> Result<(), Exception> {
        let bytes: usize = parts.iter().map(|part| part.len()).sum();
        self.target.charge(Flow::Read, bytes);
        out.send(parts).await?;
        self.target.gateway.video().count(|counts| counts.outgoing_bytes += bytes as u64);
        Ok(())
    }
}

impl From<Result<(), Exception>> for End {
    fn from(outcome: Result<(), Exception>) -> End {
        outcome.map_or(End::Cut, |()| End::Complete)
    }
}
