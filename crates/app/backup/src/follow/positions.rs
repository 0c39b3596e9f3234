//! The positions of the groups and jobs of a stream, as a standby keeps them in its catalog until it seals its shards.
//!
//! Holds: a queue that does not fit is moved back to its oldest open record. It then repeats records, and loses none.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use thalweg_client::backup::{GroupPosition, JobPosition};
use thalweg_client::{ShardId, UnixMillis};

use crate::manifest::{FIRST_INDEX, StreamContent};
use crate::shard_writer::{ShardTarget, ShardWriter};
use crate::{BackupError, jobs};

/// Bytes of one stream from which on its queues are moved back. Every node gets them with each backup.
const BYTES_MAX: usize = 256 * 1024;

/// The positions in all shards of a stream.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Positions {
    shards: BTreeMap<ShardId, InShard>,
    /// Whether queues were moved back, so that the backup has better positions.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_rewound: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct InShard {
    first_index: u64,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    groups: Vec<GroupPosition>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    jobs: Vec<JobPosition>,
}

impl Positions {
    pub(super) fn of(content: &StreamContent) -> Positions {
        let shards = content.shards.iter().map(|shard| {
            let (groups, jobs) = (shard.positions.clone(), shard.jobs.clone());
            (shard.shard, InShard { first_index: shard.first_readable(), groups, jobs })
        });
        Positions { shards: shards.collect(), is_rewound: false }
    }

    /// The positions as JSON.
    pub fn encode(mut self) -> String {
        let json = |positions: &Positions| serde_json::to_string(positions).expect("its keys are numbers");
        let whole = json(&self);
        if whole.len() <= BYTES_MAX {
            return whole;
        }
        for queue in self.shards.values_mut().flat_map(|shard| &mut shard.jobs).flat_map(|job| &mut job.queue) {
            self.is_rewound |= !queue.open.is_empty();
            queue.next = queue.open.drain(..).map(|record| record.at).fold(queue.next, Ord::min);
        }
        json(&self)
    }

    /// Decodes the result of [`Positions::encode`].
    pub fn decode(json: &str) -> Result<Positions, BackupError> {
        let damaged =
            |error: serde_json::Error| BackupError::Damaged { object: "positions".to_owned(), what: error.to_string() };
        serde_json::from_str(json).map_err(damaged)
    }

    /// Ends the log of a shard with its positions. Returns the index from which on it lacks batches of the source.
    pub async fn seal(&self, target: ShardTarget<'_>, closed: UnixMillis) -> Result<u64, BackupError> {
        let none = InShard { first_index: FIRST_INDEX, groups: Vec::new(), jobs: Vec::new() };
        let InShard { first_index, groups, jobs } = self.shards.get(&target.to.shard).unwrap_or(&none);
        let writer = ShardWriter { target, first_index: *first_index };
        let loaded = *first_index..writer.next_index().await?;
        let lacking: BTreeSet<u64> =
            jobs::open_batches(jobs).into_iter().filter(|index| !loaded.contains(index)).collect();
        writer.seal(closed, groups, jobs, &lacking).await?;
        // Only now can no other node add batches.
        writer.next_index().await
    }
}

#[cfg(test)]
mod tests {
    use thalweg_client::backup::{OpenRecord, QueuePosition};

    use super::*;

    fn with_open(records: u64) -> Positions {
        let open = (0..records).map(|number| OpenRecord { at: (7 + number, 1), ..OpenRecord::default() }).collect();
        let cursor = GroupPosition { group: "queue:crm".to_owned(), token: 0, done: None, finished: false };
        let queue = Some(QueuePosition { next: (1 << 20, 0), open });
        let jobs = vec![JobPosition { cursor, note: String::new(), is_note_masked: false, queue }];
        Positions {
            shards: [(ShardId(3), InShard { first_index: 2, groups: Vec::new(), jobs })].into(),
            is_rewound: false,
        }
    }

    #[test]
    fn a_queue_with_too_many_open_records_goes_back_to_the_oldest() {
        assert_eq!(Positions::decode(&with_open(100).encode()).unwrap(), with_open(100));
        let rewound = Positions::decode(&with_open(20_000).encode()).unwrap();
        assert!(rewound.is_rewound);
        assert_eq!(rewound.shards[&ShardId(3)].jobs[0].queue, Some(QueuePosition { next: (7, 1), open: Vec::new() }));
    }
}
