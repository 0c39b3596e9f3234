//! The only mapping from the cluster's errors to the errors of the API.
//!
//! Holds: an error becomes one that SDKs retry (500, 503 or a throttle) if and only if it may be temporary.

use thalweg_aws_protocol::texts::{self, ShardDemand};
use thalweg_aws_protocol::{ApiError, ErrorKind};
use thalweg_catalog::{Catalog, Refusal, RefusalKind, Stream, is_reserved_tag};
use thalweg_client::internal::KeyProblem;
use thalweg_client::{CallError, ProduceError, ReadError, Reason, TailError, WireError};
use thalweg_types::limits::RETENTION_HOURS_MAX;
use thalweg_types::{HashRange, StreamName};

use crate::call::Call;

/// Maximum number of tags on a resource.
const TAGS_MAX: u64 = 50;

/// The error for a change that was not applied, or perhaps applied.
pub(crate) fn of_call(call: &Call, error: &CallError) -> ApiError {
    if let Some(refusal) = error.refusal() {
        return of_refusal(call, &refusal);
    }
    let kind = match error {
        CallError::Refused(error) => kind_of(error),
        _ => ErrorKind::InternalFailure,
    };
    ApiError::new(kind, error.to_string())
}

/// Maps refusals for which the service has its own texts.
fn of_refusal(call: &Call, refusal: &Refusal) -> ApiError {
    let account = &*call.account;
    match refusal {
        Refusal::StreamExists { stream } => texts::stream_exists(stream, account),
        Refusal::StreamUnknown { stream } | Refusal::StreamReplaced { stream } => {
            texts::stream_not_found(stream, account)
        }
        Refusal::StreamIncarnation { stream, .. } => texts::stream_not_found(stream, account),
        Refusal::StreamStatus { stream, status, .. } => texts::stream_not_active(stream, account, status.as_str()),
        Refusal::ShardBusy { stream, .. }
        | Refusal::ShardOpening { stream, .. }
        | Refusal::ScalingRuns { stream, .. } => texts::stream_not_active(stream, account, "UPDATING"),
        Refusal::ShardUnknown { stream, shard } => texts::shard_not_named(shard, stream, account),
        Refusal::ShardClosed { stream, shard } => texts::shard_closed(*shard, stream, account),
        Refusal::ShardLimit { open, limit, added } => {
            let demand = ShardDemand { current: (*open).into(), limit: (*limit).into(), additional: (*added).into() };
            texts::shard_limit(account, &call.region, demand)
        }
        Refusal::RetentionTooShort { hours } => texts::retention_too_short((*hours).into()),
        Refusal::RetentionTooLong { hours } => texts::retention_too_long((*hours).into()),
        Refusal::ScalingBounds { open, target, .. } if target > open => {
            texts::scale_up_too_far((*open).into(), (*target).into())
        }
        Refusal::ScalingBounds { open, target, .. } => texts::scale_down_too_far((*open).into(), (*target).into()),
        Refusal::OnDemandReshard { stream } => texts::stream_on_demand(stream, account),
        Refusal::TagKey { key } if is_reserved_tag(key) => texts::tag_reserved(),
        Refusal::TagKey { .. } | Refusal::TagValue { .. } => texts::tag_characters(),
        Refusal::EncryptionKeyUnknown { .. } => ApiError::new(ErrorKind::KmsNotFound, refusal.to_string()),
        other => ApiError::new(kind_of_refusal(other.kind()), other.to_string()),
    }
}

fn kind_of_refusal(kind: RefusalKind) -> ErrorKind {
    match kind {
        RefusalKind::NotFound(_) => ErrorKind::ResourceNotFound,
        RefusalKind::Exists | RefusalKind::InUse => ErrorKind::ResourceInUse,
        RefusalKind::Invalid => ErrorKind::InvalidArgument,
        RefusalKind::LimitExceeded => ErrorKind::LimitExceeded,
        RefusalKind::Overtaken => ErrorKind::InternalFailure,
    }
}

/// As [`of_call`], for refusals whose text needs a stream and shards that only the handler knows.
pub(crate) fn of_reshard(call: &Call, stream: &Stream, error: &CallError) -> ApiError {
    match error.refusal() {
        Some(Refusal::SplitPoint { shard, at, low, high }) => match HashRange::new(low, high) {
            Some(range) => texts::split_key_outside(shard, &stream.name, &call.account, at.0, range),
            None => of_call(call, error),
        },
        Some(Refusal::NotAdjacent { shard, adjacent, .. }) => {
            texts::shards_not_adjacent(shard, adjacent, &stream.name, &call.account)
        }
        _ => of_call(call, error),
    }
}

