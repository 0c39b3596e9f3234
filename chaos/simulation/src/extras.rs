//! Additional kinds of events and clients for higher seeds, drawn from random streams of their own.
//!
//! Holds: a seed below [`FIRST_SEED`], [`LATER_SEED`], [`SIZES_SEED`], [`IDENTITY_SEED`], [`THIN_SEED`],
//! [`RESERVE_SEED`], [`OPERATOR_SEED`] or [`DELIVERY_SEED`] does not depend on what was added above that limit. The main
//! random stream is the same for all seeds. So a seed that once failed always repeats the same run.

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use crate::faults::{Event, FaultKind};
use crate::plan::{Load, Plan};
use crate::workload::delivery::DeliveryPlan;
use crate::workload::encryption::EncryptionPlan;
use crate::workload::failover::FailoverPlan;
use crate::workload::kafka::compacted::CompactionPlan;
use crate::workload::queue::QueuePlan;
use crate::workload::tables::TablesPlan;
use crate::workload::tiering::TieringPlan;
use crate::workload::trigger::TriggerPlan;

/// Seeds from here on have the first additions.
pub const FIRST_SEED: u64 = 1_000;
/// Seeds from here on have the second additions.
pub const LATER_SEED: u64 = 5_000;
/// Seeds from here on also vary the sizes of the nodes' logs, from zero to unlimited.
pub const SIZES_SEED: u64 = 1_000_000;
/// Seeds from here on also copy nodes, and put back older states of a disk.
pub const IDENTITY_SEED: u64 = 2_000_000;
/// Seeds from here on also have clients that know neither shards nor batches: workers of a consumer group, and
/// producers of plain records.
pub const THIN_SEED: u64 = 3_000_000;
/// Seeds from here on also vary the disk space that the nodes' logs keep free.
pub const RESERVE_SEED: u64 = 4_000_000;
/// These seeds also have Kafka's clients, and always reshard during faults. No clock leaps in them, so no record expires.
pub const KAFKA_SEEDS: std::ops::Range<u64> = 4_500_000..5_000_000;
/// Seeds from here on also do what operators do by accident: they start a copy of the whole cluster, lose the small files
/// that prove the end of a log, and put back an old disk while no node runs that could tell.
pub const OPERATOR_SEED: u64 = 5_000_000;
/// Seeds from here on also deliver the stream to storage that fails.
pub const DELIVERY_SEED: u64 = 6_000_000;
/// These seeds also have a trigger whose receiver fails, and a queue whose workers do.
pub const WORK_SEEDS: std::ops::Range<u64> = 7_000_000..8_000_000;
/// Seeds from here on also have clients that contend for the items of a lease table. Lower seeds do not depend on them.
pub const TABLES_SEED: u64 = 8_000_000;
/// Seeds from here on have a trigger and a queue as well, and an operator who backs up, restores and copies the cluster.
pub const BACKUP_SEED: u64 = 9_000_000;
/// Seeds from here on also tier their streams to storage that fails and lies.
pub const TIERING_SEED: u64 = 10_000_000;
/// Seeds from here on back up on a schedule, and open a standby in place of restoring a backup.
pub const FAILOVER_SEED: u64 = 11_000_000;
/// These seeds have only the additions of [`KAFKA_SEEDS`], and clients that delete records and add partitions.
pub const TOPIC_CHANGE_SEEDS: std::ops::Range<u64> = 12_000_000..13_000_000;
/// These seeds have the faults of [`KAFKA_SEEDS`], but their Kafka clients use a compacted topic, which is also restored.
pub const COMPACTION_SEEDS: std::ops::Range<u64> = 13_000_000..14_000_000;
/// These seeds encrypt their streams. They take turns at having the additions of [`TIERING_SEED`], [`FAILOVER_SEED`],
/// [`TOPIC_CHANGE_SEEDS`] and [`COMPACTION_SEEDS`].
pub const ENCRYPTION_SEEDS: std::ops::Range<u64> = 14_000_000..15_000_000;
/// These seeds have the additions of [`THIN_SEED`]. Their clients name zones, and plain producers pipeline their requests.
pub const ZONE_SEEDS: std::ops::Range<u64> = 16_000_000..17_000_000;
/// These seeds have the additions of [`ZONE_SEEDS`], and an operator who trims while nodes are absent, full or replaced.
/// The odd ones also have the additions of [`KAFKA_SEEDS`].
pub const REBUILD_SEEDS: std::ops::Range<u64> = 17_000_000..18_000_000;
/// First event numbers of the additions, so that all other events keep their numbers.
const FIRST_EVENT: u32 = 10_000;
const LATER_EVENT: u32 = 20_000;
const IDENTITY_EVENT: u32 = 30_000;
const OPERATOR_EVENT: u32 = 40_000;
/// The copy of the cluster that runs in a network of its own.
pub(crate) const APART_EVENT: u32 = 50_000;
const TIERING_EVENT: u32 = 60_000;
const FAILOVER_EVENT: u32 = 70_000;
const KAFKA_EVENT: u32 = 80_000;
const COMPACTION_EVENT: u32 = 90_000;
/// These events wait for a step of a compaction round, and then hit the shard's leader.
pub(crate) const AIMED_EVENTS: std::ops::Range<u32> = 100_000..100_008;
const ENCRYPTION_EVENT: u32 = 110_000;
/// An operator trims the streams during each of these events.
pub(crate) const TRIMMED_EVENTS: std::ops::Range<u32> = 120_000..120_024;
const REBUILD_EVENT: u32 = 130_000;

