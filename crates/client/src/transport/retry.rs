//! Errors of calls, and the decision which of them are retried, and where. Pure.
//!
//! Holds: after an unknown outcome a call is repeated only if it is idempotent.

use std::time::Duration;

use thalweg_catalog::{Refusal, decode_refusal};
use thalweg_proto::credentials::{PEER_HEADER, TOKEN_HEADER};
use thalweg_proto::errors::{META_LEADER_ADDRESS, META_REFUSAL, Reason, WireError};
use thalweg_proto::grant::Grant;
use thalweg_proto::origin::Origin;
use thalweg_proto::zone::ZONE_HEADER;
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::{Code, GrpcMethod, Request, Status};

use crate::internal::KeyProblem;
use crate::transport::link::Link;
use crate::transport::session::SessionLink;
use crate::{Credentials, Options};

/// Why a call returned no usable answer.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CallError {
    /// The cluster refused the call, or the outcome is unknown: see [`CallError::perhaps_applied`].
    #[error("{0}")]
    Refused(WireError),
    /// No node could be reached; nothing was sent.
    #[error("no node could be reached within {waited:.1?}; last error: {last}")]
    Unreachable {
        /// How long the call was tried.
        waited: Duration,
        /// The last attempt's error.
        last: String,
    },
    /// A node's answer does not fit the protocol.
    #[error("a node sent an invalid response: {0}")]
    BadAnswer(String),
}

impl CallError {
    /// Whether the call may have had its effect although it failed.
    pub fn perhaps_applied(&self) -> bool {
        match self {
            CallError::Refused(error) => error.perhaps_applied(),
            CallError::Unreachable { .. } => false,
            CallError::BadAnswer(_) => true,
        }
    }

    /// The cluster's reason, if it gave one.
    pub fn reason(&self) -> Option<Reason> {
        match self {
            CallError::Refused(error) => Some(error.reason),
            _ => None,
        }
    }

    /// The catalog's refusal as a value, if the catalog refused.
    pub fn refusal(&self) -> Option<Refusal> {
        match self {
            // This version may not know the refusal of a later one. The reason and the message still apply.
            CallError::Refused(error) => decode_refusal(error.metadata.get(META_REFUSAL)?.as_bytes()).ok(),
            _ => None,
        }
    }
}

impl From<WireError> for CallError {
    /// For the conversion of an answer that did not pass its checks.
    fn from(error: WireError) -> CallError {
        CallError::BadAnswer(error.message)
    }
}

/// The channel of one call. It tells the node how long the call waits for its answer, and shows the access key.
pub(crate) type CallChannel = InterceptedService<Link, CallHeaders>;

/// What a call tells the node besides its message.
#[derive(Clone, Debug)]
pub(crate) struct CallHeaders {
    /// How long the call waits for its answer; `None` for no limit.
    limit: Option<Duration>,
    credentials: Option<Credentials>,
    zone: Option<AsciiMetadataValue>,
}

/// Added to the timeout that the node is told, so that the client's own clock ends the call and not the channel's.
const CALL_TIMEOUT_SLACK: Duration = Duration::from_millis(50);

impl Interceptor for CallHeaders {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(limit) = self.limit {
            request.set_timeout(limit + CALL_TIMEOUT_SLACK);
        }
        let method = request.extensions().get::<GrpcMethod<'_>>();
        let method = method.map(|method| format!("/{}/{}", method.service(), method.method()));
        let token = self.credentials.as_ref().zip(method).and_then(|(key, method)| key.token(&method));
        if let Some(token) = token {
            let shown = token.parse().map_err(|_| Status::unauthenticated("the access key id is not valid ASCII"))?;
            request.metadata_mut().insert(TOKEN_HEADER, shown);
        }
        if let Some(voucher) = self.credentials.as_ref().and_then(Credentials::voucher) {
            let shown = voucher.parse().map_err(|_| Status::unauthenticated("the voucher is not ASCII text"))?;
            request.metadata_mut().insert(PEER_HEADER, shown);
        }
        if let Some(zone) = &self.zone {
            request.metadata_mut().insert(ZONE_HEADER, zone.clone());
        }
        Origin::current().write(request.metadata_mut());
        if let Some(grant) = Grant::current() {
            grant.write(request.metadata_mut());
        }
        Ok(request)
    }
}

