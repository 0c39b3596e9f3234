//! Settings of the Raft layer, as data. Constants stand beside the code that reads them, and in `timing` if several
//! parts do.

use std::sync::Arc;
use std::time::Duration;

use thalweg_types::{Clock, NodeId};

/// How this node takes part in Raft.
#[derive(Clone, Debug)]
pub struct Options {
    /// When another node is taken for dead.
    pub timing: Timing,
    /// Everything in the record store is read once in this time, to find damage. Default 7 days.
    pub scrub_interval: Duration,
    /// The clock whose time this node reports in its answers to pings.
    pub clock: ReportedClock,
}

/// A node's wall clock, if it reports its time to others. Default: it does not.
#[derive(Clone, Default)]
pub struct ReportedClock(pub Option<Arc<dyn Clock>>);

impl std::fmt::Debug for ReportedClock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(if self.0.is_some() { "a clock" } else { "none" })
    }
}

impl Default for Options {
    fn default() -> Self {
        Options {
            timing: Timing::default(),
            scrub_interval: Duration::from_secs(7 * 24 * 3600),
            clock: ReportedClock::default(),
        }
    }
}

/// When another node is taken for dead.
#[derive(Clone, Debug)]
pub struct Timing {
    /// Between pings of two nodes. Default 200 ms.
    pub ping_interval: Duration,
    /// How long a ping to a peer that has been quick of late may stay unanswered before the peer is down.
    /// Default 700 ms, in which TCP repeats a lost packet twice. This detects machines that are halted or
    /// cut off. A dead process is noticed at once, because its stream breaks.
    pub ping_timeout_min: Duration,
    /// How long a ping may stay unanswered before the peer is down, however slow it has been. Default 1.5
    /// s.
    pub ping_timeout: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Timing {
            ping_interval: Duration::from_millis(200),
            ping_timeout_min: Duration::from_millis(700),
            ping_timeout: Duration::from_millis(1_500),
        }
    }
}

/// What a group is opened with.
#[derive(Clone, Debug)]
pub struct GroupOptions {
    /// The first members of the group; never changes. The first of them initialises a group that has no
    /// history.
    pub initial_members: Vec<NodeId>,
    /// The replica that campaigns first after a start. If it is no live voter, or `None`, the first candidate is
    /// another node in each group.
    pub preferred_leader: Option<NodeId>,
    /// Whether an acknowledgement needs a sync; false is durability `os`.
    pub sync: bool,
}
