//! Where the cluster keeps tiered records, and its claim to the objects there.
//!
//! A copy of the nodes' disks has the same catalog, and so finds the same objects. The two tell each other apart by the
//! [`Claim`]: the controller's leader draws a new token regularly and writes it to the storage, so only one of them finds its
//! own token there.
//!
//! Holds: only records that arrived before [`Claim::confirmed_until`] are tiered. Every copy that may still count as the
//! owner has the same records up to there.

use serde::{Deserialize, Serialize};
use thalweg_types::{StreamId, UnixMillis};

use crate::{Catalog, EventKind, FeatureLevel, StorageAddress, StreamNote, TieredStreamChange};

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
    /// How often the objects have moved to another location. A shard rejects a cut that names an earlier generation.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub generation: u32,
    /// The previous location, while the cluster copies the objects that the current one lacks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moving_from: Option<StorageAddress>,
}

fn is_zero(generation: &u32) -> bool {
    *generation == 0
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
    /// Sets another storage, and starts a generation. The cluster then copies the objects that are missing there.
    Move {
        /// Where it is.
        storage: StorageAddress,
        /// See [`Tiering::delete_after_secs`].
        delete_after_secs: u64,
    },
    /// No shard needs the previous storage any longer. Changes nothing in another generation.
    EndMove {
        /// The generation that the move has started.
        generation: u32,
    },
    /// Changes what is recorded about the tiered records of a stream, if it still exists.
    Stream {
        /// Which stream.
        id: StreamId,
        /// How.
        change: TieredStreamChange,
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
            TieringChange::Move { .. } | TieringChange::EndMove { .. } | TieringChange::Stream { .. } => {
                FeatureLevel::OWNERSHIP
            }
        }
    }
}

impl TieringChange {
    /// The event that the change causes. `after` is the catalog with it.
    pub(crate) fn event(&self, after: &Catalog) -> Option<EventKind> {
        match self {
            TieringChange::Stream { id, change: TieredStreamChange::Lose(lost) } if lost.is_abandoned => {
                let note = StreamNote::Abandoned { object: lost.clone() };
                Some(EventKind::StreamNoted { stream: after.stream_by_id(*id)?.name.clone(), note })
            }
            TieringChange::Renew { .. } | TieringChange::EndMove { .. } | TieringChange::Stream { .. } => None,
            _ => Some(EventKind::AccountChanged),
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
