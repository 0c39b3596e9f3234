//! What each feature adds to a plan: its clients, and the events that are most likely to disturb them.

use rand::Rng;
use rand::rngs::StdRng;
use thalweg_marks::Point;

use super::one_of;
use super::schedule::Schedule;
use crate::faults::FaultKind::*;
use crate::features::Feature;
use crate::plan::{Delay, Plan};
use crate::workload::delivery::DeliveryPlan;
use crate::workload::encryption::EncryptionPlan;
use crate::workload::failover::FailoverPlan;
use crate::workload::kafka::compacted::CompactionPlan;
use crate::workload::queue::QueuePlan;
use crate::workload::tables::TablesPlan;
use crate::workload::tiering::TieringPlan;
use crate::workload::trigger::TriggerPlan;

const ROUND_POINTS: [Point; 3] = [Point::RoundDue, Point::BaseBatchAppended, Point::BaseClosed];

/// Adds a feature. Jobs are sized for the producers, which [`Feature`] therefore lists first.
pub(super) fn add(feature: Feature, plan: &mut Plan, schedule: &mut Schedule, random: &mut StdRng) {
    match feature {
        Feature::PlainPuts => plan.features.plain_producers = random.random_range(1..=2),
        Feature::Pipelining => {
            plan.features.pipelined_producers = random.random_range(1..=2);
            plan.features.asks_partial_responses = random.random_bool(0.7);
        }
        Feature::KinesisPuts => plan.features.sdk_producers = random.random_range(1..=2),
        Feature::Kafka => {
            plan.features.has_kafka = true;
            plan.features.has_kafka_members = true;
            plan.features.changes_topic = random.random();
            plan.features.seeks_kafka_group = random.random();
        }
        Feature::Compaction => add_compaction(plan, schedule, random),
        Feature::ZoneReads => plan.features.has_zones = true,
        Feature::Workers => plan.features.workers = random.random_range(1..=4),
        Feature::Queue => plan.features.queue = Some(QueuePlan::draw(random)),
        Feature::Trigger => plan.features.trigger = Some(TriggerPlan::draw(plan, random)),
        Feature::Delivery => plan.features.delivery = Some(DeliveryPlan::draw(plan, random)),
        Feature::Tables => plan.features.tables = Some(TablesPlan::draw(random)),
        Feature::Tiering => add_tiering(plan, schedule, random),
        Feature::Backups => plan.features.backs_up = true,
        Feature::Standby => add_standby(plan, schedule, random),
        Feature::Encryption => add_encryption(plan, schedule, random),
        Feature::Reshards => add_reshards(plan, schedule, random),
        Feature::Trims => add_trims(plan, schedule, random),
        Feature::Expiry => {
            let kind = one_of(random, &[TimePasses, TimePasses, ClockJumpAll]);
            schedule.add_perhaps(random, &[(kind, 1.0), (ClockJumpAll, 0.2)], 2_000..10_000);
        }
        Feature::Rolling => {
            let kind = one_of(random, &[RollingRestart, RollingReplacement]);
            schedule.add_perhaps(random, &[(kind, 1.0)], 15_000..30_000);
        }
        Feature::Accidents => add_accidents(plan, schedule, random),
        Feature::Delays => add_delays(plan, schedule, random),
        Feature::LastingFault => {
            let kinds = [
                Kill,
                SilentPowerCut,
                Isolate,
                CutOffFromPeers,
                OneWay,
                Bridge,
                SyncStall,
                SlowDisk,
                DiskFull,
                FarNode,
            ];
            let kind = one_of(random, &kinds);
            plan.lasting_fault = Some(*Schedule::new(plan).add(random, kind, plan.load_ms, 0..1));
        }
    }
}

/// One node misses the tombstones of a whole retention period, and faults hit the steps of rounds.
fn add_compaction(plan: &mut Plan, schedule: &mut Schedule, random: &mut StdRng) {
    let compaction = *plan.features.compaction.insert(CompactionPlan::draw(random));
    let kind = one_of(random, &[Kill, Halves]);
    let at_ms = random.random_range(3_000..plan.load_ms / 2);
    let retention_ms = compaction.tombstone_retention_ms;
    let absence = schedule.add(random, kind, at_ms, retention_ms + 10_000..retention_ms + 20_000);
    // The node is alone in its half. Clients still reach it, and it still stores values that are deleted meanwhile.
    absence.dice = 1 << absence.node;
    schedule.add_perhaps(random, &[(Split, 0.6), (Merge, 0.6)], 1..2);
    for _ in 0..random.random_range(0..6) {
        let point = one_of(random, &ROUND_POINTS);
        let at_ms = schedule.early_ms(random);
        schedule.add_aimed(random, point, at_ms);
    }
}

/// These events meet shards with records on both sides of the cut.
fn add_tiering(plan: &mut Plan, schedule: &mut Schedule, random: &mut StdRng) {
    plan.features.tiering = Some(TieringPlan::draw(random));
    for kind in [Split, Merge, Transfer, IsolateLeader, Retention, ReplaceNode] {
        if random.random_bool(0.4) {
            let at_ms = random.random_range(plan.load_ms / 3..plan.load_ms);
            schedule.add(random, kind, at_ms, 3_000..10_000);
        }
    }
}

