//! The files of one location: tokens, objections, and the mark of a takeover.
//!
//! A backup location has them in [`thalweg_backup::owners`]. A tiering location has them in the cluster's folder:
//!
//! ```text
//! tiered/<cluster>/owner/<epoch>-<token>     an empty file for the newest confirmed epoch, and perhaps for the next
//! tiered/<cluster>/rivals/<time>             written by a cluster that has lost, so that the winner deletes nothing
//! ```

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt;
use thalweg_backup::location::Store;
use thalweg_backup::owners::{self, RENEWAL_INTERVAL_MAX, Sign, Signs, Token};
use thalweg_backup::tiered::TierStore;
use thalweg_backup::{OpenStore, StoreError};
use thalweg_catalog::{Catalog, OwnedLocation};
use thalweg_types::UnixMillis;

/// The folder with the tokens at a tiering location.
pub const OWNER: &str = "owner";
/// The folder with the objections at a tiering location.
pub const RIVALS: &str = "rivals";

const HOUR_MS: u64 = 3_600_000;
/// How long an objection at a tiering location counts. The objects there are the only copy of their records.
const RIVAL_RESPECTED_MS: u64 = 7 * 24 * HOUR_MS;

/// A location that is open.
pub(crate) struct Place {
    pub(crate) location: OwnedLocation,
    /// Its address, for people.
    pub(crate) url: String,
    pub(crate) renewal_interval: Duration,
    files: Files,
}

enum Files {
    Backups { store: Store, lineage: String, cluster: String },
    Tiering(TierStore),
}

/// What a location shows.
#[derive(Default)]
pub(crate) struct Look {
    pub(crate) tokens: Vec<Token>,
    /// Whether a displaced cluster has objected recently.
    pub(crate) is_contested: bool,
    /// The standby that has taken over from this cluster.
    pub(crate) successor: Option<String>,
    /// At a backup location, the files that these findings come from.
    signs: Vec<Sign>,
}

/// The time between two renewals. A record waits for two renewals at most before it is tiered, which is half of the
/// shortest time for which a stream keeps records local.
pub(crate) fn renewal_interval(catalog: &Catalog, location: OwnedLocation) -> Duration {
    let wanted = match location {
        OwnedLocation::Backups => {
            catalog.backup_schedule().map(|schedule| Duration::from_secs(schedule.settings.every_secs.into()))
        }
        OwnedLocation::Tiering => {
            let kept = catalog.streams().filter_map(|stream| stream.settings.keep_local_secs).min();
            kept.map(|secs| Duration::from_secs(secs) / 4)
        }
    };
    wanted.map_or(RENEWAL_INTERVAL_MAX, |wanted| wanted.min(RENEWAL_INTERVAL_MAX))
}

/// The tokens at a tiering location.
pub async fn tiering_tokens(objects: &TierStore) -> Result<Vec<Token>, StoreError> {
    Ok(objects.files(OWNER).await?.iter().filter_map(|name| Token::parse(name)).collect())
}

/// Whether a displaced cluster has objected at a tiering location within the last week.
pub async fn has_recent_objection(objects: &TierStore, now: UnixMillis) -> Result<bool, StoreError> {
    let is_recent = |name: &String| name.parse().is_ok_and(|at: u64| at > now.minus_ms(RIVAL_RESPECTED_MS).0);
    Ok(objects.files(RIVALS).await?.iter().any(is_recent))
}

/// Returns whether there were any.
async fn delete_signs(store: &Store, look: &Look, is_meant: impl Fn(&Sign) -> bool) -> Result<bool, StoreError> {
    let meant = Vec::from_iter(look.signs.iter().filter(|sign| is_meant(sign)));
    for sign in &meant {
        sign.delete(store).await?;
    }
    Ok(!meant.is_empty())
}

impl Place {
    /// `None` if the cluster does not use such a location.
    pub(crate) fn open(
        catalog: &Catalog,
        location: OwnedLocation,
        stores: &OpenStore,
    ) -> Result<Option<Place>, StoreError> {
        let (Some(address), Some(cluster)) = (catalog.owned_address(location), catalog.cluster()) else {
            return Ok(None);
        };
        let store = stores(address)?;
        let mut url = address.url.trim_end_matches('/').to_owned();
        let files = match catalog.tiering().filter(|_| location == OwnedLocation::Tiering) {
            Some(tiering) => {
                let objects = TierStore::new(store, &tiering.folder);
                url = format!("{url}/{}", objects.root());
                Files::Tiering(objects)
            }
            None => {
                let lineage = cluster.former.first().map_or(&cluster.id, |first| &first.id).clone();
                Files::Backups { store, lineage, cluster: cluster.id.clone() }
            }
        };
        Ok(Some(Place { location, url, renewal_interval: renewal_interval(catalog, location), files }))
    }

