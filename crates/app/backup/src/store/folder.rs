//! Files as objects: how they are listed and synced.

use std::io::{self, ErrorKind};
use std::path::{Path as FilePath, PathBuf};
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use futures::{Stream, TryStreamExt};
use object_store::path::Path;
use thalweg_types::UnixMillis;

use super::{Found, StoreError};

/// More folders within each other than a place for backups has. A link may lead back to a folder above it.
const DEPTH_MAX: usize = 12;

/// The files below `folder` in `root`, without those whose names no object has. The library's own listing ends at the
/// first such name.
pub(super) fn files(root: Arc<FilePath>, folder: Path) -> impl Stream<Item = Result<Found, StoreError>> + Send {
    let list = move || {
        let (mut files, mut open) = (Vec::new(), vec![(folder, 0)]);
        while let Some((folder, depth)) = open.pop() {
            let path = folder.parts().fold(root.to_path_buf(), |path, part| path.join(part.as_ref()));
            let folders = entries(&folder, &path, &mut files).map_err(|source| StoreError::File { path, source })?;
            open.extend(folders.into_iter().filter(|_| depth < DEPTH_MAX).map(|folder| (folder, depth + 1)));
        }
        files.sort_by(|one: &Found, other| one.name.cmp(&other.name));
        Ok(files)
    };
    let listed = async move {
        let listed = tokio::task::spawn_blocking(list).await;
        let files = listed.unwrap_or_else(|error| Err(StoreError::Object(error.to_string())))?;
        Ok::<_, StoreError>(futures::stream::iter(files.into_iter().map(Ok)))
    };
    futures::stream::once(listed).try_flatten()
}

/// Adds the files of a folder, and returns the folders in it. What vanishes meanwhile is left out.
fn entries(folder: &Path, path: &PathBuf, files: &mut Vec<Found>) -> io::Result<Vec<Path>> {
    let mut folders = Vec::new();
    let Some(entries) = unless_missing(std::fs::read_dir(path))? else { return Ok(folders) };
    for entry in entries {
        let Some(entry) = unless_missing(entry)? else { continue };
        let Some(name) = entry.file_name().to_str().and_then(|name| Path::parse(format!("{folder}/{name}")).ok())
        else {
            continue;
        };
        // A link counts as what it leads to.
        let Some(found) = unless_missing(std::fs::metadata(entry.path()))? else { continue };
        if found.is_dir() {
            folders.push(name);
        } else if found.is_file() && !is_upload(&name) {
            let written = found.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
            let written = UnixMillis(written.as_millis() as u64);
            files.push(Found { name, bytes: found.len(), written, is_archived: false });
        }
    }
    Ok(folders)
}

/// Whether it is a file that the library has not renamed yet, such as `x.json#1`.
fn is_upload(name: &Path) -> bool {
    let ending = name.filename().and_then(|name| name.split_once('#'));
    ending.is_some_and(|(_, number)| !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit()))
}

fn unless_missing<T>(found: io::Result<T>) -> io::Result<Option<T>> {
    match found {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        found => found.map(Some),
    }
}
