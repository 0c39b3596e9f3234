//! The kinds of faults and operations, and how they are run.
//!
//! A fault begins, lasts for a while and is healed. Then it reports which nodes it affected.
//!
//! Holds: when a fault returns, it has been healed, even if it returns an error. If a fault cannot happen at
//! the moment, because another one holds what it needs, it does nothing and returns [`FaultOutcome::NotNow`].

mod arena;
mod clients;
mod clocks;
mod dead_disk;
mod exhaustion;
mod flapping;
mod network;
mod operations;
mod operator;
mod process;
mod shrink;
mod storage;
mod syscalls;

pub(crate) use arena::{Arena, FaultOutcome};

use std::time::Duration;

use rand::rngs::StdRng;

/// Declares the kinds in one place: variant, name in scenarios, description.
macro_rules! kinds {
    ($($variant:ident $name:literal $about:literal;)*) => {
        /// A kind of fault.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub(crate) enum FaultKind { $(#[doc = $about] $variant,)* }

        impl FaultKind {
            /// All kinds.
            pub(crate) const ALL: &[FaultKind] = &[$(FaultKind::$variant),*];

            /// Name in scenarios.
            pub(crate) fn name(self) -> &'static str {
                match self { $(FaultKind::$variant => $name,)* }
            }

            /// Description.
            pub(crate) fn about(self) -> &'static str {
                match self { $(FaultKind::$variant => $about,)* }
            }
        }
    };
}

kinds! {
    Kill "kill" "kill -9 of any node";
    KillLeader "kill-leader" "kill -9 of a node that leads shards";
    KillController "kill-controller" "kill -9 of the controller's leader";
    KillAll "kill-all" "kill -9 of all nodes at once";
    Stop "stop" "a node shuts down in order and restarts";
    PauseShort "pause-short" "SIGSTOP for less than an election takes";
    PauseLeader "pause-leader" "SIGSTOP of a leader for longer than an election takes";
    StarveCpu "starve-cpu" "a node gets only a few milliseconds of CPU at a time";
    CrashLoop "crash-loop" "a node is killed repeatedly soon after its start";
    KillInRecovery "kill-in-recovery" "a node is killed while it reads its log";
    OldKeyFile "old-key-file" "a node restarts with the key file from before a rotation";
    NoFiles "no-files" "a node cannot open another file or connection";
    RollingRestart "rolling-restart" "all nodes restart in order, one after another";
    Partition "partition" "two groups of nodes do not reach each other";
    OneWay "one-way" "a node sends but does not receive, or the reverse";
    IsolateLeader "isolate-leader" "a node that leads shards reaches no other node, but clients reach it";
    IsolateController "isolate-controller" "the same for the controller's leader";
    Bridge "bridge" "two groups of nodes that only one other node connects";
    LinkDown "link-down" "two nodes do not reach each other, but reach all others";
    OneWayLink "one-way-link" "one link between two nodes delivers frames in one direction only";
    ZoneCut "zone-cut" "two zones do not reach each other, but reach the third";
    Flapping "flapping" "a node vanishes three times, and must wait longer for its leaders each time";
    ThinLink "thin-link" "a node has 10 Mbit/s in total to its peers";
    SmallMtu "small-mtu" "the large frames that one node sends to its peers are lost";
    FarNode "far-node" "a round trip between one node and its peers takes 200 ms";
    Loss "loss" "1 to 30 % of frames are lost";
    Delay "delay" "every frame takes 5 to 150 ms longer";
    Jitter "jitter" "frames overtake each other";
    Duplicate "duplicate" "a tenth of the frames arrives twice";
    RateLimit "rate-limit" "a node has 50 to 500 KB/s";
    Reset "reset" "all connections of a node are reset repeatedly";
    HalfOpen "half-open" "connections of a node stay open and carry nothing, also those of clients";
    ClientPartition "client-partition" "clients do not reach some nodes, which reach each other";
    PowerCut "power-cut" "a node loses its power, and everything it had not synced";
    PowerCutSilent "power-cut-silent" "the same, and none of its connections is reset";
    PowerCutAll "power-cut-all" "all nodes lose their power at once";
    SyncError "sync-error" "a node's fdatasync fails once";
    WriteError "write-error" "a node's writes to its log fail";
    DiskFull "disk-full" "a node's disk is full";
    DiskFullAll "disk-full-all" "all disks are full";
    NoInodes "no-inodes" "a node's file system has no inodes left";
    ReadError "read-error" "a node's reads from its disk fail";
    ReadHang "read-hang" "a node's reads from its disk hang";
    WalFlip "wal-flip" "one bit in the log of a stopped node flips";
    WalCut "wal-cut" "the log of a stopped node is truncated";
    WalDelete "wal-delete" "a file of a stopped node's log is deleted";
    StoreFlip "store-flip" "one bit in a record file of a stopped node flips";
    SlowDisk "slow-disk" "a node's disk does 20 writes a second";
    SlowDiskAll "slow-disk-all" "all disks are that slow";
    StalledDisk "stalled-disk" "a node's disk neither writes nor syncs for a while";
    DeadDisk "dead-disk" "a node's disk stays stalled until its replicas are rebuilt";
    SlowQuorum "slow-quorum" "one node is stopped, and a second needs 4.5 s per sync";
    ReadOnly "read-only" "a node's file system turns read-only";
    Wipe "wipe" "a node loses its disk, is refused, and a new node replaces it";
    ClockForward "clock-forward" "a node's clock jumps ahead by up to ten hours";
    ClockBack "clock-back" "a node's clock jumps back by up to ten hours";
    ClockAhead "clock-ahead" "a node's clock is four minutes ahead";
    ClockBehind "clock-behind" "a node's clock is four minutes behind";
    ClockYears "clock-years" "a node's clock jumps by ten years";
    RestartInWrongYear "restart-in-wrong-year" "a node starts while its clock is wrong by ten years";
    ClockDrift "clock-drift" "a node's clock runs at half or twice its speed";
    ClockFreeze "clock-freeze" "a node's clock stands still";
    ClockSkew "clock-skew" "the clocks of all nodes differ";
    Split "split" "a shard is split";
    Merge "merge" "two adjacent shards are merged";
    Scale "scale" "the number of shards is changed";
    Transfer "transfer" "shards change their leaders";
    Drain "drain" "a node is drained, and the drain is cancelled";
    AddNode "add-node" "a node joins and leaves again";
    Shrink "shrink" "a cluster with five voters shrinks to three nodes, and loses one of them";
    Retention "retention" "the retention is raised and lowered";
    RenewVolumes "renew-volumes" "all nodes get empty disks in turn, the next one when all are ready";
    OldDisk "old-disk" "a node gets an older state of its disk back while the others run";
    LostFences "lost-fences" "all nodes are killed, and most lose the file that proves the end of their log";
    CopiedCluster "copied-cluster" "copies of all disks are started beside the cluster";
    ReplaceSecret "replace-secret" "the secret of the cluster is replaced";
    Backup "backup" "a backup is made and verified";
    Malformed "malformed" "clients send invalid data, too much, or too slowly";
    Overload "overload" "a client writes to one key as fast as it can";
    Flood "flood" "clients write large records to all shards of another stream as fast as they can";
    HotShard "hot-shard" "the same for only one shard";
}