    pub(crate) async fn look(&self, now: UnixMillis) -> Result<Look, StoreError> {
        let (store, own, id) = match &self.files {
            Files::Backups { store, lineage, cluster } => (store, lineage, cluster),
            Files::Tiering(objects) => {
                let is_contested = has_recent_objection(objects, now).await?;
                return Ok(Look { tokens: tiering_tokens(objects).await?, is_contested, ..Look::default() });
            }
        };
        let mut look = Look::default();
        for sign in Signs::list(store).await?.0 {
            match &sign {
                Sign::Token { lineage, token, .. } if lineage == own => look.tokens.push(*token),
                Sign::Objection { lineage, at } if lineage == own => {
                    look.is_contested |= owners::is_recent(*at, self.renewal_interval, now);
                }
                Sign::TakenOver { cluster, by } if cluster == id => look.successor = Some(by.clone()),
                _ => continue,
            }
            look.signs.push(sign);
        }
        Ok(look)
    }

    /// Writes the cluster's token, and returns a look with the tokens that the location lists afterwards.
    pub(crate) async fn publish(&self, token: Token, at: UnixMillis) -> Result<Look, StoreError> {
        match &self.files {
            Files::Backups { store, lineage, cluster } => {
                Sign::Token { lineage: lineage.clone(), cluster: cluster.clone(), token, at }.put(store).await?;
                self.look(at).await
            }
            Files::Tiering(objects) => {
                objects.put_file(OWNER, &token.name(), Bytes::new()).await?;
                Ok(Look { tokens: tiering_tokens(objects).await?, ..Look::default() })
            }
        }
    }

    /// Deletes the tokens of earlier epochs.
    pub(crate) async fn withdraw_before(&self, epoch: u64, look: &Look) -> Result<(), StoreError> {
        match &self.files {
            Files::Backups { store, .. } => {
                let is_old = |sign: &Sign| matches!(sign, Sign::Token { token, .. } if token.epoch < epoch);
                delete_signs(store, look, is_old).await?;
            }
            Files::Tiering(objects) => {
                for old in look.tokens.iter().filter(|old| old.epoch < epoch) {
                    objects.delete_file(OWNER, &old.name()).await?;
                }
            }
        }
        Ok(())
    }

    /// Asks the owner to delete nothing. The owner may be a test copy that was started while this cluster was down.
    pub(crate) async fn object(&self, look: &Look, now: UnixMillis) -> Result<(), StoreError> {
        let objects = match &self.files {
            Files::Backups { store, lineage, .. } => {
                Sign::Objection { lineage: lineage.clone(), at: now }.put(store).await?;
                let is_old = |sign: &Sign| matches!(sign, Sign::Objection { at, .. } if *at != now);
                return delete_signs(store, look, is_old).await.map(drop);
            }
            Files::Tiering(objects) => objects,
        };
        let name = format!("{:015}", now.0 / HOUR_MS * HOUR_MS);
        let earlier = objects.files(RIVALS).await?;
        if !earlier.contains(&name) {
            objects.put_file(RIVALS, &name, Bytes::new()).await?;
        }
        for old in earlier.iter().filter(|old| **old < name) {
            objects.delete_file(RIVALS, old).await?;
        }
        Ok(())
    }

    /// Deletes the objections and the mark of a takeover. Returns whether there were any.
    pub(crate) async fn overrule(&self, look: &Look) -> Result<bool, StoreError> {
        match &self.files {
            Files::Backups { store, .. } => delete_signs(store, look, |sign| !matches!(sign, Sign::Token { .. })).await,
            Files::Tiering(objects) => {
                let rivals = objects.files(RIVALS).await?;
                for rival in &rivals {
                    objects.delete_file(RIVALS, rival).await?;
                }
                Ok(!rivals.is_empty())
            }
        }
    }

    /// Moves the tiered objects of later epochs aside: they have other records at log indexes that this cluster has yet to
    /// tier. Backups need no such step, because each backup compares the objects that it reuses with the shards.
    pub(crate) async fn disown_objects_after(&self, epoch: u64) -> Result<(), StoreError> {
        let Files::Tiering(objects) = &self.files else { return Ok(()) };
        let mut all = pin!(objects.all_objects());
        while let Some(listed) = all.try_next().await? {
            if listed.object.epoch > epoch {
                objects.disown(listed.shard, &listed.object).await?;
            }
        }
        Ok(())
    }
}
