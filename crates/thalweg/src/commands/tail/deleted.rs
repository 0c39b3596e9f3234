//! Leaves out the records of a topic that Kafka's DeleteRecords has deleted, but that their shard still stores.
//!
//! The first offset of a partition is looked up once, when its first record is read. That needs only the right to read.
//!
//! Holds: a record is left out only if its offset is below the first offset of its partition. If a lookup fails, the
//! command prints a warning and continues without further lookups.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::{StreamExt, stream};
use thalweg_client::plain::{SeekPartitionRequest, SeekTo};
use thalweg_client::{Client, Reason, StreamName, UserRecord};
use thalweg_types::Partition;

use crate::output::tell;

/// Partitions that are looked up at the same time.
const LOOKUPS_MAX: usize = 32;
/// A lookup needs a leader, and reading does not, so the command does not wait long for one.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(8);

/// The first offsets of the partitions whose records the command has seen.
pub(super) struct DeletedRecords {
    client: Client,
    stream: StreamName,
    first_offsets: BTreeMap<Partition, u64>,
    has_failed: bool,
}

impl DeletedRecords {
    pub(super) fn new(client: &Client, stream: &StreamName) -> DeletedRecords {
        DeletedRecords {
            client: client.with_request_timeout(LOOKUP_TIMEOUT.min(client.request_timeout())),
            stream: stream.clone(),
            first_offsets: BTreeMap::new(),
            has_failed: false,
        }
    }

    pub(super) async fn remove_from(&mut self, records: &mut Vec<UserRecord>) {
        let partitions = records.iter().filter_map(|record| record.partition_offset).map(|at| at.partition);
        let unknown = BTreeSet::from_iter(partitions.filter(|partition| !self.first_offsets.contains_key(partition)));
        if !unknown.is_empty() && !self.has_failed {
            self.look_up(unknown).await;
        }
        let first_offset = |partition: Partition| self.first_offsets.get(&partition).copied().unwrap_or(0);
        records.retain(|record| record.partition_offset.is_none_or(|at| at.offset >= first_offset(at.partition)));
    }

    async fn look_up(&mut self, partitions: BTreeSet<Partition>) {
        let client = &self.client;
        let lookups = Vec::from_iter(partitions.into_iter().map(|partition| {
            // Every response has the first offset. A seek to the end finds no record, so it is the cheapest.
            let at = Some(SeekTo::Last(0));
            let request =
                SeekPartitionRequest { stream_name: self.stream.to_string(), partition: partition.into(), at };
            async move { (partition, client.seek_partition(request).await) }
        }));
        let mut answers = stream::iter(lookups).buffer_unordered(LOOKUPS_MAX);
        while let Some((partition, answer)) = answers.next().await {
            match answer {
                Ok(found) => {
                    self.first_offsets.insert(partition, found.first_offset);
                }
                Err(error) => {
                    // A node of an earlier release refuses the call in this way, and cannot delete records either.
                    if error.reason() != Some(Reason::InUse) {
                        tell(&format!(
                            "warning: records that Kafka clients have deleted may be printed, because the first offset \
                             of partition {partition} is unknown: {error}"
                        ));
                    }
                    self.has_failed = true;
                    return;
                }
            }
        }
    }
}