/// Additional clients of a seed.
#[derive(Clone, Copy, Debug, Default)]
pub struct Extras {
    /// A reader repeatedly asks for the position of the newest record.
    pub probes_latest: bool,
    /// A client sends batches to shards that do not own their keys.
    pub misdirects: bool,
    /// Workers of a consumer group.
    pub workers: u32,
    /// A trigger.
    pub trigger: Option<TriggerPlan>,
    /// A queue.
    pub queue: Option<QueuePlan>,
    /// Producers of plain records.
    pub plain_producers: u32,
    /// Clients of a lease table.
    pub tables: Option<TablesPlan>,
    /// A delivery.
    pub delivery: Option<DeliveryPlan>,
    /// An operator makes backups and restores one, and confirms the moves of copies.
    pub backs_up: bool,
    /// Tiering, and its storage.
    pub tiering: Option<TieringPlan>,
    /// A standby that an operator opens.
    pub failover: Option<FailoverPlan>,
    /// Kafka's clients, with streams of their own.
    pub has_kafka: bool,
    /// Kafka's clients also delete records and add partitions.
    pub changes_topic: bool,
    /// A compacted topic, with Kafka clients of its own.
    pub compaction: Option<CompactionPlan>,
    /// Encryption at rest, with rotations and missing keys.
    pub encryption: Option<EncryptionPlan>,
    /// The probes of [`crate::progress`]. The stream is encrypted, so that a node can lack its key.
    pub checks_progress: bool,
    /// Clients read from the replicas in their zones.
    pub has_zones: bool,
    /// An operator trims recent records, so that replicas start from snapshots between two pipelined batches.
    pub rebuilds: bool,
}

impl Extras {
    /// Whether the nodes serve Kafka's protocol.
    pub(crate) fn serves_kafka(&self) -> bool {
        self.has_kafka || self.compaction.is_some()
    }
}

/// A seed that has the same additions as this one, apart from encryption.
fn without_encryption(seed: u64) -> u64 {
    let ranges = [TIERING_SEED, FAILOVER_SEED, TOPIC_CHANGE_SEEDS.start, COMPACTION_SEEDS.start];
    if ENCRYPTION_SEEDS.contains(&seed) { ranges[seed as usize % ranges.len()] } else { seed }
}

