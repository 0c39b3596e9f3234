//! The kinds of faults and operations, and the events of a schedule.
//!
//! In each run only one machine, the *victim*, may lose data that it acknowledged, because a log that relies
//! on a majority does not survive two such losses. All other faults may hit any machine, also several at once.

use std::fmt;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use thalweg_marks::Point;

/// A kind of fault or operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ValueEnum)]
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
    ZoneOutage,
    ZoneSplit,
    Trim,
    MovedCluster,
    RollingRestart,
    RollingReplacement,
}

impl FaultKind {
    /// All kinds.
    pub fn all() -> impl Iterator<Item = FaultKind> {
        FaultKind::value_variants().iter().copied()
    }

    /// Whether the clock of one machine becomes wrong.
    pub(crate) fn is_of_one_clock(self) -> bool {
        matches!(self, FaultKind::ClockJump | FaultKind::ClockJumpFar | FaultKind::ClockDrift | FaultKind::ClockFreeze)
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.to_possible_value().expect("no variant is skipped").get_name())
    }
}

/// Which node an event affects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Aim {
    /// The node that the event names.
    #[default]
    Node,
    /// The leader of the controller or of a shard. The event waits until there is one.
    Leader,
    /// The next node that reaches a point in its code.
    Point(#[serde(with = "crate::marks::point_name")] Point),
}

impl Aim {
    fn is_node(&self) -> bool {
        *self == Aim::Node
    }
}

/// One fault or operation of a schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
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
    /// How the affected node is chosen.
    #[serde(default, skip_serializing_if = "Aim::is_node")]
    pub aim: Aim,
}
