//! What only the members of Kafka's groups have.

use thalweg_proto::v1;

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
    pub(super) fn of(member: &v1::GroupMember) -> KafkaClient {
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
    fn neighbouring_partitions_are_shown_as_a_range() {
        let member = v1::GroupMember { partitions: vec![7, 0, 2, 1, 9, 10], ..v1::GroupMember::default() };
        assert_eq!(KafkaClient::of(&member).partition_ranges(), "0-2,7,9-10");
        assert_eq!(KafkaClient::default().partition_ranges(), "");
    }
}
