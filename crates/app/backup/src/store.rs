//! The objects at a location: files in a folder, or objects in a bucket.
//!
//! Holds: an object is complete as soon as it is visible, because folders get it by renaming and buckets
//! show whole uploads only. In a folder it is also synced before the call returns. A name that no object of a backup can
//! have hides no other one.

mod bucket;
mod folder;

use std::ops::Range;
use std::path::{Path as FilePath, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{GetOptions, ObjectMeta, ObjectStore, ObjectStoreExt, PutPayload};
use thalweg_egress::{self as places, BucketName, Outgoing, PlaceError};
use thalweg_types::UnixMillis;
use tokio::sync::OnceCell;

use crate::layout;
use crate::location::S3Access;
use crate::records::OBJECT_BYTES_MAX;

/// Why objects cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// There is no key for the bucket.
    #[error("no credentials for {bucket}: set {}", .bucket.api.key_variables())]
    NoCredentials {
        /// The bucket.
        bucket: BucketName,
    },
    /// A folder to read from does not exist.
    #[error("there is no folder `{}`", .folder.display())]
    NoFolder {
        /// The folder.
        folder: PathBuf,
    },
    /// The disk with the backups has no room.
    #[error("the backup disk is full: free some space, and run the command again to resume")]
    Full,
    /// The storage refused a call or cannot be reached.
    #[error("{0}")]
    Object(String),
    /// A file cannot be synced, or its folder cannot be made.
    #[error("`{}`: {source}", .path.display())]
    File {
        /// The file or folder.
        path: PathBuf,
        /// Why not.
        source: std::io::Error,
    },
}

impl StoreError {
    /// Whether the storage refused a request because the object is archived.
    pub fn is_archived(&self) -> bool {
        matches!(self, StoreError::Object(text) if text.contains("InvalidObjectState") || text.contains("BlobArchived"))
    }
}

/// The content of an object that was read, or why it has none. The outer error is a failure of the whole storage.
pub(crate) fn content_or_damage(read: Result<Option<Bytes>, StoreError>) -> Result<Result<Bytes, String>, StoreError> {
    match read {
        Ok(content) => Ok(content.ok_or_else(|| "it is missing".to_owned())),
        Err(error) if error.is_archived() => Ok(Err("it is archived, and cannot be read".to_owned())),
        Err(error) => Err(error),
    }
}

impl From<PlaceError> for StoreError {
    fn from(error: PlaceError) -> StoreError {
        match error {
            PlaceError::NoCredentials { bucket } => StoreError::NoCredentials { bucket },
            PlaceError::Full => StoreError::Full,
            PlaceError::Storage(text) => StoreError::Object(text),
            PlaceError::File { path, source } => StoreError::File { path, source },
        }
    }
}

impl From<object_store::Error> for StoreError {
    fn from(error: object_store::Error) -> StoreError {
        PlaceError::from(error).into()
    }
}

/// The objects at a location. Cheap to clone.
#[derive(Clone)]
pub struct Store {
    objects: Arc<dyn ObjectStore>,
    listing: Listing,
    prefix: Arc<Prefix>,
    /// How long the storage may be silent; `None` for as long as the library retries.
    patience: Option<Duration>,
    #[cfg(test)]
    changes_left: Option<Arc<std::sync::atomic::AtomicI64>>,
}

/// How objects are listed.
#[derive(Clone)]
enum Listing {
    /// The files of this folder.
    Folder(Arc<FilePath>),
    Bucket(places::bucket::Pages),
    Memory,
}

/// The beginning of the names of all objects.
#[derive(Default)]
struct Prefix {
    /// As the user wrote it.
    typed: Path,
    /// Earlier versions wrote `%`, `~`, letters with accents and some other characters as `%XX`.
    encoded: Path,
    /// The one with the backups.
    chosen: OnceCell<Path>,
}

impl std::fmt::Debug for Store {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Store").field("objects", &self.objects).field("prefix", &self.prefix.typed).finish()
    }
}

/// An object in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Found {
    /// Its name without the prefix of the location.
    pub(crate) name: Path,
    /// Its size.
    pub(crate) bytes: u64,
    /// When it was written, by the clock of the storage.
    pub(crate) written: UnixMillis,
    /// Whether a lifecycle rule has moved it to a storage class that cannot be read.
    pub(crate) is_archived: bool,
}

