//! What the owner of a group provides: commands, and the replicated state that they change.

use std::fmt;

use bytes::Bytes;

use crate::compare::Digest;

/// One command. The state machine defines the head (at most 64 KiB). The body is opaque bytes that are
/// never copied between socket and disk.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Payload {
    /// What the state machine reads.
    pub head: Bytes,
    /// Opaque bytes.
    pub body: Bytes,
}

impl fmt::Debug for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "head {} B, body {} B", self.head.len(), self.body.len())
    }
}

impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The place of an entry in a group's history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EntryId {
    /// The term in which it was proposed.
    pub term: u64,
    /// Its index in the log.
    pub index: u64,
}

/// The replicated state of a group. All replicas go through the same states in the same order.
///
/// # To ensure correctness
///
/// [`apply`](Self::apply) is deterministic and total: it reads no clock, draws no random numbers and
/// panics on no input.
/// - [`snapshot`](Self::snapshot) followed by the commands above [`snapshot_index`](Self::snapshot_index)
///   leads to the same state as all commands from the beginning.
/// - [`snapshot_index`](Self::snapshot_index) never falls.
pub trait StateMachine: Send + 'static {
    /// Applies one committed command. Returns the response for its proposer. After an error the node stops
    /// with the entry unapplied, and a version that knows the command can continue.
    fn apply(&mut self, index: u64, payload: &Payload) -> Result<Bytes, UnknownCommand>;

    /// Reports the entry up to which the log is applied now. It follows every entry, including those without a command,
    /// and every [`restore`](Self::restore) and [`install`](Self::install).
    fn passed(&mut self, _entry: EntryId) {}

    /// Hashes of the state, which must be equal on all replicas that have applied the same entries. A replica that returns
    /// `None` takes no part in the comparison.
    fn digest(&self) -> Option<Digest> {
        None
    }

    /// The state as of the last applied command, to be restored after a restart.
    fn checkpoint(&self) -> Bytes;

    /// Replaces the state with that of a checkpoint. The commands after it are applied again.
    fn restore(&mut self, checkpoint: &[u8]) -> Result<(), RestoreError>;

    /// The newest index at which a new replica may start. The group's log is trimmed up to and including
    /// it. For a shard this is the trim point, because a new replica must get the data above it from the
    /// log.
    fn snapshot_index(&self) -> Option<u64>;

    /// The state with which a replica starts at [`snapshot_index`](Self::snapshot_index); small.
    fn snapshot(&self) -> Bytes;

    /// Replaces the state with a snapshot that was made at `index`.
    fn install(&mut self, index: u64, snapshot: &[u8]) -> Result<(), RestoreError>;

    /// Moves the snapshot index forward to `index` before the command that does so is applied. `snapshot` is that of
    /// a replica which has applied the command, and the commands up to `index` are applied here.
    ///
    /// The result must be as if the snapshot had been installed, and the applied commands after it applied again. The
    /// default changes nothing, so that the log stays until the command arrives.
    fn trim_early(&mut self, _index: u64, _snapshot: &[u8]) -> Result<(), RestoreError> {
        Ok(())
    }

    /// The content of a command as lines of JSON, for an operator who looks for what a replica had to withdraw.
    fn describe(&self, index: u64, payload: &Payload) -> String {
        let (head, body) = (hex(&payload.head), hex(&payload.body));
        format!("{{\"index\":{index},\"head_hex\":\"{head}\",\"body_hex\":\"{body}\"}}\n")
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// This version does not know a committed command. A replica that skipped it would differ from the others.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("entry {index} has a command that this version does not know ({reason}); start a newer version")]
pub struct UnknownCommand {
    /// The index of the entry.
    pub index: u64,
    /// Why it cannot be read.
    pub reason: String,
}

/// A checkpoint or snapshot that cannot be read, and why.
#[derive(Debug, Clone, thiserror::Error)]
#[error("saved state cannot be restored: {0}")]
pub struct RestoreError(pub String);
