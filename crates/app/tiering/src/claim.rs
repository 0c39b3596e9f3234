//! Whether the objects in the storage are this cluster's: its [`Claim`] against the tokens there.
//!
//! ```text
//! tiered/<cluster>/owner/<epoch>-<token>     an empty file for the newest confirmed epoch, and perhaps for the next
//! tiered/<cluster>/rivals/<time>             written by a cluster that has lost, so that the winner deletes nothing
//! ```
//! A cluster writes its token and then lists all. If a copy does the same in the same epoch, at least one of them sees the
//! other. Afterwards the one that is behind always finds a later epoch.

use thalweg_catalog::Claim;

use crate::Tiering;
use crate::storage::{Storage, TierError};

pub(crate) const OWNER: &str = "owner";
pub(crate) const RIVALS: &str = "rivals";

/// A token in the storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Marker {
    pub(crate) epoch: u64,
    token: u64,
}

impl Marker {
    pub(crate) fn of(claim: Claim) -> Marker {
        Marker { epoch: claim.epoch, token: claim.token }
    }

    pub(crate) fn name(self) -> String {
        format!("{:020}-{:016x}", self.epoch, self.token)
    }

    fn parse(name: &str) -> Option<Marker> {
        let (epoch, token) = name.split_once('-')?;
        let marker = Marker { epoch: epoch.parse().ok()?, token: u64::from_str_radix(token, 16).ok()? };
        (marker.name() == name).then_some(marker)
    }
}

/// What the tokens say.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Ours,
    /// Another cluster has gone on from the same catalog.
    Rival,
    /// This is not the storage to which the cluster has written.
    Lost,
}

/// `claim` must be at least as new as the listing.
pub(crate) fn judge(markers: &[Marker], claim: Claim) -> Verdict {
    if markers.iter().any(|marker| marker.epoch >= claim.epoch && *marker != Marker::of(claim)) {
        Verdict::Rival
    } else if markers.is_empty() && claim.is_used() && claim.foreign_after.is_none() {
        Verdict::Lost
    } else {
        Verdict::Ours
    }
}

pub(crate) async fn markers(storage: &Storage) -> Result<Vec<Marker>, TierError> {
    Ok(storage.objects.files(OWNER).await?.iter().filter_map(|name| Marker::parse(name)).collect())
}

/// The claim, if this cluster may write and delete objects.
pub(crate) async fn check(tiering: &Tiering, storage: &Storage) -> Result<Claim, TierError> {
    if tiering.node.holds_jobs() {
        return Err(TierError::Held);
    }
    let markers = markers(storage).await?;
    // The catalog of this node may lag behind the token that the controller's leader has just written.
    let is_ours = |claim| judge(&markers, claim) != Verdict::Rival;
    let has_claim = |catalog: &thalweg_catalog::Catalog| catalog.tiering().is_some_and(|it| is_ours(it.claim));
    thalweg_node_handles::catalog_with(&tiering.node.catalog, has_claim).await;
    let claim = tiering.storages.claim();
    match judge(&markers, claim) {
        Verdict::Ours => Ok(claim),
        Verdict::Rival => Err(TierError::Rival),
        Verdict::Lost => Err(TierError::Lost(storage.address(storage.objects.root()))),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use thalweg_types::UnixMillis;

    use super::*;

    /// A cluster, and how far it is in a renewal.
    #[derive(Clone, Copy)]
    struct Cluster {
        claim: Claim,
        step: u8,
        renewals: u32,
    }

    /// One step of what the controller's leader does.
    fn step(cluster: &mut Cluster, markers: &mut Vec<Marker>, token: u64) {
        let is_ours = judge(markers, cluster.claim) == Verdict::Ours;
        cluster.step = match cluster.step {
            0 | 2 if !is_ours => 0,
            1 => {
                markers.push(Marker::of(cluster.claim));
                2
            }
            3 => {
                cluster.claim = Claim { epoch: cluster.claim.epoch + 1, token, ..cluster.claim };
                cluster.renewals += 1;
                4
            }
            4 => {
                markers.retain(|marker| marker.epoch + 1 >= cluster.claim.epoch);
                0
            }
            step => step + 1,
        };
    }

    proptest! {
        /// The first renewal confirms the token from before the copy was made, which both have.
        #[test]
        fn of_two_copies_at_most_one_confirms_a_token_of_its_own(turns in prop::collection::vec(0usize..2, 0..80)) {
            let claim = Claim { epoch: 7, token: 99, confirmed_until: UnixMillis(1), ..Claim::default() };
            let mut clusters = [Cluster { claim, step: 0, renewals: 0 }; 2];
            let mut markers = vec![Marker { epoch: 6, token: 98 }];
            turns.into_iter().for_each(|turn| step(&mut clusters[turn], &mut markers, turn as u64));
            prop_assert!(clusters.iter().any(|cluster| cluster.renewals <= 1));
        }

        #[test]
        fn names_of_markers_read_back(epoch: u64, token: u64, other in "\\PC{0,40}") {
            prop_assert_eq!(Marker::parse(&Marker { epoch, token }.name()), Some(Marker { epoch, token }));
            prop_assert_eq!(Marker::parse(&other), None);
        }
    }

    #[test]
    fn storage_without_a_token_is_only_right_before_the_first_one_and_after_a_take_over() {
        let used = Claim { epoch: 3, confirmed_until: UnixMillis(1), ..Claim::default() };
        let verdicts =
            [Claim::default(), used, Claim { foreign_after: Some(2), ..used }].map(|claim| judge(&[], claim));
        assert_eq!(verdicts, [Verdict::Ours, Verdict::Lost, Verdict::Ours]);
    }
}