impl From<ObjectMeta> for Found {
    fn from(meta: ObjectMeta) -> Found {
        let written = UnixMillis(meta.last_modified.timestamp_millis().try_into().unwrap_or_default());
        Found { name: meta.location, bytes: meta.size, written, is_archived: false }
    }
}

impl Store {
    /// The files in a folder that exists.
    pub(crate) fn folder(folder: &FilePath) -> Result<Store, StoreError> {
        let objects = LocalFileSystem::new_with_prefix(folder)?.with_automatic_cleanup(true);
        Ok(Store::new(Arc::new(objects), Listing::Folder(folder.into()), Prefix::default(), None))
    }

    /// The objects of a bucket whose names begin with `prefix`.
    /// A node may call only the hosts that `outgoing` allows.
    pub fn bucket(
        bucket: &BucketName,
        prefix: &str,
        access: &S3Access,
        outgoing: Option<&Outgoing>,
    ) -> Result<Store, StoreError> {
        let objects = Arc::new(places::bucket::open(bucket, access, outgoing)?);
        let prefix =
            Prefix { typed: places::bucket::as_typed(prefix), encoded: Path::from(prefix), chosen: OnceCell::new() };
        Ok(Store::new(objects.clone(), Listing::Bucket(objects.pages()), prefix, access.timeout))
    }

    fn new(objects: Arc<dyn ObjectStore>, listing: Listing, prefix: Prefix, patience: Option<Duration>) -> Store {
        Store {
            objects,
            listing,
            prefix: Arc::new(prefix),
            patience,
            #[cfg(test)]
            changes_left: None,
        }
    }

    /// A bucket in memory, for tests and the simulation.
    pub fn in_memory() -> Store {
        Store::simulated(Arc::new(object_store::memory::InMemory::new()), None)
    }

    /// These objects, which are listed in the order of their names, and may be silent for as long as `patience`.
    pub fn simulated(objects: Arc<dyn ObjectStore>, patience: Option<Duration>) -> Store {
        Store::new(objects, Listing::Memory, Prefix::default(), patience)
    }

    async fn full(&self, name: &Path) -> Result<Path, StoreError> {
        Ok(self.prefix().await?.parts().chain(name.parts()).collect())
    }

    /// The prefix as it was typed, unless an earlier version has written backups under the encoded one.
    async fn prefix(&self) -> Result<&Path, StoreError> {
        let Prefix { typed, encoded, chosen } = &*self.prefix;
        if typed == encoded {
            return Ok(typed);
        }
        let choose = async {
            for folder in [layout::backups_folder(), layout::records_folder()] {
                let folder = encoded.parts().chain(folder.parts()).collect();
                if self.objects_below(folder, None, usize::MAX).try_next().await?.is_some() {
                    return Ok(encoded.clone());
                }
            }
            Ok(typed.clone())
        };
        chosen.get_or_try_init(|| choose).await
    }

    /// Waits for the storage, as long as the caller allows and `more`.
    async fn in_time<T>(
        &self,
        more: Duration,
        answer: impl Future<Output = object_store::Result<T>>,
    ) -> object_store::Result<T> {
        places::bucket::in_time(self.patience.map(|patience| patience + more), answer).await
    }

    /// Writes an object. It is durable when this returns.
    pub(crate) async fn put(&self, name: &Path, content: Vec<Bytes>) -> Result<(), StoreError> {
        self.change()?;
        let (full, payload) = (self.full(name).await?, PutPayload::from_iter(content));
        let transfer = places::bucket::transfer_time(payload.content_length());
        let remedy = "set AWS_REQUEST_CHECKSUM_CALCULATION=when_required";
        let upload = || async {
            let put = self.in_time(transfer, self.objects.put(&full, payload.clone())).await;
            put.map(drop).map_err(|error| StoreError::from(PlaceError::from(error).with_checksum_remedy(remedy)))
        };
        match upload().await {
            // Azure refuses to overwrite an archived blob. The new one has the same content, so nothing is lost.
            Err(error) if error.is_archived() => {
                self.delete(name).await?;
                upload().await?;
            }
            uploaded => uploaded?,
        }
        if let Listing::Folder(folder) = &self.listing {
            let file = name.parts().fold(folder.to_path_buf(), |path, part| path.join(part.as_ref()));
            let synced = tokio::task::spawn_blocking({
                let (folder, file) = (folder.clone(), file.clone());
                move || places::folder::sync(&folder, &file)
            });
            let synced = synced.await.unwrap_or_else(|error| Err(std::io::Error::other(error)));
            synced.map_err(|source| StoreError::File { path: file, source })?;
        }
        Ok(())
    }