/// The number that decides which additions a seed has, by comparison with the limits above.
pub(crate) fn rank(seed: u64) -> u64 {
    if REBUILD_SEEDS.contains(&seed) {
        return if seed.is_multiple_of(2) { THIN_SEED } else { KAFKA_SEEDS.start };
    }
    let seed = if ZONE_SEEDS.contains(&seed) { THIN_SEED } else { without_encryption(seed) };
    if TOPIC_CHANGE_SEEDS.contains(&seed) || COMPACTION_SEEDS.contains(&seed) { KAFKA_SEEDS.start } else { seed }
}

/// Adds the additional events and clients of a plan's seed. If `only` is not empty, only these kinds are added.
pub(crate) fn add(plan: &mut Plan, only: &[FaultKind]) {
    let rank = rank(plan.seed);
    if rank < FIRST_SEED {
        return;
    }
    let mut random = StdRng::seed_from_u64(plan.seed ^ 0x6578_7472_6173_3031);
    let (probes_latest, misdirects) = (random.random_bool(0.6), random.random_bool(0.4));
    plan.extras = Extras { probes_latest, misdirects, has_zones: ZONE_SEEDS.contains(&plan.seed), ..Extras::default() };
    let mut drawing = Drawing { events: Vec::new(), nodes: plan.nodes, first: FIRST_EVENT };
    // Each part draws the same random numbers for any length of the load, so a shorter run has the same beginning.
    for (kind, chance) in
        [(FaultKind::TimePasses, 0.3), (FaultKind::ClockJumpAll, 0.25), (FaultKind::ReturnEmpty, 0.12)]
    {
        let (comes, at_ms) = (random.random_bool(chance), random.random_range(10_000..60_000));
        let for_ms = random.random_range(2_000..20_000);
        if comes {
            drawing.event(&mut random, kind, at_ms, for_ms);
        }
    }
    if random.random_bool(0.2) {
        for _ in 0..random.random_range(2..6) {
            let (at_ms, for_ms) = (random.random_range(5_000..60_000), random.random_range(1_000..4_000));
            drawing.event(&mut random, FaultKind::DamagedStart, at_ms, for_ms);
        }
    }
    if random.random_bool(0.5) {
        drawing.reshards_under_fire(&mut random);
    }
    if rank >= LATER_SEED {
        drawing.events.extend(later(plan));
    }
    if rank >= SIZES_SEED {
        draw_sizes(plan);
    }
    if rank >= IDENTITY_SEED {
        drawing.events.extend(identity(plan));
    }
    if rank >= OPERATOR_SEED {
        drawing.events.extend(operator(plan));
    }
    if rank >= THIN_SEED {
        let mut random = StdRng::seed_from_u64(plan.seed ^ 0x6578_7472_6173_3035);
        plan.extras.workers = random.random_range(1..=4);
        plan.extras.plain_producers = random.random_range(1..=2);
    }
    if (BACKUP_SEED..FAILOVER_SEED).contains(&rank) {
        plan.extras.backs_up = true;
        drawing.events.extend(long_copy(plan));
    }
    if WORK_SEEDS.contains(&rank) || rank >= BACKUP_SEED {
        let mut random = StdRng::seed_from_u64(plan.seed ^ 0x6578_7472_6173_776b);
        plan.extras.trigger = Some(TriggerPlan::draw(plan, &mut random));
        plan.extras.queue = Some(QueuePlan::draw(&mut random));
    }
    plan.extras.tables = (rank >= TABLES_SEED).then(|| TablesPlan::draw(plan.seed));
    if rank >= RESERVE_SEED {
        let mut random = StdRng::seed_from_u64(plan.seed ^ 0x6578_7472_6173_3036);
        // The usual reserve is the smallest that a log accepts, so zero must have the same effect.
        plan.tuning.reserve_bytes *= [1, 0, 4, 64][random.random_range(0..4)];
    }
    if rank >= DELIVERY_SEED {
        plan.extras.delivery = Some(draw_delivery(plan));
    }
    if rank >= TIERING_SEED {
        drawing.events.extend(add_tiering(plan));
    }
    if rank >= FAILOVER_SEED {
        drawing.events.retain(|event| !event.kind.moves_time());
        drawing.events.extend(add_failover(plan));
    }
    if KAFKA_SEEDS.contains(&rank) {
        drawing.events.retain(|event| !event.kind.moves_time());
        drawing.events.extend(if COMPACTION_SEEDS.contains(&without_encryption(plan.seed)) {
            add_compaction(plan)
        } else {
            add_kafka(plan)
        });
        plan.extras.changes_topic = TOPIC_CHANGE_SEEDS.contains(&without_encryption(plan.seed));
    }
    if ENCRYPTION_SEEDS.contains(&plan.seed) {
        drawing.events.extend(add_encryption(plan));
    }
    if REBUILD_SEEDS.contains(&plan.seed) {
        drawing.events.extend(add_rebuilds(plan));
    }
    let wanted = |event: &Event| event.at_ms < plan.load_ms && (only.is_empty() || only.contains(&event.kind));
    plan.events.extend(drawing.events.into_iter().filter(wanted));
    if plan.extras.rebuilds {
        let has_kafka = plan.extras.has_kafka;
        plan.events.retain(|event| accompanies_rebuilds(event, has_kafka));
    }
    plan.events.sort_by_key(|event| event.at_ms);
}

