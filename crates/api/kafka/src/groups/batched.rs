//! Newer versions of FindCoordinator and OffsetFetch list several groups. Each is served like a request of its own.

use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestTopic, OffsetFetchRequestTopics};
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use kafka_protocol::messages::{
    FindCoordinatorRequest, FindCoordinatorResponse, OffsetFetchRequest, OffsetFetchResponse,
};

use crate::connection::Session;
use crate::failure::Code;
use crate::wire::parts::Parts;

const COORDINATORS_SINCE: i16 = 4;
const OFFSETS_SINCE: i16 = 8;
/// When a response has so many groups and partitions, clients have to retry the remaining groups.
const RESPONSE_ENTRIES_MAX: usize = 10_000;

impl Session {
    pub(crate) fn find_coordinators(&self, request: FindCoordinatorRequest) -> FindCoordinatorResponse {
        if self.version < COORDINATORS_SINCE {
            return self.find_coordinator(request.key_type, &request.key);
        }
        let coordinators = request.coordinator_keys.into_iter().map(|key| {
            let found = self.find_coordinator(request.key_type, &key);
            Coordinator::default()
                .with_key(key)
                .with_node_id(found.node_id)
                .with_host(found.host)
                .with_port(found.port)
                .with_error_code(found.error_code)
                .with_error_message(found.error_message)
        });
        FindCoordinatorResponse::default().with_coordinators(coordinators.collect())
    }

    /// The error says why the connection has to end.
    pub(crate) async fn fetch_offsets_of_groups(
        &self,
        request: OffsetFetchRequest,
    ) -> Result<OffsetFetchResponse, String> {
        if self.version < OFFSETS_SINCE {
            return Ok(self.fetch_offsets_if_permitted(request.distinct()?).await);
        }
        let mut groups = Vec::new();
        let mut entries = 0;
        for group in request.groups {
            let answer = OffsetFetchResponseGroup::default().with_group_id(group.group_id.clone());
            if entries >= RESPONSE_ENTRIES_MAX {
                let full = Code::CoordinatorLoading.because("the response is full: request fewer groups at once");
                groups.push(answer.with_error_code(self.code::<()>(&Err(full))));
                continue;
            }
            let topics = group.topics.map(|topics| topics.into_iter().map(requested_topic).collect());
            let single = OffsetFetchRequest::default().with_group_id(group.group_id).with_topics(topics);
            let found = self.fetch_offsets_if_permitted(single.distinct()?).await;
            entries += 1 + found.topics.iter().map(|topic| topic.partitions.len()).sum::<usize>();
            let topics = found.topics.into_iter().map(answered_topic).collect();
            groups.push(answer.with_error_code(found.error_code).with_topics(topics));
        }
        Ok(OffsetFetchResponse::default().with_groups(groups))
    }
}

fn requested_topic(topic: OffsetFetchRequestTopics) -> OffsetFetchRequestTopic {
    OffsetFetchRequestTopic::default().with_name(topic.name).with_partition_indexes(topic.partition_indexes)
}

fn answered_topic(topic: OffsetFetchResponseTopic) -> OffsetFetchResponseTopics {
    let partitions = topic.partitions.into_iter().map(|partition| {
        OffsetFetchResponsePartitions::default()
            .with_partition_index(partition.partition_index)
            .with_committed_offset(partition.committed_offset)
            .with_committed_leader_epoch(partition.committed_leader_epoch)
            .with_metadata(partition.metadata)
            .with_error_code(partition.error_code)
    });
    OffsetFetchResponseTopics::default().with_name(topic.name).with_partitions(partitions.collect())
}
