//! Replaces a store whose own files are damaged by an empty one, if the operator has allowed it
//! (`rebuild_damaged_store`).
//!
//! Holds: the damaged store is set aside and not deleted, because it may contain records that no other node has. If an
//! earlier one was set aside already, or the disk has no room for both, nothing is done and the operator decides.

use std::fs;
use std::path::{Path, PathBuf};

use crate::StoreError;

/// Marks a store that found damage while it ran. Such a store may open, but would fail again.
const MARK: &str = "DAMAGED";

/// Marks the store as damaged for the next start.
pub(super) fn mark(dir: &Path, reason: &str) {
    if let Err(error) = fs::write(dir.join(MARK), reason) {
        tracing::warn!(%error, "cannot mark the record store as damaged");
    }
}

/// The damage of a marked store.
pub(super) fn marked(dir: &Path) -> Option<String> {
    fs::read_to_string(dir.join(MARK)).ok()
}

/// Removes the mark, so that the store is tried again.
pub(super) fn unmark(dir: &Path) {
    let _ = fs::remove_file(dir.join(MARK));
}

/// Where the store in `dir` can be set aside, or why not.
pub(super) fn destination(dir: &Path, free_bytes: u64) -> Result<PathBuf, String> {
    let aside = dir.with_extension("damaged");
    if aside.exists() {
        return Err(format!("an earlier damaged store is still in {}; delete it if it is not needed", aside.display()));
    }
    if bytes_in(dir) > free_bytes {
        return Err(format!(
            "there is not enough disk space for a new store next to the damaged one; delete {}",
            dir.display()
        ));
    }
    Ok(aside)
}

/// Moves the store in `dir` to `{dir}.damaged`.
pub(super) fn set_aside(dir: &Path, free_bytes: u64, reason: &str) -> Result<(), StoreError> {
    let moved = destination(dir, free_bytes).and_then(|aside| match fs::rename(dir, &aside) {
        Ok(()) => Ok(aside),
        Err(error) => Err(format!("it cannot be set aside: {error}")),
    });
    let aside = moved.map_err(|why| StoreError::Damaged(format!("{reason}; {why}")))?;
    tracing::error!(
        reason,
        kept = %aside.display(),
        "the record store is damaged and was set aside; delete the damaged copy when all replicas on this node have \
         caught up, or if disk space runs low"
    );
    Ok(())
}

/// Bytes of the files in a folder; 0 if the folder is missing.
fn bytes_in(dir: &Path) -> u64 {
    let files = fs::read_dir(dir).into_iter().flatten().flatten();
    files.filter_map(|file| file.metadata().ok()).map(|metadata| metadata.len()).sum()
}
