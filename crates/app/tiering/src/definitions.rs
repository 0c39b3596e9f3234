//! Keeps the definition of each tiered stream in the storage, so that `thalweg tiering restore` works without the cluster.
//!
//! Holds: a node saves a definition that contains a shard before it writes an object of that shard. The controller's leader
//! saves every change, and the definitions of streams that write no more objects. An unchanged stream causes no request.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_backup::tiered::EncodedDefinition;
use thalweg_catalog::{Catalog, FeatureLevel, KmsKey, Stream, StreamDefinition};
use thalweg_types::{KeyName, StreamId};
use tokio::time::sleep;

use crate::report::Topic;
use crate::storage::{Storage, TierError};
use crate::{Tiering, claim};

const LOOK_INTERVAL: Duration = Duration::from_millis(500);
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The definitions that this node knows to be in the storage.
#[derive(Default)]
pub(crate) struct Definitions(Mutex<BTreeMap<StreamId, Saved>>);

struct Saved {
    /// The generation of the location.
    generation: u32,
    /// The stream when it was last compared. It is encoded again only after the catalog has replaced it.
    stream: Arc<Stream>,
    /// They can change without a change of the stream.
    kms_keys: BTreeMap<KeyName, KmsKey>,
    /// It decides which fields the definition has.
    level: FeatureLevel,
    sha256: String,
}

impl Definitions {
    /// The definition of a stream, unless the storage is known to have it.
    fn unsaved(&self, catalog: &Catalog, stream: &Arc<Stream>) -> Option<EncodedDefinition> {
        let tiering = catalog.tiering().filter(|_| catalog.feature_level() >= FeatureLevel::OWNERSHIP)?;
        let mut all = self.0.lock();
        let is_current =
            |saved: &Saved| saved.generation == tiering.generation && saved.level == catalog.feature_level();
        let saved = all.get_mut(&stream.id).filter(|saved| is_current(saved));
        let kms_keys = catalog.kms_keys_of(stream);
        if saved.as_ref().is_some_and(|saved| Arc::ptr_eq(&saved.stream, stream) && saved.kms_keys == kms_keys) {
            return None;
        }
        let origin = catalog.saved_origin_of(stream);
        let definition = StreamDefinition { kms_keys, origin, ..StreamDefinition::of_tiered(stream)? };
        let encoded = EncodedDefinition::new(definition, tiering.claim.epoch, catalog.revision());
        match saved.filter(|saved| saved.sha256 == encoded.file.sha256) {
            Some(saved) => saved.stream = stream.clone(),
            None => return Some(encoded),
        }
        None
    }

    /// Saves the definition that a stream has in `catalog`. `storage` is the one that this catalog names.
    pub(crate) async fn save(&self, catalog: &Catalog, storage: &Storage, id: StreamId) -> Result<(), TierError> {
        let Some(stream) = catalog.stream_by_id(id) else { return Ok(()) };
        let Some(encoded) = self.unsaved(catalog, stream) else { return Ok(()) };
        storage.objects.save_definition(&encoded).await?;
        let generation = catalog.tiering().map_or(0, |tiering| tiering.generation);
        let kms_keys = catalog.kms_keys_of(stream);
        let level = catalog.feature_level();
        self.0
            .lock()
            .insert(id, Saved { generation, stream: stream.clone(), kms_keys, level, sha256: encoded.file.sha256 });
        Ok(())
    }

    /// Deletes the definitions of deleted streams that have no objects left, and notices those that have vanished.
    pub(crate) async fn sweep(
        &self,
        tiering: &Tiering,
        storage: &Storage,
        with_objects: &BTreeSet<StreamId>,
    ) -> Result<(), TierError> {
        let files = storage.objects.definitions(None).await?;
        let listed: BTreeSet<StreamId> = files.iter().map(|file| file.stream).collect();
        self.0.lock().retain(|id, _| listed.contains(id));
        let is_orphan = |catalog: &Catalog, id| !with_objects.contains(&id) && catalog.stream_by_id(id).is_none();
        if listed.iter().any(|id| is_orphan(&tiering.storages.catalog(), *id)) {
            // The stream may be newer than this node's catalog.
            let catalog = tiering.node.confirmed_catalog().await?;
            for file in files.iter().filter(|file| is_orphan(&catalog, file.stream)) {
                storage.objects.delete_definition(file).await?;
            }
        }
        Ok(())
    }
}

pub(crate) async fn run(tiering: &Tiering) {
    let mut failures = 0_u32;
    loop {
        sleep(if failures == 0 { LOOK_INTERVAL } else { RETRY_INTERVAL }).await;
        let saved = save_all(tiering).await;
        failures = if saved.is_ok() { 0 } else { failures.saturating_add(1) };
        let problem = saved.err().filter(|_| failures > 1);
        let problem = problem.map(|error| format!("the definitions of tiered streams cannot be saved: {error}"));
        tiering.report.set_problem(Topic::Definitions, problem);
    }
}

async fn save_all(tiering: &Tiering) -> Result<(), TierError> {
    let catalog = tiering.storages.catalog();
    let definitions = &tiering.definitions;
    definitions.0.lock().retain(|id, _| catalog.stream_by_id(*id).is_some());
    let Some(settings) = catalog.tiering().filter(|it| it.claim.is_used() && tiering.leads_controller()) else {
        return Ok(());
    };
    let unsaved =
        catalog.streams().filter(|stream| stream.is_tiered() && definitions.unsaved(&catalog, stream).is_some());
    let unsaved: Vec<StreamId> = unsaved.map(|stream| stream.id).collect();
    if unsaved.is_empty() {
        return Ok(());
    }
    let storage = tiering.storages.at(&settings.storage)?;
    // The renewal of the claim reports why this cluster may not write.
    if claim::check(tiering, &storage).await.is_err() {
        sleep(RETRY_INTERVAL).await;
        return Ok(());
    }
    for id in unsaved {
        definitions.save(&catalog, &storage, id).await?;
    }
    Ok(())
}
