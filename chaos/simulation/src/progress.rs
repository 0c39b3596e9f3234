//! The plans that check progress *during* a fault, and the limits on how long a client may wait.
//!
//! Other plans combine faults until no majority is left, so they can check progress only after the last one. These plans
//! have one fault at a time, or two. [Probes](crate::workload::progress) call every shard through every node, and the
//! director compares the waits for each shard that has a healthy majority with the limits after every step.

use std::time::Duration;

use rand::Rng;
use rand::rngs::StdRng;
use thalweg_checker::progress::{FAILOVER_MS, RECOVERY_MS, STALL_MS};
use thalweg_types::ShardId;

use crate::faults::{Aim, Event, FaultKind};
use crate::features::Feature;
use crate::generator::{Request, one_of};
use crate::plan::Plan;

/// The faults during which progress is checked.
pub const KINDS: [FaultKind; 16] = [
    FaultKind::RollingRestart,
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
    FaultKind::ZoneSplit,
    FaultKind::ClockJumpFar,
];
/// The faults that take one node out of its quorums. Clusters of five or more nodes can have two of them at once.
const DISABLING: [FaultKind; 5] =
    [FaultKind::Kill, FaultKind::SilentPowerCut, FaultKind::CutOffFromPeers, FaultKind::SyncStall, FaultKind::DiskFull];

const FIRST_FAULT_MS: u64 = 8_000;
const FAULT_MS: u64 = 20_000;
/// Time from the beginning of one fault to that of the next.
const PERIOD_MS: u64 = 40_000;
/// The chance that another node is slow during a fault.
const SECOND_FAULT_CHANCE: f64 = 0.25;
/// The chance that a second node is disabled, if the cluster can survive that.
const PAIR_CHANCE: f64 = 0.6;
/// Each node probes each shard, which would be costly with more.
const SHARDS_MAX: u64 = 5;

/// One kind of call to one shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Probe {
    pub(crate) is_write: bool,
    /// The node that it calls with plain records; `None` for the Rust client, which calls the leader.
    pub(crate) via: Option<u64>,
    pub(crate) shard: ShardId,
}

/// Whether a plan that checks progress can have this feature. The others consist of faults.
pub(crate) fn allows(feature: Feature) -> bool {
    !matches!(feature, Feature::Encryption | Feature::Delays | Feature::LastingFault)
}

/// Adds the probes to a plan, and replaces its events.
pub(crate) fn replace_schedule(plan: &mut Plan, random: &mut StdRng, request: &Request) {
    plan.features.checks_progress = true;
    plan.shards = plan.nodes.min(SHARDS_MAX) as u32;
    let last_fault_ms = FIRST_FAULT_MS + one_of(random, &[0, 0, PERIOD_MS]);
    plan.load_ms = request.seconds.map_or(last_fault_ms + FAULT_MS + 2_000, |seconds| seconds * 1_000);
    plan.tuning.node_dead_after = Duration::from_millis(3 * FAULT_MS);
    // Behind a stalled disk, the probes alone fill this queue within seconds.
    plan.tuning.queue_bytes_max = 16 * 1024;
    plan.events.clear();
    let kinds = if request.faults.is_empty() { &KINDS[..] } else { &request.faults };
    for period_ms in (FIRST_FAULT_MS..plan.load_ms).step_by(PERIOD_MS as usize) {
        let kind = match one_of(random, kinds) {
            // Without a third zone, the shards of one side have no majority.
            FaultKind::ZoneSplit if plan.zones < 3 => FaultKind::Bridge,
            kind => kind,
        };
        // Leaders return for a while after a fault, so a fault that must move no leader can only be the first.
        if affects_all(kind) && period_ms > FIRST_FAULT_MS {
            continue;
        }
        if kind == FaultKind::SlowDiskAll {
            // With one entry for each sync, these disks could not keep up with the probes alone.
            plan.tuning.batch_bytes_max = plan.tuning.batch_bytes_max.max(64 * 1024);
        }
        // With an odd number `Hold` affects one link, and with a small one `DiskFull` leaves less than the reserve.
        let dice = u64::from(random.random::<u32>()) | u64::from(kind == FaultKind::Hold);
        let at_ms = period_ms + random.random_range(0..1_000);
        let id = plan.events.len() as u32;
        let fault = Event { id, kind, at_ms, for_ms: FAULT_MS, node: 1, dice, aim: Aim::Leader };
        plan.events.push(fault);
        let second = if plan.nodes >= 5 && DISABLING.contains(&kind) && random.random_bool(PAIR_CHANCE) {
            &DISABLING[..]
        } else if !affects_all(kind) && random.random_bool(SECOND_FAULT_CHANCE) {
            &[FaultKind::SlowDisk, FaultKind::FarNode]
        } else {
            continue;
        };
        let (node, kind) = (random.random_range(1..=plan.nodes), one_of(random, second));
        plan.events.push(Event { id: id + 1, kind, node, aim: Aim::Node, ..fault });
    }
}

/// Whether the fault affects all nodes equally, so that it must cause no election.
pub(crate) fn affects_all(kind: FaultKind) -> bool {
    matches!(kind, FaultKind::SlowDiskAll | FaultKind::DiskFullAll)
}

/// Whether no quorum can count on the affected node.
pub(crate) fn disables(kind: FaultKind) -> bool {
    DISABLING.contains(&kind)
}

/// Whether clients have to use another node than the affected one.
pub(crate) fn makes_unready(kind: FaultKind) -> bool {
    matches!(kind, FaultKind::Kill | FaultKind::SilentPowerCut | FaultKind::OldKeyFile | FaultKind::CutOffFromPeers)
}

/// Whether the affected node must lead no shard after [`RECOVERY_MS`].
pub(crate) fn requires_hand_over(kind: FaultKind) -> bool {
    matches!(kind, FaultKind::DiskFull | FaultKind::SyncStall | FaultKind::OldKeyFile | FaultKind::FarNode)
}

/// The limit on a probe's wait when the fault has lasted this long; `None` if there is no limit. A quick failover is only
/// required if the fault `is_alone`.
pub(crate) fn wait_ms_max(fault: &Event, is_alone: bool, lasted_ms: u64, probe: Probe) -> Option<u64> {
    let has_stopped = matches!(fault.kind, FaultKind::Kill | FaultKind::SilentPowerCut);
    match probe.via {
        _ if fault.kind == FaultKind::DiskFullAll => None,
        Some(node) if node == fault.node && makes_unready(fault.kind) => None,
        via if fault.kind == FaultKind::RollingRestart => via.is_none().then_some(STALL_MS),
        Some(_) if has_stopped && is_alone => Some(FAILOVER_MS),
        _ => (lasted_ms > RECOVERY_MS).then_some(STALL_MS),
    }
}
