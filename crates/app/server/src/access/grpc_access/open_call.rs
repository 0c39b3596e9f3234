//! Ends a gRPC call when its caller loses the right to it, while it waits or while its answer streams.
//!
//! Holds: a call that may have written something ends with an error that says "perhaps applied".

use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::{Body, Bytes, HttpBody};
use axum::response::Response;
use futures::FutureExt;
use futures::future::BoxFuture;
use http::HeaderMap;
use hyper::body::Frame;
use thalweg_access::Revoked;
use thalweg_proto::errors::{Reason, WireError};
use tonic::Status;

use super::methods::{self, Kind};

/// The methods about records that store nothing of the caller's.
const READING: [&str; 6] = ["Read", "Tail", "Follow", "Work", "Receive", "TakeInvocation"];

/// The reason with which a call is refused or ended if it has written nothing.
pub(super) fn reason_of(revoked: &Revoked) -> Reason {
    match revoked {
        Revoked::KeyDeleted(_) | Revoked::KeyExpired { .. } => Reason::Unauthenticated,
        Revoked::SessionExpired { .. } | Revoked::SecretReplaced(_) => Reason::Unavailable,
        Revoked::Refused(_) => Reason::PermissionDenied,
    }
}

/// Resolves with the error that ends a call.
pub(super) struct CallEnd(BoxFuture<'static, Status>);

impl CallEnd {
    /// `None` for a change, which is short, and which may itself take the right away.
    pub(super) fn of(method: &str, revoked: impl Future<Output = Revoked> + Send + 'static) -> Option<CallEnd> {
        let writes = match methods::kind(method) {
            Kind::Change => return None,
            Kind::Question => false,
            Kind::Records => !READING.contains(&method.rsplit('/').next().unwrap_or_default()),
        };
        let status = move |revoked: Revoked| {
            let reason = if writes { Reason::OutcomeUnknown } else { reason_of(&revoked) };
            Status::from(WireError::new(reason, revoked.to_string()))
        };
        Some(CallEnd(revoked.map(status).boxed()))
    }

    /// The answer of a service, up to the end of the call.
    pub(super) async fn limit(mut self, answer: impl Future<Output = Response>) -> Response {
        let response = tokio::select! {
            biased;
            status = &mut self.0 => return status.into_http(),
            response = answer => response,
        };
        response.map(|body| Body::new(Limited(Some((body, self)))))
    }
}

/// The body of an answer; `None` once it is cut. Each of its frames has whole messages.
struct Limited(Option<(Body, CallEnd)>);

impl HttpBody for Limited {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let Some((body, CallEnd(end))) = &mut self.0 else { return Poll::Ready(None) };
        let Poll::Ready(status) = end.poll_unpin(context) else { return Pin::new(body).poll_frame(context) };
        self.0 = None;
        let mut trailers = HeaderMap::new();
        Poll::Ready(Some(
            status.add_header(&mut trailers).map(|()| Frame::trailers(trailers)).map_err(axum::Error::new),
        ))
    }

    fn is_end_stream(&self) -> bool {
        self.0.as_ref().is_none_or(|(body, _)| body.is_end_stream())
    }
}
