//! The kinds of faults and operations, and the schedule of a run.
//!
//! In each run only one machine, the *victim*, may lose data that it acknowledged, because a log that relies
//! on a majority does not survive two such losses. All other faults may hit any machine, also several at once.

use std::fmt;

use rand::Rng;
use rand::rngs::StdRng;
use serde::{Deserialize, Serialize};

use crate::extras;
use crate::plan::Plan;
use crate::progress;

/// A kind of fault or operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[allow(missing_docs, reason = "the names explain themselves")]
pub enum FaultKind {
    Kill,
    KillAll,
    PowerCut,
    PowerCutAll,
    TornWrite,
    Restart,
    CrashLoop,
    Isolate,
    IsolateLeader,
    IsolateController,
    OneWay,
    Halves,
    Bridge,
    BlackHole,
    ClientCutOff,
    Hold,
    Delay,
    Loss,
    Reset,
    SlowDisk,
    SyncStall,
    SyncError,
    DiskFull,
    FlipLog,
    CutLog,
    LoseLog,
    CorruptRecord,
    ClockJump,
    ClockJumpFar,
    ClockDrift,
    Split,
    Merge,
    Scale,
    Retention,
    Drain,
    Transfer,
    AddNode,
    ReplaceNode,
    OtherStream,
    TimePasses,
    ClockJumpAll,
    ReturnEmpty,
    SplitTwice,
    DamagedStart,
    Flap,
    ClockFreeze,
    WriteError,
    ReadError,
    ReadOnly,
    Overload,
    PowerCutSome,
    OldDisk,
    CopiedNode,
    CopiedCluster,
    LostFences,
    OldDiskAlone,
    OldKeyFile,
    FarNode,
    CutOffFromPeers,
    SilentPowerCut,
    SlowDiskAll,
    DiskFullAll,
}

/// Number of kinds that the lowest seeds draw from. Higher seeds draw the others from random streams of their own.
const FIRST_KINDS: usize = 39;
/// Number of kinds that seeds with the first additions draw from.
const FIRST_EXTRA_KINDS: usize = 44;
/// Number of kinds that seeds with the second additions draw from.
const LATER_EXTRA_KINDS: usize = 51;
/// Number of kinds that seeds with the third additions draw from.
const IDENTITY_KINDS: usize = 53;
/// Number of kinds that seeds with an operator's accidents draw from.
const OPERATOR_KINDS: usize = 56;

impl FaultKind {
    /// All kinds.
    pub const ALL: [FaultKind; 62] = [
        FaultKind::Kill,
        FaultKind::KillAll,
        FaultKind::PowerCut,
        FaultKind::PowerCutAll,
        FaultKind::TornWrite,
        FaultKind::Restart,
        FaultKind::CrashLoop,
        FaultKind::Isolate,
        FaultKind::IsolateLeader,
        FaultKind::IsolateController,
        FaultKind::OneWay,
        FaultKind::Halves,
        FaultKind::Bridge,
        FaultKind::BlackHole,
        FaultKind::ClientCutOff,
        FaultKind::Hold,
        FaultKind::Delay,
        FaultKind::Loss,
        FaultKind::Reset,
        FaultKind::SlowDisk,
        FaultKind::SyncStall,
        FaultKind::SyncError,
        FaultKind::DiskFull,
        FaultKind::FlipLog,
        FaultKind::CutLog,
        FaultKind::LoseLog,
        FaultKind::CorruptRecord,
        FaultKind::ClockJump,
        FaultKind::ClockJumpFar,
        FaultKind::ClockDrift,
        FaultKind::Split,
        FaultKind::Merge,
        FaultKind::Scale,
        FaultKind::Retention,
        FaultKind::Drain,
        FaultKind::Transfer,
        FaultKind::AddNode,
        FaultKind::ReplaceNode,
        FaultKind::OtherStream,
        FaultKind::TimePasses,
        FaultKind::ClockJumpAll,
        FaultKind::ReturnEmpty,
        FaultKind::SplitTwice,
        FaultKind::DamagedStart,
        FaultKind::Flap,
        FaultKind::ClockFreeze,
        FaultKind::WriteError,
        FaultKind::ReadError,
        FaultKind::ReadOnly,
        FaultKind::Overload,
        FaultKind::PowerCutSome,
        FaultKind::OldDisk,
        FaultKind::CopiedNode,
        FaultKind::CopiedCluster,
        FaultKind::LostFences,
        FaultKind::OldDiskAlone,
        FaultKind::OldKeyFile,
        FaultKind::FarNode,
        FaultKind::CutOffFromPeers,
        FaultKind::SilentPowerCut,
        FaultKind::SlowDiskAll,
        FaultKind::DiskFullAll,
    ];

