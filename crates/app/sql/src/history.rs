//! The history of a stream: what a delivery wrote as Parquet, and the records since, as one table.
//!
//! ```text
//!   objects  ████████████████████▒▒▒        ▒ written, but after the border: left out
//!   log               ▒▒▒▒▒▒▒▒▒▒▒███████    ▒ still there, but before the border: left out
//!                               ▲ border: the position of the delivery in this shard
//! ```
//! Holds: each row of an object has the sequence number of its record, and the position of a delivery passes a record only
//! after its object is written. So a record is on exactly one side of the border, also while the delivery goes on.
//! If the objects may lack records that the log has, the border is at the beginning of the log.
//!
//! [`names`] and [`survey`] find the objects, [`coverage`] says what they lack, and [`plan`] draws the border. [`objects`]
//! reads them, without [`copies`], and [`conform`] gives their rows the columns of the table.

mod conform;
mod copies;
mod coverage;
mod names;
mod objects;
mod plan;
mod survey;

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use object_store::ObjectStore;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use thalweg_client::deliveries::Delivery;
use thalweg_client::{Client, Reason};
use thalweg_egress::{S3Access, StorageApi, bucket};
use thalweg_formats::{Column, TimeUnit};
use thalweg_types::visible;

use crate::SqlError;
pub(crate) use copies::Slice;
use names::Names;
pub(crate) use objects::Reading;
pub(crate) use plan::ArchivePlan;
pub(crate) use survey::Surveyed;

/// How this process reaches the objects of deliveries. The cluster never gives its own credentials away.
#[derive(Clone, Debug, Default)]
pub struct ArchiveAccess {
    /// The folder that the nodes deliver to, in which a bucket is a folder too.
    pub folder: Option<PathBuf>,
    /// For buckets, if there is no folder.
    pub s3: S3Access,
}

/// The objects of one delivery.
#[derive(Debug)]
pub(crate) struct Archive {
    client: Client,
    delivery: String,
    /// The columns of the delivery, if it has fixed ones.
    columns: Option<Vec<Column>>,
    /// Records that are still in the log are converted as the delivery will convert them.
    pub(crate) time_unit: Option<TimeUnit>,
    store: Arc<dyn ObjectStore>,
    /// The folder below which all objects lie.
    folder: Path,
    names: Names,
    /// The ending of names, if the delivery has its own.
    extension: String,
    surveyed: Arc<Surveyed>,
}

impl Archive {
    /// The archive of the delivery of this name, or else of the one that writes the stream of this name as Parquet.
    pub(crate) async fn find(client: &Client, name: &str) -> Result<Delivery, SqlError> {
        let deliveries = client.deliveries();
        let of_stream = match name.parse() {
            Ok(stream) => deliveries.list(Some(&stream)).await.unwrap_or_default(),
            Err(_) => Vec::new(),
        };
        let mut usable: Vec<_> = of_stream.into_iter().filter(|delivery| unusable(delivery).is_none()).collect();
        if usable.len() == 1 {
            return Ok(usable.remove(0));
        }
        match deliveries.describe(name).await {
            Ok(described) => Ok(described.delivery.unwrap_or_default()),
            Err(_) if !usable.is_empty() => {
                let names: Vec<_> = usable.iter().map(|delivery| format!("history.\"{}\"", delivery.name)).collect();
                Err(SqlError::Invalid(format!("several deliveries archive this stream: query {}", names.join(" or "))))
            }
            Err(error) if error.reason().is_some_and(is_missing) => Err(SqlError::NotFound(format!(
                "`{0}` has no history: start one with `thalweg deliver create NAME --stream {0} --format parquet \
                 --to URL`",
                visible(name)
            ))),
            Err(error) => Err(error.into()),
        }
    }

