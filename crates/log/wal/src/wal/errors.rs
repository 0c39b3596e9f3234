//! Errors of writing, one enum for each operation.
//!
//! `Failed` means the same in all of them: the log accepts nothing more, and the next start must find
//! out what is on disk.

use std::io;

/// Why a block was not appended.
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    // Not applied: nothing of the block will ever be read back.
    /// The records do not fit into one segment.
    #[error("block of {bytes} bytes exceeds the log segment capacity of {limit} bytes")]
    BlockTooLarge {
        /// Bytes of the block.
        bytes: u64,
        /// Bytes that fit.
        limit: u64,
    },
    /// The disk is full. The log continues when there is space.
    #[error("no space left for the log")]
    DiskFull {
        /// The error of the disk.
        source: io::Error,
    },
    /// The process has run out of a resource that becomes free again. The log continues when it does.
    // Perhaps applied until the next append, which overwrites the block.
    #[error("the log is waiting for system resources: {source}")]
    Exhausted {
        /// The error of the system.
        source: io::Error,
    },
    // Perhaps applied: only the next start can tell whether the records exist.
    /// This or an earlier write or sync failed. The log accepts nothing more.
    #[error("the log has failed, restart the node: {reason}")]
    Failed {
        /// The first failure.
        reason: String,
    },
}

/// Why blocks are not known to be durable.
#[derive(Debug, thiserror::Error)]
pub enum SyncError {
    /// This or an earlier write or sync failed. The log accepts nothing more.
    #[error("the log has failed, restart the node: {reason}")]
    Failed {
        /// The first failure.
        reason: String,
    },
}

/// Why the fence file could not be written.
#[derive(Debug, thiserror::Error)]
pub enum FenceError {
    /// The process has run out of a resource that becomes free again. The fence file is unchanged.
    #[error("the log is waiting for system resources: {source}")]
    Exhausted {
        /// The error of the system.
        source: io::Error,
    },
    /// This or an earlier write or sync failed. The log accepts nothing more.
    #[error("the log has failed, restart the node: {reason}")]
    Failed {
        /// The first failure.
        reason: String,
    },
}

/// Why segments could not be released.
#[derive(Debug, thiserror::Error)]
pub enum ReleaseError {
    /// The process has run out of a resource that becomes free again. Nothing was released.
    #[error("the log is waiting for system resources: {source}")]
    Exhausted {
        /// The error of the system.
        source: io::Error,
    },
    /// This or an earlier write or sync failed. The log accepts nothing more.
    #[error("the log has failed, restart the node: {reason}")]
    Failed {
        /// The first failure.
        reason: String,
    },
    /// The segments are released, but a file could not be recycled or removed. The next start does it.
    #[error("cannot recycle or remove the file of a released segment")]
    Tidy {
        /// The error of the disk.
        source: io::Error,
    },
}

impl From<FenceError> for AppendError {
    fn from(error: FenceError) -> AppendError {
        match error {
            FenceError::Exhausted { source } => AppendError::Exhausted { source },
            FenceError::Failed { reason } => AppendError::Failed { reason },
        }
    }
}

impl From<FenceError> for ReleaseError {
    fn from(error: FenceError) -> ReleaseError {
        match error {
            FenceError::Exhausted { source } => ReleaseError::Exhausted { source },
            FenceError::Failed { reason } => ReleaseError::Failed { reason },
        }
    }
}
