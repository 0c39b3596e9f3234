//! Whether this cluster is the one that may act outside itself: run jobs, and write to its backup and tiering locations.
//!
//! A copy of the nodes' disks has the same catalog as the original, so the catalog alone cannot identify the owner. The
//! storage can: the owner renews a [`Claim`] at each location, and a copy finds a token there that it has never drawn.
//! This module stores what the cluster has found, so that all nodes act on it.
//!
//! Holds: only an operator ends a hold on the jobs, with [`OwnershipChange::Take`] or [`OwnershipChange::ReleaseJobs`]. A
//! finding that is older than the last takeover changes nothing.

use serde::{Deserialize, Serialize};

use crate::{Catalog, Claim, StorageAddress};

/// The locations that only one cluster may write to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OwnedLocation {
    /// The location of the scheduled backups.
    Backups,
    /// The location of the tiered records.
    Tiering,
}

/// What the cluster knows about its ownership. A cluster that has never moved or met a copy has only the claim.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ownership {
    /// Its standing at the backup location.
    pub backups: Standing,
    /// Its standing at the tiering location.
    pub tiering: Standing,
    /// Its newest token for the backup location. The one for tiering is in [`crate::Tiering`].
    pub backup_claim: Claim,
    /// Stamped on scheduled backups, so that a standby notices a new writer. It changes with each move and takeover.
    pub writer: u64,
    /// Whether this cluster is an open standby whose source is running again.
    pub is_source_running: bool,
}

/// The standing of the cluster at one location.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standing {
    /// The number of the cluster's [moves](crate::JobTerms::moves) after which it has established that it is the owner.
    pub moves: u64,
    /// How often an operator has taken the location over.
    pub takeovers: u64,
    /// What the last look at the location found.
    pub dispute: Option<Dispute>,
    /// Whether a dispute has put the jobs on hold.
    pub holds_jobs: bool,
}

/// Evidence in the storage that another cluster acts in this one's place.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Dispute {
    /// The location has a newer token than this cluster: it is a copy, or its disks were rolled back.
    Displaced,
    /// This cluster is the owner, but a displaced cluster with the same id is running, and may be the original.
    Contested,
    /// An operator has told a standby of this cluster to take over.
    TakenOver {
        /// The id of the standby.
        by: String,
    },
}

/// A change of [`Ownership`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OwnershipChange {
    /// The backup location has the token of this epoch and no newer one. Changes nothing in another epoch.
    Renew {
        /// The epoch that is confirmed.
        epoch: u64,
        /// The token of the next epoch.
        token: u64,
    },
    /// Records the result of a look at a location.
    Note {
        /// The location.
        location: OwnedLocation,
        /// [`Standing::takeovers`] before the look.
        takeovers: u64,
        /// What was found.
        dispute: Option<Dispute>,
        /// Whether the dispute puts the jobs on hold, if it is new.
        holds_jobs: bool,
    },
    /// The cluster has moved, and no other cluster has renewed the token since.
    Settle {
        /// The location.
        location: OwnedLocation,
        /// The number of moves so far.
        moves: u64,
        /// The next [`Ownership::writer`].
        token: u64,
    },
    /// An operator makes this cluster the owner of a location.
    Take {
        /// The location.
        location: OwnedLocation,
        /// The number of moves so far.
        moves: u64,
        /// The highest epoch in the storage, if another cluster may be renewing the token.
        rival_epoch: Option<u64>,
        /// The next token, and the next [`Ownership::writer`].
        token: u64,
    },
    /// An operator lets the jobs run. The locations stay with their owner.
    ReleaseJobs,
    /// Records whether the source of this open standby is running.
    NoteSource {
        /// Whether it is.
        is_running: bool,
    },
}

impl OwnedLocation {
    /// Both locations.
    pub const ALL: [OwnedLocation; 2] = [OwnedLocation::Backups, OwnedLocation::Tiering];

    /// The location as one word.
    pub fn name(self) -> &'static str {
        match self {
            OwnedLocation::Backups => "backup",
            OwnedLocation::Tiering => "tiering",
        }
    }
}

impl Ownership {
    /// The standing at a location.
    pub fn at(&self, location: OwnedLocation) -> &Standing {
        match location {
            OwnedLocation::Backups => &self.backups,
            OwnedLocation::Tiering => &self.tiering,
        }
    }

    pub(crate) fn at_mut(&mut self, location: OwnedLocation) -> &mut Standing {
        match location {
            OwnedLocation::Backups => &mut self.backups,
            OwnedLocation::Tiering => &mut self.tiering,
        }
    }

    /// Whether a dispute has put the jobs on hold.
    pub fn holds_jobs(&self) -> bool {
        self.backups.holds_jobs || self.tiering.holds_jobs
    }

    pub(crate) fn is_default(&self) -> bool {
        *self == Ownership::default()
    }
}

impl Catalog {
    /// What the cluster knows about its ownership.
    pub fn ownership(&self) -> &Ownership {
        &self.ownership
    }

    /// The address of a location, if the cluster would write there as its owner.
    pub fn owned_address(&self, location: OwnedLocation) -> Option<&StorageAddress> {
        match location {
            OwnedLocation::Backups => {
                let schedule = self.backup_schedule().filter(|_| self.closed_standby().is_none())?;
                schedule.yields_to.is_none().then_some(&schedule.settings.to)
            }
            OwnedLocation::Tiering => self.tiering().filter(|_| self.uses_tiering()).map(|tiering| &tiering.storage),
        }
    }

    /// The cluster's newest token for a location.
    pub fn claim(&self, location: OwnedLocation) -> Claim {
        match location {
            OwnedLocation::Backups => self.ownership.backup_claim,
            OwnedLocation::Tiering => self.tiering().map(|tiering| tiering.claim).unwrap_or_default(),
        }
    }

    /// The dispute at a location that the cluster uses.
    pub fn dispute(&self, location: OwnedLocation) -> Option<&Dispute> {
        self.owned_address(location).and(self.ownership.at(location).dispute.as_ref())
    }
}
