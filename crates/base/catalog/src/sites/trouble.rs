//! Why scheduled backups or a standby make no progress.

use serde::{Deserialize, Serialize};

/// Longest text, in bytes.
const TEXT_BYTES_MAX: usize = 1_000;

/// The last failure of work that is tried again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupTrouble {
    /// Its class.
    pub cause: TroubleCause,
    /// The error. It may name streams and objects.
    pub text: String,
}

/// The classes of failures, each with a remedy of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TroubleCause {
    /// The storage refuses, or does not answer.
    Storage,
    /// An object is damaged or missing.
    Damaged,
    /// Nodes or shards of this cluster refuse, or do not answer.
    Cluster,
    /// The location has no backup that a standby can load.
    NoBackup,
    /// The location has backups of another cluster than the one that the standby follows.
    OtherCluster,
    /// A standby is to be opened, lacks records of the backups, and cannot load them.
    Incomplete,
}

impl BackupTrouble {
    /// A long text is cut.
    pub fn new(cause: TroubleCause, text: &str) -> BackupTrouble {
        BackupTrouble { cause, text: text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned() }
    }
}

impl TroubleCause {
    /// The class as one word, for programs.
    pub fn name(self) -> &'static str {
        match self {
            TroubleCause::Storage => "storage",
            TroubleCause::Damaged => "damaged",
            TroubleCause::Cluster => "cluster",
            TroubleCause::NoBackup => "no_backup",
            TroubleCause::OtherCluster => "other_cluster",
            TroubleCause::Incomplete => "incomplete",
        }
    }
}