    pub(crate) async fn open(
        client: &Client,
        delivery: &Delivery,
        access: &ArchiveAccess,
        surveyed: Arc<Surveyed>,
    ) -> Result<Archive, SqlError> {
        let refuse = |why: &str| SqlError::Invalid(format!("the objects of delivery `{}` {why}", delivery.name));
        if let Some(why) = unusable(delivery) {
            return Err(refuse(why));
        }
        let settings = delivery.settings.clone().unwrap_or_default();
        let (scheme, place) = thalweg_types::trim_invisible(&settings.to).split_once("://").unwrap_or_default();
        let is_folder = scheme.eq_ignore_ascii_case("file");
        let (bucket, prefix) = if is_folder { ("", place) } else { place.split_once('/').unwrap_or((place, "")) };
        let api = StorageApi::of_scheme(scheme).unwrap_or(StorageApi::S3);
        let store: Arc<dyn ObjectStore> = match &access.folder {
            Some(folder) => Arc::new(LocalFileSystem::new_with_prefix(folder.join(bucket)).map_err(|_| {
                refuse(&format!("are not in {}: there is no such folder", folder.join(bucket).display()))
            })?),
            None if is_folder => return Err(refuse("are in a folder on the nodes: pass that folder as --archive-dir")),
            None => Arc::new(bucket::open(&api.bucket(bucket), &access.s3, None).map_err(|error| {
                refuse(&format!(
                    "cannot be read: {error}; set {}, or for \
                     `thalweg dev` add --archive-dir DATA_DIR/delivered",
                    api.key_variables()
                ))
            })?),
        };
        let fixed = prefix.split("!{").next().unwrap_or_default();
        let folder = bucket::as_typed(fixed.rsplit_once('/').map_or("", |(folder, _)| folder));
        let columns =
            Some(crate::parse_columns(&settings.columns).map_err(SqlError::invalid)?).filter(|all| !all.is_empty());
        // A key that is limited to some streams may not list all deliveries.
        let all = client.deliveries().list(None).await.unwrap_or_default().into_iter().map(|other| other.name);
        let names = Names::new(&delivery.name, prefix, &settings.time_zone, all.collect())?;
        let extension = settings.extension;
        Ok(Archive {
            client: client.clone(),
            delivery: delivery.name.clone(),
            columns,
            time_unit: settings.mapping.and_then(|mapping| mapping.time_unit.parse().ok()),
            store,
            folder,
            names,
            extension,
            surveyed,
        })
    }

    /// The columns of all objects, with those of the delivery or else those of some records of the log.
    pub(crate) async fn columns(&self, sample: &[Bytes]) -> Result<Vec<Column>, SqlError> {
        let mut all: Vec<_> = self.survey().await?.objects.iter().map(|object| object.fields.clone()).collect();
        all.dedup();
        let mut columns = conform::columns(self.columns.as_deref().unwrap_or_default(), &all);
        if self.columns.is_none() {
            columns = thalweg_formats::widen_columns(&columns, sample.iter().map(|record| &record[..]));
            columns.sort_by_cached_key(|column| column.name.to_lowercase());
        }
        columns.iter_mut().for_each(|column| conform::without_void(&mut column.kind));
        Ok(columns)
    }

    pub(crate) fn has_fixed_columns(&self) -> bool {
        self.columns.is_some()
    }
}

fn is_missing(reason: Reason) -> bool {
    matches!(reason, Reason::JobNotFound | Reason::InvalidArgument)
}

/// Why the objects of a delivery cannot be joined with the log.
fn unusable(delivery: &Delivery) -> Option<&'static str> {
    let settings = delivery.settings.clone().unwrap_or_default();
    let is_mapped = settings.mapping.as_ref().is_some_and(|it| {
        let options = [&it.input_format, &it.input_schema, &it.registry, &it.change_events, &it.tombstones, &it.filter];
        options.into_iter().chain(&it.map).any(|option| !option.is_empty())
    });
    if settings.format != "parquet" {
        Some("are not Parquet")
    } else if settings.table.is_some_and(|table| table.only_columns) || settings.short_names {
        Some(
            "lack the metadata that identifies their records: create an archive with `thalweg deliver create \
             --format parquet`",
        )
    } else if !settings.function.is_empty() {
        Some("contain the output of a function, not the original records")
    } else if is_mapped {
        Some("contain decoded, filtered or mapped rows, not the original records")
    } else if !settings.decompress.is_empty() || !settings.split.is_empty() {
        Some("contain decompressed or split records, not the original ones")
    } else {
        None
    }
}
