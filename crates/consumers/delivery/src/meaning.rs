//! What the addresses of a delivery mean in this cluster, and opening what they lead to.

mod files;

use std::sync::Arc;

use thalweg_catalog::{OutgoingSettings, Place};
use thalweg_egress::{BucketName, Outgoing, S3Access, origin};
use thalweg_sink::{Login, Settings, Sink};

use crate::connections::Connections;
use crate::definition::{Destination, Parsed};
use crate::error::TargetError;
use crate::outside::{Outside, PlacelessBuckets};
use crate::sending::http_endpoint::HttpEndpoint;
use crate::sending::search::Search;
use crate::sending::{Protocol, Service};
use crate::storage::{self, Storage};
use files::TableFiles;

/// What a destination means in this cluster. If it is the same as before, connections are kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Meaning {
    Bucket {
        bucket: BucketName,
        place: Arc<Place>,
    },
    Placeless {
        bucket: String,
    },
    Folder,
    Service {
        destination: Destination,
        place: Option<Arc<Place>>,
    },
    Postgres {
        address: thalweg_postgres::Address,
        place: Option<Arc<Place>>,
        settings: Box<Settings>,
    },
    Iceberg {
        address: thalweg_iceberg::Address,
        place: Option<Arc<Place>>,
        storage: Option<Arc<Place>>,
        settings: Box<Settings>,
    },
}

impl Meaning {
    fn of(
        parsed: &Parsed,
        destination: &Destination,
        place: &str,
        connections: &dyn Connections,
        outside: &Outside,
    ) -> Result<Meaning, TargetError> {
        let named = |name: &str| connections.connection(name).ok_or_else(|| TargetError::NoPlace(name.to_owned()));
        let own = || match (!place.is_empty()).then(|| named(place)).transpose()? {
            Some(place) if place.role.is_some() || place.profile.is_some() => {
                Err(TargetError::OnlyForStorage(place.name.clone()))
            }
            place => Ok(place),
        };
        match destination {
            Destination::Postgres(address) => Ok(Meaning::Postgres {
                address: address.clone(),
                place: own()?,
                settings: Box::new(parsed.table_settings()),
            }),
            Destination::Iceberg(address) => {
                let storage = match parsed.definition.rows.storage_place.as_str() {
                    "" => named(Place::DEFAULT).ok(),
                    name => Some(named(name)?),
                };
                Ok(Meaning::Iceberg {
                    address: address.clone(),
                    place: own()?,
                    storage,
                    settings: Box::new(parsed.table_settings()),
                })
            }
            Destination::Folder { .. } => Ok(Meaning::Folder),
            Destination::Bucket { bucket, .. } => {
                let is_default = place.is_empty();
                let needs_place = !is_default || matches!(outside.placeless, PlacelessBuckets::Refused);
                match named(if is_default { Place::DEFAULT } else { place }) {
                    Ok(place) => Ok(Meaning::Bucket { bucket: bucket.clone(), place }),
                    Err(error) if needs_place => Err(error),
                    Err(_) => Ok(Meaning::Placeless { bucket: bucket.name.clone() }),
                }
            }
            Destination::Endpoint { url } | Destination::Search { url, .. } => {
                let place = own()?;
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
    pub(crate) fn of_both(
        parsed: &Parsed,
        connections: &dyn Connections,
        outside: &Outside,
    ) -> Result<(Meaning, Option<Meaning>), TargetError> {
        let Parsed { definition, destination, errors, .. } = parsed;
        let records = Meaning::of(parsed, destination, &definition.place, connections, outside)?;
        // The place of a service has no key for a bucket.
        let place = if destination.is_service() { &definition.errors_place } else { &definition.place };
        let errors = errors.as_ref().map(|errors| Meaning::of(parsed, errors, place, connections, outside));
        Ok((records, errors.transpose()?))
    }

    pub(crate) fn is_allowed(&self, settings: &OutgoingSettings) -> bool {
        let reaches = |place: &Arc<Place>| {
            let access =
                S3Access { region: place.region.clone(), endpoint: place.endpoint.clone(), ..S3Access::default() };
            Outgoing::lists(&settings.hosts, &access.url())
        };
        match self {
            Meaning::Bucket { place, .. } => reaches(place),
            Meaning::Postgres { address, .. } => Outgoing::lists(&settings.hosts, &address.url()),
            Meaning::Iceberg { address, storage, .. } => {
                Outgoing::lists(&settings.hosts, &address.url()) && storage.as_ref().map_or(settings.has_dir, reaches)
            }
            Meaning::Placeless { .. } => settings.has_dir && settings.buckets_as_folders,
            Meaning::Folder => settings.has_dir,
            Meaning::Service {
                destination: Destination::Endpoint { url } | Destination::Search { url, .. }, ..
            } => Outgoing::lists(&settings.hosts, url),
            Meaning::Service { .. } => false,
        }
    }

    pub(crate) fn storage(&self, outside: &Outside) -> Result<Option<Arc<dyn Storage>>, TargetError> {
        let folder = || outside.folder.as_ref().ok_or(TargetError::NoFolder);
        Ok(Some(match (self, &outside.placeless) {
            (Meaning::Service { .. } | Meaning::Postgres { .. } | Meaning::Iceberg { .. }, _) => return Ok(None),
            (Meaning::Bucket { bucket, place }, _) => {
                let access = outside.keys.access(place, bucket)?;
                storage::open_bucket(bucket, access, &outside.outgoing)?
            }
            (Meaning::Placeless { .. }, PlacelessBuckets::Given(storage)) => storage.clone(),
            (Meaning::Placeless { bucket }, _) => storage::open_folder(&folder()?.join(bucket))?,
            (Meaning::Folder, _) => storage::open_folder(folder()?)?,
        }))
    }

    pub(crate) fn sink(&self, outside: &Outside) -> Result<Option<Arc<dyn Sink>>, TargetError> {
        let login = |place: &Place| Login {
            name: place.name.clone(),
            url: place.endpoint.clone().unwrap_or_default(),
            user: place.key_id.clone(),
            secret: secret(place),
        };
        let sink = match self.clone() {
            Meaning::Postgres { address, place, settings } => {
                thalweg_postgres::open(address, place.as_deref().map(login), *settings, &outside.outgoing)
            }
            Meaning::Iceberg { address, place, storage, settings } => {
                let files = Arc::new(TableFiles::new(storage, outside));
                thalweg_iceberg::open(address, place.as_deref().map(login), *settings, &outside.outgoing, files)
            }
            _ => return Ok(None),
        };
        sink.map(Some).map_err(|error| TargetError::Service(error.to_string()))
    }

    pub(crate) fn service(&self, outside: &Outside) -> Result<Option<Arc<Service>>, TargetError> {
        let Meaning::Service { destination, place } = self else { return Ok(None) };
        let user = place.as_ref().and_then(|place| place.key_id.as_deref());
        let secret = place.as_deref().and_then(secret);
        let protocol = match destination {
            Destination::Endpoint { url } => Protocol::Endpoint(HttpEndpoint::new(&outside.outgoing, url, secret)?),
            Destination::Search { url, .. } => {
                Protocol::Search(Search::new(&outside.outgoing, url, user, secret.as_deref())?)
            }
            _ => return Ok(None),
        };
        Ok(Some(Arc::new(Service::new(protocol))))
    }
}

fn secret(place: &Place) -> Option<String> {
    place.secret.as_ref().map(|secret| secret.reveal().to_owned())
}
