//! Imports a running Kinesis stream, as a client of both sides.
//!
//! ```text
//!   source ──► reader ──► batch with stamps ──► target shard with the same hash range
//!      │                                            │
//!      └─ splits and merges ──► lineage ──► the same splits and merges
//!
//!   state: the pairs of shards and their positions, in a lease table of the target's cluster
//! ```
//! [`Import::copy`] copies and follows. [`Import::compare`] reads both sides again, and [`Import::finish`] releases the
//! target for producers. [`Import::move_application`] translates the checkpoints of a KCL application.
//!
//! The rules are pure, and live in [`rules`]. The other modules perform the calls.
//!
//! Holds: the source is only read. Each record is stored once, whichever copies run or are killed, because a batch is
//! numbered by its first record's ordinal in the shard, and the shard accepts each number once.

mod application;
mod compare;
mod copy;
mod error;
mod progress;
mod reader;
mod retries;
mod rules;
mod setup;
mod shard_copy;
mod source;
mod state;
mod target;

use std::sync::Arc;

use thalweg_client::{Client, StreamId, StreamName};
use thalweg_types::Clock;
use tokio::sync::Semaphore;

pub use application::{MoveOptions, Moved, MovedApplication, foreign_checkpoints};
pub use copy::{CopyEnd, CopyUntil};
pub use error::ImportError;
pub use progress::{Progress, Status};
pub use rules::forecast::TimeLeft;
pub use rules::lineage::{Pair, ShardState};
pub use rules::pace::SHARD_BYTES_PER_SECOND;
pub use source::{Origin, Service, Source, SourceStream};
pub use state::{Header, STATE_TABLE, saved_header};
pub use thalweg_egress::aws::AwsApi;
pub use thalweg_egress::{KeySource, Profile, S3Access, service_url};

/// The limits of one run.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The most bytes that are read from one source shard per second.
    pub shard_rate: u64,
    /// The most pages in memory.
    pub parallel: usize,
    /// Whether to continue after records that cannot be copied.
    pub accepts_loss: bool,
}

/// What an import works with.
pub struct Parts {
    /// The target's cluster.
    pub client: Client,
    /// The target.
    pub stream: StreamName,
    /// The source.
    pub source: Source,
    /// Only compared with the source's retention period.
    pub clock: Arc<dyn Clock>,
    /// Receives progress and warnings.
    pub progress: Arc<Progress>,
    /// The limits.
    pub options: Options,
}

/// The import into one incarnation of a stream.
pub struct Import {
    parts: Parts,
    target: StreamId,
    header: Header,
    state: state::State,
    /// One permit for each page in memory.
    pages: Semaphore,
}

impl Import {
    /// What was fixed when the import began.
    pub fn header(&self) -> &Header {
        &self.header
    }

    /// The scheme, host and port at which the source is read.
    pub fn source_address(&self) -> String {
        self.parts.source.address()
    }

    /// The saved state of each shard.
    pub async fn shards(&self) -> Result<Vec<ShardState>, ImportError> {
        Ok(self.state.shards(&self.header).await?.into_values().collect())
    }
}