fn draw_delivery(plan: &Plan) -> DeliveryPlan {
    let mut random = StdRng::seed_from_u64(plan.seed ^ 0x6578_7472_6173_3038);
    // With smaller objects, the storage would be too slow for the load.
    let writers = plan.load.producers + plan.extras.plain_producers;
    let bytes_a_second = u64::from(writers * plan.load.records_per_second) * plan.load.record_bytes_max as u64;
    DeliveryPlan {
        every_ms: [300, 2_000, 10_000][random.random_range(0..3)],
        size_bytes: (bytes_a_second * [2, 6, 100][random.random_range(0..3)]).max(1024),
        faults_percent: [0, 10, 40][random.random_range(0..3)],
    }
}

/// Each size of the nodes' logs is the usual one, zero or unlimited.
fn draw_sizes(plan: &mut Plan) {
    let mut random = StdRng::seed_from_u64(plan.seed ^ 0x6578_7472_6173_3033);
    let tuning = &mut plan.tuning;
    let sizes = [
        &mut tuning.cache_bytes,
        &mut tuning.move_bytes,
        &mut tuning.hot_tail_bytes,
        &mut tuning.wal_bytes_max,
        &mut tuning.queue_bytes_max,
        &mut tuning.batch_bytes_max,
    ];
    for size in sizes {
        *size = [*size, *size, 0, u64::MAX][random.random_range(0..4)];
    }
}

/// Additional events of seeds from [`LATER_SEED`] on.
fn later(plan: &Plan) -> Vec<Event> {
    let mut random = StdRng::seed_from_u64(plan.seed ^ 0x6578_7472_6173_3032);
    let mut drawing = Drawing { events: Vec::new(), nodes: plan.nodes, first: LATER_EVENT };
    let kinds = [
        (FaultKind::ClockFreeze, 0.2, 20_000),
        (FaultKind::WriteError, 0.25, 100),
        (FaultKind::ReadError, 0.2, 8_000),
        (FaultKind::ReadOnly, 0.2, 8_000),
        (FaultKind::Overload, 0.2, 5_000),
        (FaultKind::PowerCutSome, 0.3, 6_000),
    ];
    for (kind, chance, lasts_ms_max) in kinds {
        let comes = random.random_bool(chance);
        for _ in 0..random.random_range(1..4) {
            let (at_ms, for_ms) = (random.random_range(3_000..90_000), random.random_range(50..=lasts_ms_max));
            if comes {
                drawing.event(&mut random, kind, at_ms, for_ms);
            }
        }
    }
    if random.random_bool(0.25) {
        drawing.flap(&mut random);
    }
    drawing.events
}

