//! All definitions of a cluster as one file of YAML: writing it, and making a cluster match it.
//!
//! ```text
//!   text ──► file ──► Definitions ─┐
//!                                  ├─► plan ──► Plan ──► cluster
//!   cluster ──► kinds ──► Present ─┘
//!                            └──► file ──► text
//! ```
//! Each of the [`kinds`] is a table of [settings](setting), from which reading, writing and comparing follow. Only [`cluster`],
//! [`dry_run`] and the kinds make calls.
//!
//! Holds: no text that is made here contains a secret. Records and positions are lost only by steps that say so.

mod advice;
mod cluster;
pub mod delivery_check;
mod dry_run;
mod file;
mod kinds;
mod plan;
mod renames;
mod replacement;
mod rights;
mod scope;
mod setting;
mod values;

use std::collections::BTreeMap;

pub use cluster::{ApplyError, Cluster, CompleteSchedule, StepError};
pub use file::{Definitions, Mistake, Sources};
pub use kinds::Kind;
pub use plan::{Action, Change, Drift, Plan, Step};
pub use rights::{ADMINISTER, KeyActions, parse_actions};
use thalweg_client::AccessKeyDescription;
use thalweg_client::quotas::{Quota, QuotaCounts};
use values::Values;

/// The definitions that a cluster has, with masks in place of secrets.
#[derive(Clone, Debug, Default)]
pub struct Present {
    entries: BTreeMap<(Kind, String), Values>,
    /// The names that Kafka groups have taken, as `STREAM/GROUP`.
    kafka_groups: Vec<String>,
    /// The kinds that the access key may not list.
    pub hidden: Vec<Kind>,
    /// Whether the cluster is a standby that is not open. What it loads is left out.
    pub is_standby: bool,
    /// The access keys and the roles among the entries, with what a file cannot say about them.
    keys: BTreeMap<String, AccessKeyDescription>,
    /// The access key or the role with which the cluster was read.
    caller: Option<AccessKeyDescription>,
    /// Whether a node of an earlier version could not describe the caller.
    is_caller_unknown: bool,
    /// The quotas that the caller can see, even if it may not manage them, and their usage.
    quotas: Vec<(Quota, QuotaCounts)>,
}

impl Present {
    /// Whether the cluster takes this kind from the backups of another one.
    fn loads(&self, kind: Kind) -> bool {
        self.is_standby
            && !kind.is_key()
            && !matches!(
                kind,
                Kind::Connection
                    | Kind::KmsKey
                    | Kind::Encryption
                    | Kind::Tiering
                    | Kind::BackupSchedule
                    | Kind::Function
            )
    }

    /// A team's key lists its functions, but only administrators change them. Only they list connections.
    fn may_change(&self, kind: Kind) -> bool {
        kind != Kind::Function || !self.hidden.contains(&Kind::Connection)
    }
}
