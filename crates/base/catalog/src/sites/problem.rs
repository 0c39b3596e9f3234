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
        "a backup interval of {secs} s is out of range: choose {} s to {} h",
        BACKUP_EVERY_SECS.start(), BACKUP_EVERY_SECS.end() / 3600
    )]
    Every { secs: u32 },
    #[error(
        "a backup retention of {secs} s is out of range: choose {} s to {} days",
        BACKUP_KEEP_SECS.start(), BACKUP_KEEP_SECS.end() / 86_400
    )]
    Keep { secs: u32 },
    #[error("this cluster is not a standby: to make it one, run `thalweg standby follow LOCATION`")]
    NoStandby,
    #[error("a standby must start without streams, but this cluster has {streams}: delete them, or use a new cluster")]
    HasStreams { streams: usize },
    #[error(
        "this cluster is a standby, so its streams and lease tables come from backups: to promote it, run `thalweg \
         standby open`"
    )]
    NotOpen,
    #[error("this cannot be done while the standby is {}: see `thalweg standby status`", .phase.name())]
    Phase { phase: StandbyPhase },
    #[error("this standby follows cluster {follows}: to follow another one, run `thalweg standby stop` first")]
    OtherCluster { follows: String },
    #[error("invalid cluster id: run `thalweg status` on the source cluster to see its id")]
    ClusterId,
    #[error("the standby has begun to load a newer backup")]
    OlderBackup,
    #[error("the standby has not finished loading all known streams")]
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
