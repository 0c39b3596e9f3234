//! The history of a stream: what a delivery wrote as Parquet, and the records since, as one table.
//!
//! ```text
//!   objects  ████████████████████▒▒▒        ▒ written, but after the border: left out
//!   log               ▒▒▒▒▒▒▒▒▒▒▒███████    ▒ still there, but before the border: left out
//!                               ▲ border: the position of the delivery in this shard
//! ```
//! Holds: each row of an object has the sequence number of its record, and the position of a delivery passes a record only
//! after its object is written. So a record is on exactly one side of the border, also while the delivery goes on.

mod conform;
mod objects;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use object_store::ObjectStore;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use thalweg_client::deliveries::Delivery;
use thalweg_client::{Client, GroupShardState, Reason, SequenceNumber, ShardDescription, ShardId};
use thalweg_egress::{S3Access, StorageApi, bucket};
use thalweg_formats::Column;
use thalweg_types::visible;

use crate::SqlError;
use crate::log::{LOOKUPS_MAX, Log};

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
    store: Arc<dyn ObjectStore>,
    /// The folder below which all objects lie.
    folder: Path,
}

/// For each shard of the log, the last record that is read from the archive.
#[derive(Debug)]
pub(crate) struct Border(BTreeMap<ShardId, SequenceNumber>);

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
                Err(SqlError::Invalid(format!("several deliveries have this history: ask {}", names.join(" or "))))
            }
            Err(error) if error.reason().is_some_and(is_missing) => Err(SqlError::NotFound(format!(
                "`{0}` has no history: `thalweg deliver create NAME --stream {0} --format parquet --to URL` begins one",
                visible(name)
            ))),
            Err(error) => Err(error.into()),
        }
    }

    pub(crate) fn open(client: &Client, delivery: &Delivery, access: &ArchiveAccess) -> Result<Archive, SqlError> {
        let refuse = |why: &str| SqlError::Invalid(format!("the objects of delivery `{}` {why}", delivery.name));
        if let Some(why) = unusable(delivery) {
            return Err(refuse(why));
        }
        let settings = delivery.settings.clone().unwrap_or_default();
        let (scheme, place) = settings.to.split_once("://").unwrap_or_default();
        let (bucket, prefix) = place.split_once('/').unwrap_or((place, ""));
        let api = StorageApi::of_scheme(scheme.trim()).unwrap_or(StorageApi::S3);
        let store: Arc<dyn ObjectStore> = match &access.folder {
            Some(folder) => Arc::new(LocalFileSystem::new_with_prefix(folder.join(bucket)).map_err(|_| {
                refuse(&format!("are not in {}: there is no such folder", folder.join(bucket).display()))
            })?),
            None if scheme == "file" => return Err(refuse("are in a folder of the nodes: name it with --archive-dir")),
            None => Arc::new(bucket::open(&api.bucket(bucket), &access.s3, None).map_err(|error| {
                refuse(&format!(
                    "cannot be read: {error}; set {}, or for \
                     `thalweg dev` add --archive-dir DATA_DIR/delivered",
                    api.key_variables()
                ))
            })?),
        };
        let fixed = prefix.split("!{").next().unwrap_or_default();
        let folder = Path::parse(fixed.rsplit_once('/').map_or("", |(folder, _)| folder)).map_err(SqlError::invalid)?;
        let columns =
            Some(crate::parse_columns(&settings.columns).map_err(SqlError::invalid)?).filter(|all| !all.is_empty());
        Ok(Archive { client: client.clone(), delivery: delivery.name.clone(), columns, store, folder })
    }

    pub(crate) async fn border(&self, log: &Log) -> Result<Border, SqlError> {
        let positions = self.client.deliveries().describe(&self.delivery).await?.shards;
        if let Some(unknown) = positions.iter().find(|shard| shard.state() == GroupShardState::Unknown) {
            let (delivery, shard) = (&self.delivery, ShardId(unknown.shard));
            return Err(SqlError::Failed(format!(
                "the position of delivery `{delivery}` in {shard} is not known: try again"
            )));
        }
        let positions: BTreeMap<u32, SequenceNumber> =
            positions.iter().filter_map(|shard| Some((shard.shard, shard.position.parse().ok()?))).collect();
        let lookups = log.shards().await?.into_iter().map(|shard| {
            let position = positions.get(&shard.id.0).copied();
            async move {
                Ok::<_, SqlError>((
                    shard.id,
                    position.max(Some(before_log(log, &shard).await?)).unwrap_or(shard.starting),
                ))
            }
        });
        Ok(Border(stream::iter(lookups).buffer_unordered(LOOKUPS_MAX).try_collect().await?))
    }
}

/// A number before the oldest record that the log has of a shard, and after all that it has dropped. The position of a
/// delivery that was moved may be before it.
async fn before_log(log: &Log, shard: &ShardDescription) -> Result<SequenceNumber, SqlError> {
    let end = log.end(shard.id).await?;
    let oldest = log.page(shard.id, 0..end, 1).await?.map_or(end, |page| page.records[0].sequence_number.raft_index());
    Ok(match oldest.checked_sub(1) {
        Some(index) => SequenceNumber::new(shard.created, shard.id, index, u32::MAX, shard.created),
        None => SequenceNumber::shard_end(shard.created, shard.id),
    })
}

fn is_missing(reason: Reason) -> bool {
    matches!(reason, Reason::JobNotFound | Reason::InvalidArgument)
}

/// Why the objects of a delivery cannot be joined with the log.
fn unusable(delivery: &Delivery) -> Option<&'static str> {
    let settings = delivery.settings.clone().unwrap_or_default();
    if settings.format != "parquet" {
        Some("are not Parquet")
    } else if settings.table.is_some_and(|table| table.only_columns) || settings.short_names {
        Some("do not say which records they have: `thalweg deliver create --format parquet` writes some that do")
    } else if !settings.function.is_empty() {
        Some("have what a function made of the records")
    } else if !settings.decompress.is_empty() || !settings.split.is_empty() {
        Some("have the unpacked parts of the records")
    } else {
        None
    }
}

impl Border {
    /// Whether a record is read from the archive. A shard that the border lacks has expired, or else it is newer than all.
    pub(crate) fn is_archived(&self, number: SequenceNumber) -> bool {
        match self.0.get(&number.shard()) {
            Some(last) => number <= *last,
            None => self.0.last_key_value().is_some_and(|(newest, _)| number.shard() < *newest),
        }
    }

    /// Where reading the log begins. The entry there may have archived records too.
    pub(crate) fn first_index(&self, shard: ShardId) -> u64 {
        self.0.get(&shard).map_or(0, |last| last.raft_index())
    }
}

#[cfg(test)]
mod tests {
    use thalweg_client::UnixMillis;

    use super::*;

    #[test]
    fn expired_shards_are_in_the_archive_and_shards_after_the_border_in_the_log() {
        let number =
            |shard, index, record| SequenceNumber::new(UnixMillis(0), ShardId(shard), index, record, UnixMillis(0));
        let border = Border(BTreeMap::from([(ShardId(2), number(2, 7, 1))]));
        let records = [number(0, 9, 0), number(2, 7, 1), number(2, 7, 2), number(3, 1, 0)];
        assert_eq!(records.map(|record| border.is_archived(record)), [true, true, false, false]);
    }
}
