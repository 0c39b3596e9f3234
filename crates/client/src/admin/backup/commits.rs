//! The positions of Kafka's consumer groups in backups. Such a group has an offset for each partition, and no cursor.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use thalweg_catalog::ConsumerGroup;
use thalweg_proto::convert::to_shard_ref;
use thalweg_proto::v1;
use thalweg_types::{ShardId, StreamId, StreamName};

use super::Backups;
use crate::transport::retry::CallError;

/// Where a consumer group of Kafka stands in the partitions of a shard.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GroupCommits {
    /// The name of the group.
    pub group: String,
    /// The next offset that it reads, by partition.
    pub offsets: BTreeMap<u32, u64>,
    /// The texts of those commits that have one, by partition.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub texts: BTreeMap<u32, String>,
}

impl GroupCommits {
    pub(super) fn of(group: &str, commits: Vec<v1::OffsetCommit>) -> GroupCommits {
        let offsets = commits.iter().map(|commit| (commit.partition, commit.offset)).collect();
        let with_text = commits.into_iter().filter(|commit| !commit.metadata.is_empty());
        let texts = with_text.map(|commit| (commit.partition, commit.metadata)).collect();
        GroupCommits { group: group.to_owned(), offsets, texts }
    }

    pub(super) fn into_message(self, generation: u64) -> v1::GroupCommits {
        let GroupCommits { group, offsets, mut texts } = self;
        let commits = offsets.into_iter().map(|(partition, offset)| v1::OffsetCommit {
            partition,
            offset,
            metadata: texts.remove(&partition).unwrap_or_default(),
            leader_epoch: None,
        });
        v1::GroupCommits { group: Some(v1::GroupRef { group, generation }), commits: commits.collect() }
    }
}

impl Backups {
    /// The commits that Kafka's groups among these have in a shard, as its majority confirms.
    pub async fn commits(
        &self,
        stream: &StreamName,
        id: StreamId,
        shard: ShardId,
        groups: &[ConsumerGroup],
    ) -> Result<Vec<GroupCommits>, CallError> {
        let partitions = self.client.partitions(stream, self.client.request_timeout());
        let mut all = Vec::new();
        for group in groups.iter().filter(|group| group.is_kafka) {
            let request = v1::ListCommitsRequest {
                shard: Some(to_shard_ref(id, shard)),
                group: Some(v1::GroupRef { group: group.name.clone(), generation: group.generation_in(shard) }),
                coordinator: None,
            };
            let commits = partitions.commits(request).await?;
            all.extend((!commits.is_empty()).then(|| GroupCommits::of(&group.name, commits)));
        }
        Ok(all)
    }
}
