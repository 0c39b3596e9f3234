//! What a seed stands for: the cluster, the load, and the schedule of faults.
//!
//! This is swarm testing: each seed enables some kinds of faults and determines how often they occur and
//! how long they last. So rare combinations occur, and no kind hides the others. The schedule is drawn
//! before the run; an event that is impossible when its time comes is skipped.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use crate::extras::{self, Extras};
use crate::faults::{Event, FaultKind, draw};
use crate::progress;

/// What to simulate.
#[derive(Clone, Debug, Default)]
pub struct Request {
    /// The seed.
    pub seed: u64,
    /// Simulated seconds of load and faults; `None` if the seed determines them.
    pub seconds: Option<u64>,
    /// Allows only faults of these kinds and enables them all. If empty, the seed determines the kinds.
    pub only: Vec<FaultKind>,
    /// Leaves out the additions of higher seeds, see [`extras`].
    pub plain: bool,
    /// Numbers of events to leave out.
    pub without: BTreeSet<u32>,
    /// Numbers of events to keep; all others are left out.
    pub keep: Option<BTreeSet<u32>>,
    /// File for the trace.
    pub trace: Option<PathBuf>,
    /// File for the history that the checker judges.
    pub history: Option<PathBuf>,
}

/// A cluster, a load and a schedule.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The seed.
    pub seed: u64,
    /// Number of nodes that form the cluster. Their ids are 1 … n.
    pub nodes: u64,
    /// Number of machines that may join later. Their ids are n + 1 … n + spares.
    pub spares: u64,
    /// Duration of load and faults.
    pub load_ms: u64,
    /// Initial number of shards of the stream.
    pub shards: u32,
    /// Settings of the nodes.
    pub tuning: Tuning,
    /// What clients do.
    pub load: Load,
    /// Maximum latency of messages without a fault, in milliseconds.
    pub latency_ms_max: u64,
    /// Length of a simulation step. Shorter times cannot be distinguished.
    pub tick_ms: u64,
    /// The only node whose disk may lose acknowledged data.
    pub victim: u64,
    /// Initial clock errors in milliseconds, by node.
    pub skew_ms: Vec<i64>,
    /// Enabled kinds of faults.
    pub kinds: Vec<FaultKind>,
    /// The events, ordered by time.
    pub events: Vec<Event>,
    /// Additional clients of higher seeds.
    pub extras: Extras,
}

/// Settings of the nodes that depend on the seed.
#[derive(Clone, Copy, Debug)]
pub struct Tuning {
    /// Size of a segment of the log.
    pub segment_bytes: u64,
    /// Maximum size of the recent entries in memory.
    pub cache_bytes: u64,
    /// Number of bytes from which on the mover starts.
    pub move_bytes: u64,
    /// Number of bytes in the log above which entries are moved at once.
    pub hot_tail_bytes: u64,
    /// Maximum size of the log.
    pub wal_bytes_max: u64,
    /// Disk space that appends leave free. The log raises it to [`Tuning::reserve_bytes_min`].
    pub reserve_bytes: u64,
    /// Maximum number of bytes that wait for the writer.
    pub queue_bytes_max: u64,
    /// Maximum size of one write.
    pub batch_bytes_max: u64,
    /// Time without contact after which a node is declared dead.
    pub node_dead_after: Duration,
    /// Interval of the retention checks.
    pub retention_interval: Duration,
}

impl Tuning {
    /// The size limit of the catalog. A snapshot must fit into a segment, and also contains up to a thousand events.
    pub(crate) fn catalog_bytes_max(&self) -> u64 {
        self.segment_bytes / 8
    }

    /// The smallest reserve that the log accepts.
    pub fn reserve_bytes_min(&self) -> u64 {
        4 * self.segment_bytes
    }
}

/// What clients do.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    /// Number of idempotent producers.
    pub producers: u32,
    /// Records a second of each producer.
    pub records_per_second: u32,
    /// Number of partition keys.
    pub keys: u64,
    /// Percentage of records with the same key.
    pub hot_percent: u32,
    /// Maximum size of a record.
    pub record_bytes_max: usize,
    /// Time after which a producer gives up a record.
    pub delivery_deadline: Duration,
    /// Number of readers that follow the stream.
    pub tails: u32,
    /// Number of readers that read everything repeatedly.
    pub catch_ups: u32,
    /// Pause of a slow reader between two pages, in milliseconds.
    pub slow_reader_ms: u64,
}

