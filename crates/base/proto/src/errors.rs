//! The one shape in which errors travel: a gRPC status with `google.rpc.ErrorInfo`.
//!
//! Holds: every error names a [`Reason`] and says whether the write it answers was certainly not
//! applied or perhaps applied. A status without these details (a broken connection, a deadline)
//! is taken as *perhaps applied*, unless the request was never sent: unknown outcomes are reported as unknown.

use std::collections::HashMap;
use std::error::Error;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use tonic::{Code, ConnectError, Status};
use tonic_types::{ErrorDetails, StatusExt};

use crate::origin::REQUEST_ID_HEADER;

/// The value of `ErrorInfo.domain`.
pub const DOMAIN: &str = "thalweg";
/// The response header with which a node that is cut off marks descriptions and refusals, because its catalog may be old.
pub const OUTDATED_VIEW_HEADER: &str = "x-thalweg-outdated-view";

/// Metadata key: the public address of the shard's or the controller's leader.
pub const META_LEADER_ADDRESS: &str = "leader_address";
/// Metadata key: the id of the leading node.
pub const META_LEADER: &str = "leader";
/// Metadata key: the catalog's refusal, whole, as JSON.
pub const META_REFUSAL: &str = "refusal";
/// Metadata key: the error is about tiered records, so every replica would return it.
pub const META_TIERED: &str = "tiered";
/// Metadata key: the cluster does not use the features of this version yet.
pub const META_NOT_UPGRADED: &str = "not_upgraded";
/// Metadata key: the name of the quota that has throttled the call.
pub const META_QUOTA: &str = "quota";
/// Metadata key: the milliseconds after which a throttled call may succeed.
pub const META_RETRY_AFTER_MS: &str = "retry_after_ms";
/// Metadata key: the message for a producer, in a refusal that readers and producers share.
pub const META_FOR_WRITERS: &str = "for_writers";
/// Metadata key: why an encryption key cannot be used: `missing`, `refused`, `unreachable` or `authentication`.
pub const META_KEY_PROBLEM: &str = "key_problem";
/// Metadata key: the exception with which AWS KMS refused a key, such as `DisabledException`; empty if there is none.
pub const META_KMS_EXCEPTION: &str = "kms_exception";
/// Metadata key: an earlier attempt of the refused call is perhaps applied. The value is the error of that attempt.
pub const META_EARLIER_ATTEMPT: &str = "earlier_attempt";
const META_APPLIED: &str = "applied";
/// Metadata key: the id of the request, which finds it in the logs of the nodes.
const META_REQUEST_ID: &str = "request_id";
/// Metadata key: the change is agreed on and still being carried out.
const META_UNDER_WAY: &str = "under_way";

const UNKNOWN_METHOD: &str =
    "not all nodes are upgraded: the node that responded does not support this call; upgrade all nodes, and try again";

