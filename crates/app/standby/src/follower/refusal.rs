//! Remembers that a backup does not fit into the standby, until a backup has been loaded.
//!
//! A standby may open although its storage is lost or damaged. But an attempt that fails for such a reason does not show
//! that the standby has room now, and only `--force` accepts the loss of a stream that did not fit.
//!
//! Holds: while a refusal stands, every failure is reported as one. The next leader therefore finds it in the catalog.

use parking_lot::Mutex;
use thalweg_catalog::{BackupTrouble, TroubleCause};

use crate::Failure;

/// The last failure that showed that the standby would open without some records.
#[derive(Debug, Default)]
pub(super) struct Refusal(Mutex<Option<Failure>>);

impl Refusal {
    /// Continues the refusal that an earlier leader of the controller has reported.
    pub(super) fn recall(&self, reported: Option<&BackupTrouble>) {
        if let Some(trouble) = reported.filter(|trouble| trouble.cause == TroubleCause::Incomplete) {
            self.0.lock().get_or_insert_with(|| Failure(trouble.clone()));
        }
    }

    pub(super) fn clear(&self) {
        *self.0.lock() = None;
    }

    /// Notes the failure of an attempt, and returns the failure by which that attempt is judged.
    pub(super) fn after(&self, failure: Failure) -> Failure {
        match &mut *self.0.lock() {
            refusal if failure.0.cause == TroubleCause::Incomplete => refusal.insert(failure).clone(),
            Some(Failure(refusal)) => {
                let text = format!("{}; the last attempt failed for another reason: {}", refusal.text, failure.0.text);
                Failure::new(TroubleCause::Incomplete, text)
            }
            None => failure,
        }
    }
}

#[cfg(test)]
mod tests {
    use TroubleCause::{Cluster, Damaged, Incomplete, NoBackup, OtherCluster, Storage};

    use super::*;

    const OTHERS: [TroubleCause; 5] = [Storage, Damaged, Cluster, NoBackup, OtherCluster];

    fn judged(refusal: &Refusal, cause: TroubleCause) -> TroubleCause {
        refusal.after(Failure::new(cause, "failed")).0.cause
    }

    #[test]
    fn only_a_loaded_backup_ends_a_refusal() {
        let refusal = Refusal::default();
        judged(&refusal, Incomplete);
        assert_eq!(OTHERS.map(|cause| judged(&refusal, cause)), [Incomplete; 5]);
        refusal.clear();
        assert_eq!(OTHERS.map(|cause| judged(&refusal, cause)), OTHERS);
    }

    #[test]
    fn the_next_leader_continues_a_refusal_and_no_other_failure() {
        for (first, expected) in [(Incomplete, Incomplete), (Damaged, Storage)] {
            let (earlier, next) = (Refusal::default(), Refusal::default());
            judged(&earlier, first);
            next.recall(Some(&earlier.after(Failure::new(Cluster, "a node is down")).0));
            assert_eq!(judged(&next, Storage), expected);
        }
    }
}
