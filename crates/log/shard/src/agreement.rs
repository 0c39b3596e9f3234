//! Proves that the replicas of a shard agree, and makes them agree again if they do not.
//!
//! ```text
//!   schedule ─► check ── states differ ──► Dispute ── holds tiering, compaction and the removal of replicas
//!                 │                           │
//!                 │ once, after an upgrade    │ an operator names the replica to trust
//!                 └────────► repair ◄─────────┘
//!                              └─► Reconcile ─► copies ─► Gap, until an operator acknowledges it
//! ```
//! [`record`] is the part of the replicated state that these steps write. The leader compares digests in [`check`], when
//! [`schedule`] says so. [`repair`] is the only code that changes which entries readers see, and no write passes through it.
//!
//! Holds: nothing is discarded by vote, because the minority may be right. A record that any replica serves survives a
//! repair, unless it was deleted or the shard has it twice. The exception is a shard whose replicas have tiered different
//! parts of the log: it is reconciled only for an operator, and loses the records there that no object contains.

mod check;
mod record;
mod repair;
mod schedule;

use std::collections::BTreeSet;

use thalweg_raft::{Digest, ProposeError};
use thalweg_types::NodeId;

use crate::append::AppendError;
use crate::replica::Replica;
use crate::state::ReplicatedState;

pub(crate) use record::{Agreement, Standing};
pub use record::{AgreementChange, Dispute, Gap, Span};
pub(crate) use repair::Repairs;
pub use repair::copies::{AppendCopy, CopyOutcome, RecordCopy};
pub(crate) use repair::own_audit::OwnAudit;
pub(crate) use schedule::{AgreementKeeper, run};

/// What a replica knows about the agreement in its shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// Set while the replicas are known to differ.
    pub dispute: Option<Dispute>,
    /// Set once a repair has restored records.
    pub gap: Option<Gap>,
    /// How many restored batches have yet to be appended again.
    pub pending_copies: usize,
    /// The records that this replica hides until the repair. Other replicas do not know of them.
    pub hidden: Option<Span>,
    /// Whether the shard was trimmed below feature level 7, or rewound by a recovery, and has had no repair since.
    pub awaits_repair: bool,
    /// Why this replica, as the leader, keeps failing to repair the shard.
    pub error: Option<String>,
}

/// A comparison that has ended. [`Replica::findings`] has its result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compared {
    /// The log index at which the states were compared.
    pub index: u64,
    /// The nodes whose replicas could not take part.
    pub unanswered: BTreeSet<NodeId>,
}

/// Why replicas were not compared or reconciled, or why a step that needs their agreement is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AgreementError {
    /// The cluster is below feature level 7.
    #[error("replicas are compared and repaired only after the upgrade of all nodes is final")]
    NotUpgraded,
    /// Only the leader does this.
    #[error("this node does not lead the shard")]
    NotLeader,
    /// The cause, and the remedy if there is one.
    #[error("{0}")]
    Failed(String),
}

impl From<ProposeError> for AgreementError {
    fn from(error: ProposeError) -> AgreementError {
        match error {
            ProposeError::NotLeader { .. } => AgreementError::NotLeader,
            other => AgreementError::Failed(other.to_string()),
        }
    }
}

impl From<AppendError> for AgreementError {
    fn from(error: AppendError) -> AgreementError {
        match error {
            AppendError::NotLeader { .. } => AgreementError::NotLeader,
            other => AgreementError::Failed(other.to_string()),
        }
    }
}

impl Replica {
    /// What this replica knows now. It asks no other replica.
    pub fn findings(&self) -> Findings {
        let (dispute, gap, pending_copies) = self.state().with(|state| {
            let agreement = state.agreement();
            (agreement.dispute.clone(), agreement.gap.clone(), agreement.copies.len())
        });
        let awaits_repair = self.state().awaits_repair();
        let is_repairing = self.is_leading() && (awaits_repair || pending_copies > 0);
        let error = self.agreement_keeper.lasting_error().filter(|_| is_repairing);
        Findings { dispute, gap, pending_copies, hidden: self.state().hidden(), awaits_repair, error }
    }

    /// The index of the last applied entry, and the digest of the state there; `None` while the state is ahead of the log.
    pub fn digest(&self) -> Option<(u64, Digest)> {
        self.group().digest()
    }

    /// The same with a copy of the state. The two belong together only if no other thread applies entries meanwhile.
    pub fn settled_state(&self) -> Option<(u64, ReplicatedState)> {
        let applied = self.state().applied().index;
        self.state().with(|state| (!state.is_ahead()).then(|| (applied, state.clone())))
    }
}
