//! How far a consumer group, a delivery or a trigger is in each shard, for its page.
//!
//! The cluster decides its state. [`causes`] adds which member or shard makes it late.

pub(crate) mod causes;

use thalweg_client::deliveries::DeliveryDescription;
use thalweg_client::readers::{KAFKA_COMMIT_INTERVAL_MS_MAX, LATE_AFTER_MS};
use thalweg_client::triggers::TriggerDescription;
use thalweg_client::{GroupDescription, GroupMember, GroupShard, KafkaGroup, Lag, MemberState, ShardId};

/// How far a group, a delivery or a trigger is, and which members work on it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Progress {
    /// The workers of a group, or the nodes of a job.
    pub(crate) members: Vec<GroupMember>,
    pub(crate) shards: Vec<GroupShard>,
    /// What keeps nodes from a job, by member.
    pub(crate) problems: Vec<(String, String)>,
    /// The members once more and the partitions, if it is a group of Kafka.
    pub(crate) kafka: Option<KafkaGroup>,
    pub(crate) is_job: bool,
    pub(crate) is_paused: bool,
    /// How long its settings make a record wait for others.
    pub(crate) gathers_ms: u64,
}

impl Progress {
    pub(crate) fn lag(&self) -> Lag {
        Lag::of(&self.shards)
    }

    pub(crate) fn is_late_by(&self, millis: u64) -> bool {
        millis > self.gathers_ms + LATE_AFTER_MS
    }

    pub(crate) fn of_group(described: GroupDescription, kafka: KafkaGroup) -> Progress {
        let GroupDescription { group, members, shards } = described;
        let gathers_ms = if group.is_kafka { KAFKA_COMMIT_INTERVAL_MS_MAX } else { 0 };
        Progress { members, shards, kafka: group.is_kafka.then_some(kafka), gathers_ms, ..Progress::default() }
    }

    fn of_job(shards: Vec<thalweg_client::deliveries::GroupShard>, is_paused: bool, gathers_ms: u64) -> Progress {
        let shards = shards.into_iter().filter_map(|shard| shard.try_into().ok()).collect();
        Progress { shards, is_job: true, is_paused, gathers_ms, ..Progress::default() }
    }

    fn add_node(&mut self, member: GroupMember, problem: String) {
        self.problems.extend((!problem.is_empty()).then(|| (member.name.clone(), problem)));
        self.members.push(member);
    }
}

impl From<TriggerDescription> for Progress {
    fn from(described: TriggerDescription) -> Progress {
        let trigger = described.trigger.unwrap_or_default();
        let mut progress =
            Progress::of_job(described.shards, trigger.paused, trigger.settings.unwrap_or_default().window_ms);
        described.nodes.into_iter().for_each(|node| progress.add_node(node.clone().into(), node.problem));
        progress
    }
}

impl From<DeliveryDescription> for Progress {
    fn from(described: DeliveryDescription) -> Progress {
        let delivery = described.delivery.unwrap_or_default();
        let mut progress =
            Progress::of_job(described.shards, delivery.paused, delivery.settings.unwrap_or_default().every_ms());
        for node in described.nodes {
            let (state, shards) = (MemberState::Working, node.shards.into_iter().map(ShardId).collect());
            let member = GroupMember {
                name: node.name,
                state,
                shards,
                joined: None,
                oldest_unacked_ms: 0,
                node_address: node.address,
            };
            progress.add_node(member, node.problem);
        }
        progress
    }
}
