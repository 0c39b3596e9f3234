//! Limits the memory of a node by that of its container or machine.
//!
//! ```text
//!   memory_bytes, or the limit of the container, or the memory of the machine
//!     ├─ the process itself: its code, threads, indexes and connections
//!     ├─ recent records: `cache_bytes`, but at most a quarter, and half of what the others can spare
//!     ├─ records of triggers: a fortieth of what is left
//!     └─ of the rest, a tenth each, but at most the default, and at least the largest request:
//!          log's queue · record store's buffers · batches being committed · plain records ·
//!          bodies of requests · pages of records · events of subscriptions · objects of deliveries
//! ```
//! Holds: these parts together leave a tenth of the memory free, for what is not counted, such as the copies of a
//! request that exist while it is decoded. `tests/system/small_memory.rs` runs nodes with the least memory.
//!
//! Replicas come on top, with up to [`REPLICA_BYTES`] each. No bound limits their number, so the node only warns.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use thalweg_aws_api::FrontMemory;
use thalweg_catalog::ReplicaReports;
use thalweg_storage::RocksStore;
use tokio::sync::watch;

use crate::Config;

const MIB: u64 = 1024 * 1024;
/// With less, a node could not take the largest requests.
pub(crate) const MEMORY_BYTES_MIN: u64 = 256 * MIB;
/// What a node needs before the first request: about 35 MiB of its own, its code, and buffers of connections.
const PROCESS_BYTES: u64 = 96 * MIB;
/// What a replica takes once it has had some thousand entries. Most of it are openraft's queues, see `raft/src/adapter.rs`.
const REPLICA_BYTES: u64 = MIB;
/// The largest request.
const PART_BYTES_MIN: u64 = 16 * MIB;
/// Enough to deliver from two busy shards at the same time.
const DELIVERIES_BYTES_MAX: u64 = 256 * MIB;
/// Enough for the largest calls of sixteen shards.
const TRIGGERS_BYTES_MAX: u64 = 256 * MIB;
/// What all parts but the recent records need.
const PARTS_BYTES_MIN: u64 = 9 * PART_BYTES_MIN;

/// The bounds of the parts of a node, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MemoryBounds {
    /// For recent records.
    pub(crate) cache: u64,
    /// For entries that wait for the log.
    pub(crate) queue: u64,
    /// For entries that the record store has yet to write out.
    pub(crate) store: usize,
    /// For batches on their way to commit.
    pub(crate) in_flight: usize,
    /// For plain records that are being written.
    pub(crate) plain: usize,
    /// For objects that are made for deliveries.
    pub(crate) deliveries: u64,
    /// For records that triggers have read ahead.
    pub(crate) triggers: u64,
    /// For requests and answers.
    pub(crate) front: FrontMemory,
}

impl MemoryBounds {
    /// The bounds of a node with these settings.
    pub(crate) fn of(config: &Config) -> MemoryBounds {
        let memory_bytes = config.memory_bytes.unwrap_or_else(available_memory_bytes).max(MEMORY_BYTES_MIN);
        MemoryBounds::within(memory_bytes, config.cache_bytes)
    }

    fn within(memory_bytes: u64, cache_bytes: u64) -> MemoryBounds {
        let for_parts = memory_bytes - PROCESS_BYTES;
        let cache = cache_bytes.min(memory_bytes / 4).min((for_parts - PARTS_BYTES_MIN) / 2);
        let triggers = ((for_parts - cache) / 40).min(TRIGGERS_BYTES_MAX);
        let part = ((for_parts - cache - triggers) / 10).max(PART_BYTES_MIN);
        let at_most = |default: usize| default.min(usize::try_from(part).unwrap_or(usize::MAX));
        let front = FrontMemory::default();
        MemoryBounds {
            cache,
            queue: thalweg_storage::Options::new("").queue_bytes_max.min(part),
            store: at_most(RocksStore::BUFFER_BYTES),
            in_flight: at_most(thalweg_shard::Options::default().node_in_flight_bytes_max),
            plain: at_most(thalweg_record_api::ROOM_BYTES),
            deliveries: part.min(DELIVERIES_BYTES_MAX),
            triggers,
            front: FrontMemory {
                bodies: at_most(front.bodies),
                answers: at_most(front.answers),
                // A quarter as many bytes may wait.
                events: at_most(front.events) / 5 * 4,
            },
        }
    }
}

/// What to tell an operator whose container or machine has less memory than a node needs. The node starts all the same,
/// because it may be the one that the cluster needs for a majority.
pub(crate) fn shortage(memory_bytes: u64) -> Option<String> {
    let (has, needs) = (memory_bytes / MIB, MEMORY_BYTES_MIN / MIB);
    (memory_bytes < MEMORY_BYTES_MIN).then(|| {
        format!(
            "this node may use {has} MiB of memory and needs {needs} MiB: the system may end it under load. Raise the \
             memory limit of its container or service, or use a larger machine"
        )
    })
}