/// What a fault affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FaultFamily {
    /// Processes.
    Process,
    /// The network.
    Network,
    /// Disks.
    Storage,
    /// Wall clocks.
    Clock,
    /// None of these: the kind is an operation.
    Operation,
    /// None of these: the kind is what an operator does to nodes and disks.
    Operator,
    /// None of these: the kind is a behaviour of clients.
    Client,
}

impl FaultFamily {
    /// All groups.
    pub(crate) const ALL: [FaultFamily; 7] = [
        FaultFamily::Process,
        FaultFamily::Network,
        FaultFamily::Storage,
        FaultFamily::Clock,
        FaultFamily::Operation,
        FaultFamily::Operator,
        FaultFamily::Client,
    ];

    /// Name in the report.
    pub(crate) fn name(self) -> &'static str {
        match self {
            FaultFamily::Process => "process",
            FaultFamily::Network => "network",
            FaultFamily::Storage => "storage",
            FaultFamily::Clock => "clock",
            FaultFamily::Operation => "operation",
            FaultFamily::Operator => "operator",
            FaultFamily::Client => "client",
        }
    }
}

impl FaultKind {
    /// What the kind affects.
    pub(crate) fn group(self) -> FaultFamily {
        match self {
            kind if kind <= FaultKind::RollingRestart => FaultFamily::Process,
            kind if kind <= FaultKind::ClientPartition => FaultFamily::Network,
            kind if kind <= FaultKind::Wipe => FaultFamily::Storage,
            kind if kind <= FaultKind::ClockSkew => FaultFamily::Clock,
            kind if kind <= FaultKind::Retention => FaultFamily::Operation,
            kind if kind <= FaultKind::Backup => FaultFamily::Operator,
            _ => FaultFamily::Client,
        }
    }

    /// The kind with this name.
    pub(crate) fn named(name: &str) -> Option<FaultKind> {
        FaultKind::ALL.iter().copied().find(|kind| kind.name() == name)
    }

    /// Whether the nodes must run with clocks that can be set.
    pub(crate) fn needs_clocks(self) -> bool {
        self.group() == FaultFamily::Clock
    }
}

/// Runs a fault for the given time and heals it.
pub(crate) async fn happen(
    kind: FaultKind,
    arena: &Arena,
    lasts: Duration,
    random: &mut StdRng,
) -> anyhow::Result<FaultOutcome> {
    match kind.group() {
        FaultFamily::Process => process::happen(kind, arena, lasts, random).await,
        FaultFamily::Network => network::happen(kind, arena, lasts, random).await,
        FaultFamily::Storage => storage::happen(kind, arena, lasts, random).await,
        FaultFamily::Clock => clocks::happen(kind, arena, lasts, random).await,
        FaultFamily::Operation => operations::happen(kind, arena, lasts, random).await,
        FaultFamily::Operator => operator::happen(kind, arena, lasts, random).await,
        FaultFamily::Client => clients::happen(kind, arena, lasts, random).await,
    }
}
