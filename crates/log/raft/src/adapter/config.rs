//! The settings of one group as openraft takes them. The [table](crate::adapter) says which of them work
//! around openraft.

use std::sync::Arc;

use openraft::{SnapshotPolicy, StepDownPolicy};

use crate::timing::{ELECTION_TIMEOUT, HEARTBEAT_INTERVAL};

/// The settings of one group as openraft takes them.
pub(crate) fn raft_config() -> Arc<openraft::Config> {
    let election_timeout_min = ELECTION_TIMEOUT.as_millis() as u64;
    let election_timeout_max = election_timeout_min + election_timeout_min / 2;
    let config = openraft::Config {
        cluster_name: "thalweg".to_owned(),
        heartbeat_interval: HEARTBEAT_INTERVAL.as_millis() as u64,
        heartbeat_min_interval: Some(HEARTBEAT_INTERVAL.as_millis() as u64),
        election_timeout_min,
        election_timeout_max,
        // Snapshots are made at the trim point, and are requested when it moves; see `Applier`.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: 0,
        replication_lag_threshold: u64::MAX,
        purge_batch_size: 1,
        max_payload_entries: 1024,
        removed_leader_step_down: StepDownPolicy::After(200),
        // Each group's timers would see only their own group. `hibernate` sends the heartbeats, and
        // `election` runs the elections.
        enable_tick: false,
        enable_elect: false,
        enable_pre_vote: Some(true),
        // It would delay the heartbeats of a leader that wakes. The pings between nodes replace it.
        quorum_loss_probe_interval: None,
        // A restarted leader must win an election again, because its knowledge may be outdated.
        enable_leader_restore: Some(false),
        // A fenced replica returns with fewer entries than it once acknowledged. The fence keeps it from
        // voting until it has caught up, and the leader must be able to send it entries from where its
        // log ends.
        allow_log_reversion: Some(true),
        backoff: Some("20ms 50ms 100ms ..500ms".to_owned()),
        ..Default::default()
    };
    Arc::new(config.validate().expect("the timeouts derive from each other in the right order"))
}
