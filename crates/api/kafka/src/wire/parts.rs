//! Requests that name each of their parts once. A repeated one would make an answer many times as large as its request, or
//! put two batches of a partition into a race.

use std::collections::BTreeSet;

use kafka_protocol::messages::{DescribeConfigsRequest, FetchRequest, OffsetFetchRequest, ProduceRequest};

/// Twice the longest name in Kafka. A name is compared and hashed once for each of its partitions.
const NAME_BYTES_MAX: usize = 512;

/// A request about partitions, or about other things that have a name and a number.
pub(crate) trait Parts: Sized {
    fn parts(&self) -> impl Iterator<Item = (&str, i32)>;

    /// The request, unless it repeats a part.
    fn distinct(self) -> Result<Self, String> {
        if self.parts().any(|(name, _)| name.len() > NAME_BYTES_MAX) {
            return Err(format!("a name in the request exceeds the maximum of {NAME_BYTES_MAX} bytes"));
        }
        let mut seen = BTreeSet::new();
        let is_distinct = self.parts().all(|part| seen.insert(part));
        if is_distinct { Ok(self) } else { Err("the request lists the same partition or resource twice".to_owned()) }
    }
}

impl Parts for ProduceRequest {
    fn parts(&self) -> impl Iterator<Item = (&str, i32)> {
        self.topic_data.iter().flat_map(|topic| topic.partition_data.iter().map(|it| (topic.name.as_str(), it.index)))
    }
}

impl Parts for FetchRequest {
    fn parts(&self) -> impl Iterator<Item = (&str, i32)> {
        self.topics.iter().flat_map(|topic| topic.partitions.iter().map(|it| (topic.topic.as_str(), it.partition)))
    }
}

impl Parts for OffsetFetchRequest {
    fn parts(&self) -> impl Iterator<Item = (&str, i32)> {
        self.topics
            .iter()
            .flatten()
            .flat_map(|topic| topic.partition_indexes.iter().map(|it| (topic.name.as_str(), *it)))
    }
}

impl Parts for DescribeConfigsRequest {
    fn parts(&self) -> impl Iterator<Item = (&str, i32)> {
        self.resources.iter().map(|resource| (resource.resource_name.as_str(), resource.resource_type.into()))
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};

    use super::*;

    /// Java's client repeats a topic to keep its order of partitions.
    #[test]
    fn a_topic_may_be_named_twice_and_a_partition_may_not() {
        let topic = |partition| {
            FetchTopic::default().with_partitions(vec![FetchPartition::default().with_partition(partition)])
        };
        let is_taken =
            |partitions: [i32; 2]| FetchRequest::default().with_topics(partitions.map(topic).into()).distinct().is_ok();
        assert_eq!([is_taken([0, 1]), is_taken([1, 1])], [true, false]);
    }
}
