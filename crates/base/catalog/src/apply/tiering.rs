//! Sets and moves the storage for tiered records, renews the cluster's claim to it, and records lost objects.

use std::sync::Arc;

use thalweg_types::{StreamId, StreamName, UnixMillis};

use crate::settings::tiering::TIERING_SECS_MAX;
use crate::{Applied, Catalog, Claim, Outcome, Refusal, StorageAddress, TieredStreamChange, Tiering, TieringChange};

impl Catalog {
    pub(super) fn change_tiering(&mut self, change: &TieringChange, now: UnixMillis) -> Outcome {
        let current = self.tiering.as_deref();
        let with_claim = |tiering: &Tiering, claim| Tiering { claim, ..tiering.clone() };
        let next = match change {
            TieringChange::Store { storage, delete_after_secs } => Some(self.stored_at(storage, *delete_after_secs)?),
            TieringChange::Move { storage, delete_after_secs } => Some(self.moved_to(storage, *delete_after_secs)?),
            TieringChange::EndMove { generation } => {
                match current.filter(|tiering| tiering.generation == *generation) {
                    Some(tiering) => Some(Tiering { moving_from: None, ..tiering.clone() }),
                    None => return Ok(Applied::Unchanged),
                }
            }
            TieringChange::Stream { id, change } => return self.change_tiered_stream(*id, change),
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
        self.start_grace_periods(now)?;
        Ok(Applied::Changed)
    }

    fn change_tiered_stream(&mut self, id: StreamId, change: &TieredStreamChange) -> Outcome {
        let Some(stream) = self.stream_by_id(id) else { return Ok(Applied::Unchanged) };
        let mut next = stream.tiering.after(change);
        next.lost.retain(|lost| stream.shards.get(lost.shard).is_some());
        if next == stream.tiering {
            return Ok(Applied::Unchanged);
        }
        let name = stream.name.clone();
        self.stream_mut(&name)?.tiering = next;
        Ok(Applied::Changed)
    }

    /// Sets the end of the grace periods of retentions that were lowered before the nodes had agreed on the time.
    fn start_grace_periods(&mut self, now: UnixMillis) -> Result<(), Refusal> {
        let grace_ms = self.tiering().map_or(0, |tiering| tiering.delete_after_secs * 1_000);
        let waiting = self.streams().filter(|stream| stream.tiering.grace.is_some_and(|grace| grace.until.is_none()));
        let waiting: Vec<StreamName> = waiting.map(|stream| stream.name.clone()).collect();
        for name in waiting {
            if let Some(grace) = &mut self.stream_mut(&name)?.tiering.grace {
                grace.until = Some(UnixMillis(now.0.saturating_add(grace_ms)));
            }
        }
        Ok(())
    }

    /// While objects are being copied, the only other location that may have the missing ones is the previous one.
    fn moved_to(&self, storage: &StorageAddress, delete_after_secs: u64) -> Result<Tiering, Refusal> {
        let current = self.tiering().ok_or(Refusal::NoTiering)?;
        let stored = self.stored_at(storage, delete_after_secs)?;
        if current.storage == *storage {
            return Ok(stored);
        }
        if current.moving_from.as_ref().is_some_and(|previous| previous != storage) {
            return Err(Refusal::TieringInUse);
        }
        let generation = current.generation.saturating_add(1);
        Ok(Tiering { generation, moving_from: Some(current.storage.clone()), ..stored })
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
        let generation = self.tiering().map_or(0, |tiering| tiering.generation);
        let moving_from = self.tiering().and_then(|tiering| tiering.moving_from.clone());
        Ok(Tiering { storage: storage.clone(), folder, delete_after_secs, claim, generation, moving_from })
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