    /// The kinds that all seeds may draw from.
    pub(crate) fn first() -> impl Iterator<Item = FaultKind> {
        FaultKind::ALL[..FIRST_KINDS].iter().copied()
    }

    /// The kinds that a seed may draw from, with its additions.
    pub(crate) fn of_seed(seed: u64) -> impl Iterator<Item = FaultKind> {
        let rank = extras::rank(seed);
        let known = match rank {
            0..extras::FIRST_SEED => FIRST_KINDS,
            extras::FIRST_SEED..extras::LATER_SEED => FIRST_EXTRA_KINDS,
            extras::LATER_SEED..extras::IDENTITY_SEED => LATER_EXTRA_KINDS,
            extras::IDENTITY_SEED..extras::OPERATOR_SEED => IDENTITY_KINDS,
            extras::OPERATOR_SEED.. => OPERATOR_KINDS,
        };
        let may_move_time = rank < extras::FAILOVER_SEED && !extras::KAFKA_SEEDS.contains(&rank);
        let kinds = if progress::SEEDS.contains(&seed) { &progress::KINDS[..] } else { &FaultKind::ALL[..known] };
        kinds.iter().copied().filter(move |kind| may_move_time || !kind.moves_time())
    }

    /// Whether all clocks show days more afterwards. A standby then expires records by itself, so that missing ones could
    /// not be judged.
    pub(crate) fn moves_time(self) -> bool {
        matches!(self, FaultKind::TimePasses | FaultKind::ClockJumpAll)
    }

    /// Whether the clock of one machine becomes wrong.
    pub(crate) fn is_of_one_clock(self) -> bool {
        matches!(self, FaultKind::ClockJump | FaultKind::ClockJumpFar | FaultKind::ClockDrift | FaultKind::ClockFreeze)
    }

    /// How often the kind occurs, compared with the others.
    fn weight(self) -> u32 {
        match self {
            FaultKind::KillAll
            | FaultKind::PowerCutAll
            | FaultKind::ReplaceNode
            | FaultKind::AddNode
            | FaultKind::ClockJumpFar => 1,
            FaultKind::Drain
            | FaultKind::Retention
            | FaultKind::OtherStream
            | FaultKind::Scale
            | FaultKind::BlackHole => 2,
            _ => 4,
        }
    }

    /// The name of a kind.
    pub fn name(self) -> String {
        self.to_string()
    }

    /// The kind with this name.
    pub fn named(name: &str) -> Option<FaultKind> {
        FaultKind::ALL.into_iter().find(|kind| kind.to_string() == name)
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut name = String::new();
        for letter in format!("{self:?}").chars() {
            if letter.is_uppercase() && !name.is_empty() {
                name.push('-');
            }
            name.extend(letter.to_lowercase());
        }
        f.pad(&name)
    }
}

/// One fault or operation of a schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Event {
    /// Number of the event. It does not depend on which other events are left out.
    pub id: u32,
    /// The kind.
    pub kind: FaultKind,
    /// When the event begins, in milliseconds since the start of the load.
    pub at_ms: u64,
    /// How long it lasts, in milliseconds.
    pub for_ms: u64,
    /// The affected node, from 1, if the kind affects a single one.
    pub node: u64,
    /// A random number. Its meaning depends on the kind.
    pub dice: u64,
}

/// Draws the schedule of a plan.
pub(crate) fn draw(random: &mut StdRng, plan: &Plan) -> Vec<Event> {
    let mut events = Vec::new();
    if plan.kinds.is_empty() {
        return events;
    }
    let total: u32 = plan.kinds.iter().map(|kind| kind.weight()).sum();
    let pause_ms_max = [2_000, 6_000, 15_000][random.random_range(0..3)];
    let lasts_ms_max = [1_000, 4_000, 12_000][random.random_range(0..3)];
    let mut at_ms = random.random_range(0..3_000);
    while at_ms < plan.load_ms {
        let mut pick = random.random_range(0..total);
        let kind = plan.kinds.iter().copied().find(|kind| {
            let found = pick < kind.weight();
            pick = pick.saturating_sub(kind.weight());
            found
        });
        let kind = kind.expect("the weights add up");
        // Only a long black hole outlasts the timeouts of all clients.
        let more_ms = if kind == FaultKind::BlackHole { random.random_range(0..40_000) } else { 0 };
        events.push(Event {
            id: events.len() as u32,
            kind,
            at_ms,
            for_ms: more_ms + random.random_range(100..lasts_ms_max),
            node: random.random_range(1..=plan.nodes),
            dice: random.random(),
        });
        at_ms += random.random_range(100..pause_ms_max);
    }
    events
}