macro_rules! reasons {
    ($($(#[$doc:meta])* $variant:ident = $text:literal => $code:ident, perhaps_applied: $perhaps:literal;)*) => {
        /// Why a call failed, for machines. Stable across releases.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum Reason { $($(#[$doc])* $variant,)* }

        impl Reason {
            /// All reasons.
            pub const ALL: &'static [Reason] = &[$(Reason::$variant,)*];

            /// The word on the wire.
            pub fn as_str(self) -> &'static str {
                match self { $(Reason::$variant => $text,)* }
            }

            /// The gRPC code that carries it.
            pub fn code(self) -> Code {
                match self { $(Reason::$variant => Code::$code,)* }
            }

            /// Whether a write refused for this reason may have been applied all the same.
            pub fn perhaps_applied(self) -> bool {
                match self { $(Reason::$variant => $perhaps,)* }
            }
        }

        impl FromStr for Reason {
            type Err = ();
            fn from_str(text: &str) -> Result<Self, ()> {
                match text { $($text => Ok(Reason::$variant),)* _ => Err(()) }
            }
        }
    };
}

reasons! {
    /// The request itself is wrong; the message says what would be right.
    InvalidArgument = "INVALID_ARGUMENT" => InvalidArgument, perhaps_applied: false;
    /// A batch failed its checksum: it changed on its way.
    CorruptBatch = "CORRUPT_BATCH" => InvalidArgument, perhaps_applied: false;
    /// No such stream, or it is another incarnation.
    StreamNotFound = "STREAM_NOT_FOUND" => NotFound, perhaps_applied: false;
    /// No such shard in the stream.
    ShardNotFound = "SHARD_NOT_FOUND" => NotFound, perhaps_applied: false;
    /// No such node.
    NodeNotFound = "NODE_NOT_FOUND" => NotFound, perhaps_applied: false;
    /// No such fan-out consumer, or it was registered again since.
    ConsumerNotFound = "CONSUMER_NOT_FOUND" => NotFound, perhaps_applied: false;
    /// No such consumer group in the stream.
    GroupNotFound = "GROUP_NOT_FOUND" => NotFound, perhaps_applied: false;
    /// No such delivery or trigger.
    JobNotFound = "JOB_NOT_FOUND" => NotFound, perhaps_applied: false;
    /// No such place outside the cluster.
    PlaceNotFound = "PLACE_NOT_FOUND" => NotFound, perhaps_applied: false;
    /// No such access key.
    AccessKeyNotFound = "ACCESS_KEY_NOT_FOUND" => NotFound, perhaps_applied: false;
    /// The name is taken.
    AlreadyExists = "ALREADY_EXISTS" => AlreadyExists, perhaps_applied: false;
    /// The stream or shard is in a state that does not allow this now.
    InUse = "IN_USE" => FailedPrecondition, perhaps_applied: false;
    /// A limit of the account, stream or cluster would be exceeded.
    LimitExceeded = "LIMIT_EXCEEDED" => FailedPrecondition, perhaps_applied: false;
    /// This node does not lead the shard; the metadata may name the node that does.
    NotLeader = "NOT_LEADER" => FailedPrecondition, perhaps_applied: false;
    /// The shard takes no more writes; its children do.
    ShardClosed = "SHARD_CLOSED" => FailedPrecondition, perhaps_applied: false;
    /// A hash key lies outside the shard's range: the caller's image is stale.
    WrongShard = "WRONG_SHARD" => FailedPrecondition, perhaps_applied: false;
    /// The producer's sequence leaves a gap: an earlier batch did not arrive.
    OutOfOrder = "OUT_OF_ORDER" => FailedPrecondition, perhaps_applied: false;
    /// The producer's sequence is so old that its result is no longer remembered.
    TooOld = "TOO_OLD" => FailedPrecondition, perhaps_applied: true;
    /// The subscriber follows the shard already, since a moment ago.
    AlreadySubscribed = "ALREADY_SUBSCRIBED" => FailedPrecondition, perhaps_applied: false;
    /// Another subscription of the same subscriber follows the shard now.
    TakenOver = "TAKEN_OVER" => Aborted, perhaps_applied: false;
    /// Queues are full; try again after a moment.
    Throttled = "THROTTLED" => ResourceExhausted, perhaps_applied: false;
    /// The disk has no room for writes; reads go on.
    DiskFull = "DISK_FULL" => ResourceExhausted, perhaps_applied: false;
    /// The cluster requires credentials, and the call has none that are valid; the message says what to do.
    Unauthenticated = "UNAUTHENTICATED" => Unauthenticated, perhaps_applied: false;
    /// The caller's access key does not allow this.
    PermissionDenied = "PERMISSION_DENIED" => PermissionDenied, perhaps_applied: false;
    /// The node cannot serve now (starting, fenced, draining, failed disk).
    Unavailable = "UNAVAILABLE" => Unavailable, perhaps_applied: false;
    /// The outcome did not become known in time.
    Timeout = "TIMEOUT" => DeadlineExceeded, perhaps_applied: true;
    /// Leadership was lost while the write was on its way.
    OutcomeUnknown = "OUTCOME_UNKNOWN" => Unavailable, perhaps_applied: true;
    /// Stored bytes failed their checksum and no intact copy was found yet.
    CorruptData = "CORRUPT_DATA" => DataLoss, perhaps_applied: false;
    /// A bug or a broken invariant; the node's log has more.
    Internal = "INTERNAL" => Internal, perhaps_applied: true;
    /// The node cannot use an encryption key of the stream; [`META_KEY_PROBLEM`] gives the cause.
    KeyUnavailable = "KEY_UNAVAILABLE" => Unavailable, perhaps_applied: false;
}

impl Reason {
    /// Whether the cluster is to blame, and not the caller. Redirects and limits are no faults.
    pub fn is_fault(self) -> bool {
        use Reason::{CorruptData, DiskFull, Internal, KeyUnavailable, OutcomeUnknown, Timeout, Unavailable};
        matches!(self, Unavailable | Timeout | OutcomeUnknown | DiskFull | CorruptData | Internal | KeyUnavailable)
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// An error ready to travel, or one that arrived.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct WireError {
    /// Why, for machines.
    pub reason: Reason,
    /// Why, for people: what was wrong and what would be right.
    pub message: String,
    /// Facts for the machine, such as the leader's address.
    pub metadata: HashMap<String, String>,
}

impl WireError {
    /// Why an encryption key cannot be used, if that is the cause. See [`META_KEY_PROBLEM`].
    pub fn key_problem(&self) -> Option<&str> {
        self.metadata.get(META_KEY_PROBLEM).map(String::as_str)
    }

    /// See [`META_KMS_EXCEPTION`]. Release 0.2.0 names the exception only in its message.
    pub fn kms_exception(&self) -> Option<&str> {
        let of_earlier_release = || self.message.split([' ', ';']).find(|word| word.ends_with("Exception"));
        self.metadata.get(META_KMS_EXCEPTION).map(String::as_str).or_else(of_earlier_release)
    }

    /// An error without metadata.
    pub fn new(reason: Reason, message: impl Into<String>) -> WireError {
        WireError { reason, message: message.into(), metadata: HashMap::new() }
    }

    /// Adds a fact.
    #[must_use]
    pub fn with(mut self, key: &str, value: impl Into<String>) -> WireError {
        self.metadata.insert(key.to_owned(), value.into());
        self
    }

    /// Whether the write may have been applied although it failed.
    pub fn perhaps_applied(&self) -> bool {
        self.reason.perhaps_applied() || self.metadata.contains_key(META_EARLIER_ATTEMPT)
    }

    /// The change that was asked for is agreed on. Only the wait for its end was too short.
    #[must_use]
    pub fn under_way(self) -> WireError {
        self.with(META_UNDER_WAY, "yes")
    }

    /// Whether the change is agreed on and the cluster is still carrying it out.
    pub fn is_under_way(&self) -> bool {
        self.metadata.contains_key(META_UNDER_WAY)
    }

    /// Whether the cause is the storage of tiered records, and not a node.
    pub fn is_tiered(&self) -> bool {
        self.metadata.contains_key(META_TIERED)
    }

    /// How long to wait before the next attempt, if a quota has throttled the call.
    pub fn retry_after(&self) -> Option<Duration> {
        self.metadata.get(META_RETRY_AFTER_MS)?.parse::<u32>().ok().map(|ms| Duration::from_millis(ms.into()))
    }

    /// The id of the request, if a node answered it. The logs of the nodes name it.
    pub fn request_id(&self) -> Option<&str> {
        self.metadata.get(META_REQUEST_ID).map(String::as_str)
    }

    /// What a status from a server means; one without our details has an unknown outcome unless
    /// its code rules that out, or the request was never sent.
    pub fn from_status(status: &Status) -> WireError {
        let details = status.get_error_details();
        let info = details.error_info().filter(|info| info.domain == DOMAIN);
        let error = match info.and_then(|info| Some((info.reason.parse::<Reason>().ok()?, info.metadata.clone()))) {
            _ if is_unknown_method(status) => WireError::new(Reason::InvalidArgument, UNKNOWN_METHOD),
            Some((reason, metadata)) => WireError { reason, message: status.message().to_owned(), metadata },
            None if was_never_sent(status) => WireError::new(Reason::Unavailable, status.message()),
            None => WireError::new(reason_of_bare(status.code()), status.message()),
        };
        match status.metadata().get(REQUEST_ID_HEADER).and_then(|id| id.to_str().ok()) {
            Some(id) => error.with(META_REQUEST_ID, id),
            None => error,
        }
    }
}

/// Refuses `what` until the cluster uses the features of this version: until then, the older version may be installed
/// again, and its replicas could not read the result. `Unavailable` has clients try again at once.
pub fn not_upgraded(reason: Reason, what: &str) -> WireError {
    let cause = "not all nodes are upgraded, or the rollback window has not ended yet";
    let remedy = "upgrade them, and try again after `rollback_window`";
    WireError::new(reason, format!("{what} need a newer version on all nodes: {remedy} ({cause})"))
        .with(META_NOT_UPGRADED, "true")
}

/// Whether the node has no such method. Its router answers without a text, its check of access keys with one.
pub fn is_unknown_method(status: &Status) -> bool {
    match status.code() {
        Code::Unimplemented => status.message().is_empty(),
        Code::InvalidArgument => status.message().starts_with("there is no method "),
        _ => false,
    }
}

/// Whether the connection could not be made, or had ended before the request was written to it.
fn was_never_sent(status: &Status) -> bool {
    std::iter::successors(status.source(), |&error| error.source()).any(|error| {
        error.is::<ConnectError>() || error.downcast_ref::<hyper::Error>().is_some_and(hyper::Error::is_canceled)
    })
}

/// The reason behind a status without Thalweg's error details: transport and deadline errors.
fn reason_of_bare(code: Code) -> Reason {
    match code {
        Code::DeadlineExceeded => Reason::Timeout,
        Code::InvalidArgument | Code::OutOfRange | Code::Unimplemented => Reason::InvalidArgument,
        Code::ResourceExhausted => Reason::Throttled,
        Code::Unauthenticated => Reason::Unauthenticated,
        Code::PermissionDenied => Reason::PermissionDenied,
        _ => Reason::OutcomeUnknown,
    }
}

/// The longest text that is sent.
const MESSAGE_BYTES_MAX: usize = 4 * 1024;

impl From<WireError> for Status {
    fn from(error: WireError) -> Status {
        let applied = if error.perhaps_applied() { "unknown" } else { "no" };
        // A text may quote the request, and a client drops a response whose headers are too large.
        let message = &error.message[..error.message.floor_char_boundary(MESSAGE_BYTES_MAX)];
        let mut metadata = error.metadata;
        metadata.insert(META_APPLIED.to_owned(), applied.to_owned());
        let details = ErrorDetails::with_error_info(error.reason.as_str(), DOMAIN, metadata);
        Status::with_error_details(error.reason.code(), message, details)
    }
}

#[cfg(test)]
mod tests {
    use hyper_util::rt::TokioIo;

    use super::*;

    #[test]
    fn every_reason_survives_the_wire_with_its_metadata() {
        for &reason in Reason::ALL {
            let sent = WireError::new(reason, "why").with(META_LEADER_ADDRESS, "127.0.0.1:1");
            assert!(!sent.is_under_way() && sent.clone().under_way().is_under_way());
            let arrived = WireError::from_status(&Status::from(sent.clone()));
            assert_eq!((arrived.reason, arrived.message.as_str()), (reason, "why"));
            assert_eq!(arrived.metadata[META_LEADER_ADDRESS], "127.0.0.1:1");
            let expected = if reason.perhaps_applied() { "unknown" } else { "no" };
            assert_eq!(arrived.metadata[META_APPLIED], expected);
        }
    }

    #[test]
    fn a_bare_transport_error_leaves_the_outcome_unknown() {
        assert!(WireError::from_status(&Status::unavailable("connection reset")).perhaps_applied());
        assert!(WireError::from_status(&Status::cancelled("gone")).perhaps_applied());
        assert!(!WireError::from_status(&Status::resource_exhausted("slow down")).perhaps_applied());
        assert!(!WireError::from_status(&Status::unauthenticated("who are you?")).perhaps_applied());
    }

    #[test]
    fn a_call_that_a_node_does_not_know_says_that_not_all_nodes_are_upgraded() {
        let with_keys = WireError::new(Reason::InvalidArgument, "there is no method /thalweg.v1.New/Call");
        for status in [Status::unimplemented(""), with_keys.into()] {
            let error = WireError::from_status(&status);
            assert!(error.message.starts_with("not all nodes are upgraded") && !error.perhaps_applied(), "{error}");
        }
    }

    #[tokio::test]
    async fn a_request_that_was_never_sent_is_not_applied() {
        let unreachable = ConnectError("connection refused".into());
        assert!(!WireError::from_status(&Status::from_error(Box::new(unreachable))).perhaps_applied());
        let (ours, _theirs) = tokio::io::duplex(64);
        let (mut requests, connection) = hyper::client::conn::http1::handshake(TokioIo::new(ours)).await.unwrap();
        drop(connection);
        let ended = requests.send_request(http::Request::new(String::new())).await.unwrap_err();
        assert!(!WireError::from_status(&Status::from_error(Box::new(ended))).perhaps_applied());
    }
}