/// As [`of_call`], for settings, some of which need a certain stream mode.
pub(crate) fn of_settings(call: &Call, stream: &StreamName, error: &CallError) -> ApiError {
    match error.refusal() {
        Some(Refusal::WarmThroughputMode | Refusal::DistributionMode) => {
            texts::stream_provisioned(stream, &call.account)
        }
        _ => of_call(call, error),
    }
}

/// As [`of_call`], for a change of the retention.
pub(crate) fn of_retention(call: &Call, stream: &Stream, error: &CallError) -> ApiError {
    match error.refusal() {
        Some(Refusal::RetentionWouldFall { hours, current }) => {
            texts::retention_not_increased(&stream.name, hours.into(), current.min(RETENTION_HOURS_MAX).into())
        }
        Some(Refusal::RetentionWouldRise { hours, current }) => {
            texts::retention_not_decreased(&stream.name, hours.into(), current.into())
        }
        _ => of_call(call, error),
    }
}

/// As [`of_call`], for tags of a stream.
pub(crate) fn of_tags(call: &Call, stream: &Stream, error: &CallError) -> ApiError {
    match error.refusal() {
        Some(Refusal::TooManyTags { .. }) => texts::too_many_tags(&stream.name, &call.account, TAGS_MAX),
        _ => of_call(call, error),
    }
}

/// As [`of_call`], for a queue that this node's catalog has. A node that does not find it may only lag behind, so the
/// error allows a retry.
pub(crate) fn of_queue(call: &Call, error: &CallError) -> ApiError {
    let error = of_call(call, error);
    match error.kind {
        ErrorKind::ResourceNotFound => ApiError { kind: ErrorKind::InternalFailure, ..error },
        ErrorKind::ProvisionedThroughputExceeded => ApiError { kind: ErrorKind::Throttling, ..error },
        _ => error,
    }
}

/// The error class if a node cannot use an encryption key.
pub(crate) fn kind_of_key(error: &WireError) -> Option<ErrorKind> {
    Some(match KeyProblem::of(error)? {
        KeyProblem::Missing => ErrorKind::KmsNotFound,
        KeyProblem::Refused => match error.kms_exception() {
            Some("NotFoundException") => ErrorKind::KmsNotFound,
            Some("DisabledException") => ErrorKind::KmsDisabled,
            Some("KMSInvalidStateException") => ErrorKind::KmsInvalidState,
            _ => ErrorKind::KmsAccessDenied,
        },
        KeyProblem::Authentication => ErrorKind::KmsInvalidState,
        KeyProblem::Unreachable => ErrorKind::ServiceUnavailable,
    })
}

/// The error class for a reason without a text of its own.
fn kind_of(error: &WireError) -> ErrorKind {
    match error.reason {
        Reason::InvalidArgument | Reason::CorruptBatch => ErrorKind::InvalidArgument,
        Reason::StreamNotFound | Reason::ShardNotFound | Reason::NodeNotFound | Reason::JobNotFound => {
            ErrorKind::ResourceNotFound
        }
        Reason::AlreadyExists | Reason::InUse => ErrorKind::ResourceInUse,
        Reason::PermissionDenied => ErrorKind::AccessDenied,
        Reason::LimitExceeded => ErrorKind::LimitExceeded,
        Reason::Throttled => ErrorKind::ProvisionedThroughputExceeded,
        Reason::DiskFull => ErrorKind::ServiceUnavailable,
        _ => kind_of_key(error).unwrap_or(ErrorKind::InternalFailure),
    }
}

/// The error for a record that was not written, or perhaps written. If the `catalog` has the stream, other nodes
/// may only lag behind: the error must allow a retry, because clients do not retry when a stream does not exist.
pub(crate) fn of_produce(catalog: &Catalog, call: &Call, stream: &Stream, error: &ProduceError) -> ApiError {
    let is_there = || catalog.stream(&stream.name).is_some_and(|found| found.id == stream.id);
    match error {
        ProduceError::StreamNotFound { .. } if is_there() => {
            ApiError::new(ErrorKind::InternalFailure, "the stream was just created and is not ready yet; try again")
        }
        ProduceError::StreamNotFound { .. } => texts::stream_not_found(&stream.name, &call.account),
        ProduceError::Refused(refused) if refused.reason == Reason::Throttled => {
            ApiError::new(ErrorKind::ProvisionedThroughputExceeded, refused.message.clone())
        }
        ProduceError::Refused(refused) if refused.reason == Reason::DiskFull => disk_full(stream),
        ProduceError::Refused(refused) if refused.reason == Reason::KeyUnavailable => {
            ApiError::new(kind_of(refused), refused.message.clone())
        }
        // Of the two errors that the service has for a record, only this one says that it was not written.
        ProduceError::Refused(refused) if refused.reason == Reason::LimitExceeded => {
            let text = format!("The record was not written: {}.", refused.message);
            ApiError::new(ErrorKind::ProvisionedThroughputExceeded, text)
        }
        ProduceError::Full { .. } => {
            let text =
                format!("This node has too many records in flight for stream {}. Slow down.", stream.name.local());
            ApiError::new(ErrorKind::ProvisionedThroughputExceeded, text)
        }
        other => ApiError::new(ErrorKind::InternalFailure, other.to_string()),
    }
}

