//! The objects with tiered records: their names, their format, and finding them. Nodes write and read them, and backups
//! at the same location name them instead of copying their records.
//!
//! ```text
//! tiered/<cluster>/records/<stream id>/<shard>/<next>-<first>-….records     see `name`
//! tiered/<cluster>/definitions/<stream id>/….json                           see `definitions`
//! tiered/<cluster>/<other folder>/…                                         small files of the cluster
//! ```
//! Holds: the names are the only index. They begin with `<next>`, so one listing that starts after a log index finds the
//! object with that index, however many objects the shard has.

mod definitions;
mod format;
mod name;
mod named;
mod part;
mod probe;
mod restore;

use std::ops::Range;

use bytes::Bytes;
use futures::{Stream, StreamExt, TryStreamExt};
use object_store::path::Path;
use thalweg_types::{ShardId, StreamId};

use crate::location::{Store, StoreError};
use crate::store::Found;
pub use definitions::{DefinitionFile, EncodedDefinition};
pub use format::{BLOCK_BYTES, BatchFacts, Block, TABLE_BYTES_MAX, Table, TieredWriter};
pub use name::{ObjectAddress, TieredObject};
pub use named::{Named, named_by_backups};
pub(crate) use part::{Coverage, TieredPart, TieredRead};
pub use probe::{PROBES, TieringProbe};
pub use restore::{FoundStream, TieredRestore, find_streams, restore_stream};

/// Objects that overlap may follow the last name of a listing. A reader therefore lists at least this many names beyond an
/// object before it uses the object.
pub const NAMES_LEFT_MIN: usize = 16;

/// A shard of one incarnation of a stream.
pub type ShardKey = (StreamId, ShardId);

/// An object in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// Its shard.
    pub shard: ShardKey,
    /// What its name says.
    pub object: TieredObject,
    /// The size that it really has.
    pub bytes: u64,
    /// Whether a lifecycle rule has moved it to a storage class that cannot be read.
    pub is_archived: bool,
}

impl Listed {
    /// Why the object cannot be read, as far as the listing shows.
    pub fn problem(&self) -> Option<String> {
        let archived = || self.is_archived.then(|| "is in an archive storage class that cannot be read".to_owned());
        (self.bytes != self.object.bytes).then(|| self.wrong_size()).or_else(archived)
    }

    /// What is wrong with an object whose size is not that in its name.
    pub fn wrong_size(&self) -> String {
        format!("has {} bytes instead of {}", self.bytes, self.object.bytes)
    }
}

/// The folder of one cluster at a location. Cheap to clone.
#[derive(Clone, Debug)]
pub struct TierStore {
    store: Store,
    root: Path,
}

impl TierStore {
    /// The folder of this name.
    pub fn new(store: Store, folder: &str) -> TierStore {
        TierStore { store, root: Path::from_iter(["tiered", folder]) }
    }

    /// The name of the folder within the location.
    pub fn root(&self) -> &str {
        self.root.as_ref()
    }

    fn shard_folder(&self, within: &str, (stream, shard): ShardKey) -> Path {
        self.root.clone().join(within).join(stream.0.to_string()).join(format!("{:010}", shard.0))
    }

    fn path(&self, shard: ShardKey, object: &TieredObject) -> Path {
        self.shard_folder(RECORDS, shard).join(object.to_string())
    }

    /// The name of an object within the location.
    pub fn name(&self, shard: ShardKey, object: &TieredObject) -> String {
        self.path(shard, object).to_string()
    }

    /// The name within the location of the object whose name ends with `file`.
    pub fn name_of_file(&self, shard: ShardKey, file: &str) -> String {
        format!("{}/{file}", self.shard_folder(RECORDS, shard))
    }

    /// The same for a missing object, of which only the end is known.
    pub fn name_ending_at(&self, shard: ShardKey, next: u64) -> String {
        self.name_of_file(shard, &TieredObject::name_ending_at(next))
    }

    /// Writes an object.
    pub async fn put(&self, shard: ShardKey, object: &TieredObject, content: Vec<Bytes>) -> Result<(), StoreError> {
        self.store.put(&self.path(shard, object), content).await
    }

