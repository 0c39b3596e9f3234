//! Files for operators, with committed entries that a replica had to withdraw.
//!
//! They are in the directory `withdrawn` beside that of the write-ahead log. Nothing reads or deletes them but
//! operators.
//!
//! Holds: they take a bounded number of bytes, and none of the disk space that is reserved for the log.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};

use thalweg_wal::OpenMode;

use crate::shared::Shared;
use crate::{GroupLog, NodeLog};

/// Content of one file.
pub const WITHDRAWN_FILE_BYTES_MAX: usize = 16 * 1024 * 1024;
const FILES_MAX: usize = 1024;

fn dir(shared: &Shared) -> PathBuf {
    shared.options.dir.parent().unwrap_or(Path::new("")).join("withdrawn")
}

impl GroupLog {
    /// Saves such a file durably, unless it exists already. Returns its path.
    pub fn save_withdrawn(&self, name: &str, content: &[u8]) -> io::Result<PathBuf> {
        let (shared, dir) = (self.shared(), dir(self.shared()));
        let (disk, path) = (&shared.disk, dir.join(name));
        disk.create_dir_all(&dir)?;
        let files = disk.list(&dir)?;
        if files.iter().any(|file| file == name) {
            return Ok(path);
        }
        let free_bytes = disk.free_bytes(&dir)?.saturating_sub(shared.reserve.bytes());
        if files.len() >= FILES_MAX || free_bytes < content.len() as u64 {
            return Err(io::Error::new(io::ErrorKind::StorageFull, format!("not enough space in `{}`", dir.display())));
        }
        // The name appears when the file is complete.
        let unfinished = dir.join("unfinished");
        if files.iter().any(|file| file == "unfinished") {
            disk.remove(&unfinished)?;
        }
        let file = disk.open(&unfinished, OpenMode::CreateNew)?;
        file.write_vectored_at(&[IoSlice::new(content)], 0)?;
        file.sync_data()?;
        disk.rename(&unfinished, &path)?;
        disk.sync_dir(&dir)?;
        Ok(path)
    }
}

impl NodeLog {
    /// The files that exist.
    pub fn withdrawn(&self) -> Vec<PathBuf> {
        let dir = dir(self.shared());
        let names = self.shared().disk.list(&dir).unwrap_or_default();
        names.into_iter().filter(|name| name != "unfinished").map(|name| dir.join(name)).collect()
    }
}