    /// The content of an object; `None` if it does not exist.
    pub(crate) async fn get(&self, name: &Path) -> Result<Option<Bytes>, StoreError> {
        self.get_part(name, None).await
    }

    /// Some bytes of an object; `None` if it does not exist.
    pub(crate) async fn get_range(&self, name: &Path, bytes: Range<u64>) -> Result<Option<Bytes>, StoreError> {
        self.get_part(name, Some(bytes)).await
    }

    async fn get_part(&self, name: &Path, bytes: Option<Range<u64>>) -> Result<Option<Bytes>, StoreError> {
        match self.content(&self.full(name).await?, bytes).await {
            Ok(content) => Ok(Some(content)),
            Err(object_store::Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Each part of the content may take as long as the caller allows.
    async fn content(&self, full: &Path, bytes: Option<Range<u64>>) -> object_store::Result<Bytes> {
        let options = GetOptions { range: bytes.map(Into::into), ..GetOptions::default() };
        let found = self.in_time(Duration::ZERO, self.objects.get_opts(full, options)).await?;
        let mut content = BytesMut::with_capacity((found.range.end - found.range.start) as usize);
        let mut parts = found.into_stream();
        while let Some(part) = self.in_time(Duration::ZERO, parts.try_next()).await? {
            content.extend_from_slice(&part);
        }
        Ok(content.freeze())
    }

    /// Whether the storage accepts a request to list the objects.
    pub async fn is_listable(&self) -> bool {
        self.found_after(&Path::default(), None, 1).try_next().await.is_ok()
    }

    /// Whether an object exists.
    pub(crate) async fn has(&self, name: &Path) -> Result<bool, StoreError> {
        Ok(self.size(name).await?.is_some())
    }

    /// The size of an object; `None` if it does not exist.
    pub(crate) async fn size(&self, name: &Path) -> Result<Option<u64>, StoreError> {
        let full = self.full(name).await?;
        match self.in_time(Duration::ZERO, self.objects.head(&full)).await {
            Err(object_store::Error::NotFound { .. }) => Ok(None),
            found => Ok(Some(found?.size)),
        }
    }

    /// Gives an object another name. One of the two names always leads to the content. Returns whether it existed.
    pub(crate) async fn rename(&self, from: &Path, to: &Path) -> Result<bool, StoreError> {
        self.change()?;
        let (old, new) = (self.full(from).await?, self.full(to).await?);
        let is_file = matches!(self.listing, Listing::Folder(_));
        let moved =
            async { if is_file { self.objects.rename(&old, &new).await } else { self.objects.copy(&old, &new).await } };
        match self.in_time(places::bucket::transfer_time(OBJECT_BYTES_MAX), moved).await {
            Err(object_store::Error::NotFound { .. }) => return Ok(false),
            moved => moved?,
        }
        if !is_file {
            self.delete(from).await?;
        }
        Ok(true)
    }

    /// Deletes an object, if it exists.
    pub(crate) async fn delete(&self, name: &Path) -> Result<(), StoreError> {
        self.change()?;
        let full = self.full(name).await?;
        match self.in_time(Duration::ZERO, self.objects.delete(&full)).await {
            Err(object_store::Error::NotFound { .. }) => Ok(()),
            deleted => Ok(deleted?),
        }
    }

    /// The objects directly in a folder, in no particular order.
    pub(crate) async fn list(&self, folder: &Path) -> Result<Vec<Found>, StoreError> {
        let depth = folder.parts().count();
        let is_here = |found: &Found| futures::future::ready(found.name.parts().count() == depth + 1);
        self.found(folder).try_filter(is_here).try_collect().await
    }

    /// The objects in a folder and in all folders below it, in no particular order.
    pub(crate) fn found(&self, folder: &Path) -> BoxStream<'static, Result<Found, StoreError>> {
        self.found_after(folder, None, usize::MAX)
    }

    /// Those of them whose names come after `after`, in the order of their names. A bucket is asked for `page_max` at a time.
    pub(crate) fn found_after(
        &self,
        folder: &Path,
        after: Option<Path>,
        page_max: usize,
    ) -> BoxStream<'static, Result<Found, StoreError>> {
        let (store, folder) = (self.clone(), folder.clone());
        let found = async move {
            let prefix = store.prefix().await?;
            let depth = prefix.parts().count();
            let after = after.map(|after| prefix.parts().chain(after.parts()).collect());
            let found = store.objects_below(store.full(&folder).await?, after, page_max);
            let without_prefix = move |found: Found| Found { name: found.name.parts().skip(depth).collect(), ..found };
            Ok::<_, StoreError>(found.map_ok(without_prefix))
        };
        futures::stream::once(found).try_flatten().boxed()
    }

    /// As [`Store::found_after`], with whole names.
    fn objects_below(
        &self,
        full: Path,
        after: Option<Path>,
        page_max: usize,
    ) -> BoxStream<'static, Result<Found, StoreError>> {
        let found = match &self.listing {
            Listing::Folder(folder) => folder::files(folder.clone(), full).boxed(),
            Listing::Bucket(pages) => {
                bucket::objects(pages.clone(), &full, after.as_ref(), page_max, self.patience).boxed()
            }
            Listing::Memory => {
                let listed = self.objects.list_with_offset(Some(&full), after.as_ref().unwrap_or(&full));
                let patience = self.patience;
                let next = move |mut listed: BoxStream<'static, object_store::Result<ObjectMeta>>| async move {
                    let object = places::bucket::in_time(patience, listed.try_next()).await?;
                    Ok(object.map(|object| (Found::from(object), listed)))
                };
                futures::stream::try_unfold(listed, next).boxed()
            }
        };
        // Not all storage begins where it is asked to.
        found
            .try_filter(move |found| std::future::ready(after.as_ref().is_none_or(|after| found.name > *after)))
            .boxed()
    }

    #[cfg(not(test))]
    fn change(&self) -> Result<(), StoreError> {
        Ok(())
    }
}

