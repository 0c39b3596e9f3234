//! Counts how often a cluster has started at other addresses, and how many of these moves are confirmed. Pure.
//!
//! Jobs are held while a move is unconfirmed, because the cluster may be a copy. The counts are in the identity of each
//! node and not in the catalog, so that they work at every feature level, and before the first command is committed.
//!
//! Holds: both counts only rise, so nodes agree in whatever order they exchange them.

use serde::{Deserialize, Serialize};
use thalweg_proto::peer;

/// The moves of a cluster, as one node knows them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moves {
    seen: u64,
    confirmed: u64,
}

impl Moves {
    pub(crate) fn is_none(&self) -> bool {
        self.seen == 0
    }

    pub(crate) fn count(self) -> u64 {
        self.seen
    }

    pub(crate) fn holds_jobs(self) -> bool {
        self.seen > self.confirmed
    }

    /// The counts after a start at other addresses.
    pub(crate) fn moved(self) -> Moves {
        Moves { seen: self.seen + 1, ..self }
    }

    pub(crate) fn confirmed(self) -> Moves {
        Moves { confirmed: self.seen, ..self }
    }

    /// What two nodes know together.
    pub(crate) fn merged(self, other: Moves) -> Moves {
        Moves { seen: self.seen.max(other.seen), confirmed: self.confirmed.max(other.confirmed) }
    }
}

impl From<peer::Moves> for Moves {
    fn from(peer::Moves { seen, confirmed }: peer::Moves) -> Moves {
        Moves { seen, confirmed }
    }
}

impl From<Moves> for peer::Moves {
    fn from(Moves { seen, confirmed }: Moves) -> peer::Moves {
        peer::Moves { seen, confirmed }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_confirmation_covers_one_move_on_all_nodes(confirmed in 0u64..9, open in 0u64..3) {
            let copy = Moves { seen: confirmed + open, confirmed }.moved();
            prop_assert!(copy.holds_jobs());
            prop_assert!(Moves::default().merged(copy).holds_jobs(), "a new node of the copy");
            prop_assert!(!copy.merged(copy.confirmed()).holds_jobs(), "a node that starts after the confirmation");
            prop_assert!(copy.confirmed().moved().merged(copy.confirmed()).holds_jobs(), "a copy of the moved cluster");
        }
    }
}
