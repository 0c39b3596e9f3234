//! What a failed batch means for the next attempt. Pure.

use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::AppendFailure;

use crate::internal::KeyProblem;
use crate::transport::retry::leader_hint;

/// How an attempt failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum AppendFailureKind {
    /// Not applied: another node leads, perhaps the one at this address.
    Elsewhere(Option<String>),
    /// Never applied, by no attempt: the shard is closed, or its range does not hold the keys.
    Closed,
    /// Not applied: an earlier batch of this producer is missing.
    Gap,
    /// Not applied: retry the same after a pause.
    Later,
    /// Perhaps applied.
    Unknown,
    /// Applied long ago; its position is no longer remembered.
    Forgotten,
    /// Not applied, and a retry would fail as well.
    Refused,
}

/// Classifies an error.
pub(super) fn of(error: &WireError) -> AppendFailureKind {
    match error.reason {
        Reason::NotLeader => AppendFailureKind::Elsewhere(leader_hint(error)),
        Reason::Unavailable | Reason::StreamNotFound | Reason::ShardNotFound | Reason::NodeNotFound => {
            AppendFailureKind::Elsewhere(None)
        }
        Reason::ShardClosed | Reason::WrongShard => AppendFailureKind::Closed,
        Reason::OutOfOrder => AppendFailureKind::Gap,
        Reason::TooOld => AppendFailureKind::Forgotten,
        Reason::Throttled | Reason::DiskFull | Reason::CorruptBatch | Reason::CorruptData | Reason::InUse => {
            AppendFailureKind::Later
        }
        Reason::Timeout | Reason::OutcomeUnknown | Reason::Internal => AppendFailureKind::Unknown,
        Reason::InvalidArgument
        | Reason::AlreadyExists
        | Reason::LimitExceeded
        | Reason::Unauthenticated
        | Reason::PermissionDenied => AppendFailureKind::Refused,
        Reason::KeyUnavailable if KeyProblem::of(error) == Some(KeyProblem::Unreachable) => AppendFailureKind::Later,
        Reason::KeyUnavailable => AppendFailureKind::Refused,
        // Answers to administration, never to appends.
        Reason::ConsumerNotFound
        | Reason::AccessKeyNotFound
        | Reason::GroupNotFound
        | Reason::JobNotFound
        | Reason::PlaceNotFound => AppendFailureKind::Refused,
        // Answers to tails, never to appends.
        Reason::AlreadySubscribed | Reason::TakenOver => AppendFailureKind::Refused,
    }
}

/// The error in an answer. If this client does not know the reason, or if the reason contradicts the failure's
/// `perhaps_applied`, that flag alone decides.
pub(super) fn error(failure: AppendFailure) -> WireError {
    let by_certainty = if failure.perhaps_applied { Reason::OutcomeUnknown } else { Reason::Unavailable };
    let named = failure.reason.parse::<Reason>().ok();
    let consistent = named.filter(|reason| reason.perhaps_applied() || !failure.perhaps_applied);
    let reason = consistent.unwrap_or(by_certainty);
    WireError { reason, message: failure.message, metadata: failure.metadata.into_iter().collect() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_that_may_have_been_applied_is_never_taken_as_definite() {
        for reason in Reason::ALL.iter().map(|reason| reason.as_str()).chain(["NEW_IN_THE_NEXT_RELEASE"]) {
            let failure = AppendFailure { reason: reason.to_owned(), perhaps_applied: true, ..Default::default() };
            let failure_kind = of(&error(failure));
            assert!(
                matches!(failure_kind, AppendFailureKind::Unknown | AppendFailureKind::Forgotten),
                "{reason}: {failure_kind:?}"
            );
        }
    }

    #[test]
    fn an_unknown_reason_that_is_certain_is_tried_again() {
        let failure = AppendFailure { reason: "NEW".to_owned(), ..Default::default() };
        assert_eq!(of(&error(failure)), AppendFailureKind::Elsewhere(None));
    }
}
