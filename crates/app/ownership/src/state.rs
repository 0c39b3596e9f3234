//! Derives the one state that operators see, and what the cluster may do at a location. Pure.
//!
//! Holds: a reason names no stream and no object, because every access key may read the problems of a cluster.

use thalweg_catalog::{Catalog, Dispute, JobTerms, OwnedLocation};
use thalweg_proto::v1::{OwnershipDescription, OwnershipState};

use crate::is_recorded;

const MOVED: &str = "this cluster has started at other addresses and may be a copy, so it runs no jobs and writes no \
    backups or tiered objects. If it has moved and the original is gone, run `thalweg admin confirm-move`";
const SOURCE_RUNS: &str = "this standby has been promoted, but its source is running too, so both sites can accept \
    writes. Keep clients away from the source, copy its remaining records with `thalweg standby remainder`, and shut \
    it down. If this cluster has not taken over yet, run `thalweg admin take-over` here, so that the source holds \
    (suspends) its jobs. If this is a drill, no action is needed";
const STILL_HELD: &str = "jobs are held, because another cluster had replaced this one. To run them on this cluster, \
    run `thalweg admin take-over`";

/// Whether the moves of the cluster allow it to write to a location. The tokens there have the last word.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission {
    /// They do.
    Granted,
    /// The cluster has moved, and an operator has not confirmed that.
    Held,
    /// The move is confirmed, but the original may still be renewing the token.
    Verifying,
}

/// See [`Permission`].
pub fn permission(catalog: &Catalog, terms: &JobTerms, location: OwnedLocation) -> Permission {
    if terms.is_move_unconfirmed {
        Permission::Held
    } else if is_recorded(catalog) && catalog.ownership().at(location).moves < terms.moves {
        Permission::Verifying
    } else {
        Permission::Granted
    }
}

pub(crate) fn displaced(location: OwnedLocation) -> String {
    let (name, effect, other_command) = match location {
        OwnedLocation::Backups => ("backup", "does not create or delete backups", ""),
        OwnedLocation::Tiering => (
            "tiering",
            "does not tier records or delete tiered objects",
            " (or `thalweg tiering claim`, to take over only the tiering location)",
        ),
    };
    format!(
        "another cluster owns the {name} location, so this cluster {effect}. Either this cluster is a copy, or its \
         disks were rolled back. If this is the cluster to keep, first stop the other one. If this cluster's disks \
         lack the newest records, and you have not run `thalweg admin recover`, run `thalweg admin rolled-back`. \
         Then run `thalweg admin take-over`{other_command}"
    )
}

/// One finding, with the state that it leads to.
struct Finding {
    state: OwnershipState,
    reason: String,
    /// The location to which the cluster does not write because of it.
    suspends: Option<OwnedLocation>,
}

fn at_location(catalog: &Catalog, terms: &JobTerms, location: OwnedLocation) -> Option<Finding> {
    let name = location.name();
    let is_verifying =
        catalog.owned_address(location).is_some() && permission(catalog, terms, location) == Permission::Verifying;
    let (state, reason, suspends) = match catalog.dispute(location) {
        Some(Dispute::Displaced) => (OwnershipState::Displaced, displaced(location), true),
        Some(Dispute::TakenOver { by }) => {
            let reason = format!(
                "the standby {by} has taken over from this cluster. Keep clients away from this cluster, and copy its \
                 remaining records with `thalweg standby remainder`. If this is the cluster to keep, stop the other one \
                 and run `thalweg admin take-over`"
            );
            (OwnershipState::Displaced, reason, false)
        }
        Some(Dispute::Contested) => {
            let reason = format!(
                "another cluster with the same id has tried to use the {name} location, and may be the original, so \
                 nothing is deleted there. Stop the cluster that is the copy, and run `thalweg admin take-over` on the \
                 one to keep"
            );
            (OwnershipState::Contested, reason, false)
        }
        None if is_verifying => {
            let reason = format!(
                "the cluster has moved, and waits for up to two minutes to see whether the original still writes to the \
                 {name} location"
            );
            (OwnershipState::Verifying, reason, true)
        }
        None => return None,
    };
    Some(Finding { state, reason, suspends: suspends.then_some(location) })
}

