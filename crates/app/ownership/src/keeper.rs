//! The controller's leader looks at a location regularly, records what it finds, and renews the cluster's token.
//!
//! Holds: a cluster that has moved writes nothing to a location, not even an objection, until the original has had the time
//! for two renewals and has made none.

use std::time::Duration;

use thalweg_backup::owners::{self, Token};
use thalweg_catalog::{Catalog, CatalogOperation, Claim, Dispute, OwnedLocation, OwnershipChange, TieringChange};
use thalweg_types::Backoff;
use tokio::time::{Instant, sleep};

use crate::place::{self, Look, Place};
use crate::state::{Permission, permission};
use crate::token::{Verdict, judge};
use crate::{Owner, OwnershipError, is_recorded};

/// The pauses after rounds that did not renew the token.
const RETRIES: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(5));
/// The shortest pause between two regular renewals.
const PAUSE_MIN: Duration = Duration::from_millis(500);
/// The first renewal may confirm a token that a copy has too. The second confirms one that only this cluster has.
const RENEWALS_TO_OWN: u32 = 2;

/// The result of an inspection.
pub(crate) struct Inspected {
    pub(crate) look: Look,
    pub(crate) claim: Claim,
    pub(crate) verdict: Verdict,
}

impl Owner {
    /// Keeps a location while this node leads the controller. Ends with the node.
    ///
    /// `report` receives whether the cluster may write there, and `None` while this node does not know.
    pub async fn keep(&self, location: OwnedLocation, report: impl Fn(Option<Result<(), OwnershipError>>) + Sync) {
        let due = |catalog: &Catalog| {
            let address = catalog.owned_address(location)?.clone();
            let is_held = self.node.job_terms.borrow().is_move_unconfirmed;
            Some((address, place::renewal_interval(catalog, location), is_held, is_recorded(catalog)))
        };
        let work = |(_, interval, _, _)| self.renew_regularly(location, interval, &report);
        self.node.while_leading(due, work, || report(None)).await;
    }

    async fn renew_regularly(
        &self,
        location: OwnedLocation,
        interval: Duration,
        report: &(impl Fn(Option<Result<(), OwnershipError>>) + Sync),
    ) {
        report(None);
        // The confirmation of a move starts this work again, so the wait for the original counts from there.
        let started = Instant::now();
        let (mut renewals, mut failures) = (0_u32, 0_u32);
        loop {
            let pause = match self.round(location, started).await {
                Ok(()) => {
                    (renewals, failures) = (renewals.saturating_add(1), 0);
                    if renewals < RENEWALS_TO_OWN {
                        continue;
                    }
                    report(Some(Ok(())));
                    interval
                }
                Err(error) => {
                    failures = failures.saturating_add(1);
                    // A single failure of the storage or the catalog is usual when the leader changes.
                    let is_certain = matches!(error, OwnershipError::Displaced(_));
                    if is_certain || failures > 1 {
                        report(Some(Err(error)));
                    }
                    RETRIES.pause(failures - 1).min(interval)
                }
            };
            sleep(pause.max(PAUSE_MIN)).await;
        }
    }

    async fn round(&self, location: OwnedLocation, started: Instant) -> Result<(), OwnershipError> {
        let Some(place) = Place::open(&self.catalog(), location, &self.stores)? else { return Ok(()) };
        let has_waited = started.elapsed() >= owners::silence(place.renewal_interval);
        let Inspected { look, claim, verdict } = self.inspect(&place).await?;
        let (catalog, terms) = (self.catalog(), self.terms());
        match (verdict, permission(&catalog, &terms, location)) {
            (Verdict::Rival, Permission::Granted) => {
                place.object(&look, self.node.clock.now()).await?;
                return Err(OwnershipError::Displaced(location));
            }
            (Verdict::Rival, _) => return Err(OwnershipError::Displaced(location)),
            (_, Permission::Held) => return Err(OwnershipError::Held),
            // Backups that are lost are made again, but tiered objects are the only copy of their records.
            (Verdict::Lost, _) if location == OwnedLocation::Tiering => return Err(OwnershipError::Lost(place.url)),
            (_, Permission::Verifying) if claim.is_used() && !has_waited => return Err(OwnershipError::Verifying),
            (_, Permission::Verifying) => {
                self.change(OwnershipChange::Settle { location, moves: terms.moves, token: self.draw_token() }).await?;
            }
            (_, Permission::Granted) => {}
        }
        if location == OwnedLocation::Backups && !is_recorded(&catalog) {
            return Ok(());
        }
        self.renew(&place, claim).await
    }

    /// Looks at a location, and records in the catalog what has changed. Writes nothing to the storage.
    pub(crate) async fn inspect(&self, place: &Place) -> Result<Inspected, OwnershipError> {
        let location = place.location;
        let takeovers = self.catalog().ownership().at(location).takeovers;
        let look = place.look(self.node.clock.now()).await?;
        let mut catalog = self.catalog();
        if judge(&look.tokens, catalog.claim(location)) == Verdict::Rival {
            // A node whose catalog lags would take the tokens of its own cluster for a rival's.
            catalog = self.node.confirmed_catalog().await?;
        }
        let claim = catalog.claim(location);
        let verdict = judge(&look.tokens, claim);
        let dispute = dispute(verdict, &look);
        let standing = catalog.ownership().at(location);
        if is_recorded(&catalog) && standing.dispute != dispute {
            let holds_jobs = holds_jobs(dispute.as_ref(), standing.moves < self.terms().moves);
            self.change(OwnershipChange::Note { location, takeovers, dispute, holds_jobs }).await?;
        }
        Ok(Inspected { look, claim, verdict })
    }

    async fn renew(&self, place: &Place, claim: Claim) -> Result<(), OwnershipError> {
        let own = Token::of(claim);
        let mut look = place.publish(own, self.node.clock.now()).await?;
        if let Some(epoch) = claim.foreign_after {
            // A round that began before the takeover may have objected after the takeover deleted the objections.
            place.overrule(&look).await?;
            place.disown_objects_after(epoch).await?;
            // That may have taken long.
            look = place.look(self.node.clock.now()).await?;
        }
        // The next round finds out whether a newer token is a rival's, or that of this leader's successor.
        if !look.tokens.contains(&own) || judge(&look.tokens, claim) == Verdict::Rival {
            return Err(OwnershipError::NotStored(place.url.clone()));
        }
        let (epoch, token) = (claim.epoch, self.draw_token());
        let renewal = match place.location {
            OwnedLocation::Backups => {
                CatalogOperation::ChangeOwnership { change: OwnershipChange::Renew { epoch, token } }
            }
            OwnedLocation::Tiering => CatalogOperation::ChangeTiering { change: TieringChange::Renew { epoch, token } },
        };
        (self.node.change)(renewal).await?;
        Ok(place.withdraw_before(epoch, &look).await?)
    }
}

fn dispute(verdict: Verdict, look: &Look) -> Option<Dispute> {
    match &look.successor {
        _ if verdict == Verdict::Rival => Some(Dispute::Displaced),
        Some(by) => Some(Dispute::TakenOver { by: by.clone() }),
        None => look.is_contested.then_some(Dispute::Contested),
    }
}

/// A cluster that has moved holds its jobs already, or an operator has released them knowing that it may be a copy.
fn holds_jobs(dispute: Option<&Dispute>, has_moved: bool) -> bool {
    match dispute {
        Some(Dispute::Displaced) => !has_moved,
        Some(Dispute::TakenOver { .. }) => true,
        Some(Dispute::Contested) | None => false,
    }
}
