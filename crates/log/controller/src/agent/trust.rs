//! Decides whether this node accepts changes of the catalog instead of whole catalogs.
//!
//! Holds: after changes that did not apply, the node accepts no changes until it has received a whole
//! catalog. If the changes of one leader fail repeatedly, for example because one node cannot read
//! everything that the other writes, that leader sends only whole catalogs. This costs more but is
//! always correct.

/// After this many failures, no more changes are accepted from the same leader.
const FAILURES_MAX: u32 = 3;

/// The results of one leader's updates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Trust {
    lost: bool,
    failures: u32,
}

impl Trust {
    /// Records whether the catalog of an update was `whole`, and whether it could be read. Returns
    /// whether [`Trust::takes_changes`] changed, which the leader has to know.
    pub(super) fn note(&mut self, whole: bool, read: bool) -> bool {
        let before = self.takes_changes();
        if !read {
            self.failures += u32::from(!self.lost);
            self.lost = true;
        } else if whole {
            self.lost = false;
        }
        self.takes_changes() != before
    }

    /// Whether the leader may send changes instead of whole catalogs.
    pub(super) fn takes_changes(&self) -> bool {
        !self.lost && self.failures < FAILURES_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_are_taken_again_after_a_whole_catalog_but_not_from_a_leader_whose_changes_keep_failing() {
        let mut trust = Trust::default();
        for _ in 0..FAILURES_MAX {
            assert!(trust.takes_changes());
            assert!(trust.note(false, false));
            assert!(!trust.note(false, false), "changes in flight fail for the same reason");
            assert!(!trust.note(false, true), "an update of leaders alone");
            assert!(!trust.takes_changes());
            trust.note(true, true);
        }
        assert!(!trust.takes_changes());
    }
}
