//! The error codes that clients accept in the response to each request. Pure.
//!
//! A client retries only the codes that it expects for that request. Any other code reaches the application, and in a
//! Fetch it makes Java's `poll()` throw `IllegalStateException`. Each row lists the codes that both the Java client and
//! librdkafka handle, and names the Java class that it follows. For librdkafka, see the `rd_kafka_handle_*` and
//! `rd_kafka_cgrp_handle_*` functions, and `rd_kafka_fetch_reply_handle_partition_error`.
//!
//! Holds: a transient failure becomes a code that clients retry, and a permanent failure never does.

use kafka_protocol::messages::ApiKey;

use super::Code::{self, *};

/// The codes of one request.
struct Accepted {
    /// Clients retry after these. The first one replaces any other transient code.
    transient: &'static [Code],
    /// Clients act on these, or report them to the application. The first one replaces any other permanent code.
    permanent: &'static [Code],
}

const OF_COORDINATOR: &[Code] = &[CoordinatorLoading, CoordinatorNotAvailable, NotCoordinator];

fn accepted(request: ApiKey) -> Accepted {
    let (transient, permanent): (&[Code], &[Code]) = match request {
        // `Sender`. The replacement is the code that allows for a batch that was written.
        ApiKey::Produce => (
            &[TimedOut, NotLeader, LeaderNotAvailable, Storage],
            &[
                Unknown,
                CorruptMessage,
                UnknownTopic,
                TooLarge,
                InvalidTopic,
                InvalidAcks,
                TopicDenied,
                InvalidRequest,
                PolicyViolation,
                OutOfOrder,
                InvalidProducerEpoch,
                TransactionDenied,
                UnsupportedCompression,
                InvalidRecord,
            ],
        ),
        // `FetchCollector`
        ApiKey::Fetch => (
            &[NotLeader, Storage],
            &[Unknown, OffsetOutOfRange, CorruptMessage, UnknownTopic, UnknownTopicId, TopicDenied],
        ),
        // `OffsetFetcherUtils` and `ListOffsetsHandler`
        ApiKey::ListOffsets => (
            &[LeaderNotAvailable, NotLeader, Storage],
            &[Unknown, UnknownTopic, InvalidTopic, TopicDenied, UnsupportedVersion],
        ),
        // `DeleteRecordsHandler`
        ApiKey::DeleteRecords => (
            &[NotLeader, LeaderNotAvailable, TimedOut, Storage],
            &[Unknown, OffsetOutOfRange, UnknownTopic, InvalidTopic, TopicDenied, UnsupportedVersion, PolicyViolation],
        ),
        // `Metadata` and `PartitionLeaderStrategy`
        ApiKey::Metadata => (
            &[LeaderNotAvailable],
            &[Unknown, UnknownTopic, UnknownTopicId, InvalidTopic, TopicDenied, PolicyViolation],
        ),
        // `AbstractCoordinator` and `TransactionManager`
        ApiKey::FindCoordinator => {
            (&[CoordinatorNotAvailable], &[Unknown, InvalidGroupId, GroupDenied, TransactionDenied])
        }
        // `TransactionManager`
        ApiKey::InitProducerId => (OF_COORDINATOR, &[ClusterDenied, TransactionDenied]),
        // `AbstractCoordinator`
        ApiKey::JoinGroup => (
            OF_COORDINATOR,
            &[
                Unknown,
                InconsistentProtocol,
                InvalidGroupId,
                UnknownMember,
                InvalidSessionTimeout,
                Rebalancing,
                GroupDenied,
                PolicyViolation,
                MemberIdRequired,
                GroupFull,
                FencedInstance,
            ],
        ),
        // `AbstractCoordinator`, which does not expect `CoordinatorLoading` here.
        ApiKey::SyncGroup | ApiKey::Heartbeat => (
            &[CoordinatorNotAvailable, NotCoordinator],
            &[Unknown, IllegalGeneration, UnknownMember, Rebalancing, GroupDenied, GroupFull, FencedInstance],
        ),
        // `RemoveMembersFromConsumerGroupHandler`
        ApiKey::LeaveGroup => (OF_COORDINATOR, &[Unknown, InvalidGroupId, UnknownMember, GroupDenied, FencedInstance]),
        // `ConsumerCoordinator` and `AlterConsumerGroupOffsetsHandler`, which does not retry `TimedOut`.
        ApiKey::OffsetCommit => (
            OF_COORDINATOR,
            &[
                Unknown,
                UnknownTopic,
                MetadataTooLarge,
                InvalidTopic,
                IllegalGeneration,
                InconsistentProtocol,
                InvalidGroupId,
                UnknownMember,
                Rebalancing,
                TopicDenied,
                GroupDenied,
                PolicyViolation,
                FencedInstance,
                StaleEpoch,
            ],
        ),
        // `ConsumerCoordinator` and `ListConsumerGroupOffsetsHandler`
        ApiKey::OffsetFetch => {
            (OF_COORDINATOR, &[Unknown, UnknownTopic, InvalidTopic, InvalidGroupId, TopicDenied, GroupDenied])
        }
        // `DeleteConsumerGroupOffsetsHandler`, `DeleteConsumerGroupsHandler` and `DescribeConsumerGroupsHandler`
        ApiKey::OffsetDelete
        | ApiKey::DeleteGroups
        | ApiKey::DescribeGroups
        | ApiKey::ConsumerGroupDescribe
        | ApiKey::ListGroups => (
            OF_COORDINATOR,
            &[
                Unknown,
                UnknownTopic,
                InvalidTopic,
                InvalidGroupId,
                TopicDenied,
                GroupDenied,
                ClusterDenied,
                UnsupportedVersion,
                PolicyViolation,
                GroupNotEmpty,
                GroupNotFound,
                GroupSubscribed,
            ],
        ),
        // `AbstractHeartbeatRequestManager`
        ApiKey::ConsumerGroupHeartbeat => (
            OF_COORDINATOR,
            &[
                InvalidRequest,
                UnknownMember,
                GroupDenied,
                UnsupportedVersion,
                GroupFull,
                FencedInstance,
                FencedEpoch,
                UnreleasedInstance,
                UnsupportedAssignor,
                InvalidPattern,
            ],
        ),
        ApiKey::ShareGroupHeartbeat | ApiKey::ApiVersions => (OF_COORDINATOR, &[UnsupportedVersion]),
        // `SaslClientAuthenticator`. Every error ends the login.
        ApiKey::SaslHandshake | ApiKey::SaslAuthenticate => {
            (&[TimedOut], &[LoginFailed, UnsupportedMechanism, IllegalSaslState])
        }
        // `KafkaAdminClient` passes every code of the other requests to its caller. Connect and Streams retry a timeout.
        _ => (
            &[TimedOut],
            &[
                Unknown,
                UnknownTopic,
                InvalidTopic,
                TopicDenied,
                ClusterDenied,
                UnsupportedVersion,
                TopicExists,
                InvalidPartitions,
                InvalidReplication,
                InvalidAssignment,
                InvalidConfig,
                InvalidRequest,
                PolicyViolation,
                SecurityDisabled,
                UnknownTopicId,
            ],
        ),
    };
    Accepted { transient, permanent }
}

