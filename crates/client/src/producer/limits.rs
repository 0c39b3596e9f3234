//! The limits of a producer.

use std::time::Duration;

/// The limits of one producer.
#[derive(Clone, Debug)]
pub(super) struct ProducerLimits {
    /// Largest batch in bytes. A larger record is sent alone.
    pub(super) batch_bytes: usize,
    /// Most records in a batch.
    pub(super) batch_records: usize,
    /// Most unanswered batches of one shard.
    pub(super) in_flight: usize,
    /// Whether the three limits above grow with the shard's [`Window`](super::window::Window).
    pub(super) adaptive: bool,
    /// Whether batches carry a producer tag.
    pub(super) idempotent: bool,
    /// Whether batches are compressed if the cluster accepts that.
    pub(super) compressed: bool,
    /// How long the server may take for one attempt. The client waits [`ATTEMPT_GRACE`] longer.
    pub(super) attempt_timeout: Duration,
    /// Time from `send` to the outcome.
    pub(super) delivery_deadline: Duration,
}

/// Most batches in flight for one shard. The server remembers the last 16 of each producer.
pub(super) const IN_FLIGHT_MAX: usize = 8;
/// How much longer than the server the client waits for an attempt.
pub(super) const ATTEMPT_GRACE: Duration = Duration::from_secs(2);
/// While a disk is full, no attempt starts this close to a record's deadline, or in the last quarter of a short one.
pub(super) const DISK_FULL_MARGIN: Duration = Duration::from_secs(2);
/// How long a node whose connection failed is avoided, if there are others.
pub(super) const SUSPECT_FOR: Duration = Duration::from_secs(1);
/// When to retry a shard that refused a batch as closed but is open in every later image.
pub(super) const SEALED_RETRY: Duration = Duration::from_secs(1);
/// How long records with attributes are retried while the cluster does not know those. A new cluster needs a moment.
pub(super) const ATTRIBUTE_PATIENCE: Duration = Duration::from_secs(3);
/// How long batches have no traces after such a refusal.
pub(super) const TRACE_PAUSE: Duration = Duration::from_secs(5);