/// The error for a record that was not written because the disk has no room. SDKs try again, and succeed once an operator
/// has made room.
fn disk_full(stream: &Stream) -> ApiError {
    let text = format!(
        "The record was not written: a disk with the shard's data in stream {} is full. Enlarge it, or free space \
         with `thalweg stream trim` or `thalweg stream delete`; reads still work.",
        stream.name.local()
    );
    ApiError::new(ErrorKind::ServiceUnavailable, text)
}

/// As [`kind_of`], for a shard that was in this node's catalog a moment ago. A node that does not find
/// the shard may only lag behind, and clients give up a shard that does not exist. So the error allows a
/// retry, and then the catalog decides whether the shard exists.
fn kind_of_read(error: &WireError) -> ErrorKind {
    match error.reason {
        Reason::StreamNotFound | Reason::ShardNotFound => ErrorKind::InternalFailure,
        _ => kind_of(error),
    }
}

/// The error that ends a subscription to a shard.
pub(crate) fn of_tail(error: &TailError) -> ApiError {
    match error {
        TailError::AlreadySubscribed { error, .. } | TailError::TakenOver { error, .. } => {
            ApiError::new(ErrorKind::ResourceInUse, error.message.clone())
        }
        TailError::LimitExceeded { error, .. } => ApiError::new(ErrorKind::LimitExceeded, error.message.clone()),
        // The event stream has no other exception that consumers retry.
        TailError::Refused { error, .. } if KeyProblem::of(error) == Some(KeyProblem::Unreachable) => {
            ApiError::new(ErrorKind::InternalFailure, error.message.clone())
        }
        TailError::Refused { error, .. } => ApiError::new(kind_of_read(error), error.message.clone()),
        other => ApiError::new(ErrorKind::InternalFailure, other.to_string()),
    }
}

/// The error for a shard that was not read.
pub(crate) fn of_read(error: &ReadError) -> ApiError {
    match error {
        ReadError::Refused { error, .. } => ApiError::new(kind_of_read(error), error.message.clone()),
        other => ApiError::new(ErrorKind::InternalFailure, other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use thalweg_client::RoutingError;
    use thalweg_proto::errors::{META_KEY_PROBLEM, META_KMS_EXCEPTION};
    use thalweg_types::ShardId;

    use super::*;

    #[test]
    fn only_an_outage_of_kms_is_a_key_problem_that_sdks_retry() {
        for (problem, exception, kind) in [
            ("missing", "", ErrorKind::KmsNotFound),
            ("refused", "NotFoundException", ErrorKind::KmsNotFound),
            ("refused", "DisabledException", ErrorKind::KmsDisabled),
            ("refused", "KMSInvalidStateException", ErrorKind::KmsInvalidState),
            ("refused", "AccessDeniedException", ErrorKind::KmsAccessDenied),
            ("authentication", "", ErrorKind::KmsInvalidState),
            ("unreachable", "", ErrorKind::ServiceUnavailable),
        ] {
            for reason in [Reason::KeyUnavailable, Reason::Unavailable] {
                let error = |message: &str| WireError::new(reason, message).with(META_KEY_PROBLEM, problem);
                assert_eq!(kind_of(&error("not a DisabledException").with(META_KMS_EXCEPTION, exception)), kind);
                assert_eq!(kind_of(&error(&format!("Decrypt failed with {exception}; retry"))), kind, "from 0.2.0");
            }
        }
    }

    #[test]
    fn a_shard_that_is_not_found_where_it_is_read_is_to_be_tried_again() {
        let shard = ShardId(0);
        let unrouted = || RoutingError::StreamNotFound { stream: "orders".parse().unwrap() };
        let refused = |reason| WireError::new(reason, "not here");
        let mut told = vec![
            of_tail(&TailError::Routing(unrouted())),
            of_tail(&TailError::ShardNotFound { shard }),
            of_read(&ReadError::Routing(unrouted())),
        ];
        for reason in [Reason::StreamNotFound, Reason::ShardNotFound] {
            told.push(of_tail(&TailError::Refused { shard, error: refused(reason) }));
            told.push(of_read(&ReadError::Refused { shard, error: refused(reason) }));
        }
        for error in told {
            assert_eq!(error.kind, ErrorKind::InternalFailure, "{error}");
        }
        let wrong = ReadError::Refused { shard, error: refused(Reason::InvalidArgument) };
        assert_eq!(of_read(&wrong).kind, ErrorKind::InvalidArgument, "no retry makes that right");
    }
}