/// Additional events of seeds from [`IDENTITY_SEED`] on: at most one of each kind.
fn identity(plan: &Plan) -> Vec<Event> {
    let mut random = StdRng::seed_from_u64(plan.seed ^ 0x6578_7472_6173_3034);
    let mut drawing = Drawing { events: Vec::new(), nodes: plan.nodes, first: IDENTITY_EVENT };
    drawing.at_most_once(&mut random, &[(FaultKind::OldDisk, 0.25), (FaultKind::CopiedNode, 0.25)]);
    drawing.events
}

/// Additional events of seeds from [`OPERATOR_SEED`] on: at most one of each kind.
fn operator(plan: &Plan) -> Vec<Event> {
    let mut random = StdRng::seed_from_u64(plan.seed ^ 0x6578_7472_6173_3037);
    let mut drawing = Drawing { events: Vec::new(), nodes: plan.nodes, first: OPERATOR_EVENT };
    let kinds = [(FaultKind::CopiedCluster, 0.6), (FaultKind::LostFences, 0.5), (FaultKind::OldDiskAlone, 0.4)];
    drawing.at_most_once(&mut random, &kinds);
    drawing.events
}

/// A copy of the cluster that runs long enough to form, to hold its jobs, and to work after the confirmation.
fn long_copy(plan: &Plan) -> Vec<Event> {
    let mut random = StdRng::seed_from_u64(plan.seed ^ 0x6578_7472_6173_6263);
    let mut drawing = Drawing { events: Vec::new(), nodes: plan.nodes, first: APART_EVENT };
    let at_ms = random.random_range(5_000..20_000);
    drawing.event(&mut random, FaultKind::CopiedCluster, at_ms, 40_000);
    drawing.events
}

/// Adds tiering. Returns events that meet shards with records on both sides of the cut.
fn add_tiering(plan: &mut Plan) -> Vec<Event> {
    let mut random = StdRng::seed_from_u64(plan.seed ^ 0x6578_7472_6173_7469);
    plan.extras.tiering = Some(TieringPlan::draw(&mut random));
    let mut drawing = Drawing { events: Vec::new(), nodes: plan.nodes, first: TIERING_EVENT };
    let kinds = [
        (FaultKind::Split, 0.6),
        (FaultKind::Merge, 0.6),
        (FaultKind::Transfer, 0.6),
        (FaultKind::IsolateLeader, 0.4),
        (FaultKind::IsolateController, 0.3),
        (FaultKind::Retention, 0.4),
        (FaultKind::ReplaceNode, 0.3),
    ];
    drawing.at_most_once(&mut random, &kinds);
    drawing.events.into_iter().map(|event| Event { at_ms: event.at_ms + 10_000, ..event }).collect()
}

/// Adds a standby. Returns the event that takes the source down, if there is one.
fn add_failover(plan: &mut Plan) -> Vec<Event> {
    let mut random = StdRng::seed_from_u64(plan.seed ^ 0x6578_7472_6173_666f);
    let failover = *plan.extras.failover.insert(FailoverPlan::draw(&mut random));
    let mut drawing = Drawing { events: Vec::new(), nodes: plan.nodes, first: FAILOVER_EVENT };
    if failover.kills_source {
        let at_ms = failover.open_at_ms - random.random_range(500..4_000);
        drawing.event(&mut random, FaultKind::KillAll, at_ms, 15_000);
    }
    drawing.events
}

/// Adds Kafka's clients. Returns the reshards that they must not notice.
fn add_kafka(plan: &mut Plan) -> Vec<Event> {
    plan.extras.has_kafka = true;
    let mut drawing = Drawing { events: Vec::new(), nodes: plan.nodes, first: KAFKA_EVENT };
    drawing.reshards_under_fire(&mut StdRng::seed_from_u64(plan.seed ^ 0x6578_7472_6173_6b61));
    drawing.events
}

