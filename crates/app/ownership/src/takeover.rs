//! An operator makes this cluster the owner: of one location, or of everything outside the cluster.
//!
//! Holds: every step can be repeated, and a location that fails does not keep the others from being taken.

use std::time::Duration;

use thalweg_backup::StoreError;
use thalweg_backup::owners::Sign;
use thalweg_catalog::{
    CatalogOperation, Dispute, FeatureLevel, OwnedLocation, OwnershipChange, ScheduleChange, StandbyPhase, Standing,
    TieringChange,
};
use thalweg_proto::errors::{Reason, WireError, not_upgraded};

use crate::keeper::Inspected;
use crate::place::Place;
use crate::state::{Permission, permission};
use crate::token::Verdict;
use crate::{Owner, OwnershipError, is_recorded};

/// How long the storage may take for one step. A caller usually waits for ten seconds.
const STEP_TIMEOUT: Duration = Duration::from_secs(4);
/// The tokens cannot tell a rollback from a test copy that ran while this cluster was down.
const OLDER_DISKS: &str = "warning: the storage was newer than the disks of this cluster. If the disks were restored \
    from a snapshot, and you have not run `thalweg admin rolled-back` yet, run it before clients reconnect, unless you have \
    run `thalweg admin recover`. Otherwise, new records will reuse the sequence numbers and offsets of lost records";

pub(crate) async fn in_time<T, E: Into<OwnershipError>>(
    patience: Duration,
    step: impl Future<Output = Result<T, E>>,
) -> Result<T, OwnershipError> {
    let silent = |_| StoreError::Object(format!("the storage did not respond within {patience:?}"));
    tokio::time::timeout(patience, step).await.map_err(silent)?.map_err(Into::into)
}

impl Owner {
    /// Takes a location over. Returns whether another cluster had a claim to it.
    pub async fn take(&self, location: OwnedLocation) -> Result<bool, OwnershipError> {
        let (catalog, terms) = (self.catalog(), self.terms());
        let permission = permission(&catalog, &terms, location);
        if permission == Permission::Held {
            return Err(OwnershipError::Held);
        }
        let Some(place) = Place::open(&catalog, location, &self.stores)? else { return Ok(false) };
        let Inspected { look, verdict, .. } = in_time(STEP_TIMEOUT, self.inspect(&place)).await?;
        // Before the catalog changes, so that no later look finds them and opens the dispute again.
        let had_objections = in_time(STEP_TIMEOUT, place.overrule(&look)).await?;
        let is_in_doubt = match verdict {
            Verdict::Rival => true,
            Verdict::Lost if location == OwnedLocation::Tiering => true,
            Verdict::Ours | Verdict::Lost => permission == Permission::Verifying,
        };
        let rival_epoch = is_in_doubt.then(|| look.tokens.iter().map(|token| token.epoch).max().unwrap_or(0));
        let token = self.draw_token();
        let Standing { dispute, holds_jobs, .. } = self.catalog().ownership().at(location).clone();
        match rival_epoch {
            None if dispute.is_none() && !holds_jobs => {}
            _ if is_recorded(&catalog) => {
                self.change(OwnershipChange::Take { location, moves: terms.moves, rival_epoch, token }).await?;
            }
            Some(rival_epoch) if location == OwnedLocation::Tiering => {
                let change = TieringChange::TakeOver { rival_epoch, token };
                (self.node.change)(CatalogOperation::ChangeTiering { change }).await?;
            }
            _ => return Err(not_upgraded(Reason::InUse, "takeovers").into()),
        }
        Ok(is_in_doubt || had_objections)
    }

    /// Takes everything over. Returns what has changed, for people.
    pub(crate) async fn take_all(&self) -> Result<Vec<String>, WireError> {
        if !self.node.has_level(FeatureLevel::OWNERSHIP).await {
            return Err(not_upgraded(Reason::InUse, "takeovers"));
        }
        let catalog = self.node.confirmed_catalog().await?;
        let were_held = self.node.holds_jobs();
        let was_displaced = OwnedLocation::ALL.iter().any(|it| catalog.dispute(*it) == Some(&Dispute::Displaced));
        let mut changes = Vec::new();
        if self.terms().is_move_unconfirmed {
            self.release_jobs().await?;
        }
        if catalog.backup_schedule().is_some_and(|schedule| schedule.yields_to.is_some()) {
            (self.node.change)(CatalogOperation::ChangeBackupSchedule { change: Box::new(ScheduleChange::Resume) })
                .await?;
            changes.push("scheduled backups are no longer suspended".to_owned());
        }
        let take = async |location: OwnedLocation| {
            let name = location.name();
            match self.take(location).await {
                Ok(has_changed) => Ok(has_changed.then(|| format!("this cluster owns the {name} location"))),
                Err(error) => Err(format!("cannot take over the {name} location: {error}")),
            }
        };
        let (backups, tiering, source) =
            tokio::join!(take(OwnedLocation::Backups), take(OwnedLocation::Tiering), self.mark_source());
        // An outage of the storage must not keep the jobs on hold.
        self.release_jobs().await?;
        changes.extend(were_held.then(|| "deliveries and triggers are released".to_owned()));
        let mut failures = Vec::new();
        for step in [backups, tiering, source] {
            match step {
                Ok(change) => changes.extend(change),
                Err(failure) => failures.push(failure),
            }
        }
        if failures.is_empty() {
            changes.extend(was_displaced.then(|| OLDER_DISKS.to_owned()));
            return Ok(changes);
        }
        let text =
            format!("{}. The other steps are done; run the command again when this is fixed", failures.join("; "));
        Err(WireError::new(Reason::InUse, text))
    }

    async fn release_jobs(&self) -> Result<(), WireError> {
        let released = self.node.client.cluster().confirm_move().await;
        released.map_err(|error| WireError::new(Reason::Unavailable, format!("cannot release the jobs: {error}")))?;
        // Another node may have answered.
        let mut terms = self.node.job_terms.clone();
        let _ = tokio::time::timeout(STEP_TIMEOUT, terms.wait_for(|terms| !terms.is_held)).await;
        Ok(())
    }

    /// If this cluster is an open standby, leaves the mark that makes its source hold its jobs.
    async fn mark_source(&self) -> Result<Option<String>, String> {
        let catalog = self.catalog();
        let open = catalog.standby().filter(|standby| standby.phase == StandbyPhase::Open);
        let Some((standby, own)) = open.zip(catalog.cluster()) else { return Ok(None) };
        let Some(source) = standby.cluster.clone() else { return Ok(None) };
        let mark = Sign::TakenOver { cluster: source.clone(), by: own.id.clone() };
        match in_time(STEP_TIMEOUT, async { mark.put(&(self.stores)(&standby.from)?).await }).await {
            Ok(()) => Ok(Some(format!("the source, cluster {source}, will hold its jobs if it returns"))),
            Err(error) => Err(format!(
                "cannot write the takeover marker to {}, so the source will run its jobs if it returns (the connection \
                 needs write permission there): {error}",
                standby.from.url
            )),
        }
    }
}
