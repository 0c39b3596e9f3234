//! Records what the cluster has found at its locations, and the decisions of operators about them.

use std::sync::Arc;

use thalweg_types::UnixMillis;

use crate::{Applied, Catalog, Outcome, OwnedLocation, OwnershipChange, Standing, TieringChange};

impl Catalog {
    pub(super) fn change_ownership(&mut self, change: &OwnershipChange, now: UnixMillis) -> Outcome {
        let mut next = (*self.ownership).clone();
        match change {
            OwnershipChange::Renew { epoch, token } if next.backup_claim.epoch == *epoch => {
                next.backup_claim = next.backup_claim.renewed(*token, now);
            }
            OwnershipChange::Renew { .. } => {}
            OwnershipChange::Note { location, takeovers, dispute, holds_jobs } => {
                let standing = next.at_mut(*location);
                if standing.takeovers == *takeovers && standing.dispute != *dispute {
                    standing.dispute.clone_from(dispute);
                    standing.holds_jobs |= *holds_jobs;
                }
            }
            OwnershipChange::Settle { location, moves, token } if next.at(*location).moves < *moves => {
                next.at_mut(*location).moves = *moves;
                if *location == OwnedLocation::Backups {
                    next.writer = *token;
                }
            }
            OwnershipChange::Settle { .. } => {}
            OwnershipChange::Take { location, moves, rival_epoch, token } => {
                match (location, *rival_epoch) {
                    (OwnedLocation::Backups, Some(rival_epoch)) => {
                        next.backup_claim = next.backup_claim.taken_over(rival_epoch, *token, now);
                        next.writer = *token;
                    }
                    (OwnedLocation::Tiering, Some(rival_epoch)) => {
                        self.change_tiering(&TieringChange::TakeOver { rival_epoch, token: *token }, now)?;
                    }
                    (_, None) => {}
                }
                let standing = next.at_mut(*location);
                let takeovers = standing.takeovers.saturating_add(1);
                *standing = Standing { moves: standing.moves.max(*moves), takeovers, ..Standing::default() };
            }
            OwnershipChange::ReleaseJobs => {
                OwnedLocation::ALL.into_iter().for_each(|location| next.at_mut(location).holds_jobs = false);
            }
            OwnershipChange::NoteSource { is_running } => next.is_source_running = *is_running,
        }
        if next == *self.ownership {
            return Ok(Applied::Unchanged);
        }
        self.ownership = Arc::new(next);
        Ok(Applied::Changed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Command, Dispute};

    const BACKUPS: OwnedLocation = OwnedLocation::Backups;

    fn change(catalog: &mut Catalog, change: OwnershipChange) {
        catalog.apply(&Command::ChangeOwnership { change, now: UnixMillis(1) }).unwrap();
    }

    fn found(dispute: Option<Dispute>, takeovers: u64) -> OwnershipChange {
        OwnershipChange::Note { location: BACKUPS, takeovers, holds_jobs: dispute.is_some(), dispute }
    }

    #[test]
    fn only_an_operator_ends_a_hold_and_the_same_finding_does_not_renew_it() {
        let mut catalog = Catalog::new();
        change(&mut catalog, found(Some(Dispute::Displaced), 0));
        change(&mut catalog, found(None, 0));
        assert!(catalog.ownership().holds_jobs());

        change(&mut catalog, found(Some(Dispute::Displaced), 0));
        change(&mut catalog, OwnershipChange::ReleaseJobs);
        change(&mut catalog, found(Some(Dispute::Displaced), 0));
        assert!(!catalog.ownership().holds_jobs());
        assert_eq!(catalog.ownership().backups.dispute, Some(Dispute::Displaced), "the location stays with its owner");
    }

    #[test]
    fn a_takeover_outranks_the_rival_and_findings_from_before_it() {
        let mut catalog = Catalog::new();
        change(&mut catalog, found(Some(Dispute::Displaced), 0));
        change(&mut catalog, OwnershipChange::Take { location: BACKUPS, moves: 2, rival_epoch: Some(70), token: 9 });
        change(&mut catalog, found(Some(Dispute::Displaced), 0));
        assert_eq!(catalog.ownership().backups, Standing { moves: 2, takeovers: 1, dispute: None, holds_jobs: false });
        assert!(catalog.claim(BACKUPS).epoch > 70);
        assert_eq!(catalog.ownership().writer, 9);
    }
}
