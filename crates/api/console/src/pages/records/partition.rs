//! The records of one partition of a topic, from an offset on.

use thalweg_client::plain::{SeekPartitionRequest, SeekTo};
use thalweg_client::{HashKey, Image, PartitionOffset, UnixMillis};
use thalweg_types::Partition;

use super::Start;
use crate::answer::PageError;
use crate::browse::{Direction, Place};
use crate::visit::Visit;

/// The partition that a viewer has chosen.
pub(super) struct Chosen {
    /// The lowest offset to show. Records that Kafka consumers no longer receive are below it.
    pub(super) first: PartitionOffset,
    /// A hash key that every shard of the partition has.
    pub(super) hash_key: HashKey,
    /// The offset that the viewer has entered, and where the list then begins.
    pub(super) requested: Option<(u64, Start)>,
}

impl Chosen {
    pub(super) async fn find(visit: &Visit, image: &Image) -> Result<Option<Chosen>, PageError> {
        let offset = visit.query.parsed::<u64>("offset")?;
        let only = image.stream().settings.partitions.filter(|all| all.0 == 1 && offset.is_some()).map(|_| 0);
        let Some(partition) = visit.query.parsed::<Partition>("partition")?.or(only) else {
            return match offset {
                Some(_) => Err(PageError::invalid("an offset is a position in one partition: enter the partition too")),
                None => Ok(None),
            };
        };
        if offset.is_some() && visit.query.has("at") {
            return Err(PageError::invalid("enter either a time or an offset, not both"));
        }
        let request = SeekPartitionRequest {
            stream_name: image.stream().name.to_string(),
            partition: partition.into(),
            at: Some(offset.map_or(SeekTo::Last(0), SeekTo::Offset)),
        };
        let found = visit.client.seek_partition(request).await?;
        let first = if offset.is_some() { found.offset } else { found.first_offset };
        // A compacted record is reported with the time at which it was copied, which is later than some of its successors.
        let arrived_ms = found.arrived_ms.filter(|_| !image.stream().settings.kafka.is_compacted());
        let start = Start::From(Direction::Newer, arrived_ms.map_or(Place::START, |ms| Place::at(UnixMillis(ms))));
        // At the end of the partition there is no record to begin with, so the list shows the newest ones.
        let (first, start) =
            if first < found.end_offset { (first, start) } else { (found.first_offset, Start::NEWEST) };
        Ok(Some(Chosen {
            first: PartitionOffset { partition, offset: first },
            hash_key: found.hash_key.parse().map_err(PageError::invalid)?,
            requested: offset.map(|offset| (offset, start)),
        }))
    }

    /// Explains why the list does not begin at the offset that the viewer has entered.
    pub(super) fn note(&self) -> Option<String> {
        match self.requested? {
            (offset, Start::NEWEST) => {
                Some(format!("No record has offset {offset} or a higher one. These are the newest records."))
            }
            (offset, _) if offset < self.first.offset => Some(format!(
                "Offset {offset} has expired, was deleted or was skipped. The next record has offset {}.",
                self.first.offset
            )),
            _ => None,
        }
    }
}
