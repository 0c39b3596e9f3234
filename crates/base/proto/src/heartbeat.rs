//! The heartbeats of streaming calls. A client needs them as a sign of life, because its pings wait behind its requests.

use std::time::Duration;

/// The metadata with which an AppendStream, PutStream or Follow call requests heartbeats.
pub const HEARTBEATS_HEADER: &str = "thalweg-heartbeats";
/// How often a node sends a heartbeat. Client libraries leave a node after 3 s of silence.
pub const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
