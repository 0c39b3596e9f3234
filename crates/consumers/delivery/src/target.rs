//! The destination of a delivery: storage, or a service.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::{StreamExt, TryStreamExt};
use thalweg_catalog::{Catalog, OutgoingSettings, Place};
use thalweg_egress::{Outgoing, PlaceError, Refused, S3Access};
use thalweg_memory::{Loan, Recalled};

use crate::compute::compute;
use crate::contents::Contents;
use crate::counts::Written;
use crate::definition::{DEFAULT_PLACE, Definition, DefinitionError, Destination};
use crate::failed::Failed;
use crate::function::record_id;
use crate::http_endpoint::{HttpEndpoint, origin};
use crate::naming::Naming;
use crate::search::Search;
use crate::storage::{self, Existing, Object, Storage};

/// How long a service may take for a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(180);
/// Objects that are uploaded at the same time for one plan.
const PUTS_MAX: usize = 16;

/// What a node may use outside the cluster.
#[derive(Clone, Debug, Default)]
pub struct Outside {
    /// The hosts that it may call.
    pub outgoing: Outgoing,
    /// The folder for deliveries to `file:///`.
    pub folder: Option<PathBuf>,
    /// What a bucket is as long as the cluster has no default place.
    pub placeless: PlacelessBuckets,
}

/// What a bucket is without a place.
#[derive(Clone, Debug, Default)]
pub enum PlacelessBuckets {
    /// An error. A delivery waits for the place.
    #[default]
    Refused,
    /// A folder of its name in the folder for deliveries.
    Folders,
    /// This storage, for all of them.
    Given(Arc<dyn Storage>),
}

/// Why a delivery does not reach its destination.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TargetError {
    #[error(transparent)]
    Definition(#[from] DefinitionError),
    #[error(transparent)]
    Place(#[from] PlaceError),
    #[error(transparent)]
    Recalled(#[from] Recalled),
    #[error("the cluster has no place `{0}`: create it with `thalweg admin place put {0}`")]
    NoPlace(String),
    #[error(
        "the place `{place}` is not for {origin}, and its secret goes to no other address: create one with \
         `thalweg admin place put NAME --url {origin}`"
    )]
    OtherAddress { place: String, origin: String },
    #[error("{0}")]
    Refused(#[from] Refused),
    #[error("{0}")]
    Service(String),
    #[error("records are refused, and there is no place for them: set `errors` to s3://BUCKET/PREFIX. {0}")]
    NoErrors(String),
    #[error("`{0}` in the error output cannot be read: {1}; mend it or delete it")]
    Damaged(String, String),
    #[error("this node has no folder for deliveries: set `outgoing_dir`")]
    NoFolder,
    #[error("this version cannot read the settings of the delivery: {0}; upgrade the node")]
    Unreadable(String),
    #[error("this version cannot read what another one has begun in {0}; upgrade the node")]
    UnknownNote(thalweg_types::ShardId),
}

/// What a destination means in this cluster. If it is the same as before, connections are kept.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Meaning {
    Bucket { bucket: String, place: Arc<Place> },
    Placeless { bucket: String },
    Folder,
    Service { destination: Destination, place: Option<Arc<Place>> },
}

#[derive(Clone)]
enum Service {
    Endpoint(Arc<HttpEndpoint>),
    Search(Arc<Search>),
}

/// An open destination. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Target {
    meanings: (Meaning, Option<Meaning>),
    /// For the records themselves; `None` if they go to a service.
    pub(crate) storage: Option<Arc<dyn Storage>>,
    service: Option<Service>,
    /// For records that cannot be delivered.
    pub(crate) errors: Option<Arc<dyn Storage>>,
    /// Whether the service has taken records of the last plan. Then the settings are right, and a record that it refuses is
    /// at fault itself.
    has_taken: Arc<AtomicBool>,
}

impl Meaning {
    fn of(
        destination: &Destination,
        place: &str,
        catalog: &Catalog,
        outside: &Outside,
    ) -> Result<Meaning, TargetError> {
        let named = |name: &str| catalog.place(name).cloned().ok_or_else(|| TargetError::NoPlace(name.to_owned()));
        match destination {
            Destination::Folder { .. } => Ok(Meaning::Folder),
            Destination::Bucket { bucket, .. } => {
                let is_default = place.is_empty();
                let needs_place = !is_default || matches!(outside.placeless, PlacelessBuckets::Refused);
                match named(if is_default { DEFAULT_PLACE } else { place }) {
                    Ok(place) => Ok(Meaning::Bucket { bucket: bucket.clone(), place }),
                    Err(error) if needs_place => Err(error),
                    Err(_) => Ok(Meaning::Placeless { bucket: bucket.clone() }),
                }
            }
            Destination::Endpoint { url } | Destination::Search { url, .. } => {
                let place = if place.is_empty() { None } else { Some(named(place)?) };
                // A service gets the secret itself, and the user of a delivery chooses the service.
                let is_elsewhere = |place: &&Arc<Place>| place.endpoint.as_deref().map(origin) != Some(origin(url));
                if let Some(place) = place.as_ref().filter(is_elsewhere) {
                    return Err(TargetError::OtherAddress { place: place.name.clone(), origin: origin(url) });
                }
                Ok(Meaning::Service { destination: destination.clone(), place })
            }
        }
    }