/// The channel for a call that waits for at most `limit` and shows the access key of the options.
pub(crate) fn call_channel(link: Link, options: &Options, limit: Option<Duration>) -> CallChannel {
    let zone = options.zone.as_ref().and_then(|zone| zone.parse().ok());
    if let Some(credentials) = &options.credentials
        && let Some(sessions) = credentials.sessions()
    {
        let link = Link::WithSession(Box::new(SessionLink { link, sessions, credentials: credentials.clone() }));
        return InterceptedService::new(link, CallHeaders { limit, credentials: None, zone });
    }
    InterceptedService::new(link, CallHeaders { limit, credentials: options.credentials.clone(), zone })
}

/// What repeating a call means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Idempotency {
    /// Idempotent: also repeated after an unknown outcome.
    Idempotent,
    /// Idempotent, and a healthy node may need the whole timeout to answer.
    IdempotentAndSlow,
    /// Not idempotent: repeated only if the failed attempt certainly had no effect.
    NotIdempotent,
}

/// What follows a failed attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RetryDecision {
    /// Try this address: it leads.
    TryAt(String),
    /// Try another node, after a pause.
    TryElsewhere,
    /// The error is final.
    GiveUp,
}

/// Decides what follows a failed attempt.
pub(crate) fn retry_decision(error: &WireError, idempotency: Idempotency) -> RetryDecision {
    match error.reason {
        // Another node would call the same leader. Reads that any replica can serve use `KeySearch`.
        _ if KeyProblem::of(error).is_some() => RetryDecision::GiveUp,
        _ if error.perhaps_applied() && idempotency == Idempotency::NotIdempotent => RetryDecision::GiveUp,
        Reason::NotLeader | Reason::Timeout | Reason::OutcomeUnknown => {
            leader_hint(error).map_or(RetryDecision::TryElsewhere, RetryDecision::TryAt)
        }
        Reason::Unavailable | Reason::Throttled => RetryDecision::TryElsewhere,
        _ => RetryDecision::GiveUp,
    }
}

/// Whether the refusal of one node may be outdated: the node may not have heard of a new stream or a new
/// member yet, and another replica may have an intact copy.
pub(crate) fn may_be_outdated(reason: Reason) -> bool {
    use Reason::{CorruptData, PermissionDenied, ShardNotFound, StreamNotFound, Unauthenticated};
    matches!(reason, ShardNotFound | StreamNotFound | CorruptData | Unauthenticated | PermissionDenied)
}

/// How long refusals for which [`may_be_outdated`] holds are retried.
pub(crate) const CATALOG_DELAY_MAX: Duration = Duration::from_secs(1);

/// The leader's address, if the refusal names it.
pub(crate) fn leader_hint(error: &WireError) -> Option<String> {
    error.metadata.get(META_LEADER_ADDRESS).filter(|address| !address.is_empty()).cloned()
}

/// Whether a status comes from the transport and not from a node. The connection must then be replaced.
pub(crate) fn is_broken_connection(status: &Status) -> bool {
    let transport = matches!(status.code(), Code::Unavailable | Code::Unknown | Code::Cancelled | Code::Internal);
    transport && status.details().is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_outcome_is_retried_only_if_the_call_is_idempotent() {
        for reason in [Reason::Timeout, Reason::OutcomeUnknown] {
            let error = WireError::new(reason, "lost");
            assert_eq!(retry_decision(&error, Idempotency::Idempotent), RetryDecision::TryElsewhere);
            assert_eq!(retry_decision(&error, Idempotency::NotIdempotent), RetryDecision::GiveUp);
        }
    }

    #[test]
    fn a_leader_hint_is_followed_and_a_refusal_is_final() {
        let hinted = WireError::new(Reason::NotLeader, "").with(META_LEADER_ADDRESS, "b:1");
        assert_eq!(retry_decision(&hinted, Idempotency::NotIdempotent), RetryDecision::TryAt("b:1".to_owned()));
        let refused = WireError::new(Reason::InvalidArgument, "no");
        assert_eq!(retry_decision(&refused, Idempotency::Idempotent), RetryDecision::GiveUp);
    }
}
