//! The destination of a delivery: storage, or a service.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use object_store::local::LocalFileSystem;
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt, PutPayload};
use thalweg_catalog::{Catalog, Place};
use thalweg_places::{Outgoing, PlaceError, Refused, S3Access, bucket, folder};

use crate::contents::{Contents, Naming, Object};
use crate::definition::{DEFAULT_PLACE, Definition, DefinitionError, Destination};
use crate::http_endpoint::HttpEndpoint;
use crate::search::Search;

/// How long storage may be silent.
const PATIENCE: Duration = Duration::from_secs(30);
/// How long a service may take for a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(180);
/// Objects that are uploaded at the same time for one plan.
const PUTS_MAX: usize = 16;

/// What a node may use outside the cluster.
#[derive(Clone, Debug, Default)]
pub struct Outside {
    /// The hosts that it may call.
    pub outgoing: Outgoing,
    /// The folder for deliveries to `file:///`. It also has the buckets, as long as the cluster has no place for them.
    pub folder: Option<PathBuf>,
}

/// Why a delivery does not reach its destination.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TargetError {
    #[error(transparent)]
    Definition(#[from] DefinitionError),
    #[error(transparent)]
    Place(#[from] PlaceError),
    #[error("the cluster has no place `{0}`: create it with `thalweg admin place put {0}`")]
    NoPlace(String),
    #[error("{0}")]
    Refused(#[from] Refused),
    #[error("{0}")]
    Service(String),
    #[error("records are refused, and there is no place for them: set `errors` to s3://BUCKET/PREFIX. {0}")]
    NoErrors(String),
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
    Folder(PathBuf),
    Service { destination: Destination, place: Option<Arc<Place>> },
}

/// Storage for objects.
#[derive(Clone)]
struct Storage {
    objects: Arc<dyn ObjectStore>,
    /// Set if the objects are files.
    folder: Option<PathBuf>,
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
    storage: Option<Storage>,
    service: Option<Service>,
    /// For records that cannot be delivered.
    errors: Option<Storage>,
}

impl Meaning {
    fn of(
        destination: &Destination,
        place: &str,
        catalog: &Catalog,
        outside: &Outside,
    ) -> Result<Meaning, TargetError> {
        let folder = || outside.folder.clone().ok_or(TargetError::NoFolder);
        let named = |name: &str| catalog.place(name).cloned().ok_or_else(|| TargetError::NoPlace(name.to_owned()));
        match destination {
            Destination::Folder { .. } => folder().map(Meaning::Folder),
            Destination::Bucket { bucket, .. } => {
                let is_default = place.is_empty();
                match named(if is_default { DEFAULT_PLACE } else { place }) {
                    Ok(place) => Ok(Meaning::Bucket { bucket: bucket.clone(), place }),
                    Err(_) if is_default && outside.folder.is_some() => Ok(Meaning::Folder(folder()?.join(bucket))),
                    Err(error) => Err(error),
                }
            }
            Destination::Endpoint { .. } | Destination::Search { .. } => {
                let place = if place.is_empty() { None } else { Some(named(place)?) };
                Ok(Meaning::Service { destination: destination.clone(), place })
            }
        }
    }

    fn storage(&self, outside: &Outside) -> Result<Option<Storage>, PlaceError> {
        match self {
            Meaning::Service { .. } => Ok(None),
            Meaning::Bucket { bucket, place } => {
                let access = S3Access {
                    key_id: place.key_id.clone(),
                    secret: secret(place),
                    region: place.region.clone(),
                    endpoint: place.endpoint.clone(),
                    timeout: Some(PATIENCE),
                    ..S3Access::default()
                };
                let objects = Arc::new(bucket::open(bucket, &access, Some(&outside.outgoing))?);
                Ok(Some(Storage { objects, folder: None }))
            }
            Meaning::Folder(folder) => {
                let made = std::fs::create_dir_all(folder);
                made.map_err(|source| PlaceError::File { path: folder.clone(), source })?;
                let objects = Arc::new(LocalFileSystem::new_with_prefix(folder)?);
                Ok(Some(Storage { objects, folder: Some(folder.clone()) }))
            }
        }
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

impl Storage {
    /// Writes an object, or replaces the same one. It is durable when this returns.
    async fn put(&self, object: Object) -> Result<(), PlaceError> {
        let (path, payload) = (bucket::as_typed(&object.name), PutPayload::from_iter(object.content));
        let patience = PATIENCE + bucket::transfer_time(payload.content_length());
        bucket::in_time(Some(patience), self.objects.put(&path, payload)).await?;
        if let Some(folder) = self.folder.clone() {
            let file = folder.join(Path::new(path.as_ref()));
            let syncing = tokio::task::spawn_blocking({
                let file = file.clone();
                move || folder::publish(&folder, &file).and_then(|()| folder::sync(&folder, &file))
            });
            let synced = syncing.await.unwrap_or_else(|error| Err(std::io::Error::other(error)));
            synced.map_err(|source| PlaceError::File { path: file, source })?;
        }
        Ok(())
    }

    async fn put_all(&self, objects: Vec<Object>) -> Result<(), PlaceError> {
        let mut puts =
            futures::stream::iter(objects.into_iter().map(|object| self.put(object))).buffer_unordered(PUTS_MAX);
        while let Some(put) = puts.next().await {
            put?;
        }
        Ok(())
    }
}

impl Target {
    /// The destination of a delivery. `open` is the one that was used before.
    pub(crate) fn of(
        definition: &Definition,
        catalog: &Catalog,
        outside: &Outside,
        open: Option<Target>,
    ) -> Result<Target, TargetError> {
        let mean = |destination: &Destination| Meaning::of(destination, &definition.place, catalog, outside);
        let (records, errors) = (mean(&definition.destination()?)?, definition.errors("")?);
        // The place of a service has no key for a bucket.
        let is_service = matches!(records, Meaning::Service { .. });
        let errors = errors.map(|(errors, _)| match is_service {
            true => Meaning::of(&errors, "", catalog, outside),
            false => mean(&errors),
        });
        let meanings = (records, errors.transpose()?);
        if let Some(open) = open.filter(|open| open.meanings == meanings) {
            return Ok(open);
        }
        let (storage, service) = (meanings.0.storage(outside)?, meanings.0.service(outside)?);
        let errors = match &meanings.1 {
            Some(errors) if *errors == meanings.0 => storage.clone(),
            Some(errors) => errors.storage(outside)?,
            None => None,
        };
        Ok(Target { meanings, storage, service, errors })
    }

    /// Names of objects in the error output that begin with `prefix`, at most so many.
    pub(crate) async fn errors_below(&self, prefix: &str, count: usize) -> Result<Vec<String>, TargetError> {
        let Some(errors) = &self.errors else { return Ok(Vec::new()) };
        // Storage lists whole folders.
        let folder = prefix.rsplit_once('/').map_or("", |(folder, _)| folder);
        let listed = errors.objects.list(Some(&bucket::as_typed(folder))).take(count);
        let listed: Vec<_> = bucket::in_time(Some(PATIENCE), listed.try_collect()).await.map_err(PlaceError::from)?;
        let names = listed.into_iter().map(|object: ObjectMeta| object.location.to_string());
        Ok(names.filter(|name| name.starts_with(prefix)).collect())
    }

    /// An object of the error output; `None` if another call has deleted it.
    pub(crate) async fn error_object(&self, name: &str) -> Result<Option<Bytes>, TargetError> {
        let Some(errors) = &self.errors else { return Ok(None) };
        let (path, patience) = (bucket::as_typed(name), Some(PATIENCE));
        let content = async { errors.objects.get(&path).await?.bytes().await };
        match bucket::in_time(patience, content).await {
            Err(object_store::Error::NotFound { .. }) => Ok(None),
            content => Ok(Some(content.map_err(PlaceError::from)?)),
        }
    }

    /// Deletes an object of the error output.
    pub(crate) async fn delete_error(&self, name: &str) -> Result<(), TargetError> {
        let Some(errors) = &self.errors else { return Ok(()) };
        match bucket::in_time(Some(PATIENCE), errors.objects.delete(&bucket::as_typed(name))).await {
            Err(object_store::Error::NotFound { .. }) => Ok(()),
            deleted => Ok(deleted.map_err(PlaceError::from)?),
        }
    }

    /// Delivers the records of a plan, and returns how many went to the error output. If the destination takes none of them,
    /// they count as refused for good only if it must `give_up`.
    pub(crate) async fn put(
        &self,
        naming: Arc<Naming>,
        mut contents: Contents,
        give_up: bool,
    ) -> Result<u64, TargetError> {
        let failed = match (contents.take_records(), &self.service) {
            (Some(records), Some(Service::Endpoint(endpoint))) => {
                endpoint.send(&naming, records, give_up).await.map_err(TargetError::Service)?
            }
            (Some(records), Some(Service::Search(search))) => {
                search.send(&naming.index(), records).await.map_err(TargetError::Service)?
            }
            (None, _) => {
                let naming = naming.clone();
                let finishing = tokio::task::spawn_blocking(move || contents.into_objects(&naming));
                let (objects, failed) = finishing.await.map_err(|error| PlaceError::Storage(error.to_string()))?;
                let storage = self.storage.as_ref().ok_or(TargetError::NoFolder)?;
                storage.put_all(objects).await?;
                failed
            }
            (Some(_), None) => return Err(TargetError::NoFolder),
        };
        let Some(first) = failed.first() else { return Ok(0) };
        match &self.errors {
            Some(errors) => {
                errors.put_all(naming.errors(&failed)).await?;
                Ok(failed.len() as u64)
            }
            None => Err(TargetError::NoErrors(first.message.clone())),
        }
    }
}