impl Code {
    /// Whether the same request may succeed later, without any action of the user.
    pub(crate) fn is_transient(self) -> bool {
        matches!(self, NotLeader | LeaderNotAvailable | TimedOut | Storage) || OF_COORDINATOR.contains(&self)
    }

    /// The code that stands for this one in the response to a request.
    pub(crate) fn in_response_to(self, request: ApiKey) -> Code {
        let Accepted { transient, permanent } = accepted(request);
        let codes = if self.is_transient() { transient } else { permanent };
        if codes.contains(&self) { self } else { codes[0] }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::wire::APIS;

    fn sent(request: ApiKey, is_transient: bool) -> BTreeSet<i16> {
        let codes = Code::ALL.iter().filter(|code| code.is_transient() == is_transient);
        codes.map(|code| code.in_response_to(request) as i16).collect()
    }

    #[test]
    fn a_failure_stays_transient_or_permanent() {
        for (api, code) in APIS.iter().flat_map(|api| Code::ALL.iter().map(move |code| (api, code))) {
            assert_eq!(code.in_response_to(api.key).is_transient(), code.is_transient(), "{code:?} in {}", api.name);
        }
    }

    #[test]
    fn no_fetch_makes_the_poll_of_the_java_client_throw_illegal_state_exception() {
        let handled = BTreeSet::from([-1, 1, 2, 3, 6, 9, 29, 56, 74, 75, 78, 100, 103]);
        assert!(sent(ApiKey::Fetch, true).is_subset(&handled) && sent(ApiKey::Fetch, false).is_subset(&handled));
        assert_eq!(LeaderNotAvailable.in_response_to(ApiKey::Fetch), NotLeader);
    }

    /// The numbers are those after which the Java client and librdkafka both continue.
    #[test]
    fn clients_retry_every_transient_failure() {
        let retried: [(ApiKey, &[i16]); 14] = [
            (ApiKey::Produce, &[3, 5, 6, 7, 19, 20, 56]),
            (ApiKey::Fetch, &[3, 6, 9, 56, 74, 75, 78]),
            (ApiKey::ListOffsets, &[5, 6, 9, 56, 74, 75, 78]),
            (ApiKey::Metadata, &[5]),
            (ApiKey::FindCoordinator, &[15]),
            (ApiKey::InitProducerId, &[14, 15, 16]),
            (ApiKey::JoinGroup, &[14, 15, 16]),
            (ApiKey::SyncGroup, &[15, 16]),
            (ApiKey::Heartbeat, &[15, 16]),
            (ApiKey::OffsetCommit, &[14, 15, 16]),
            (ApiKey::OffsetFetch, &[14, 15, 16]),
            (ApiKey::OffsetDelete, &[14, 15, 16]),
            (ApiKey::DescribeGroups, &[14, 15, 16]),
            (ApiKey::DeleteGroups, &[14, 15, 16]),
        ];
        for (request, codes) in retried {
            assert!(sent(request, true).iter().all(|code| codes.contains(code)), "{request:?}");
        }
    }

    #[test]
    fn a_write_that_was_perhaps_applied_is_never_reported_as_not_applied() {
        assert_eq!(TimedOut.in_response_to(ApiKey::Produce), TimedOut);
    }
}
