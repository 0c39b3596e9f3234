//! Makes the voters of a shard's group those that the catalog wants.
//!
//! When a leader reports that a placement is complete, the catalog releases the replicas that it leaves
//! out, and a released replica deletes its log. So two leaders whose images of the catalog are outdated
//! in different ways must not undo each other's changes.
//!
//! Holds:
//! * The number of a placement is in the group's log, and its leader has applied it, before the leader
//!   changes the voters.
//! * A leader follows no placement that is older than the newest one in its log.
//! * Both steps happen in one term, so that no other leader comes between them.
//!
//! So once a placement is complete, a voter that it leaves out returns only by a later placement, which
//! the catalog knew first.

use std::collections::BTreeSet;
use std::time::Duration;

use thalweg_types::NodeId;

use crate::replica::Replica;
use crate::state::ApplyOutcome;

/// How long a group without a majority may delay the changes of other groups.
const PLACE_TIMEOUT: Duration = Duration::from_secs(10);

/// A placement that a leader carries out in its term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Placed {
    pub(crate) placement: u64,
    pub(crate) term: u64,
}

/// Whether a leader may change the voters by `placement`, if `newest` is the newest placement in its log.
pub(crate) fn may_follow(placement: u64, newest: u64) -> bool {
    placement >= newest
}

/// Writes the placement into the log, and then makes `voters` the voters. After an error the caller must
/// try again.
pub(crate) async fn apply_placement(replica: &Replica, placed: Placed, voters: BTreeSet<NodeId>) -> Result<(), String> {
    let newest = replica.state().with(|state| state.placement());
    if !may_follow(placed.placement, newest) {
        return Err(format!("placement {} is older than placement {newest} in the log", placed.placement));
    }
    replica.check_removals(&voters).map_err(|error| error.to_string())?;
    if newest < placed.placement {
        let outcome = tokio::time::timeout(PLACE_TIMEOUT, replica.place(placed)).await;
        let outcome =
            outcome.map_err(|_| "the placement is not committed yet".to_owned())?.map_err(|error| error.to_string())?;
        if outcome != ApplyOutcome::Done {
            return Err(format!("placement {} was rejected: {outcome:?}", placed.placement));
        }
    }
    let changed = replica.group().change_voters_in(placed.term, voters).await;
    changed.map_err(|error| error.to_string())?;
    replica.set_placed(placed);
    Ok(())
}