    /// Some bytes of an object; `None` if it does not exist.
    pub async fn get(
        &self,
        shard: ShardKey,
        object: &TieredObject,
        bytes: Range<u64>,
    ) -> Result<Option<Bytes>, StoreError> {
        self.store.get_range(&self.path(shard, object), bytes).await
    }

    /// The content of an object; `None` if it does not exist.
    pub async fn get_whole(&self, shard: ShardKey, object: &TieredObject) -> Result<Option<Bytes>, StoreError> {
        self.store.get(&self.path(shard, object)).await
    }

    /// Deletes an object, if it exists.
    pub async fn delete(&self, shard: ShardKey, object: &TieredObject) -> Result<(), StoreError> {
        self.store.delete(&self.path(shard, object)).await
    }

    /// Moves an object to the folder `disowned`, where no reader and no deletion finds it.
    pub async fn disown(&self, shard: ShardKey, object: &TieredObject) -> Result<(), StoreError> {
        let aside = self.shard_folder("disowned", shard).join(object.to_string());
        self.store.rename(&self.path(shard, object), &aside).await.map(drop)
    }

    /// The objects of a shard that end after `index`, by their ends. Listings have pages of `page_max` names.
    pub fn objects_after(
        &self,
        shard: ShardKey,
        index: u64,
        page_max: usize,
    ) -> impl Stream<Item = Result<Listed, StoreError>> + Send + use<> {
        let folder = self.shard_folder(RECORDS, shard);
        let after = folder.clone().join(name::index(index.saturating_add(1)));
        self.listed(self.store.found_after(&folder, Some(after), page_max))
    }

    /// The first objects that [`Self::objects_after`] yields.
    pub async fn page_after(&self, shard: ShardKey, index: u64, max: usize) -> Result<Vec<Listed>, StoreError> {
        self.objects_after(shard, index, max).take(max).try_collect().await
    }

    /// The objects of all shards: shard by shard, and by their ends.
    pub fn all_objects(&self) -> impl Stream<Item = Result<Listed, StoreError>> + Send + use<> {
        self.listed(self.store.found_after(&self.root.clone().join(RECORDS), None, usize::MAX))
    }

    /// Leaves out the files of people and their tools.
    fn listed<S>(&self, found: S) -> impl Stream<Item = Result<Listed, StoreError>> + Send + use<S>
    where
        S: Stream<Item = Result<Found, StoreError>> + Send,
    {
        let store = self.clone();
        found.try_filter_map(move |found| std::future::ready(Ok(store.parse(&found))))
    }

    fn parse(&self, found: &Found) -> Option<Listed> {
        let mut parts = found.name.as_ref().rsplit('/');
        let object: TieredObject = parts.next()?.parse().ok()?;
        let shard = ShardId(parts.next()?.parse().ok()?);
        let shard = (StreamId(parts.next()?.parse().ok()?), shard);
        (self.path(shard, &object) == found.name).then_some(Listed {
            shard,
            object,
            bytes: found.bytes,
            is_archived: found.is_archived,
        })
    }

    /// The names of the small files in a folder, in order.
    pub async fn files(&self, folder: &str) -> Result<Vec<String>, StoreError> {
        let found = self.store.list(&self.root.clone().join(folder)).await?;
        let mut names: Vec<String> = found.iter().filter_map(|found| Some(found.name.filename()?.to_owned())).collect();
        names.sort();
        Ok(names)
    }

    /// Writes a small file.
    pub async fn put_file(&self, folder: &str, name: &str, content: Bytes) -> Result<(), StoreError> {
        self.store.put(&self.root.clone().join(folder).join(name), vec![content]).await
    }

    /// The content of a small file; `None` if it does not exist.
    pub async fn get_file(&self, folder: &str, name: &str) -> Result<Option<Bytes>, StoreError> {
        self.store.get(&self.root.clone().join(folder).join(name)).await
    }

    /// Deletes a small file, if it exists.
    pub async fn delete_file(&self, folder: &str, name: &str) -> Result<(), StoreError> {
        self.store.delete(&self.root.clone().join(folder).join(name)).await
    }
}

/// The folder with the objects of all shards.
const RECORDS: &str = "records";
