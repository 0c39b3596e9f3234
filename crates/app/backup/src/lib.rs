//! Backups of streams: their format, and how they are made, checked and restored.
//!
//! This crate is a client of the cluster and of an object store. It copies record batches as they are, so
//! encrypted batches stay encrypted.
//! `docs/operating/backup.md` describes the format for people.
//!
//! ```text
//!   cluster ──read batches──► record objects ──► stream object ──► backup object (written last)
//!   cluster ◄──load batches── record objects ◄── stream object ◄── backup object
//! ```
//! Holds: an object never changes once it is written, and its name or its reader knows its SHA-256. A backup
//! exists when its backup object does, so an interrupted one is never taken for complete. Later backups use
//! the record objects of earlier ones, also those of interrupted ones. What a call keeps in memory of a whole cluster are
//! descriptions of streams and names of objects, no records.
//!
//! Read in this order: [`location`] (where backups are), `store` (the objects there), `layout` (their names), `records`
//! (the format of record objects), [`manifest`], `written` (what earlier backups have), then [`create`](mod@create) with
//! `source`, [`verify`](mod@verify) and [`restore`](mod@restore). [`deletion`] says how objects that backups share are
//! deleted, with `used` (what backups need) and `set_aside`. [`tables`] copies the lease tables, and [`jobs`] the
//! positions of jobs. `outage` continues without what cannot be read, and `choice` finds the backup to restore.
//! `shard_batches` reads the records of a backup, and `shard_writer` loads them. For a second site, [`scheduled`] keeps
//! frequent backups small, [`follow`] loads them into a standby, and [`remainder`] adds what no backup had.
//! `compacted` has the rules that keep the copy of a compacted topic complete, and [`keys`] lists the encryption keys
//! that a backup needs. [`consistency`] has the rule that relates positions to the records of other streams.
//! `agreement` warns of replicas that disagree, and replaces the objects that were copied from them.
//! `order` defines which backup is newer, and `pruning` chooses the backups that `--keep-last` deletes.

mod agreement;
mod choice;
mod compacted;
pub mod consistency;
pub mod create;
pub mod deletion;
pub mod follow;
pub mod jobs;
pub mod keys;
mod layout;
pub mod location;
pub mod manifest;
mod memory;
mod missing;
mod order;
mod outage;
pub mod owners;
pub mod progress;
mod pruning;
mod records;
pub mod remainder;
pub mod restore;
pub mod scheduled;
mod set_aside;
mod set_back;
mod shard_batches;
mod shard_writer;
mod source;
mod stale;
mod store;
pub mod tables;
pub mod tiered;
mod used;
pub mod verify;
mod written;

pub use agreement::ReplicaWarning;
pub use create::{Created, create, create_scheduled, create_without_majority};
pub use deletion::{Deleted, Free, delete};
pub use location::{Location, LocationError, OpenStore, S3Access, StoreError};
pub use manifest::{Backup, Listed, ManifestError, StreamInBackup, list};
pub use memory::Memory;
pub use progress::Progress;
pub use pruning::{Prunable, is_last_before_loss, prunable, superseded};
pub use restore::{
    LeftOut, Restore, RestoreOptions, Restored, begun, partitions_without_gap, restore, restore_with_jobs,
    restore_with_options,
};
pub use stale::Stale;
pub use tables::TableInBackup;
pub use verify::{Damage, Verified, verify};

/// Why a backup was not made or not restored.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The place of the backups cannot be read or written.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// There is no such backup, or it is damaged.
    #[error(transparent)]
    Manifest(#[from] ManifestError),
    /// Records are damaged or missing.
    #[error("{object}: {what}")]
    Damaged {
        /// The object of the backup, or the shard.
        object: String,
        /// What is wrong with it.
        what: String,
    },
    /// The cluster may be a copy of the one that owns the location.
    #[error(
        "this cluster does not own the backup location, so a restore or a standby could load its backup instead of the \
         original cluster's records. Back up to another location, or resolve the ownership problem that `thalweg \
         status` reports"
    )]
    NotOwner,
    /// The cluster refused a call, or did not answer.
    #[error(transparent)]
    Call(#[from] thalweg_client::CallError),
    /// The cluster refused a lease table, for example because its tables are full.
    #[error(transparent)]
    Table(Box<thalweg_client::tables::Refusal>),
    /// Records cannot be read.
    #[error(transparent)]
    Read(#[from] thalweg_client::ReadError),
}
