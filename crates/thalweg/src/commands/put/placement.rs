//! Sends records to the partition that `--partition` or their JSON object names, by giving them its first hash key.
//!
//! Holds: records with the same keys and the same named partition stay together, so a copy keeps each key's order.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_client::plain::{SeekPartitionRequest, SeekTo};
use thalweg_client::{Client, HashKey, Record, Routing, RoutingError};
use thalweg_types::{Partition, PartitionLayout};

use super::outcome::StopReason;
use super::source::InputPlace;
use crate::exit::Failure;
use crate::output::tell;

/// Finds and remembers the hash keys of the target's partitions.
pub(super) struct Placement {
    client: Client,
    /// From `--partition`.
    fixed: Option<Partition>,
    /// `None` for a partition that cannot be addressed.
    starts: BTreeMap<Partition, Option<HashKey>>,
    /// The last key of each partition that passed [`is_start`], which is slow for topics with many partitions.
    source_starts: BTreeMap<Partition, HashKey>,
    has_warned: bool,
}

impl Placement {
    pub(super) fn new(client: &Client, fixed: Option<Partition>, deadline: Duration) -> Placement {
        let client = client.with_request_timeout(deadline);
        Placement { client, fixed, starts: BTreeMap::new(), source_starts: BTreeMap::new(), has_warned: false }
    }

    /// Sets the record's hash key if it has to go to a certain partition. `named` comes from its JSON object.
    pub(super) async fn apply(
        &mut self,
        routing: &Routing,
        place: &InputPlace,
        named: Option<Partition>,
        record: &mut Record,
    ) -> Result<(), StopReason> {
        let Some(partition) = self.fixed.or(named) else { return Ok(()) };
        let image = match routing.known(self.client.request_timeout()).await {
            // The producer reports the refusal, with the right that writing needs.
            Err(RoutingError::Unreachable { refusal: Some(_), .. }) => return Ok(()),
            image => image.map_err(|error| StopReason::Failed(error.into()))?,
        };
        let count = image.stream().settings.partitions.map_or(0, |partitions| partitions.0);
        let is_strict = self.fixed.is_some() || image.stream().settings.kafka.is_compacted();
        let name = routing.stream().to_string();
        if u32::from(partition) >= count {
            let missing = format!("`{name}` has no partition {partition} (it has {count} partitions)");
            if is_strict {
                let remedy =
                    format!("choose another one, or add partitions with `thalweg stream change {name} --partitions N`");
                return Err(StopReason::BadRecord(
                    place.clone(),
                    Failure::usage(format!("{missing}: {remedy}")).into(),
                ));
            }
            if count > 0 {
                self.warn(&missing);
            }
            self.starts.insert(partition, None);
            return Ok(());
        }
        if let (None, Some(key)) = (self.fixed, record.explicit_hash_key) {
            if self.source_starts.get(&partition) != Some(&key) && !is_start(key, partition, count) {
                return Ok(());
            }
            self.source_starts.insert(partition, key);
        }
        if let Some(&start) = self.starts.get(&partition) {
            record.explicit_hash_key = start.or(record.explicit_hash_key);
            return Ok(());
        }
        let failed = format!("cannot look up partition {partition} of `{name}`");
        let found = look_up(&self.client, name, partition).await;
        let start = match found {
            Ok(start) => Some(start),
            Err(error) if is_strict => return Err(StopReason::Failed(error.context(failed))),
            // An access key that may only write must still be able to copy records.
            Err(error) => {
                self.warn(&format!("{failed}: {error}"));
                None
            }
        };
        self.starts.insert(partition, start);
        record.explicit_hash_key = start.or(record.explicit_hash_key);
        Ok(())
    }

    fn warn(&mut self, cause: &str) {
        if !std::mem::replace(&mut self.has_warned, true) {
            tell(&format!("warning: {cause}; such records are placed by their hash key or partition key instead"));
        }
    }
}

/// Only the nodes know where a partition starts, because that depends on how the topic has grown.
async fn look_up(client: &Client, stream_name: String, partition: Partition) -> anyhow::Result<HashKey> {
    let request = SeekPartitionRequest { stream_name, partition: partition.into(), at: Some(SeekTo::Last(0)) };
    Ok(client.seek_partition(request).await?.hash_key.parse::<HashKey>()?)
}

/// Whether the partition starts at this key in some topic of at most `count` partitions. Records from Kafka's clients
/// have such a key, whereas a key that a native client chose has to be kept.
fn is_start(key: HashKey, partition: Partition, count: u32) -> bool {
    (1..=count).rev().any(|first| PartitionLayout { first, count }.range(partition).start() == key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_start_of_a_partition_is_recognised_however_its_topic_grew() {
        for first in 1..=6 {
            for partition in 0..6 {
                let range = PartitionLayout { first, count: 6 }.range(partition);
                assert!(is_start(range.start(), partition, 6) && is_start(range.start(), partition, 9));
                assert!(!is_start(HashKey(range.start().0 + 1_000), partition, 6));
            }
        }
    }
}
