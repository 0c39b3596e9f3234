//! A compacted topic: Kafka clients overwrite, delete and read its keys, while it is resharded and backed up.
//!
//! Holds: every complete read passes [`check_compaction`], also in a restored cluster. After the faults, compaction
//! removes every overwritten record, every expired tombstone and every parent shard, and committed offsets survive that.

mod clients;
mod restore;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rand::Rng;
use rand::rngs::StdRng;
use serde::{Deserialize, Serialize};
use thalweg_catalog::{KafkaSettings, StreamSettings};
use thalweg_checker::{CompactedHistory, Scan, check_compaction};
use thalweg_client::{Client, CreateStream, StreamName};
use thalweg_server::CompactionOptions;
use thalweg_types::Partitions;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::wire::Partition;
use super::{Actor, ENDS_WITHIN, PARTITIONS, Shared, name};
use crate::workload::{LASTING_RETENTION_HOURS, REPLICATION, create};
use crate::world::{Phase, World};

const TOPIC: &str = "compacted";
/// Number of the first client, which is also its producer id.
const FIRST_CLIENT: u32 = 1_300;
/// The partitions with a writer, and after how many records it stops. Old values must also survive without new writes.
const WRITTEN: [(i32, usize); 4] = [(0, usize::MAX), (1, 60), (3, usize::MAX), (PARTITIONS - 1, 300)];
/// `max.compaction.lag.ms`, so that the last records are compacted too.
const LAG_MS_MAX: u64 = 8_000;
/// Maximum time from the last write until nothing is left to remove. Wrong clocks may have dated records ahead.
const COMPACTS_WITHIN: Duration = Duration::from_secs(200);
/// The time that each closed shard adds if a round needs up to a hundred passes, because every pass reads all ancestors.
const PASSES_PER_ANCESTOR: Duration = Duration::from_secs(15);
/// This memory holds fewer keys than most plans have.
const TINY_MEMORY_BYTES: usize = 512;
const POLL: Duration = Duration::from_secs(2);

/// The settings of the topic and of the nodes' compaction.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CompactionPlan {
    /// `delete.retention.ms`.
    pub tombstone_retention_ms: u64,
    window_ms: u64,
    batch_bytes: usize,
    memory_bytes: usize,
    /// Number of keys in each partition.
    keys: u32,
    /// Whether the policy is `compact,delete`. No record of a run is old enough to expire.
    deletes: bool,
}

impl CompactionPlan {
    pub(crate) fn draw(random: &mut StdRng) -> CompactionPlan {
        CompactionPlan {
            tombstone_retention_ms: random.random_range(3_000..10_000),
            window_ms: [1_000, 2_000, 5_000][random.random_range(0..3)],
            batch_bytes: [512, 2_048, 8_192][random.random_range(0..3)],
            memory_bytes: [TINY_MEMORY_BYTES, 65_536][random.random_range(0..2)],
            keys: [8, 40, 100][random.random_range(0..3)],
            deletes: random.random_bool(0.3),
        }
    }

    /// Small limits, so that a short run has many rounds with several passes and batches.
    pub(crate) fn node_options(self) -> CompactionOptions {
        CompactionOptions {
            window: Duration::from_millis(self.window_ms),
            min_bytes: 1_024,
            memory_bytes: self.memory_bytes,
            batch_bytes: self.batch_bytes,
        }
    }
}

/// The name of the topic.
pub(crate) fn stream() -> StreamName {
    name(TOPIC)
}

/// Creates the topic.
pub(crate) async fn prepare(world: &World, client: &Client, plan: CompactionPlan) {
    let values = [
        ("cleanup.policy", if plan.deletes { "compact,delete" } else { "compact" }.to_owned()),
        ("delete.retention.ms", plan.tombstone_retention_ms.to_string()),
        ("max.compaction.lag.ms", LAG_MS_MAX.to_string()),
    ];
    let values = values.map(|(name, value)| (name.to_owned(), value)).into();
    let settings = CreateStream {
        shard_count: Some(2),
        replication: Some(REPLICATION),
        retention_hours: Some(if plan.deletes { LASTING_RETENTION_HOURS } else { u32::MAX }),
        settings: StreamSettings {
            partitions: Some(Partitions(PARTITIONS as u32)),
            kafka: KafkaSettings { values, ..KafkaSettings::default() },
            ..StreamSettings::default()
        },
        ..CreateStream::default()
    };
    create(world, client, &stream(), settings).await;
}

/// What the clients of one partition share.
struct Table {
    world: Arc<World>,
    plan: CompactionPlan,
    partition: Partition,
    history: Mutex<CompactedHistory>,
}

impl Table {
    fn violated(&self, detail: String) {
        self.world.violated("compaction", format!("partition {}: {detail}", self.partition.index));
    }

