//! The controller's leader renews the cluster's claim to the objects. Records are tiered only up to the last renewal.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt;
use thalweg_catalog::{Catalog, CatalogOperation, TieringChange};
use tokio::time::{Instant, sleep};

use crate::Tiering;
use crate::claim::{self, Marker, OWNER, RIVALS};
use crate::report::Topic;
use crate::storage::{Storage, TierError};

const LOOK_INTERVAL: Duration = Duration::from_millis(500);
const RENEWAL_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// After a failure.
const RETRY_INTERVAL_MAX: Duration = Duration::from_secs(5);

/// A record waits for two renewals at most, which is half of the shortest time for which a stream keeps records local.
fn renewal_interval(catalog: &Catalog) -> Duration {
    let kept = catalog.streams().filter_map(|stream| stream.settings.keep_local_secs).min();
    kept.map_or(RENEWAL_INTERVAL_MAX, |secs| Duration::from_secs(secs) / 4).min(RENEWAL_INTERVAL_MAX)
}

pub(crate) async fn run(tiering: &Tiering) {
    let (mut tried, mut failures) = (None::<Instant>, 0_u32);
    loop {
        sleep(LOOK_INTERVAL).await;
        let catalog = tiering.storages.catalog();
        if !tiering.leads_controller() || !catalog.uses_tiering() {
            (tried, failures) = (None, 0);
            tiering.report.set_problem(Topic::Claim, None);
            continue;
        }
        let claim = tiering.storages.claim();
        let is_urgent = failures > 0 || !claim.is_used() || claim.foreign_after.is_some();
        let interval = renewal_interval(&catalog).min(if is_urgent { RETRY_INTERVAL_MAX } else { Duration::MAX });
        if tried.is_some_and(|tried| tried.elapsed() < interval) {
            continue;
        }
        let renewed = renew(tiering).await;
        tried = Some(Instant::now());
        failures = if renewed.is_ok() { 0 } else { failures.saturating_add(1) };
        // A single failure may be a change of the leader.
        let problem = renewed.err().filter(|_| failures > 1);
        let problem = problem.map(|error| format!("no records are tiered and no objects deleted: {error}"));
        tiering.report.set_problem(Topic::Claim, problem);
    }
}

async fn renew(tiering: &Tiering) -> Result<(), TierError> {
    let storage = tiering.storages.current()?;
    let claim = match claim::check(tiering, &storage).await {
        Err(TierError::Rival) => return object_to_rival(tiering, &storage).await,
        checked => checked?,
    };
    let own = Marker::of(claim);
    storage.objects.put_file(OWNER, &own.name(), Bytes::new()).await?;
    if let Some(epoch) = claim.foreign_after {
        disown_objects_after(&storage, epoch).await?;
    }
    let markers = claim::markers(&storage).await?;
    if !markers.contains(&own) {
        return Err(TierError::NotStored(storage.address(&format!(
            "{}/{OWNER}/{}",
            storage.objects.root(),
            own.name()
        ))));
    }
    if claim::judge(&markers, claim) != claim::Verdict::Ours {
        return object_to_rival(tiering, &storage).await;
    }
    let change = TieringChange::Renew { epoch: claim.epoch, token: tiering.draw_token() };
    (tiering.node.change)(CatalogOperation::ChangeTiering { change }).await?;
    for old in markers.iter().filter(|marker| marker.epoch < claim.epoch) {
        storage.objects.delete_file(OWNER, &old.name()).await?;
    }
    Ok(())
}

/// The rival may be a test that was started while this cluster was down, so it must not delete what this one needs.
async fn object_to_rival(tiering: &Tiering, storage: &Storage) -> Result<(), TierError> {
    // A leader that has been deposed would take the tokens of its successor for a rival's.
    let markers = claim::markers(storage).await?;
    tiering.node.confirmed_catalog().await?;
    if claim::judge(&markers, tiering.storages.claim()) != claim::Verdict::Rival {
        return Ok(());
    }
    let hour = tiering.node.clock.now().0 / HOUR_MS * HOUR_MS;
    let (name, earlier) = (format!("{hour:015}"), storage.objects.files(RIVALS).await?);
    if !earlier.contains(&name) {
        storage.objects.put_file(RIVALS, &name, Bytes::new()).await?;
    }
    for old in earlier.iter().filter(|old| **old < name) {
        storage.objects.delete_file(RIVALS, old).await?;
    }
    Err(TierError::Rival)
}

const HOUR_MS: u64 = 3_600_000;

/// The rival's objects have other records at log indexes that this cluster has yet to tier.
async fn disown_objects_after(storage: &Storage, epoch: u64) -> Result<(), TierError> {
    let mut objects = pin!(storage.objects.all_objects());
    while let Some(listed) = objects.try_next().await? {
        if listed.object.epoch > epoch {
            storage.objects.disown(listed.shard, &listed.object).await?;
        }
    }
    Ok(())
}

impl Tiering {
    /// A number that no other process draws.
    pub(crate) fn draw_token(&self) -> u64 {
        self.node.seed ^ self.node.clock.now().0
    }
}