fn add_standby(plan: &mut Plan, schedule: &mut Schedule, random: &mut StdRng) {
    let failover = *plan.features.failover.insert(FailoverPlan::draw(plan.load_ms, random));
    if random.random() {
        let at_ms = failover.open_at_ms - random.random_range(500..4_000);
        schedule.add(random, KillAll, at_ms, 5_000..15_000);
    }
}

/// Leaders change while encryption starts, and while new keys become current.
fn add_encryption(plan: &mut Plan, schedule: &mut Schedule, random: &mut StdRng) {
    let encryption = *plan.features.encryption.insert(EncryptionPlan::draw(plan.load_ms, random));
    for change_at_ms in encryption.starts_at_ms.into_iter().chain(encryption.rotations_at_ms) {
        let kind = one_of(random, &[IsolateLeader, IsolateLeader, IsolateController, Halves, Kill, PowerCut, Transfer]);
        let at_ms = random.random_range(change_at_ms - 1_000..change_at_ms + 2_000);
        schedule.add(random, kind, at_ms, 1_000..4_000);
    }
}

/// Each reshard is followed by a fault, either at a random time or while its seal is in flight.
fn add_reshards(plan: &Plan, schedule: &mut Schedule, random: &mut StdRng) {
    let mut at_ms = random.random_range(2_000..8_000);
    while at_ms < plan.load_ms {
        let kind = one_of(random, &[Split, Split, Merge, Merge, Scale, SplitTwice]);
        schedule.add(random, kind, at_ms, 1..2);
        if random.random() {
            schedule.add_aimed(random, Point::SealProposed, at_ms);
        } else {
            let hit = one_of(random, &[IsolateLeader, Kill, Reset, Transfer, SlowDisk, Restart]);
            let after_ms = random.random_range(0..900);
            schedule.add(random, hit, at_ms + after_ms, 200..5_000);
        }
        at_ms += random.random_range(3_000..plan.load_ms / 3);
    }
}

/// An operator trims while one node after the other is absent or full. A transfer then lets the new replicas lead.
fn add_trims(plan: &Plan, schedule: &mut Schedule, random: &mut StdRng) {
    /// Time between a trim and the end of its fault, in which the trim usually takes effect.
    const LEAD_MS: u64 = 2_000;
    let mut at_ms = random.random_range(2_000..4_000);
    while at_ms < plan.load_ms {
        let kind = one_of(random, &[Kill, Kill, PowerCut, Isolate, DiskFull, DiskFull, LoseLog, Drain, ReplaceNode]);
        let for_ms = schedule.add(random, kind, at_ms, 5_000..8_000).for_ms;
        match kind {
            // Three nodes have no room for the replicas of a drained one.
            Drain if plan.nodes == 3 => _ = schedule.add(random, AddNode, at_ms, 1..2),
            // Some shards lose their majority while others keep it, which leads to partial responses.
            Kill if plan.nodes > 3 => _ = schedule.add(random, Kill, at_ms, 2_500..4_000),
            _ => {}
        }
        schedule.add(random, Trim, at_ms + for_ms - LEAD_MS, 1..2);
        at_ms += for_ms + random.random_range(1_000..8_000);
        schedule.add(random, Transfer, at_ms - 500, 1..2);
    }
}

fn add_accidents(plan: &Plan, schedule: &mut Schedule, random: &mut StdRng) {
    for _ in 0..random.random_range(1..=2) {
        let at_ms = random.random_range(3_000..plan.load_ms / 3);
        let kind = one_of(random, &[OldDisk, OldDiskAlone, CopiedNode, CopiedCluster, LostFences]);
        schedule.add(random, kind, at_ms, 2_000..8_000);
    }
    // A confirmed copy would continue the scheduled backups, so the standby would follow the copy.
    if plan.features.failover.is_none() && random.random_bool(0.4) {
        let at_ms = random.random_range(3_000..plan.load_ms / 3);
        schedule.add(random, MovedCluster, at_ms, plan.load_ms / 2..plan.load_ms * 2 / 3);
    }
}

fn add_delays(plan: &mut Plan, schedule: &mut Schedule, random: &mut StdRng) {
    for &point in Point::ALL {
        if random.random_bool(0.4) {
            // A pause at one of these holds up everything behind it, so frequent long pauses would stop the shard.
            let is_in_queue = matches!(point, Point::BatchInTurn | Point::EntriesCommitted);
            let choices: &[_] =
                if is_in_queue { &[(1, 1_000), (10, 100)] } else { &[(5, 3_000), (30, 1_000), (100, 200)] };
            let (percent, ms_max) = one_of(random, choices);
            plan.delays.push(Delay { point, percent, ms_max });
        }
        if random.random_bool(0.3) {
            let at_ms = schedule.early_ms(random);
            schedule.add_aimed(random, point, at_ms);
        }
    }
}