    /// Tombstones age by the nodes' clocks, so the errors of those clocks shorten the guarantee.
    fn tombstone_retention_ns(&self) -> u64 {
        if self.world.time.was_moved() {
            return 0;
        }
        self.plan.tombstone_retention_ms.saturating_sub(self.world.time.error_spread_ms()) * 1_000_000
    }

    /// Adds a scan to the history, and returns how many of its records compaction has yet to remove.
    fn record(&self, scan: Scan) -> usize {
        let mut history = self.history.lock();
        let removable = history.removable(&scan);
        if scan.records.last().is_some_and(|last| last.serial >= scan.records.len()) {
            let is_timely = scan.ended < scan.began + scan.tombstone_retention;
            self.world.cover(format!("compaction: {} read of a base", if is_timely { "timely" } else { "late" }));
        }
        history.scans.push(scan);
        removable
    }

    fn judge(&self) {
        let history = self.history.lock();
        if let Err(anomaly) = check_compaction(&history) {
            let scan = anomaly.scan.map(|index| &history.scans[index]);
            self.violated(format!("{anomaly:?}: {:?} in {scan:?}", history.writes.get(anomaly.serial)));
        }
    }
}

/// Runs the clients until the faults end, waits until the topic is compacted, and judges all reads.
pub async fn run(world: Arc<World>, plan: CompactionPlan) {
    let shared = Shared::new(world.clone());
    let mut numbers = FIRST_CLIENT..;
    let mut actor = || Actor::new(shared.clone(), numbers.next().expect("the range has no end"));
    let mut tables = Vec::new();
    let mut writers = JoinSet::new();
    let mut readers = JoinSet::new();
    for (index, records_max) in WRITTEN {
        let partition = Partition { stream: TOPIC, index };
        let table = Arc::new(Table { world: world.clone(), plan, partition, history: Mutex::default() });
        writers.spawn(clients::write(actor(), table.clone(), records_max));
        readers.spawn(clients::scan_repeatedly(actor(), table.clone()));
        tables.push(table);
    }
    let restoring = restore::back_up_and_restore(actor(), &tables);
    let finishing = async {
        let _ = world.phase.subscribe().wait_for(|phase| *phase != Phase::Load).await.is_ok();
        if timeout(ENDS_WITHIN, async { tokio::join!(writers.join_all(), readers.join_all()) }).await.is_err() {
            return world.violated("liveness", format!("a client of `{TOPIC}` waits {ENDS_WITHIN:?} after the faults"));
        }
        // By design, compaction reports records that are dated in the future, and waits.
        if world.time.has_leapt() {
            return;
        }
        let mut pending = String::new();
        let image = world.newest_image().filter(|_| plan.memory_bytes == TINY_MEMORY_BYTES);
        let ancestors = image.and_then(|image| closed_shards(&image.catalog)).unwrap_or(0);
        let limit = COMPACTS_WITHIN + PASSES_PER_ANCESTOR * ancestors as u32;
        if timeout(limit, await_compaction(actor(), &tables, &mut pending)).await.is_err() {
            world.violated("liveness", format!("`{TOPIC}` is not compacted after {limit:?}: {pending}"));
        }
    };
    tokio::join!(Box::pin(restoring), Box::pin(finishing));
    tables.iter().for_each(|table| table.judge());
}

/// Waits until nothing is left to remove. `pending` describes the current obstacle.
async fn await_compaction(mut actor: Actor, tables: &[Arc<Table>], pending: &mut String) {
    let world = actor.shared.world.clone();
    *pending = "a parent shard remains".to_owned();
    while world.newest_image().and_then(|image| closed_shards(&image.catalog)) != Some(0) {
        sleep(POLL).await;
    }
    for table in tables {
        *pending = format!("partition {} cannot be read", table.partition.index);
        clients::check_commit(&mut actor, table).await;
        loop {
            let removable = table.record(clients::scan(&mut actor, table, clients::Pace::FAST).await);
            if removable == 0 {
                break;
            }
            *pending = format!("partition {} has {removable} removable records", table.partition.index);
            sleep(POLL).await;
        }
    }
    let has_shrunk = |table: &Arc<Table>| {
        let history = table.history.lock();
        history.scans.last().is_some_and(|scan| scan.records.len() < history.writes.len())
    };
    if !tables.iter().any(has_shrunk) {
        world.violated("harness", "the run has written nothing that compaction could remove".to_owned());
    }
    world.trace(format_args!("app: the topic is compacted"));
}

fn closed_shards(catalog: &thalweg_catalog::Catalog) -> Option<usize> {
    catalog.stream(&stream()).map(|topic| topic.shards.iter().count() - topic.open_shards().count())
}