impl Plan {
    /// The plan of a seed.
    pub fn of(request: &Request) -> Plan {
        let mut random = StdRng::seed_from_u64(request.seed ^ 0x7468_616c_7765_6701);
        let nodes = [3, 3, 3, 4, 5][random.random_range(0..5)];
        let drawn_seconds = random.random_range(60..=180);
        let load_ms = request.seconds.unwrap_or(drawn_seconds) * 1_000;
        let mut plan = Plan {
            seed: request.seed,
            nodes,
            spares: 2,
            load_ms,
            shards: random.random_range(1..=4),
            tuning: tuning(&mut random),
            load: load(&mut random),
            latency_ms_max: random.random_range(1..=8),
            tick_ms: [5, 10, 20][(request.seed % 3) as usize],
            victim: random.random_range(1..=nodes),
            skew_ms: Vec::new(),
            kinds: Vec::new(),
            events: Vec::new(),
            extras: Extras::default(),
        };
        let skewed = random.random_bool(0.3);
        plan.skew_ms =
            (0..nodes + plan.spares).map(|_| if skewed { random.random_range(-3_000..3_000) } else { 0 }).collect();
        plan.kinds = if request.only.is_empty() { swarm(&mut random) } else { request.only.clone() };
        plan.events = draw(&mut random, &plan);
        if !request.plain && progress::SEEDS.contains(&plan.seed) {
            progress::replace_plan(&mut plan, request);
        } else if !request.plain {
            extras::add(&mut plan, &request.only);
        }
        plan.events.retain(|event| !request.without.contains(&event.id));
        if let Some(keep) = &request.keep {
            plan.events.retain(|event| keep.contains(&event.id));
        }
        plan
    }

    /// The limit of the pause between two requests of a burst. Requests of one step have the same arrival time, so a
    /// trim can only divide a burst that lasts several steps.
    pub(crate) fn burst_gap_ms_max(&self, usual_ms: u64) -> u64 {
        if self.extras.rebuilds { 2 * self.tick_ms } else { usual_ms }
    }
}

fn swarm(random: &mut StdRng) -> Vec<FaultKind> {
    let share = random.random_range(0.1..0.6);
    FaultKind::first().filter(|_| random.random_bool(share)).collect()
}

fn tuning(random: &mut StdRng) -> Tuning {
    const KIB: u64 = 1024;
    let segment_bytes = [512, 768, 1024][random.random_range(0..3)] * KIB;
    let cache_bytes = [8, 64, 1024][random.random_range(0..3)] * KIB;
    let move_bytes = [16, 64, 256][random.random_range(0..3)] * KIB;
    Tuning {
        segment_bytes,
        cache_bytes,
        move_bytes,
        hot_tail_bytes: 4 * move_bytes,
        wal_bytes_max: 2048 * KIB * KIB,
        reserve_bytes: 4 * segment_bytes,
        queue_bytes_max: 512 * KIB * KIB,
        batch_bytes_max: segment_bytes / 8,
        node_dead_after: Duration::from_secs(random.random_range(15..60)),
        retention_interval: Duration::from_secs(random.random_range(2..20)),
    }
}

fn load(random: &mut StdRng) -> Load {
    Load {
        producers: random.random_range(1..=3),
        records_per_second: [2, 5, 10, 20][random.random_range(0..4)],
        keys: [1, 8, 32][random.random_range(0..3)],
        hot_percent: [0, 0, 90][random.random_range(0..3)],
        record_bytes_max: [40, 200, 2_000][random.random_range(0..3)],
        delivery_deadline: Duration::from_secs([2, 10, 60][random.random_range(0..3)]),
        tails: random.random_range(1..=2),
        catch_ups: random.random_range(0..=1),
        slow_reader_ms: [0, 0, 500][random.random_range(0..3)],
    }
}
