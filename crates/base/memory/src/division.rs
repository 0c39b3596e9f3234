//! How the memory of a node is divided. Pure.
//!
//! ```text
//!   memory ─┬─ the process itself and what is not counted: 96 MiB, and a tenth of what exceeds the least memory
//!           ├─ recent records: as many as asked for, but at most a quarter
//!           └─ the rest, in proportion to the sizes on the smallest node: storage, and a share for each purpose
//! ```
//! Video, tiering, backups and the partition index have no parts of their own, because most nodes use none of them. What they
//! use is taken from the other shares. Compaction, read-ahead and the decoded batches of topics have no parts either, and
//! their use shrinks these shares too.
//!
//! Holds: all parts, these uses and the replicated state together fit into the memory, until the shares have shrunk to their floors.

const MIB: u64 = 1024 * 1024;
/// With less, a node could not take the largest requests.
pub const MEMORY_BYTES_MIN: u64 = 256 * MIB;
/// About 35 MiB that a node has before the first request, its code, buffers of connections, and short-lived copies.
const PROCESS_BYTES: u64 = 96 * MIB;
/// The recent records of the smallest node.
const CACHE_BYTES_MIN: u64 = 8 * MIB;
/// What the smallest node divides.
const DIVIDED_BYTES_MIN: u64 = MEMORY_BYTES_MIN - PROCESS_BYTES - CACHE_BYTES_MIN;
/// The queue of the log on the smallest node, and likewise the buffers of the record store.
const STORAGE_MIB: u64 = 16;

/// What a share of the memory is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Batches on their way to commit.
    Appends,
    /// Plain records that are being written.
    PlainRecords,
    /// Bodies of requests to the AWS APIs.
    Requests,
    /// Their answers with records.
    Answers,
    /// Events that subscribers have not taken yet.
    Events,
    /// Events that wait for that share.
    WaitingEvents,
    /// Batches that queues keep for their next receives.
    QueueBatches,
    /// Objects that deliveries make and send.
    Deliveries,
    /// Records that triggers have read ahead.
    TriggerPages,
    /// Calls of triggers that their receivers have not read yet.
    TriggerCalls,
    /// Events that wait for a function.
    Inboxes,
    /// The last day of streams, readers and disks.
    History,
    /// Fragments of video that are arriving.
    VideoUploads,
    /// Fragments of video on their way to readers and players.
    VideoPlayback,
    /// Objects with records that are being tiered.
    Tiering,
    /// Tiered records that readers have asked for, or will next.
    ColdReads,
    /// Objects that scheduled backups write, and that a standby loads.
    Backups,
    /// The index of the log entries that contain each partition of a topic.
    PartitionIndex,
    /// The key map and the batches of a compaction round.
    Compaction,
    /// Decoded batches that the readers of different partitions share.
    PartitionBatches,
    /// Pages that wait for a reader or worker of the client libraries.
    ReadAhead,
}

/// The name and the sizes of a share.
struct Row {
    name: &'static str,
    /// However large the replicated state is.
    floor_mib: u64,
    smallest_node_mib: u64,
    /// More would be of no use.
    max_mib: u64,
    /// For a share without a part of its own: how much it may take of what the others have above their floors.
    taken_percent: u64,
}

impl Purpose {
    /// All, in the order of their declaration.
    pub const ALL: [Purpose; 21] = [
        Purpose::Appends,
        Purpose::PlainRecords,
        Purpose::Requests,
        Purpose::Answers,
        Purpose::Events,
        Purpose::WaitingEvents,
        Purpose::QueueBatches,
        Purpose::Deliveries,
        Purpose::TriggerPages,
        Purpose::TriggerCalls,
        Purpose::Inboxes,
        Purpose::History,
        Purpose::VideoUploads,
        Purpose::VideoPlayback,
        Purpose::Tiering,
        Purpose::ColdReads,
        Purpose::Backups,
        Purpose::PartitionIndex,
        Purpose::Compaction,
        Purpose::PartitionBatches,
        Purpose::ReadAhead,
    ];

    /// Its label in metrics.
    pub fn name(self) -> &'static str {
        self.row().name
    }

    /// Whether its use shrinks the shares that have a part of their own.
    pub(crate) fn takes_from_others(self) -> bool {
        self.row().taken_percent > 0
    }

    /// Whether its use also shrinks the other shares without a part, as replicated state does.
    pub(crate) fn takes_first(self) -> bool {
        matches!(self, Purpose::Compaction | Purpose::PartitionBatches | Purpose::ReadAhead)
    }

    fn row(self) -> Row {
        let row = |name, floor_mib, smallest_node_mib, max_mib| Row {
            name,
            floor_mib,
            smallest_node_mib,
            max_mib,
            taken_percent: 0,
        };
        match self {
            Purpose::Appends => row("appends", 12, 16, 256),
            Purpose::PlainRecords => row("plain_records", 4, 14, 256),
            // A body is reserved piece by piece, so the largest one must fit.
            Purpose::Requests => row("requests", 16, 16, 512),
            Purpose::Answers => row("answers", 4, 14, 512),
            Purpose::Events => row("events", 2, 7, 512),
            Purpose::WaitingEvents => row("waiting_events", 1, 2, 128),
            Purpose::QueueBatches => row("queue_batches", 1, 2, 64),
            Purpose::Deliveries => row("deliveries", 6, 24, 768),
            Purpose::TriggerPages => row("trigger_pages", 2, 4, 256),
            Purpose::TriggerCalls => row("trigger_calls", 3, 12, 768),
            Purpose::Inboxes => row("inboxes", 3, 7, 384),
            Purpose::History => row("history", 1, 2, 64),
            Purpose::VideoUploads => Row { taken_percent: 50, ..row("video_uploads", 0, 0, 8192) },
            Purpose::VideoPlayback => Row { taken_percent: 25, ..row("video_playback", 0, 0, 2048) },
            Purpose::Tiering => Row { taken_percent: 8, ..row("tiering", 0, 0, 128) },
            Purpose::ColdReads => Row { taken_percent: 8, ..row("cold_reads", 0, 0, 256) },
            Purpose::Backups => Row { taken_percent: 8, ..row("backups", 0, 0, 256) },
            Purpose::PartitionIndex => Row { taken_percent: 1, ..row("partition_index", 0, 0, 64) },
            Purpose::Compaction => Row { taken_percent: 33, ..row("compaction", 0, 0, 1024) },
            Purpose::PartitionBatches => Row { taken_percent: 12, ..row("partition_batches", 0, 0, 1024) },
            Purpose::ReadAhead => Row { taken_percent: 33, ..row("read_ahead", 0, 0, 4096) },
        }
    }
}