#[cfg(test)]
impl Store {
    /// The same objects for a process that dies after so many changes.
    pub(crate) fn dying_after(&self, changes: i64) -> Store {
        Store { changes_left: Some(Arc::new(changes.into())), ..self.clone() }
    }

    fn change(&self) -> Result<(), StoreError> {
        let left = self.changes_left.as_ref().map(|left| left.fetch_sub(1, std::sync::atomic::Ordering::Relaxed));
        match left {
            Some(..=0) => Err(StoreError::Object("the process has died".to_owned())),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_folder_lists_its_own_objects_only() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("new");
        std::fs::create_dir(&folder).unwrap();
        let store = Store::folder(&folder).unwrap();
        for name in ["a/one", "a/deeper/two", "b/three"] {
            store.put(&Path::from(name), vec![Bytes::from_static(b"x"), Bytes::from_static(b"y")]).await.unwrap();
        }
        let found = store.list(&Path::from("a")).await.unwrap();
        assert_eq!(found.iter().map(|found| (found.name.as_ref(), found.bytes)).collect::<Vec<_>>(), [("a/one", 2)]);
        assert_eq!(store.get(&Path::from("a/one")).await.unwrap().as_deref(), Some(&b"xy"[..]));
        assert!(store.get(&Path::from("a/none")).await.unwrap().is_none());
        assert!(store.list(&Path::from("none")).await.unwrap().is_empty());
        assert!(store.rename(&Path::from("a/one"), &Path::from("c/d/one")).await.unwrap());
        assert!(!store.rename(&Path::from("a/one"), &Path::from("c/d/one")).await.unwrap(), "it is gone");
        assert_eq!(
            (store.has(&Path::from("a/one")).await.unwrap(), store.has(&Path::from("c/d/one")).await.unwrap()),
            (false, true)
        );
    }

    #[tokio::test]
    async fn a_file_with_an_odd_name_hides_no_other_one() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::folder(dir.path()).unwrap();
        let names = (0..20).map(|number| format!("a/{number}"));
        for (number, name) in names.enumerate() {
            store.put(&Path::from(name), Vec::new()).await.unwrap();
            std::fs::write(dir.path().join(format!("a/odd\n{number}")), "").unwrap();
        }
        assert_eq!(store.list(&Path::from("a")).await.unwrap().len(), 20);
    }
}
