//! What only Kafka's groups have: members that hold partitions, and an offset in each partition.

use std::collections::BTreeMap;

use thalweg_proto::v1;

/// The members and partitions of a group of Kafka's clients. Empty for any other group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct KafkaGroup {
    /// Its members, in the order of [`GroupDescription::members`](super::GroupDescription::members).
    pub clients: Vec<KafkaClient>,
    /// The partitions of the topic, ordered by number.
    pub partitions: Vec<GroupPartition>,
    /// How many partitions are missing from that list, because a leader did not report them.
    pub unknown_partitions: u32,
}

/// The position of a group of Kafka's clients in one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupPartition {
    /// The partition.
    pub partition: u32,
    /// The next offset that the group reads; `None` if it has neither committed one nor been moved.
    pub committed_offset: Option<u64>,
    /// The offset after the newest record.
    pub end_offset: u64,
    /// The retained records that the group has not read. Offsets without a record do not count.
    pub records_behind: u64,
    /// The member that is assigned the partition.
    pub member: Option<String>,
}

impl KafkaGroup {
    pub(super) fn of(described: &v1::DescribeGroupResponse) -> KafkaGroup {
        if !described.group.as_ref().is_some_and(|group| group.is_kafka) {
            return KafkaGroup::default();
        }
        let mut owners = BTreeMap::new();
        for member in &described.members {
            owners.extend(member.partitions.iter().map(|partition| (*partition, &member.name)));
        }
        let partitions = described.partitions.iter().map(|lag| GroupPartition {
            partition: lag.partition,
            committed_offset: lag.committed_offset,
            end_offset: lag.end_offset,
            records_behind: lag.records_behind,
            member: owners.get(&lag.partition).map(|name| (*name).clone()),
        });
        KafkaGroup {
            clients: described.members.iter().map(KafkaClient::of).collect(),
            partitions: partitions.collect(),
            unknown_partitions: described.unknown_partitions,
        }
    }

    /// The `limit` partitions with the most unread records, ordered by number.
    pub fn furthest_behind(&self, limit: usize) -> Vec<&GroupPartition> {
        let mut partitions = Vec::from_iter(&self.partitions);
        partitions.sort_by_key(|partition| std::cmp::Reverse(partition.records_behind));
        partitions.truncate(limit);
        partitions.sort_by_key(|partition| partition.partition);
        partitions
    }

    /// How many partitions have records that all count as unread, because the group has no position there.
    pub fn uncommitted_partitions(&self) -> usize {
        let is_uncommitted = |it: &&GroupPartition| it.committed_offset.is_none() && it.records_behind > 0;
        self.partitions.iter().filter(is_uncommitted).count()
    }
}

/// A member of a group of Kafka's clients.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct KafkaClient {
    /// Its name among the [members](super::GroupDescription::members).
    pub member: String,
    /// The address from which it has joined.
    pub host: String,
    /// Its partitions of the stream, from the lowest. It may have none while the group rebalances.
    pub partitions: Vec<u32>,
}

impl KafkaClient {
    fn of(member: &v1::GroupMember) -> KafkaClient {
        let mut partitions = member.partitions.clone();
        partitions.sort_unstable();
        KafkaClient { member: member.name.clone(), host: member.host.clone(), partitions }
    }

    /// Its partitions for people, such as `0-3,7`.
    pub fn partition_ranges(&self) -> String {
        let runs = self.partitions.chunk_by(|one, next| next.checked_sub(*one) == Some(1));
        let ranges = runs.map(|run| match run {
            [first, .., last] => format!("{first}-{last}"),
            _ => run[0].to_string(),
        });
        Vec::from_iter(ranges).join(",")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_partition_names_its_member_and_a_short_list_keeps_those_furthest_behind() {
        let lag = |partition, committed_offset, records_behind| v1::PartitionLag {
            partition,
            committed_offset,
            end_offset: 9,
            records_behind,
        };
        let group = KafkaGroup::of(&v1::DescribeGroupResponse {
            group: Some(v1::Group { is_kafka: true, ..v1::Group::default() }),
            members: vec![v1::GroupMember { name: "a".to_owned(), partitions: vec![2], ..v1::GroupMember::default() }],
            partitions: vec![lag(0, Some(6), 3), lag(1, None, 0), lag(2, None, 9)],
            ..v1::DescribeGroupResponse::default()
        });
        let shown = group.furthest_behind(2).into_iter().map(|it| (it.partition, it.member.as_deref()));
        assert_eq!(Vec::from_iter(shown), [(0, None), (2, Some("a"))]);
        assert_eq!(group.uncommitted_partitions(), 1);
    }

    #[test]
    fn neighbouring_partitions_are_shown_as_a_range() {
        let member = v1::GroupMember { partitions: vec![7, 0, 2, 1, 9, 10], ..v1::GroupMember::default() };
        assert_eq!(KafkaClient::of(&member).partition_ranges(), "0-2,7,9-10");
        assert_eq!(KafkaClient::default().partition_ranges(), "");
    }
}
