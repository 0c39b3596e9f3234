//! A real disk that reports as much free space as the test sets.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use thalweg_wal::{Disk, DiskFile, OpenMode, RealDisk};

/// The free space until a test changes it.
const PLENTY: u64 = 1 << 40;

#[derive(Clone)]
pub(crate) struct Cramped {
    free_bytes: Arc<AtomicU64>,
}

impl Cramped {
    pub(crate) fn with_plenty() -> Cramped {
        Cramped { free_bytes: Arc::new(AtomicU64::new(PLENTY)) }
    }

    pub(crate) fn leave(&self, free_bytes: u64) {
        self.free_bytes.store(free_bytes, Ordering::Relaxed);
    }
}

impl Disk for Cramped {
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        RealDisk.create_dir_all(dir)
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        RealDisk.open(path, mode)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        RealDisk.list(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealDisk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        RealDisk.sync_dir(dir)
    }

    fn free_bytes(&self, _dir: &Path) -> io::Result<u64> {
        Ok(self.free_bytes.load(Ordering::Relaxed))
    }
}