/// The parts that the storage of a node gets when it opens, and bounds by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StorageBytes {
    /// For recent records.
    pub cache: u64,
    /// For entries that wait for the log.
    pub queue: u64,
    /// For entries that the record store has yet to write out.
    pub store: u64,
}

/// The memory of one node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Division {
    pub(crate) memory_bytes: u64,
    cache_bytes: u64,
    divided_bytes: u64,
}

fn scaled(bytes: u64, numerator: u64, denominator: u64) -> u64 {
    (u128::from(bytes) * u128::from(numerator) / u128::from(denominator)) as u64
}

impl Division {
    pub(crate) fn new(memory_bytes: u64, cache_bytes: u64) -> Division {
        let memory_bytes = memory_bytes.max(MEMORY_BYTES_MIN);
        let further = memory_bytes - MEMORY_BYTES_MIN;
        let cache_bytes = cache_bytes.min(memory_bytes / 4).min(CACHE_BYTES_MIN + further / 2);
        Division { memory_bytes, cache_bytes, divided_bytes: memory_bytes - PROCESS_BYTES - further / 10 - cache_bytes }
    }

    fn in_proportion(self, smallest_node_mib: u64) -> u64 {
        scaled(smallest_node_mib * MIB, self.divided_bytes, DIVIDED_BYTES_MIN)
    }

    pub(crate) fn storage(self) -> StorageBytes {
        let bytes = self.in_proportion(STORAGE_MIB);
        StorageBytes { cache: self.cache_bytes, queue: bytes, store: bytes }
    }

    /// Each share gives the same part of what it has above its floor to the replicated state, and to the shares that
    /// [take from others](Purpose::takes_from_others).
    pub(crate) fn share_bytes(self, purpose: Purpose, replicated_bytes: u64, taken_bytes: u64) -> usize {
        let spare = |row: &Row| self.in_proportion(row.smallest_node_mib) - row.floor_mib * MIB;
        let all_spare: u64 = Purpose::ALL.iter().map(|purpose| spare(&purpose.row())).sum();
        let row = purpose.row();
        let left = all_spare.saturating_sub(replicated_bytes);
        let kept = scaled(spare(&row), left.saturating_sub(taken_bytes), all_spare);
        (row.floor_mib * MIB + kept + scaled(left, row.taken_percent, 100)).min(row.max_mib * MIB) as usize
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn all_parts_video_and_the_replicated_state_fit_into_the_memory(
            memory_bytes in prop_oneof![Just(MEMORY_BYTES_MIN), MEMORY_BYTES_MIN..4096 * MIB, MEMORY_BYTES_MIN..],
            cache_bytes in 0..1024 * MIB,
            replicated_percent in 0_u64..=25,
            video_percent in 0_u64..=100,
            first_percent in 0_u64..=100,
        ) {
            let division = Division::new(memory_bytes, cache_bytes);
            let replicated = memory_bytes / 100 * replicated_percent;
            let first = Purpose::ALL.into_iter().filter(|purpose| purpose.takes_first());
            let first_bytes: u64 = first.map(|purpose| division.share_bytes(purpose, replicated, 0) as u64).sum();
            let replicated = replicated + first_bytes * first_percent / 100;
            let StorageBytes { cache, queue, store } = division.storage();
            let sum = |of_video: bool, taken: u64| -> u64 {
                let purposes = Purpose::ALL.into_iter().filter(|purpose| purpose.takes_from_others() == of_video);
                let purposes = purposes.filter(|purpose| !purpose.takes_first());
                purposes.map(|purpose| division.share_bytes(purpose, replicated, taken) as u64).sum()
            };
            let video = sum(true, 0) * video_percent / 100;
            prop_assert!(PROCESS_BYTES + cache + queue + store + sum(false, video) + video + replicated <= memory_bytes);
        }
    }

    #[test]
    fn a_share_has_the_sizes_of_its_row() {
        let [small, large] = [MEMORY_BYTES_MIN, u64::MAX].map(|bytes| Division::new(bytes, 128 * MIB));
        assert_eq!([small.storage().cache, large.storage().cache], [8 * MIB, 128 * MIB]);
        for (place, purpose) in Purpose::ALL.into_iter().enumerate() {
            let mib = |division: Division, replicated| division.share_bytes(purpose, replicated, 0) as u64 / MIB;
            let row = purpose.row();
            assert_eq!(mib(small, u64::MAX), row.floor_mib);
            // The shares of the smallest node have 65 MiB above their floors.
            assert_eq!(mib(small, 0), row.smallest_node_mib + 65 * row.taken_percent / 100);
            assert_eq!(mib(large, 1024 * MIB), row.max_mib);
            assert_eq!(purpose as usize, place);
        }
    }
}
