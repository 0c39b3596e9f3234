//! Where the cluster keeps tiered records, and its claim to the objects there.
//!
//! A copy of the nodes' disks has the same catalog, and so finds the same objects. The two tell each other apart by the
//! [`Claim`]: the controller's leader draws a new token regularly and writes it to the storage, so only one of them finds its
//! own token there.
//!
//! Holds: only records that arrived before [`Claim::confirmed_until`] are tiered. Every copy that may still count as the
//! owner has the same records up to there.

use serde::{Deserialize, Serialize};
use thalweg_types::UnixMillis;

use crate::{FeatureLevel, StorageAddress};

/// The longest time for which records may stay on the disks before they are tiered, and for which expired objects stay.
pub(crate) const TIERING_SECS_MAX: u64 = 365 * 24 * 3_600;
/// More epochs than another cluster passes while this one takes the objects over.
const TAKE_OVER_EPOCHS: u64 = 1 << 20;

/// The storage for the tiered records of all streams.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tiering {
    /// Where it is.
    pub storage: StorageAddress,
    /// The cluster's folder there: the id that the cluster had when it got the storage. A recovery changes only the id.
    pub folder: String,
    /// How long objects stay after their records have expired or their stream was deleted.
    pub delete_after_secs: u64,
    /// Shows that the objects are this cluster's.
    pub claim: Claim,
}

/// The newest token of the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// Rises with each token. It is 0 until a stream is tiered.
    pub epoch: u64,
    /// Random.
    pub token: u64,
    /// When the token was drawn.
    pub drawn_at: UnixMillis,
    /// When the last token was drawn that the storage has taken without a rival.
    pub confirmed_until: UnixMillis,
    /// Set while the cluster takes the objects over: those of later epochs than this one are another cluster's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub foreign_after: Option<u64>,
}

/// A change of [`Tiering`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TieringChange {
    /// Sets the storage. The caller has checked that it has the objects, if there are any.
    Store {
        /// Where it is.
        storage: StorageAddress,
        /// See [`Tiering::delete_after_secs`].
        delete_after_secs: u64,
    },
    /// Forgets the storage, which no stream has used.
    Remove,
    /// The storage has the token of this epoch and no rival. Changes nothing in another epoch.
    Renew {
        /// The epoch that is confirmed.
        epoch: u64,
        /// The token of the next one.
        token: u64,
    },
    /// Makes this cluster the owner, although another one has used the storage.
    TakeOver {
        /// The highest epoch in the storage.
        rival_epoch: u64,
        /// The next token.
        token: u64,
    },
}

impl TieringChange {
    /// The level from which on all nodes understand the change.
    pub(crate) fn feature_level(&self) -> FeatureLevel {
        match self {
            TieringChange::Store { .. }
            | TieringChange::Remove
            | TieringChange::Renew { .. }
            | TieringChange::TakeOver { .. } => FeatureLevel::MANAGED_JOBS,
        }
    }
}

impl Claim {
    /// Whether the storage may have objects of the cluster.
    pub fn is_used(&self) -> bool {
        self.confirmed_until > UnixMillis(0)
    }

    pub(crate) fn renewed(self, token: u64, now: UnixMillis) -> Claim {
        let confirmed_until = self.confirmed_until.max(self.drawn_at);
        Claim { epoch: self.epoch.saturating_add(1), token, drawn_at: now, confirmed_until, foreign_after: None }
    }

    pub(crate) fn taken_over(self, rival_epoch: u64, token: u64, now: UnixMillis) -> Claim {
        let epoch = self.epoch.max(rival_epoch).saturating_add(TAKE_OVER_EPOCHS);
        Claim { epoch, token, drawn_at: now, foreign_after: self.foreign_after.or(Some(self.epoch)), ..self }
    }
}
