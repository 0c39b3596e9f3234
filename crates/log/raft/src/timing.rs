//! Timeouts and limits that several parts of this crate share. Node-level liveness detects most failures; the
//! groups' own timers are the safety net below it and may therefore be slow.

use std::time::Duration;

/// Between heartbeats of an awake group; replication counts as one.
pub(crate) const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// A live leader has sent a newly opened replica something within this time.
pub(crate) const FIRST_CONTACT_TIMEOUT: Duration = HEARTBEAT_INTERVAL.saturating_add(Duration::from_millis(200));
/// Shortest election timeout of an awake group; the longest is half as much more.
pub(crate) const ELECTION_TIMEOUT: Duration = Duration::from_secs(4);
/// One vote, heartbeat or append may take this long. Below the election timeout.
pub(crate) const RPC_TIMEOUT: Duration = Duration::from_millis(1_500);
/// How long a candidate waits for each one before it in the queue of its group to win an election.
pub(crate) const TAKEOVER_STAGGER: Duration = Duration::from_millis(250);
/// If a timer of this node is this late, the node was halted, or is too busy to handle everything in time.
pub(crate) const BUSY_TIMER_DELAY: Duration = Duration::from_millis(50);
/// Maximum bytes of one AppendEntries message, or *page*; a message has at least one entry.
pub(crate) const APPEND_BYTES_MAX: usize = 1024 * 1024;
/// Readers leave a follower that needs longer to apply a commit that its leader has reported.
pub(crate) const READ_DELAY_MAX: Duration = Duration::from_millis(500);
/// A replica that lacks no more entries than this has caught up. Under load it is never exactly level.
pub(crate) const CAUGHT_UP_ENTRIES: u64 = 64;
