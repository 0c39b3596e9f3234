//! Keeps a promotion refused while the storage is down. Pure.
//!
//! A standby may open without its storage. But an attempt that cannot read the storage does not show that the cause of an
//! earlier refusal is gone, and the operator has been told that only `--force` accepts that loss.

use thalweg_catalog::{Catalog, TroubleCause};

use crate::Failure;

/// The failure of the last attempt that read the storage, if it found that the standby would lose records.
#[derive(Debug, Default)]
pub(super) struct Refusal(Option<Failure>);

impl Refusal {
    /// The refusal that an earlier leader of the controller has reported.
    pub(super) fn recorded_in(catalog: &Catalog) -> Refusal {
        let trouble = catalog.closed_standby().and_then(|standby| standby.trouble.clone());
        Refusal(trouble.filter(|trouble| trouble.cause == TroubleCause::Incomplete).map(Failure))
    }

    /// Notes the failure of an attempt, and returns the failure by which that attempt is judged.
    pub(super) fn after(&mut self, failure: Option<Failure>) -> Option<Failure> {
        match (&failure, &self.0) {
            (Some(Failure(latest)), Some(Failure(refusal))) if latest.cause == TroubleCause::Storage => {
                let text = format!("{}; the backups cannot be read now: {}", refusal.text, latest.text);
                return Some(Failure::new(TroubleCause::Incomplete, text));
            }
            (Some(Failure(latest)), _) if latest.cause == TroubleCause::Cluster => {}
            _ => self.0 = failure.clone().filter(|failure| failure.0.cause == TroubleCause::Incomplete),
        }
        failure
    }
}

#[cfg(test)]
mod tests {
    use TroubleCause::{Cluster, Damaged, Incomplete, Storage};

    use super::*;

    /// Whether the last of these attempts prevents the opening.
    fn is_refused(attempts: &[Option<TroubleCause>]) -> bool {
        let mut refusal = Refusal::default();
        let judge = |_, cause: &Option<TroubleCause>| refusal.after(cause.map(|cause| Failure::new(cause, "failed")));
        attempts.iter().fold(None, judge).is_some_and(|failure| failure.prevents_opening())
    }

    #[test]
    fn an_outage_of_the_storage_does_not_end_a_refusal() {
        assert!(is_refused(&[Some(Incomplete), Some(Storage), Some(Storage)]));
        assert!(is_refused(&[Some(Incomplete), Some(Cluster), Some(Storage)]));
    }

    #[test]
    fn a_standby_opens_without_its_storage_unless_a_refusal_stands() {
        assert!(!is_refused(&[Some(Storage)]));
        assert!(!is_refused(&[Some(Cluster), Some(Storage)]));
        assert!(!is_refused(&[Some(Incomplete), None, Some(Storage)]));
        assert!(!is_refused(&[Some(Incomplete), Some(Damaged), Some(Storage)]));
    }
}