/// Adds a compacted topic. Returns a long absence of one node, reshards, and faults that are aimed at rounds.
fn add_compaction(plan: &mut Plan) -> Vec<Event> {
    use FaultKind::{ClockJump, DiskFull, Halves, Isolate, Kill, Merge, PowerCut, PowerCutAll, Split, TornWrite};
    let mut random = StdRng::seed_from_u64(plan.seed ^ 0x6578_7472_6173_636f);
    let compaction = *plan.extras.compaction.insert(CompactionPlan::draw(&mut random));
    // Other seeds cover the clients of the ordinary stream, so these spend little CPU time on them.
    plan.extras.workers = 0;
    plan.extras.plain_producers = 0;
    plan.load = Load { producers: 1, records_per_second: 2, tails: 1, catch_ups: 0, ..plan.load };
    let mut drawing = Drawing { events: Vec::new(), nodes: plan.nodes, first: COMPACTION_EVENT };
    let absence = [Kill, Halves][random.random_range(0..2)];
    let at_ms = random.random_range(8_000..35_000);
    drawing.event(&mut random, absence, at_ms, compaction.tombstone_retention_ms + 20_000);
    // The node is alone in its half. Clients still reach it, and it still stores values that are deleted meanwhile.
    drawing.events[0].dice = 1 << drawing.events[0].node;
    drawing.at_most_once(&mut random, &[(Split, 0.7), (Merge, 0.7), (DiskFull, 0.4), (ClockJump, 0.15)]);
    let mut aimed = Drawing { events: Vec::new(), nodes: plan.nodes, first: AIMED_EVENTS.start };
    let kinds = [Kill, PowerCut, PowerCutAll, TornWrite, Isolate, DiskFull, Split, Merge];
    for _ in AIMED_EVENTS {
        let kind = kinds[random.random_range(0..kinds.len())];
        let at_ms = random.random_range(3_000..60_000);
        let for_ms = random.random_range(200..3_000);
        aimed.event(&mut random, kind, at_ms, for_ms);
    }
    [drawing.events, aimed.events].concat()
}

/// Adds encryption. Returns faults that change leaders while encryption starts, and while new keys become current.
fn add_encryption(plan: &mut Plan) -> Vec<Event> {
    use FaultKind::{Halves, IsolateController, IsolateLeader, Kill, PowerCut, Transfer};
    let mut random = StdRng::seed_from_u64(plan.seed ^ 0x6578_7472_6173_656e);
    let encryption = *plan.extras.encryption.insert(EncryptionPlan::draw(plan.seed, &mut random));
    let mut drawing = Drawing { events: Vec::new(), nodes: plan.nodes, first: ENCRYPTION_EVENT };
    let kinds = [IsolateLeader, IsolateLeader, IsolateController, Halves, Kill, PowerCut, Transfer];
    for change_at_ms in encryption.starts_at_ms.into_iter().chain(encryption.rotations_at_ms) {
        let kind = kinds[random.random_range(0..kinds.len())];
        let at_ms = random.random_range(change_at_ms - 1_000..change_at_ms + 2_000);
        let for_ms = random.random_range(1_000..6_000);
        drawing.event(&mut random, kind, at_ms, for_ms);
    }
    drawing.events
}