fn findings(catalog: &Catalog, terms: &JobTerms) -> Vec<Finding> {
    let finding = |state, reason: &str, suspends| Finding { state, reason: reason.to_owned(), suspends };
    let mut found = Vec::from_iter(OwnedLocation::ALL.into_iter().filter_map(|it| at_location(catalog, terms, it)));
    if let Some(owner) = catalog.backup_schedule().and_then(|schedule| schedule.yields_to.as_ref())
        && catalog.closed_standby().is_none()
    {
        let reason = format!(
            "scheduled backups are suspended, because cluster {owner} was writing to the same location when the \
             definitions were applied. The deliveries and triggers in those definitions are running, and may write to \
             the same destinations as that cluster. If this is a test cluster, change or delete them, and also the \
             backup schedule. Run `thalweg admin take-over` only if this cluster replaces that one"
        );
        found.push(finding(OwnershipState::Displaced, &reason, Some(OwnedLocation::Backups)));
    }
    if catalog.ownership().is_source_running && catalog.standby().is_some() {
        found.push(finding(OwnershipState::Contested, SOURCE_RUNS, None));
    }
    if terms.is_move_unconfirmed {
        found.push(finding(OwnershipState::Held, MOVED, Some(OwnedLocation::Backups)));
    } else if terms.is_held && found.iter().all(|found| found.state != OwnershipState::Displaced) {
        found.push(finding(OwnershipState::Held, STILL_HELD, None));
    }
    found
}

/// The state of the cluster: the most serious one that a finding leads to.
pub fn describe(catalog: &Catalog, terms: &JobTerms) -> OwnershipDescription {
    let found = findings(catalog, terms);
    OwnershipDescription {
        state: found.iter().map(|found| found.state).max().unwrap_or(OwnershipState::Owner).into(),
        jobs_held: terms.is_held,
        reasons: found.into_iter().map(|found| found.reason).collect(),
    }
}

/// The reasons that need an operator. Each node reports an unconfirmed move by itself, and verifying ends without help.
pub(crate) fn problems(catalog: &Catalog, terms: &JobTerms) -> Vec<String> {
    let needs_operator = |found: &Finding| match found.state {
        OwnershipState::Contested | OwnershipState::Displaced => true,
        OwnershipState::Held => !terms.is_move_unconfirmed,
        _ => false,
    };
    findings(catalog, terms).into_iter().filter(needs_operator).map(|found| found.reason).collect()
}

/// Why the cluster makes no scheduled backups, if its ownership is the reason.
pub fn suspension(catalog: &Catalog, terms: &JobTerms) -> Option<String> {
    let suspends_backups = |found: &Finding| found.suspends == Some(OwnedLocation::Backups);
    findings(catalog, terms).into_iter().find(suspends_backups).map(|found| found.reason)
}

#[cfg(test)]
mod tests {
    use thalweg_catalog::{Command, FeatureLevel, OwnershipChange, ScheduleChange, ScheduleSettings, StorageAddress};
    use thalweg_types::UnixMillis;

    use super::*;

    fn with_schedule(dispute: Option<Dispute>) -> Catalog {
        let (mut catalog, now) = (Catalog::new(), UnixMillis(1));
        let to = StorageAddress { url: "s3://b/a".to_owned(), connection: None };
        let change = Box::new(ScheduleChange::Set(ScheduleSettings { to, every_secs: 30, keep_secs: 60 }));
        let found =
            OwnershipChange::Note { location: OwnedLocation::Backups, takeovers: 0, dispute, holds_jobs: false };
        catalog.apply(&Command::RaiseFeatureLevel { to: FeatureLevel::OWNERSHIP }).unwrap();
        catalog.apply(&Command::ChangeBackupSchedule { change, now }).unwrap();
        catalog.apply(&Command::ChangeOwnership { change: found, now }).unwrap();
        catalog
    }

    #[test]
    fn each_finding_has_a_state_and_decides_about_backups_and_problems() {
        use OwnershipState::{Contested, Displaced, Held, Owner, Verifying};
        let at_home = JobTerms::default();
        let confirmed = JobTerms { moves: 1, ..JobTerms::default() };
        let moved = JobTerms { is_held: true, is_move_unconfirmed: true, ..confirmed.clone() };
        let still_held = JobTerms { is_held: true, ..JobTerms::default() };
        let taken_over = Some(Dispute::TakenOver { by: "b".to_owned() });
        // The dispute and the terms; the state, whether backups are made, and the number of problems.
        let cases = [
            (None, &at_home, (Owner, true, 0)),
            (None, &moved, (Held, false, 0)),
            (None, &still_held, (Held, true, 1)),
            (None, &confirmed, (Verifying, false, 0)),
            (Some(Dispute::Displaced), &moved, (Displaced, false, 1)),
            (Some(Dispute::Displaced), &confirmed, (Displaced, false, 1)),
            (Some(Dispute::Contested), &at_home, (Contested, true, 1)),
            (taken_over, &at_home, (Displaced, true, 1)),
        ];
        for (dispute, terms, expected) in cases {
            let catalog = with_schedule(dispute.clone());
            let backs_up = suspension(&catalog, terms).is_none();
            let found = (describe(&catalog, terms).state(), backs_up, problems(&catalog, terms).len());
            assert_eq!(found, expected, "{dispute:?} {terms:?}");
        }
    }
}
