//! What lets a second site take over: backups that the cluster makes by itself, and a standby that loads them.
//!
//! [`schedule`] and [`standby`] have the state and its changes. [`trouble`] says why the work fails, [`problem`] why a
//! change is refused, and [`event`] what the event log shows. [`stale`] lists the streams that are behind the others, and
//! [`ownership`] tells a cluster from its copies.

pub(crate) mod event;
pub(crate) mod ownership;
pub(crate) mod problem;
pub(crate) mod schedule;
pub(crate) mod stale;
pub(crate) mod standby;
pub(crate) mod trouble;

use serde::{Deserialize, Serialize};
use thalweg_types::UnixMillis;

/// A complete backup of all streams.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupMark {
    /// Its id.
    pub id: String,
    /// When it began. It has every record that was acknowledged before.
    pub created_at: UnixMillis,
}