    /// The destinations of the records and of the error output.
    fn of_both(
        definition: &Definition,
        catalog: &Catalog,
        outside: &Outside,
    ) -> Result<(Meaning, Option<Meaning>), TargetError> {
        let mean = |destination: &Destination| Meaning::of(destination, &definition.place, catalog, outside);
        let (records, errors) = (mean(&definition.destination()?)?, definition.errors("")?);
        // The place of a service has no key for a bucket.
        let is_service = matches!(records, Meaning::Service { .. });
        let errors = errors.map(|(errors, _)| match is_service {
            true => Meaning::of(&errors, &definition.errors_place, catalog, outside),
            false => mean(&errors),
        });
        Ok((records, errors.transpose()?))
    }

    fn is_allowed(&self, settings: &OutgoingSettings) -> bool {
        match self {
            Meaning::Bucket { place, .. } => {
                let access =
                    S3Access { region: place.region.clone(), endpoint: place.endpoint.clone(), ..S3Access::default() };
                Outgoing::lists(&settings.hosts, &access.url())
            }
            Meaning::Placeless { .. } => settings.has_dir && settings.buckets_as_folders,
            Meaning::Folder => settings.has_dir,
            Meaning::Service {
                destination: Destination::Endpoint { url } | Destination::Search { url, .. }, ..
            } => Outgoing::lists(&settings.hosts, url),
            Meaning::Service { .. } => false,
        }
    }

    fn storage(&self, outside: &Outside) -> Result<Option<Arc<dyn Storage>>, TargetError> {
        let folder = || outside.folder.as_ref().ok_or(TargetError::NoFolder);
        Ok(Some(match (self, &outside.placeless) {
            (Meaning::Service { .. }, _) => return Ok(None),
            (Meaning::Bucket { bucket, place }, _) => {
                let access = S3Access {
                    key_id: place.key_id.clone(),
                    secret: secret(place),
                    region: place.region.clone(),
                    endpoint: place.endpoint.clone(),
                    ..S3Access::default()
                };
                storage::open_bucket(bucket, access, &outside.outgoing)?
            }
            (Meaning::Placeless { .. }, PlacelessBuckets::Given(storage)) => storage.clone(),
            (Meaning::Placeless { bucket }, _) => storage::open_folder(&folder()?.join(bucket))?,
            (Meaning::Folder, _) => storage::open_folder(folder()?)?,
        }))
    }

    fn service(&self, outside: &Outside) -> Result<Option<Service>, TargetError> {
        let Meaning::Service { destination, place } = self else { return Ok(None) };
        let (Destination::Endpoint { url } | Destination::Search { url, .. }) = destination else { return Ok(None) };
        outside.outgoing.check(url)?;
        let client = outside.outgoing.http_client(url, REQUEST_TIMEOUT);
        let client = client.map_err(|error| PlaceError::Storage(error.to_string()))?;
        let (url, secret) = (url.clone(), place.as_deref().and_then(secret));
        let user = place.as_ref().and_then(|place| Some((place.key_id.clone()?, secret.clone()?)));
        Ok(Some(match destination {
            Destination::Search { .. } => Service::Search(Arc::new(Search { client, url, user })),
            _ => Service::Endpoint(Arc::new(HttpEndpoint { client, url, access_key: secret })),
        }))
    }
}

fn secret(place: &Place) -> Option<String> {
    place.secret.as_ref().map(|secret| secret.reveal().to_owned())
}

async fn put_all(storage: &dyn Storage, objects: Vec<Object>, existing: Existing) -> Result<(), PlaceError> {
    let puts: Vec<_> = objects.into_iter().map(|object| storage.put(object, existing)).collect();
    futures::stream::iter(puts).buffer_unordered(PUTS_MAX).try_collect().await
}

