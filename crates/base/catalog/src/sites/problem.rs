//! Why a change of the backup schedule or of a standby is refused.

use serde::{Deserialize, Serialize};

use super::schedule::{BACKUP_EVERY_SECS, BACKUP_KEEP_SECS};
use super::standby::StandbyPhase;
use crate::{Refusal, RefusalKind};

/// The reasons.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[allow(missing_docs, reason = "the message names every field")]
pub enum SiteProblem {
    #[error(
        "backups cannot be made every {secs} s: choose {} s to {} h",
        BACKUP_EVERY_SECS.start(), BACKUP_EVERY_SECS.end() / 3600
    )]
    Every { secs: u32 },
    #[error(
        "backups cannot be kept for {secs} s: choose {} s to {} days",
        BACKUP_KEEP_SECS.start(), BACKUP_KEEP_SECS.end() / 86_400
    )]
    Keep { secs: u32 },
    #[error("this cluster is no standby: `thalweg standby follow LOCATION` makes it one")]
    NoStandby,
    #[error("a standby begins without streams, and this cluster has {streams}: delete them, or use a new cluster")]
    HasStreams { streams: usize },
    #[error(
        "this cluster is a standby, and gets its streams and lease tables from backups: `thalweg standby open` lets it take \
         over"
    )]
    NotOpen,
    #[error("this cannot be done while the standby is {}: see `thalweg standby status`", .phase.name())]
    Phase { phase: StandbyPhase },
    #[error("this standby follows cluster {follows}: to follow another one, run `thalweg standby stop` first")]
    OtherCluster { follows: String },
    #[error("this is no id of a cluster: `thalweg status` at the other site shows it")]
    ClusterId,
    #[error("the standby has begun to load a newer backup")]
    OlderBackup,
    #[error("the standby has not loaded all that it knows of")]
    Incomplete,
}

impl SiteProblem {
    pub(crate) fn kind(&self) -> RefusalKind {
        match self {
            SiteProblem::Every { .. } | SiteProblem::Keep { .. } | SiteProblem::ClusterId => RefusalKind::Invalid,
            SiteProblem::NoStandby
            | SiteProblem::HasStreams { .. }
            | SiteProblem::NotOpen
            | SiteProblem::Phase { .. }
            | SiteProblem::OtherCluster { .. }
            | SiteProblem::OlderBackup
            | SiteProblem::Incomplete => RefusalKind::InUse,
        }
    }
}

impl From<SiteProblem> for Refusal {
    fn from(problem: SiteProblem) -> Refusal {
        Refusal::Site { problem }
    }
}
