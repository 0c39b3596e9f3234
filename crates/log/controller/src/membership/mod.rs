//! How a node becomes a member of a cluster.
//!
//! ```text
//!   fresh ──(a seed has a cluster)──────────────────────────► join it
//!     │
//!     └──(all seeds answer, all fresh, mine is the lowest id)─► draw a cluster id, send it to the other
//!                                                              founders, open group 0 ──► join it
//! ```
//! Holds: nodes with the same seeds form exactly one cluster, in whatever order they start and wherever
//! they crash. Forming requires an answer from *every* seed, only the node with the lowest id forms, and
//! group 0 opens only after every founder has the cluster's id on disk. A node that is not among the seeds itself leaves
//! the forming to those that are.
//!
//! [`forming`] is the pure decision. [`bootstrap`] asks the seeds and acts on the decision. [`join`]
//! registers a node that knows its cluster. At each later start, [`introduction`] comes first: it compares the [`past`]
//! and the [`place`] of this node with what the others know. [`relocation`] decides whether a node may take another
//! address. [`recovery`] lets the survivors continue after most nodes were lost.
//! [`moves`] counts the moves of the whole cluster, and [`swap`] notices swapped data directories. [`newcomers`] connects a
//! returning node to those that it has missed.

pub(crate) mod bootstrap;
pub(crate) mod forming;
pub(crate) mod introduction;
pub(crate) mod join;
pub(crate) mod moves;
pub(crate) mod newcomers;
pub(crate) mod past;
pub(crate) mod place;
pub(crate) mod recovery;
mod relocation;
pub(crate) mod swap;

/// The progress of a node towards membership of its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Membership {
    /// Not a member yet.
    Waiting {
        /// What the node waits for, in a text for the operator.
        reason: String,
    },
    /// The node is registered and has received an image, so it serves requests.
    Joined,
    /// The node can never become a member.
    Refused {
        /// Why, and what to do about it, in a text for the operator.
        reason: String,
    },
}

impl Membership {
    pub(crate) fn waiting(reason: impl Into<String>) -> Membership {
        Membership::Waiting { reason: reason.into() }
    }
}

/// Why a node can never become a member, and what to do about it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Refused(pub(crate) String);
