//! Whether this cluster may write and delete the objects in the storage. [`thalweg_ownership`] has the rules.

pub(crate) use thalweg_backup::owners::Token as Marker;
use thalweg_catalog::{Catalog, Claim, OwnedLocation};
pub(crate) use thalweg_ownership::{OWNER, Verdict, judge};
use thalweg_ownership::{OwnershipError, Permission, permission};

use crate::Tiering;
use crate::storage::{Storage, TierError};

pub(crate) const DISPLACED: OwnershipError = OwnershipError::Displaced(OwnedLocation::Tiering);

pub(crate) async fn markers(storage: &Storage) -> Result<Vec<Marker>, TierError> {
    Ok(thalweg_ownership::tiering_tokens(&storage.objects).await?)
}

/// The claim, if this cluster may write and delete objects.
pub(crate) async fn check(tiering: &Tiering, storage: &Storage) -> Result<Claim, TierError> {
    let terms = tiering.node.job_terms.borrow().clone();
    match permission(&tiering.storages.catalog(), &terms, OwnedLocation::Tiering) {
        Permission::Granted => {}
        Permission::Held => return Err(OwnershipError::Held.into()),
        Permission::Verifying => return Err(OwnershipError::Verifying.into()),
    }
    let markers = markers(storage).await?;
    // The catalog of this node may lag behind the token that the controller's leader has just written.
    let is_ours = |claim| judge(&markers, claim) != Verdict::Rival;
    let has_claim = |catalog: &Catalog| catalog.tiering().is_some_and(|it| is_ours(it.claim));
    thalweg_node_handles::catalog_with(&tiering.node.catalog, has_claim).await;
    let claim = tiering.storages.claim();
    match judge(&markers, claim) {
        Verdict::Ours => Ok(claim),
        Verdict::Rival => Err(DISPLACED.into()),
        Verdict::Lost => Err(OwnershipError::Lost(storage.address(storage.objects.root())).into()),
    }
}
