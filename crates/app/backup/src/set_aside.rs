//! Objects that a deletion has set aside: no backup needed them, and they are deleted later.
//!
//! ```text
//! records/c1/7/0000000000/…-<sha256>.records                              as backups use it
//! removed/20270115T080000Z/records/c1/7/0000000000/…-<sha256>.records     set aside
//! removed/20270115T080000Z/since                                          when, by the clock of the storage
//! ```
//! Holds: one of the two names always leads to the content. So a backup that has found the object under its old name before
//! it was set aside still has it, and [`bring_back`] repairs the name.

use bytes::Bytes;
use object_store::path::Path;

use crate::layout;
use crate::location::{Store, StoreError};
use crate::store::Found;
use crate::used::Used;

/// The name of the object that says since when the others of a folder are set aside.
pub(crate) const SINCE: &str = "since";

/// An object that is set aside.
#[derive(Clone, Debug)]
pub(crate) struct SetAside {
    /// The folder of the deletion that has set it aside.
    pub(crate) deletion: Path,
    /// The name under which backups know it. [`SINCE`] for the object that tells the time.
    pub(crate) name: Path,
    /// Where it is now.
    pub(crate) found: Found,
}

impl SetAside {
    pub(crate) fn tells_time(&self) -> bool {
        self.name.as_ref() == SINCE
    }
}

/// Everything that is set aside.
pub(crate) async fn list(store: &Store) -> Result<Vec<SetAside>, StoreError> {
    use futures::TryStreamExt;
    let folder = layout::removed_folder();
    let depth = folder.parts().count() + 1;
    let entry = |found: Found| SetAside {
        deletion: found.name.parts().take(depth).collect(),
        name: found.name.parts().skip(depth).collect(),
        found,
    };
    store.found(&folder).map_ok(entry).try_collect().await
}

/// The content of an object, also if it is set aside.
pub(crate) async fn get(store: &Store, name: &Path) -> Result<Option<Bytes>, StoreError> {
    if let Some(content) = store.get(name).await? {
        return Ok(Some(content));
    }
    let mut entries = list(store).await?;
    entries.retain(|entry| entry.name == *name);
    for entry in entries {
        if let Some(content) = store.get(&entry.found.name).await? {
            return Ok(Some(content));
        }
    }
    // It may have been brought back meanwhile.
    store.get(name).await
}

/// Gives objects that backups use their old names.
pub(crate) async fn bring_back(store: &Store, used: &Used) -> Result<(), StoreError> {
    let mut entries = list(store).await?;
    entries.retain(|entry| used.contains(&entry.name));
    for SetAside { name, found, .. } in entries {
        // A copy that failed on Azure leaves an empty blob.
        if store.size(&name).await?.is_none_or(|bytes| bytes < found.bytes) {
            store.rename(&found.name, &name).await?;
        }
    }
    Ok(())
}
