//! Errors as Kafka's clients know them, and the one place where those of the cluster become such errors.
//!
//! Most answers of the protocol have room for a code only. So the text also goes into the node's log. Handlers
//! return the code that describes a failure best, and [`accepted`] translates it for the request.

mod accepted;

use thalweg_client::CallError;
use thalweg_proto::errors::{Reason, WireError};

macro_rules! codes {
    ($($variant:ident = $number:literal $name:literal,)*) => {
        /// An error code of the protocol.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[repr(i16)]
        pub(crate) enum Code { $($variant = $number,)* }

        impl Code {
            #[cfg(test)]
            const ALL: &[Code] = &[$(Code::$variant,)*];

            /// Its name in Kafka's documentation.
            pub(crate) fn name(self) -> &'static str {
                match self { $(Code::$variant => $name,)* }
            }
        }
    };
}

codes! {
    Unknown = -1 "UNKNOWN_SERVER_ERROR",
    OffsetOutOfRange = 1 "OFFSET_OUT_OF_RANGE",
    CorruptMessage = 2 "CORRUPT_MESSAGE",
    UnknownTopic = 3 "UNKNOWN_TOPIC_OR_PARTITION",
    LeaderNotAvailable = 5 "LEADER_NOT_AVAILABLE",
    NotLeader = 6 "NOT_LEADER_OR_FOLLOWER",
    TimedOut = 7 "REQUEST_TIMED_OUT",
    TooLarge = 10 "MESSAGE_TOO_LARGE",
    MetadataTooLarge = 12 "OFFSET_METADATA_TOO_LARGE",
    CoordinatorLoading = 14 "COORDINATOR_LOAD_IN_PROGRESS",
    CoordinatorNotAvailable = 15 "COORDINATOR_NOT_AVAILABLE",
    NotCoordinator = 16 "NOT_COORDINATOR",
    InvalidTopic = 17 "INVALID_TOPIC_EXCEPTION",
    InvalidAcks = 21 "INVALID_REQUIRED_ACKS",
    IllegalGeneration = 22 "ILLEGAL_GENERATION",
    InconsistentProtocol = 23 "INCONSISTENT_GROUP_PROTOCOL",
    InvalidGroupId = 24 "INVALID_GROUP_ID",
    UnknownMember = 25 "UNKNOWN_MEMBER_ID",
    InvalidSessionTimeout = 26 "INVALID_SESSION_TIMEOUT",
    Rebalancing = 27 "REBALANCE_IN_PROGRESS",
    TopicDenied = 29 "TOPIC_AUTHORIZATION_FAILED",
    GroupDenied = 30 "GROUP_AUTHORIZATION_FAILED",
    ClusterDenied = 31 "CLUSTER_AUTHORIZATION_FAILED",
    UnsupportedMechanism = 33 "UNSUPPORTED_SASL_MECHANISM",
    IllegalSaslState = 34 "ILLEGAL_SASL_STATE",
    UnsupportedVersion = 35 "UNSUPPORTED_VERSION",
    TopicExists = 36 "TOPIC_ALREADY_EXISTS",
    InvalidPartitions = 37 "INVALID_PARTITIONS",
    InvalidReplication = 38 "INVALID_REPLICATION_FACTOR",
    InvalidAssignment = 39 "INVALID_REPLICA_ASSIGNMENT",
    InvalidConfig = 40 "INVALID_CONFIG",
    InvalidRequest = 42 "INVALID_REQUEST",
    PolicyViolation = 44 "POLICY_VIOLATION",
    OutOfOrder = 45 "OUT_OF_ORDER_SEQUENCE_NUMBER",
    InvalidProducerEpoch = 47 "INVALID_PRODUCER_EPOCH",
    TransactionDenied = 53 "TRANSACTIONAL_ID_AUTHORIZATION_FAILED",
    SecurityDisabled = 54 "SECURITY_DISABLED",
    Storage = 56 "KAFKA_STORAGE_ERROR",
    LoginFailed = 58 "SASL_AUTHENTICATION_FAILED",
    GroupNotEmpty = 68 "NON_EMPTY_GROUP",
    GroupNotFound = 69 "GROUP_ID_NOT_FOUND",
    UnsupportedCompression = 76 "UNSUPPORTED_COMPRESSION_TYPE",
    MemberIdRequired = 79 "MEMBER_ID_REQUIRED",
    GroupFull = 81 "GROUP_MAX_SIZE_REACHED",
    FencedInstance = 82 "FENCED_INSTANCE_ID",
    GroupSubscribed = 86 "GROUP_SUBSCRIBED_TO_TOPIC",
    InvalidRecord = 87 "INVALID_RECORD",
    UnknownTopicId = 100 "UNKNOWN_TOPIC_ID",
    FencedEpoch = 110 "FENCED_MEMBER_EPOCH",
    UnreleasedInstance = 111 "UNRELEASED_INSTANCE_ID",
    UnsupportedAssignor = 112 "UNSUPPORTED_ASSIGNOR",
    StaleEpoch = 113 "STALE_MEMBER_EPOCH",
    InvalidPattern = 128 "INVALID_REGULAR_EXPRESSION",
}

/// Why a request, or a part of it, was not carried out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    pub(crate) code: Code,
    /// The cause and the remedy. Empty for a step of the protocol, which is not logged.
    pub(crate) text: String,
    /// The positions of the invalid records in a batch, if the others are valid.
    pub(crate) records: Vec<i32>,
}

pub(crate) type Result<T, E = Failure> = std::result::Result<T, E>;

impl Code {
    pub(crate) fn because(self, text: impl Into<String>) -> Failure {
        Failure { code: self, text: text.into(), records: Vec::new() }
    }
}

impl From<Code> for Failure {
    fn from(code: Code) -> Failure {
        code.because("")
    }
}

impl Failure {
    pub(crate) fn no_transactions() -> Failure {
        Code::TransactionDenied.because(
            "Thalweg does not support transactions: remove `transactional.id`; an idempotent producer still writes \
             each record once",
        )
    }
}

impl From<WireError> for Failure {
    fn from(error: WireError) -> Failure {
        let code = match error.reason {
            Reason::StreamNotFound => Code::UnknownTopic,
            Reason::AlreadyExists => Code::TopicExists,
            Reason::InvalidArgument => Code::InvalidRequest,
            Reason::LimitExceeded | Reason::InUse => Code::PolicyViolation,
            Reason::OutOfOrder => Code::OutOfOrder,
            Reason::CorruptData | Reason::CorruptBatch => Code::CorruptMessage,
            Reason::DiskFull | Reason::KeyUnavailable => Code::Storage,
            _ if error.is_tiered() => Code::Storage,
            // Clients know that a batch may be written after this code, and not after the next.
            _ if error.perhaps_applied() => Code::TimedOut,
            _ => Code::NotLeader,
        };
        code.because(error.message)
    }
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Failure {
        match error {
            CallError::Refused(error) => error.into(),
            CallError::Unreachable { .. } => Code::NotLeader.because(error.to_string()),
            CallError::BadAnswer(_) => Code::Unknown.because(error.to_string()),
        }
    }
}