/// Adds trims. Returns the events after which replicas need snapshots, and transfers that may let those replicas lead.
fn add_rebuilds(plan: &mut Plan) -> Vec<Event> {
    use FaultKind::{AddNode, DiskFull, Drain, Isolate, Kill, LoseLog, PowerCut, ReplaceNode, Transfer};
    let mut random = StdRng::seed_from_u64(plan.seed ^ 0x6578_7472_6173_7262);
    plan.extras.rebuilds = true;
    plan.extras.has_zones = true;
    let mut trimmed = Drawing { events: Vec::new(), nodes: plan.nodes, first: TRIMMED_EVENTS.start };
    let mut others = Drawing { events: Vec::new(), nodes: plan.nodes, first: REBUILD_EVENT };
    let kinds = [Kill, Kill, PowerCut, Isolate, DiskFull, DiskFull, LoseLog, Drain, ReplaceNode];
    let mut at_ms = random.random_range(2_000..4_000);
    for _ in TRIMMED_EVENTS {
        let kind = kinds[random.random_range(0..kinds.len())];
        let for_ms = random.random_range(5_000..8_000);
        trimmed.event(&mut random, kind, at_ms, for_ms);
        match kind {
            // Three nodes have no room for the replicas of a drained one.
            Drain if plan.nodes == 3 => others.event(&mut random, AddNode, at_ms, for_ms),
            // Some shards lose their majority while others keep it, which leads to partial responses.
            Kill if plan.nodes > 3 => others.event(&mut random, Kill, at_ms, for_ms / 2),
            _ => {}
        }
        at_ms += for_ms + random.random_range(1_000..3_000);
        others.event(&mut random, Transfer, at_ms - 500, 500);
    }
    [trimmed.events, others.events].concat()
}

/// Whether a seed that rebuilds replicas keeps an event. Trims and pipelined writes need a cluster that mostly works, so
/// only a quarter of the ordinary faults remain.
fn accompanies_rebuilds(event: &Event, has_kafka: bool) -> bool {
    // Kafka's clients do not learn arrival times, so they need the clocks to tell what a trim may have removed.
    let misleads_clients = has_kafka && event.kind.is_of_one_clock();
    !misleads_clients && (event.id >= TRIMMED_EVENTS.start || event.kind.moves_time() || event.dice >> 62 == 0)
}

struct Drawing {
    events: Vec<Event>,
    nodes: u64,
    /// Number of the first event.
    first: u32,
}

impl Drawing {
    fn event(&mut self, random: &mut StdRng, kind: FaultKind, at_ms: u64, for_ms: u64) {
        let id = self.first + self.events.len() as u32;
        let node = random.random_range(1..=self.nodes);
        self.events.push(Event { id, kind, at_ms, for_ms, node, dice: random.random() });
    }

    /// Each kind comes with this chance.
    fn at_most_once(&mut self, random: &mut StdRng, kinds: &[(FaultKind, f64)]) {
        for &(kind, chance) in kinds {
            let comes = random.random_bool(chance);
            let (at_ms, for_ms) = (random.random_range(3_000..50_000), random.random_range(3_000..20_000));
            if comes {
                self.event(random, kind, at_ms, for_ms);
            }
        }
    }

    /// A link of a node, or all of them, that fails and recovers repeatedly.
    fn flap(&mut self, random: &mut StdRng) {
        let mut at_ms = random.random_range(3_000..60_000);
        let (node, dice) = (random.random_range(1..=self.nodes), random.random());
        for _ in 0..random.random_range(5..30) {
            let for_ms = random.random_range(20..600);
            let id = self.first + self.events.len() as u32;
            self.events.push(Event { id, kind: FaultKind::Flap, at_ms, for_ms, node, dice });
            at_ms += for_ms + random.random_range(20..800);
        }
    }

    /// Splits and merges, each followed shortly by a fault that may hit a leader.
    fn reshards_under_fire(&mut self, random: &mut StdRng) {
        let mut at_ms = random.random_range(2_000..10_000);
        for _ in 0..random.random_range(3..14) {
            let kind = [FaultKind::Split, FaultKind::Split, FaultKind::Merge, FaultKind::Scale, FaultKind::SplitTwice]
                [random.random_range(0..5)];
            self.event(random, kind, at_ms, 1_000);
            let hit = [
                FaultKind::IsolateLeader,
                FaultKind::Kill,
                FaultKind::Reset,
                FaultKind::Transfer,
                FaultKind::SlowDisk,
                FaultKind::Restart,
            ];
            let hit = hit[random.random_range(0..6)];
            let (after, lasts) = (random.random_range(0..900), random.random_range(200..5_000));
            self.event(random, hit, at_ms + after, lasts);
            at_ms += random.random_range(2_000..12_000);
        }
    }
}
