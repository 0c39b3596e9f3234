//! The seeds that check progress *during* a fault: their plans, and the limits on how long a client may wait.
//!
//! Other seeds combine faults until no majority is left, so they can check progress only after the last one. These
//! seeds have one fault at a time. [Probes](crate::workload::progress) call every shard through every node, and the
//! director compares their waits with the limits after every step.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use thalweg_checker::progress::{FAILOVER_MS, RECOVERY_MS, STALL_MS};
use thalweg_types::ShardId;

use crate::faults::{Event, FaultKind};
use crate::plan::{Plan, Request};

/// The seeds.
pub const SEEDS: std::ops::Range<u64> = 15_000_000..16_000_000;
/// From this seed on, the probes read from nearby replicas, and have to fall back from the affected one.
const ZONE_SEED: u64 = 15_500_000;
/// Consecutive seeds begin with each of these faults in turn.
pub const KINDS: [FaultKind; 13] = [
    FaultKind::DiskFull,
    FaultKind::SyncStall,
    FaultKind::OldKeyFile,
    FaultKind::Hold,
    FaultKind::FarNode,
    FaultKind::CutOffFromPeers,
    FaultKind::SilentPowerCut,
    FaultKind::SlowDiskAll,
    FaultKind::DiskFullAll,
    FaultKind::Bridge,
    FaultKind::OneWay,
    FaultKind::SlowDisk,
    FaultKind::Kill,
];

const FIRST_FAULT_MS: u64 = 8_000;
const FAULT_MS: u64 = 20_000;
/// Time from the beginning of one fault to that of the next.
const PERIOD_MS: u64 = 40_000;
/// Enough for three faults.
const LOAD_SECONDS: u64 = 110;

/// One kind of call to one shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Probe {
    pub(crate) is_write: bool,
    /// The node that it calls with plain records; `None` for the Rust client, which calls the leader.
    pub(crate) via: Option<u64>,
    pub(crate) shard: ShardId,
}

/// Replaces the cluster and the schedule that were drawn for one of [`SEEDS`].
pub(crate) fn replace_plan(plan: &mut Plan, request: &Request) {
    let mut random = StdRng::seed_from_u64(plan.seed ^ 0x7072_6f67_7265_7373);
    plan.extras.checks_progress = true;
    plan.extras.has_zones = plan.seed >= ZONE_SEED;
    plan.nodes = [3, 5][plan.seed as usize % 2];
    plan.shards = plan.nodes as u32;
    plan.spares = 0;
    plan.victim = 1;
    plan.load_ms = request.seconds.unwrap_or(LOAD_SECONDS) * 1_000;
    plan.tuning.node_dead_after = Duration::from_millis(3 * FAULT_MS);
    // Behind a stalled disk, the probes alone fill this queue within seconds.
    plan.tuning.queue_bytes_max = 16 * 1024;
    plan.kinds = KINDS.to_vec();
    // Leaders return for a while after a fault, so a fault that must move no leader can only be the first.
    let later: Vec<FaultKind> = KINDS.into_iter().filter(|kind| !affects_all(*kind)).collect();
    let event = |id: u32| {
        let kind = match id {
            0 => KINDS[(plan.seed - SEEDS.start) as usize % KINDS.len()],
            _ => later[random.random_range(0..later.len())],
        };
        let at_ms = FIRST_FAULT_MS + u64::from(id) * PERIOD_MS + random.random_range(0..1_000);
        // With an odd number `Hold` affects one link, and with a small one `DiskFull` leaves less than the reserve.
        let dice = u64::from(random.random::<u32>()) | u64::from(kind == FaultKind::Hold);
        Event { id, kind, at_ms, for_ms: FAULT_MS, node: 1, dice }
    };
    let events = (0..).map(event).take_while(|event| event.at_ms < plan.load_ms);
    plan.events = events.filter(|event| request.only.is_empty() || request.only.contains(&event.kind)).collect();
}

/// Whether the fault affects all nodes equally, so that it must cause no election.
pub(crate) fn affects_all(kind: FaultKind) -> bool {
    matches!(kind, FaultKind::SlowDiskAll | FaultKind::DiskFullAll)
}

/// Whether the affected node must lead no shard after [`RECOVERY_MS`].
pub(crate) fn requires_hand_over(kind: FaultKind) -> bool {
    matches!(kind, FaultKind::DiskFull | FaultKind::SyncStall | FaultKind::OldKeyFile | FaultKind::FarNode)
}

/// The limit on a probe's wait when the fault has lasted this long; `None` if there is no limit.
pub(crate) fn wait_ms_max(fault: &Event, lasted_ms: u64, probe: Probe) -> Option<u64> {
    let has_stopped = matches!(fault.kind, FaultKind::Kill | FaultKind::SilentPowerCut);
    let is_unready = has_stopped || matches!(fault.kind, FaultKind::OldKeyFile | FaultKind::CutOffFromPeers);
    match probe.via {
        _ if fault.kind == FaultKind::DiskFullAll => None,
        Some(node) if node == fault.node && is_unready => None,
        Some(_) if has_stopped => Some(FAILOVER_MS),
        _ => (lasted_ms > RECOVERY_MS).then_some(STALL_MS),
    }
}