/// What to tell an operator whose node has so many replicas that they can take more than half of its memory.
fn replica_shortage(memory_bytes: u64, replicas: u64) -> Option<String> {
    let needed = 2 * replicas * REPLICA_BYTES;
    (memory_bytes < needed).then(|| {
        format!(
            "this node may use {} MiB of memory, and its {replicas} replicas take up to {} MiB when they get records: the \
             system may end it then. Raise its memory limit to {} MiB, add nodes, or use fewer shards",
            memory_bytes / MIB,
            replicas * REPLICA_BYTES / MIB,
            needed / MIB
        )
    })
}

/// Logs a [`replica_shortage`], and again whenever the replicas have grown by half.
pub(crate) async fn warn_of_replicas(mut reports: watch::Receiver<Arc<ReplicaReports>>, memory_bytes: u64) {
    let mut told = 0;
    while reports.changed().await.is_ok() {
        let replicas = reports.borrow_and_update().len() as u64;
        if replicas > told + told / 2
            && let Some(shortage) = replica_shortage(memory_bytes, replicas)
        {
            tracing::warn!("{shortage}");
            told = replicas;
        }
    }
}

/// The memory that this process may use: the least limit of its control groups, or else all of the machine.
pub fn available_memory_bytes() -> u64 {
    let groups = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let limits =
        limit_files(&groups).into_iter().filter_map(|file| std::fs::read_to_string(file).ok()?.trim().parse().ok());
    let machine = rustix::system::sysinfo();
    limits.chain([machine.totalram as u64 * u64::from(machine.mem_unit.max(1))]).min().unwrap_or(u64::MAX)
}

/// Where the limits stand that hold for a process with this `/proc/self/cgroup`. A limit of a group holds for those
/// within it too. In a container the groups above its own are missing.
fn limit_files(groups: &str) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for line in groups.lines() {
        let mut fields = line.splitn(3, ':').skip(1);
        let (Some(controllers), Some(path)) = (fields.next(), fields.next()) else { continue };
        let (root, file) = match controllers {
            "" => ("/sys/fs/cgroup", "memory.max"),
            named if named.split(',').any(|name| name == "memory") => {
                ("/sys/fs/cgroup/memory", "memory.limit_in_bytes")
            }
            _ => continue,
        };
        let path = Path::new(path.trim_start_matches('/'));
        files.extend(path.ancestors().map(|group| Path::new(root).join(group).join(file)));
    }
    files
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_parts_leave_room_for_what_is_not_counted(memory_bytes in MEMORY_BYTES_MIN.., cache_bytes: u64) {
            let bounds = MemoryBounds::within(memory_bytes, cache_bytes);
            let MemoryBounds { cache, queue, store, in_flight, plain, deliveries, triggers, front } = bounds;
            let parts = [store, in_flight, plain, front.bodies, front.answers, front.events, front.events / 4];
            let counted = u128::from(cache) + u128::from(queue) + u128::from(deliveries + triggers) + parts.iter().map(|part| *part as u128).sum::<u128>();
            let used = counted + u128::from(PROCESS_BYTES);
            prop_assert!(used <= u128::from(memory_bytes) / 10 * 9 + 16, "{bounds:?}");
            prop_assert!(front.bodies as u64 >= 16 * MIB, "the largest request is accepted");
        }
    }

    #[test]
    fn a_container_that_is_too_small_is_named_with_the_remedy() {
        assert_eq!(shortage(MEMORY_BYTES_MIN), None);
        assert!(
            shortage(128 * MIB).is_some_and(|told| told.contains("128 MiB") && told.contains("Raise the memory limit"))
        );
    }

    #[test]
    fn too_many_replicas_are_named_with_the_memory_that_they_need() {
        assert_eq!(replica_shortage(2048 * MIB, 1024), None);
        let told = replica_shortage(2048 * MIB, 3000).unwrap();
        assert!(told.contains("3000 replicas") && told.contains("limit to 6000 MiB"), "{told}");
    }

    #[test]
    fn all_triggers_have_one_part_of_the_memory() {
        let triggers = |memory_bytes| MemoryBounds::within(memory_bytes, 128 * MIB).triggers / MIB;
        assert_eq!([256 * MIB, 1024 * MIB, u64::MAX].map(triggers), [3, 20, 256]);
    }

    #[test]
    fn a_large_machine_has_the_defaults() {
        let bounds = MemoryBounds::within(u64::MAX, 128 * MIB);
        assert_eq!(bounds.cache, 128 * MIB);
        assert_eq!((bounds.queue, bounds.front.answers), (512 * MIB, FrontMemory::default().answers));
    }

    #[test]
    fn the_limits_of_all_groups_around_the_process_count() {
        let files = |groups| limit_files(groups).iter().map(|file| file.display().to_string()).collect::<Vec<_>>();
        assert_eq!(files("0::/\n"), ["/sys/fs/cgroup/memory.max"]);
        assert_eq!(
            files("0::/system.slice/thalweg.service\n"),
            [
                "/sys/fs/cgroup/system.slice/thalweg.service/memory.max",
                "/sys/fs/cgroup/system.slice/memory.max",
                "/sys/fs/cgroup/memory.max"
            ]
        );
        assert_eq!(
            files("5:cpu,cpuacct:/\n4:memory:/pod\n"),
            ["/sys/fs/cgroup/memory/pod/memory.limit_in_bytes", "/sys/fs/cgroup/memory/memory.limit_in_bytes"]
        );
    }
}