impl Target {
    /// Whether a node with these settings may reach the destination and the error output. It opens neither.
    pub(crate) fn is_allowed(definition: &Definition, catalog: &Catalog, settings: &OutgoingSettings) -> bool {
        let outside = Outside { placeless: PlacelessBuckets::Folders, ..Outside::default() };
        Meaning::of_both(definition, catalog, &outside).is_ok_and(|(records, errors)| {
            records.is_allowed(settings) && errors.is_none_or(|errors| errors.is_allowed(settings))
        })
    }

    /// The destination of a delivery. `open` is the one that was used before.
    pub(crate) fn of(
        definition: &Definition,
        catalog: &Catalog,
        outside: &Outside,
        open: Option<Target>,
    ) -> Result<Target, TargetError> {
        let meanings = Meaning::of_both(definition, catalog, outside)?;
        if let Some(open) = open.filter(|open| open.meanings == meanings) {
            return Ok(open);
        }
        let (storage, service) = (meanings.0.storage(outside)?, meanings.0.service(outside)?);
        let errors = match &meanings.1 {
            Some(errors) if *errors == meanings.0 => storage.clone(),
            Some(errors) => errors.storage(outside)?,
            None => None,
        };
        Ok(Target { meanings, storage, service, errors, has_taken: Arc::default() })
    }

    /// Awaits a write to the storage. A write to a folder goes on after a recall, because its thread keeps the memory anyway.
    pub(crate) async fn lending<T>(&self, loan: &Loan, write: impl Future<Output = T>) -> Result<T, Recalled> {
        let mut write = std::pin::pin!(write);
        let is_bucket = |meaning: &Meaning| matches!(meaning, Meaning::Bucket { .. });
        match loan.during(&mut write).await {
            Err(_) if !is_bucket(&self.meanings.0) && !self.meanings.1.iter().any(is_bucket) => Ok(write.await),
            written => written,
        }
    }

    /// Delivers the records of a plan, and writes those that are refused to the error output.
    pub(crate) async fn put(
        &self,
        naming: Arc<Naming>,
        contents: Contents,
        existing: Existing,
        give_up: bool,
    ) -> Result<Written, TargetError> {
        let loan = contents.loan();
        let records = contents.records();
        let failed = self.send(naming.clone(), contents, existing, give_up).await?;
        let Some(first) = failed.first() else { return Ok(Written { records, ..Written::default() }) };
        let written = Written { records, refused: failed.len() as u64, reason: Some(first.message.clone()) };
        let errors = self.errors.as_deref().ok_or_else(|| TargetError::NoErrors(first.message.clone()))?;
        let objects = compute(move || naming.errors(failed)).await;
        self.lending(&loan, put_all(errors, objects, existing)).await??;
        Ok(written)
    }

    /// Delivers records, and returns those that cannot be delivered. If a service takes none of them, and none of the plan
    /// before, they count as refused for good only if it must `give_up`.
    pub(crate) async fn send(
        &self,
        naming: Arc<Naming>,
        mut contents: Contents,
        existing: Existing,
        give_up: bool,
    ) -> Result<Vec<Failed>, TargetError> {
        let originals = contents.take_originals();
        let mut failed = self.send_changed(naming, contents, existing, give_up).await?;
        // The error output has records as they came, so that a retry passes them through the function once.
        for failed in failed.iter_mut().filter(|_| !originals.is_empty()) {
            if let Some(original) = originals.get(&record_id(&failed.record)) {
                failed.record.data = original.clone();
            }
        }
        Ok(failed)
    }

    async fn send_changed(
        &self,
        naming: Arc<Naming>,
        mut contents: Contents,
        existing: Existing,
        give_up: bool,
    ) -> Result<Vec<Failed>, TargetError> {
        let loan = contents.loan();
        let Some(service) = &self.service else {
            let (objects, failed) = compute(move || contents.into_objects(&naming)).await;
            let storage = self.storage.as_deref().ok_or(TargetError::NoFolder)?;
            self.lending(&loan, put_all(storage, objects, existing)).await??;
            return Ok(failed);
        };
        let records = contents.take_records().unwrap_or_default();
        let (count, give_up) = (records.len(), give_up || self.has_taken.load(Ordering::Relaxed));
        let failed = match service {
            Service::Endpoint(endpoint) => loan.during(endpoint.send(&naming, records, give_up)).await?,
            Service::Search(search) => loan.during(search.send(&naming, records)).await?,
        };
        let mut failed = failed.map_err(TargetError::Service)?;
        self.has_taken.store(failed.len() < count, Ordering::Relaxed);
        failed.extend(contents.into_failed());
        Ok(failed)
    }
}
