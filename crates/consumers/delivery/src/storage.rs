//! Storage for the objects of deliveries: a bucket, or a folder.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use object_store::local::LocalFileSystem;
use object_store::{Attribute, Attributes, ObjectStore, ObjectStoreExt, PutMode, PutOptions, PutPayload};
use thalweg_egress::{BucketName, Outgoing, PlaceError, S3Access, bucket, folder};
use thalweg_sink::compute;
use thalweg_types::UnixMillis;

/// How long storage may be silent.
const PATIENCE: Duration = Duration::from_secs(30);
/// Most bytes of the name of an object, as S3 has it.
const NAME_BYTES_MAX: usize = 1024;
/// Most bytes between two slashes, as file systems and the servers on them have it.
const SEGMENT_BYTES_MAX: usize = 255;
/// The `Content-Type` of all objects, as Amazon Data Firehose sets it.
const CONTENT_TYPE: &str = "application/octet-stream";

/// A finished object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object {
    /// Its whole name.
    pub name: String,
    /// Its bytes, in pieces that follow each other.
    pub content: Vec<Bytes>,
    /// Its `Content-Encoding`, if it is compressed as a whole.
    pub encoding: Option<&'static str>,
}

impl Object {
    /// An object that is not compressed.
    pub fn plain(name: String, content: impl Into<Bytes>) -> Object {
        Object { name, content: vec![content.into()], encoding: None }
    }

    fn attributes(&self) -> Attributes {
        let encoding = self.encoding.map(|encoding| (Attribute::ContentEncoding, encoding));
        [(Attribute::ContentType, CONTENT_TYPE)].into_iter().chain(encoding).collect()
    }
}

/// What happens to an object that has the name of a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Existing {
    /// The new one takes its place.
    Replace,
    /// It stays, and the new one counts as written.
    Keep,
}

/// Keeps objects by name. The simulation has storage of its own.
#[tonic::async_trait]
pub trait Storage: fmt::Debug + Send + Sync {
    /// Writes an object. Readers see all of it or nothing, and it is durable when this returns.
    async fn put(&self, object: Object, existing: Existing) -> Result<(), PlaceError>;

    /// The names of all objects below a folder, in any order.
    fn names(&self, folder: &str) -> BoxStream<'_, Result<String, PlaceError>>;

    /// The same names, each with the time when its object was written. The time is 0 if the storage does not keep it.
    fn dated_names(&self, folder: &str) -> BoxStream<'_, Result<(UnixMillis, String), PlaceError>> {
        self.names(folder).map_ok(|name| (UnixMillis(0), name)).boxed()
    }

    /// The content of an object; `None` if there is none of this name.
    async fn get(&self, name: &str) -> Result<Option<Bytes>, PlaceError>;

    /// As [`Storage::get`], for an object that another program has written. Real storage refuses a larger one unread.
    async fn get_up_to(&self, name: &str, _bytes_max: u64) -> Result<Option<Bytes>, PlaceError> {
        self.get(name).await
    }

    /// Deletes an object, if it exists.
    async fn delete(&self, name: &str) -> Result<(), PlaceError>;
}

/// Whether every kind of storage takes an object of this name.
pub(crate) fn is_short_enough(name: &str) -> bool {
    let path = bucket::as_typed(name);
    path.as_ref().len() <= NAME_BYTES_MAX && path.parts().all(|part| part.as_ref().len() <= SEGMENT_BYTES_MAX)
}

/// A bucket of S3-compatible storage, or a container of Azure.
pub fn open_bucket(name: &BucketName, access: S3Access, outgoing: &Outgoing) -> Result<Arc<dyn Storage>, PlaceError> {
    let access = S3Access { timeout: Some(PATIENCE), ..access };
    Ok(Arc::new(Store { objects: Box::new(bucket::open(name, &access, Some(outgoing))?), folder: None }))
}

/// A folder, which is created if it is missing.
pub(crate) fn open_folder(path: &Path) -> Result<Arc<dyn Storage>, PlaceError> {
    std::fs::create_dir_all(path).map_err(|source| PlaceError::File { path: path.to_owned(), source })?;
    Ok(Arc::new(Store { objects: Box::new(LocalFileSystem::new_with_prefix(path)?), folder: Some(path.to_owned()) }))
}

#[derive(Debug)]
struct Store {
    objects: Box<dyn ObjectStore>,
    /// Set if the objects are files. The library would rename a file before it is synced, and leave parts of it after a crash.
    folder: Option<PathBuf>,
}

