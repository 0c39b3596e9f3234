//! What deliveries ask of a table, and the rules by which it gets each record once.
//!
//! ```text
//!   Batch ──► read the table's positions ──► pending ──► refused records to the error output ──► commit rows and positions
//!             └───────────────────────── one transaction, or one conditional commit ─────────────────────────────────────┘
//! ```
//! The crates `postgres` and `iceberg` implement [`Sink`]; [`positions`] has the rules that they share.
//!
//! Holds: rows and positions change together, and positions only rise within an epoch. So a batch may be written any number
//! of times, by any node, however late.

mod batch;
mod compute;
mod coverage;
pub mod positions;
mod survey;

use async_trait::async_trait;
use bytes::Bytes;
use thalweg_formats::{Column, Matching, ParquetCompression, TimeUnit};
use thalweg_proto::v1::RowSettings;
use thalweg_types::ShardId;

pub use batch::{Advance, Batch, Pending, Record, Refusal, Report, Retried, Retry, WriterState};
pub use compute::compute;
pub use coverage::Coverage;
use positions::Doubt;
pub use survey::{KnownWriter, Survey};

/// A table. Calls may run at the same time, and may be cancelled at any point. Each ends within a time limit.
#[async_trait]
pub trait Sink: Send + Sync {
    /// Writes the [pending](Batch::pending) records of a batch, and moves the positions with them. Before that commit it
    /// calls `errors`, also if it refuses no record. If no position has to move, it does neither. A batch may take several
    /// commits.
    async fn write(&self, batch: &Batch, errors: &dyn ErrorOutput) -> Result<Report, SinkError>;

    /// Writes records of the error output. If it takes any, it commits a receipt with them: a repeated call with this id
    /// writes nothing, and refuses the same records.
    async fn retry(&self, retry: &Retry) -> Result<Retried, SinkError>;

    /// What the table knows of a [writer](Batch::writer). A missing table knows nothing.
    async fn state(&self, writer: &str) -> Result<WriterState, SinkError>;

    /// Reports whether the table has rows, and which writers it knows. Changes nothing.
    async fn survey(&self) -> Result<Survey, SinkError>;

    /// Makes the [detached](KnownWriter::is_detached) positions and receipts of a writer count for the present table.
    async fn attach(&self, _writer: &str) -> Result<(), SinkError> {
        Ok(())
    }

    /// Says what the table lacks for such records, with the statements that mend it. Changes nothing.
    async fn check(&self, sample: &[Record]) -> Result<Vec<String>, SinkError>;
}

/// Takes the records that a table refuses.
#[async_trait]
pub trait ErrorOutput: Send + Sync {
    /// They are durable when this returns. After an error, the table must not commit.
    async fn keep(&self, pending: &Pending, refused: Vec<Refusal>) -> Result<(), SinkError>;

    /// Reports that a long write has made progress, so that the delivery does not count as failing.
    fn progressed(&self) {}
}

/// Storage for a table that consists of files. A location is a whole address, such as `s3://BUCKET/NAME`.
#[async_trait]
pub trait Files: Send + Sync {
    /// Writes a file, which is durable when this returns.
    async fn put(&self, location: &str, content: Vec<Bytes>) -> Result<(), SinkError>;

    /// `None` if it does not exist. A larger file is an error.
    async fn get(&self, location: &str, bytes_max: u64) -> Result<Option<Bytes>, SinkError>;

    /// Deletes a file, if it exists.
    async fn delete(&self, location: &str) -> Result<(), SinkError>;
}

/// Why a batch is not in the table, or is not known to be. The delivery keeps its position, and tries again.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SinkError {
    /// The cause and the remedy, without secrets.
    #[error("{0}")]
    Failed(String),
    /// The batch is likely to succeed in a moment, for example when parent rows have arrived. The delivery repeats it
    /// without backoff.
    #[error("{0}")]
    Waiting(String),
    /// The table has lost commits.
    #[error("the table is missing records of {0} that were already delivered, for example after a database restore")]
    Behind(ShardId),
    /// The delivery was moved since, or the cluster is restored from before that.
    #[error(
        "the table's positions were written after a later seek that this cluster has no record of, for example \
         because the cluster was restored"
    )]
    Superseded,
    /// The table's position in a shard may be from another history of that shard.
    #[error("cannot tell which records of {0} the table already contains")]
    Uncertain(ShardId, Doubt),
}

/// The settings of a delivery that concern its table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// Keys, partitions and the like.
    pub rows: RowSettings,
    /// Which member of a record fills a column.
    pub matching: Matching,
    /// The columns of a new table; none if the records tell them.
    pub columns: Vec<Column>,
    /// Whether a new table lacks `_time`, `_key`, `_shard` and `_seq`.
    pub only_columns: bool,
    /// The compression of the files of a new table; `None` for that of its catalog.
    pub compression: Option<ParquetCompression>,
    /// The unit of numbers that become times.
    pub time_unit: Option<TimeUnit>,
    /// Whether a record is refused if one of its fields fits no column.
    pub refuse_unmapped: bool,
    /// The dotted paths of fields that need no column. They are neither counted nor refused.
    pub ignored_fields: Vec<String>,
    /// Whether the records come from the mapping stage, which writes bytes as `\x` and hexadecimal digits.
    pub is_mapped: bool,
    /// Whether the mapping stage may delete rows, for change events or tombstones.
    pub has_deletes: bool,
    /// Whether a value that `delete_where` cannot compare only fails to match, as in deliveries of earlier releases.
    pub has_untyped_deletes: bool,
    /// How long a row waits for the row that its foreign key refers to; `None` for the default.
    pub foreign_key_wait_ms: Option<u64>,
}

/// The connection that a delivery names. Its secret must go to no other host and port than those of `url`.
#[derive(Clone)]
pub struct Login {
    /// The name of the connection.
    pub name: String,
    /// Its address; may be empty.
    pub url: String,
    /// The user, or the id of a client.
    pub user: Option<String>,
    /// The password, the token, or the secret of the client.
    pub secret: Option<String>,
}
