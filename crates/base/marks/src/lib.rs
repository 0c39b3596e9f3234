//! Named places in the code of a node, which the simulation observes.
//!
//! - A [`Branch`] is code that only an unusual order of events reaches. A long search fails unless it reaches each one.
//! - At a [`Point`], the simulation may delay the task or begin a fault. This widens a race that lasts microseconds.
//!
//! Holds: without an [`Observer`], neither has any effect. A real node never has one, and pays for one atomic load.

use std::pin::Pin;
use std::sync::OnceLock;

macro_rules! named {
    ($(#[$about:meta])* $name:ident { $($(#[$doc:meta])* $variant:ident,)* }) => {
        $(#[$about])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $name { $($(#[$doc])* $variant,)* }

        impl $name {
            /// All variants.
            pub const ALL: &[$name] = &[$($name::$variant,)*];
        }
    };
}

named! {
    /// Code that rarely runs, but on which a guarantee depends.
    Branch {
        /// A retry waits for the outcome of an attempt that is still in flight.
        RetryJoinedAttempt,
        /// A batch arrives after a later batch of its producer.
        BatchBehindSuccessor,
        /// A batch arrives while the seal of its shard is in flight.
        BatchAwaitedSeal,
        /// A sealed shard recognises the retry of a batch that it has stored.
        RetryFoundInSealedShard,
        /// A batch reaches a replica that has not applied the seal, although the catalog has closed the shard.
        CatalogAheadOfSeal,
        /// A batch repeats records that another attempt of an SDK call has stored.
        SdkRetryRecognised,
        /// An SDK call is checked without the calls of a parent shard, so a retry may be stored twice.
        ParentCallsUnknown,
        /// A leader is replaced while its entry is in flight.
        ProposalDiscarded,
        /// A follower trims its log ahead of its own state, to free space.
        TrimmedEarly,
        /// A follower refuses entries because its disk is full.
        FullDiskRefusedEntries,
        /// A fenced replica refuses a vote.
        FencedReplicaRefusedVote,
        /// A fenced replica learns from the other voters that it lacks no entry.
        LogProvedComplete,
        /// A damaged entry is replaced by the copy of another replica.
        EntryRepaired,
        /// The next leader of the controller has committed the command of a deposed one.
        CommandSurvivedDeposal,
        /// Another command has invalidated the plan of a catalog operation.
        PlanOvertaken,
    }
}

named! {
    /// A place beside an `await` that can take any time. A pause anywhere else could reorder the futures of one task, which
    /// no real scheduler does.
    Point {
        /// A batch has its turn in the queue of a shard, and is not checked yet.
        BatchInTurn,
        /// The outcome of a batch is known, and its caller has not been notified.
        BatchDecided,
        /// The seal of a shard is proposed, and not committed yet.
        SealProposed,
        /// Entries are committed, and this replica has not applied them.
        EntriesCommitted,
        /// A snapshot has replaced the state in memory, and is not durable yet.
        SnapshotReceived,
        /// A replica has all lost entries again, and has not saved that yet.
        FenceLiftable,
        /// One step of a change of voters is committed.
        VotersChanged,
        /// A command is planned on the current catalog, and not proposed yet.
        CommandPlanned,
        /// A node has received a catalog, and has not passed it to its replicas.
        CatalogReceived,
        /// A tiered object is written, and its records are still in the log.
        ObjectTiered,
        /// A round of compaction is about to begin or to continue.
        RoundDue,
        /// One batch of a new base is applied.
        BaseBatchAppended,
        /// The closing batch of a new base is applied.
        BaseClosed,
    }
}

/// A pause of a task.
pub type Pause = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Watches the branches and points of all nodes in this process.
pub trait Observer: Send + Sync {
    /// A node has taken a branch.
    fn taken(&self, branch: Branch);

    /// A task has reached a point. It waits for the returned pause, if there is one.
    fn reached(&self, point: Point) -> Option<Pause>;
}

static OBSERVER: OnceLock<Box<dyn Observer>> = OnceLock::new();

/// Installs the observer of this process.
///
/// # Panics
///
/// If the process already has one.
pub fn observe(observer: impl Observer + 'static) {
    assert!(OBSERVER.set(Box::new(observer)).is_ok(), "a process has one observer");
}

impl Branch {
    /// Reports that the calling code has taken this branch.
    pub fn mark(self) {
        if let Some(observer) = OBSERVER.get() {
            observer.taken(self);
        }
    }
}

impl Point {
    /// Waits as long as the observer wants. Without one, it completes at the first poll.
    pub async fn pause(self) {
        if let Some(pause) = OBSERVER.get().and_then(|observer| observer.reached(self)) {
            pause.await;
        }
    }
}