#[tonic::async_trait]
impl Storage for Store {
    async fn put(&self, object: Object, existing: Existing) -> Result<(), PlaceError> {
        let path = bucket::as_typed(&object.name);
        if let Some(place) = self.folder.clone() {
            let file = place.join(path.as_ref());
            let write = move || match existing == Existing::Keep && file.exists() {
                true => Ok(()),
                false => folder::write(&place, &file, &object.content)
                    .map_err(|source| PlaceError::File { path: file, source }),
            };
            return compute(write).await;
        }
        let attributes = object.attributes();
        let payload = PutPayload::from_iter(object.content);
        let patience = PATIENCE + bucket::transfer_time(payload.content_length());
        let mode = if existing == Existing::Keep { PutMode::Create } else { PutMode::Overwrite };
        let options = PutOptions { mode, attributes, ..PutOptions::default() };
        match bucket::in_time(Some(patience), self.objects.put_opts(&path, payload, options)).await {
            Ok(_) => Ok(()),
            Err(object_store::Error::AlreadyExists { .. }) if existing == Existing::Keep => Ok(()),
            Err(error) => {
                Err(PlaceError::from(error).with_checksum_remedy("change the connection with --no-checksums"))
            }
        }
    }

    fn names(&self, folder: &str) -> BoxStream<'_, Result<String, PlaceError>> {
        self.dated_names(folder).map_ok(|(_, name)| name).boxed()
    }

    fn dated_names(&self, folder: &str) -> BoxStream<'_, Result<(UnixMillis, String), PlaceError>> {
        let listed = self.objects.list(Some(&bucket::as_typed(folder)));
        let next = |mut listed: BoxStream<'static, object_store::Result<object_store::ObjectMeta>>| async move {
            let Some(object) = bucket::in_time(Some(PATIENCE), listed.try_next()).await? else { return Ok(None) };
            let written_at = UnixMillis(object.last_modified.timestamp_millis().try_into().unwrap_or(0));
            Ok(Some(((written_at, object.location.to_string()), listed)))
        };
        futures::stream::try_unfold(listed, next).boxed()
    }

    async fn get(&self, name: &str) -> Result<Option<Bytes>, PlaceError> {
        self.get_up_to(name, u64::MAX).await
    }

    async fn get_up_to(&self, name: &str, bytes_max: u64) -> Result<Option<Bytes>, PlaceError> {
        let found = match bucket::in_time(Some(PATIENCE), self.objects.get(&bucket::as_typed(name))).await {
            Err(object_store::Error::NotFound { .. }) => return Ok(None),
            found => found?,
        };
        if found.meta.size > bytes_max {
            return Err(PlaceError::Storage(format!(
                "`{}` has {} bytes, which exceeds the maximum of {bytes_max}",
                found.meta.location, found.meta.size
            )));
        }
        let patience = PATIENCE + bucket::transfer_time(found.meta.size as usize);
        Ok(Some(bucket::in_time(Some(patience), found.bytes()).await?))
    }

    async fn delete(&self, name: &str) -> Result<(), PlaceError> {
        match bucket::in_time(Some(PATIENCE), self.objects.delete(&bucket::as_typed(name))).await {
            Err(object_store::Error::NotFound { .. }) => Ok(()),
            deleted => Ok(deleted?),
        }
    }
}

#[cfg(test)]
mod tests {
    use object_store::memory::InMemory;

    use super::*;

    async fn keeps_objects_by_name(storage: &dyn Storage) {
        let put = async |name: &str, text: &'static str, existing| {
            storage
                .put(Object { name: name.to_owned(), content: vec![text.into(), "!".into()], encoding: None }, existing)
                .await
        };
        let odd = "a/50% Köln/b#c";
        put(odd, "first", Existing::Keep).await.unwrap();
        put(odd, "second", Existing::Keep).await.unwrap();
        put("ab/c", "other", Existing::Replace).await.unwrap();
        assert_eq!(storage.get(odd).await.unwrap(), Some("first!".into()));
        put(odd, "third", Existing::Replace).await.unwrap();
        assert_eq!(storage.get(odd).await.unwrap(), Some("third!".into()));
        assert_eq!(storage.names("a").try_collect::<Vec<_>>().await.unwrap(), [odd]);
        assert_eq!(storage.names("").count().await, 2);
        assert_eq!(storage.names("missing").count().await, 0);
        for _ in 0..2 {
            storage.delete(odd).await.unwrap();
        }
        assert_eq!(storage.get(odd).await.unwrap(), None);
    }

    #[tokio::test]
    async fn a_bucket_keeps_objects_by_name() {
        keeps_objects_by_name(&Store { objects: Box::new(InMemory::new()), folder: None }).await;
    }

    #[tokio::test]
    async fn a_folder_keeps_objects_by_name() {
        keeps_objects_by_name(&*open_folder(tempfile::tempdir().unwrap().path()).unwrap()).await;
    }
}
