//! Sets the storage for tiered records, and renews the cluster's claim to it.

use std::sync::Arc;

use thalweg_types::UnixMillis;

use crate::settings::tiering::TIERING_SECS_MAX;
use crate::{Applied, Catalog, Claim, Outcome, Refusal, StorageAddress, Tiering, TieringChange};

impl Catalog {
    pub(super) fn change_tiering(&mut self, change: &TieringChange, now: UnixMillis) -> Outcome {
        let current = self.tiering.as_deref();
        let with_claim = |tiering: &Tiering, claim| Tiering { claim, ..tiering.clone() };
        let next = match change {
            TieringChange::Store { storage, delete_after_secs } => Some(self.stored_at(storage, *delete_after_secs)?),
            TieringChange::Remove if self.uses_tiering() => return Err(Refusal::TieringInUse),
            TieringChange::Remove => None,
            TieringChange::Renew { epoch, token } => match current.filter(|tiering| tiering.claim.epoch == *epoch) {
                Some(tiering) => Some(with_claim(tiering, tiering.claim.renewed(*token, now))),
                None => return Ok(Applied::Unchanged),
            },
            TieringChange::TakeOver { rival_epoch, token } => {
                let tiering = current.ok_or(Refusal::NoTiering)?;
                Some(with_claim(tiering, tiering.claim.taken_over(*rival_epoch, *token, now)))
            }
        };
        if next.as_ref() == current {
            return Ok(Applied::Unchanged);
        }
        self.tiering = next.map(Arc::new);
        Ok(Applied::Changed)
    }

    fn stored_at(&self, storage: &StorageAddress, delete_after_secs: u64) -> Result<Tiering, Refusal> {
        storage.check()?;
        if !(1..=TIERING_SECS_MAX).contains(&delete_after_secs) {
            return Err(Refusal::TieringDuration { given_secs: delete_after_secs });
        }
        let (folder, claim) = match self.tiering() {
            Some(tiering) => (tiering.folder.clone(), tiering.claim),
            None => (self.cluster().map(|cluster| cluster.id.clone()).unwrap_or_default(), Claim::default()),
        };
        Ok(Tiering { storage: storage.clone(), folder, delete_after_secs, claim })
    }

    /// Whether a stream is tiered, or may have been.
    pub fn uses_tiering(&self) -> bool {
        let is_asked = || self.streams().any(|stream| stream.settings.keep_local_secs.is_some());
        self.tiering().is_some_and(|tiering| tiering.claim.is_used() || is_asked())
    }

    /// A stream may ask for tiering only if the cluster has storage for it. A restored one keeps its setting and waits.
    pub(super) fn check_new_keep_local(&self, current: Option<u64>, wanted: Option<u64>) -> Result<(), Refusal> {
        if wanted.is_some() && wanted != current && self.tiering.is_none() { Err(Refusal::NoTiering) } else { Ok(()) }
    }
}
