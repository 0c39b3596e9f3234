//! The files of an Iceberg table, at the locations that its catalog names.
//!
//! Holds: a catalog leads only to buckets of the delivery's place, or below the node's folder for deliveries.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use thalweg_catalog::Place;
use thalweg_egress::StorageApi;
use thalweg_sink::{Files, SinkError};
use thalweg_types::visible;

use crate::error::TargetError;
use crate::meaning::Meaning;
use crate::outside::Outside;
use crate::storage::{Existing, Object, Storage};

pub(crate) struct TableFiles {
    /// `None` if the cluster has no default place.
    place: Option<Arc<Place>>,
    outside: Outside,
    /// The storage that was used last.
    open: Mutex<Option<(Meaning, Arc<dyn Storage>)>>,
}

impl TableFiles {
    pub(crate) fn new(place: Option<Arc<Place>>, outside: &Outside) -> TableFiles {
        TableFiles { place, outside: outside.clone(), open: Mutex::default() }
    }

    /// The storage of a location, and its name there.
    fn locate<'l>(&self, location: &'l str) -> Result<(Meaning, &'l str), TargetError> {
        let elsewhere = || {
            TargetError::Service(format!(
                "the catalog locates the table's files at `{}`, but they must be in s3:// or under `outgoing_dir`",
                visible(location)
            ))
        };
        if location.split('/').any(|part| part == "..") {
            return Err(elsewhere());
        }
        if let Some(("s3" | "s3a" | "s3n", path)) = location.split_once("://") {
            let (bucket, name) = path
                .split_once('/')
                .filter(|(bucket, _)| crate::definition::is_bucket_name(bucket))
                .ok_or_else(elsewhere)?;
            let place = self.place.clone().ok_or_else(|| TargetError::NoPlace(Place::DEFAULT.to_owned()))?;
            return Ok((Meaning::Bucket { bucket: StorageApi::S3.bucket(bucket), place }, name));
        }
        // The right to use the folder comes with the default place.
        let may_use_folder = self.place.as_ref().is_none_or(|place| place.name == Place::DEFAULT);
        let folder =
            self.outside.folder.as_ref().filter(|_| may_use_folder).and_then(|folder| std::path::absolute(folder).ok());
        let name = folder
            .and_then(|folder| Path::new(location.trim_start_matches("file:")).strip_prefix(folder).ok()?.to_str());
        Ok((Meaning::Folder, name.ok_or_else(elsewhere)?))
    }

    fn open<'l>(&self, location: &'l str) -> Result<(Arc<dyn Storage>, &'l str), SinkError> {
        let (meaning, name) = self.locate(location).map_err(failed)?;
        let known = self.open.lock().clone().filter(|(open, _)| *open == meaning);
        let storage = match known {
            Some((_, storage)) => storage,
            None => meaning.storage(&self.outside).map_err(failed)?.expect("a bucket and a folder are storage"),
        };
        *self.open.lock() = Some((meaning, storage.clone()));
        Ok((storage, name))
    }
}

fn failed(error: impl ToString) -> SinkError {
    SinkError::Failed(error.to_string())
}

#[tonic::async_trait]
impl Files for TableFiles {
    async fn put(&self, location: &str, content: Vec<Bytes>) -> Result<(), SinkError> {
        let (storage, name) = self.open(location)?;
        storage.put(Object { name: name.to_owned(), content, encoding: None }, Existing::Replace).await.map_err(failed)
    }

    async fn get(&self, location: &str, bytes_max: u64) -> Result<Option<Bytes>, SinkError> {
        let (storage, name) = self.open(location)?;
        storage.get_up_to(name, bytes_max).await.map_err(failed)
    }

    async fn delete(&self, location: &str) -> Result<(), SinkError> {
        let (storage, name) = self.open(location)?;
        storage.delete(name).await.map_err(failed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_catalog_leads_to_no_file_outside_the_folder_for_deliveries() {
        let files = TableFiles::new(None, &Outside { folder: Some("/srv/out".into()), ..Outside::default() });
        for inside in ["file:///srv/out/t/a", "file:/srv/out/t/a", "/srv/out/t/a"] {
            assert_eq!(files.locate(inside).unwrap(), (Meaning::Folder, "t/a"));
        }
        for outside in ["file:///srv/outer/a", "/srv/out/../data/a", "t/a", "gs://lake/a", "s3://lake/a"] {
            assert!(files.locate(outside).is_err(), "{outside}");
        }
    }
}
