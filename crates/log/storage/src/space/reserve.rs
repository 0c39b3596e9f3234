//! The size of the reserve, and a preallocated file that keeps part of it from other programs.
//!
//! The file has no content, and its bytes count as free. Before the log uses free space it *claims* it, which shrinks
//! the file if the file system itself has too little. So a node can start, trim and reclaim on a disk that something
//! else has filled.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;
use thalweg_wal::{Disk, OpenMode};

use crate::Options;

const MIB: u64 = 1024 * 1024;
/// The reserve is at least this fraction of the stored bytes: 16 GB for 4 TB.
const STORED_FRACTION: u64 = 256;
/// The file changes by multiples of this.
const STEP_BYTES: u64 = 4 * MIB;

pub(crate) struct Reserve {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    file: Option<PathBuf>,
    bytes: AtomicU64,
    /// The disk space of the file.
    held_bytes: AtomicU64,
    resizing: Mutex<()>,
}

/// Frees the disk space that a start needs, if it is missing, from the [reserve file](Options::reserve_file): a new
/// segment, and the record store's new list of files. Call it before anything is written to the data directory.
pub fn claim_space_to_start(disk: Arc<dyn Disk>, reserve_file: &Path, segment_bytes: u64) {
    let dir = reserve_file.parent().unwrap_or(reserve_file);
    let reserve = Reserve::new(disk, &Options { reserve_file: Some(reserve_file.to_owned()), ..Options::new(dir) });
    reserve.claim(segment_bytes.saturating_add(reserve.held_bytes.load(Relaxed) / 16));
}

impl Reserve {
    pub(crate) fn new(disk: Arc<dyn Disk>, options: &Options) -> Reserve {
        let reserve = Reserve {
            disk,
            dir: options.dir.clone(),
            file: options.reserve_file.clone(),
            bytes: AtomicU64::new(options.reserve_bytes),
            held_bytes: AtomicU64::new(0),
            resizing: Mutex::new(()),
        };
        reserve.measure();
        reserve
    }

    /// Updates and returns the held bytes. The file may have been deleted, and may be sparse.
    fn measure(&self) -> u64 {
        let file = self.file.as_ref().and_then(|path| self.disk.open(path, OpenMode::Read).ok());
        let bytes = file.and_then(|file| file.allocated_bytes().ok().min(file.len().ok())).unwrap_or(0);
        self.held_bytes.store(bytes, Relaxed);
        bytes
    }

    /// Free bytes below which new records are refused.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }

    pub(crate) fn held_bytes(&self) -> u64 {
        self.held_bytes.load(Relaxed)
    }

    /// Free bytes of the disk, including those in the file.
    pub(crate) fn free_bytes(&self) -> io::Result<u64> {
        let held_before = self.held_bytes.load(Relaxed);
        let free_bytes = self.disk.free_bytes(&self.dir)?;
        // While the file changes, bytes may count twice, but the disk never appears fuller than it is.
        Ok(free_bytes.saturating_add(held_before.max(self.held_bytes.load(Relaxed))))
    }

    /// Shrinks the file until the file system has `bytes` free, as far as that is possible.
    pub(crate) fn claim(&self, bytes: u64) {
        let missing = || self.disk.free_bytes(&self.dir).map_or(0, |free| bytes.saturating_sub(free));
        // One round is not enough if the superuser has also filled the blocks that the file system reserves.
        while self.held_bytes.load(Relaxed) > 0 && missing() > 0 {
            let _resizing = self.resizing.lock();
            let left = self.held_bytes.load(Relaxed).saturating_sub(missing());
            if !self.resize(left - left % STEP_BYTES) {
                return;
            }
        }
    }

    /// Claims `bytes` more than are free, so that other claims stay valid. False if the file is empty.
    pub(crate) fn release(&self, bytes: u64) -> bool {
        let holds_any = self.held_bytes.load(Relaxed) > 0;
        if holds_any {
            self.claim(self.disk.free_bytes(&self.dir).unwrap_or(0) + bytes + STEP_BYTES);
        }
        holds_any
    }

    /// Adapts the reserve and its file to `stored_bytes`. The record store must not be using space that it has claimed.
    pub(crate) fn adjust(&self, options: &Options, stored_bytes: u64, writer_bytes: u64) {
        let reserve_bytes = options.reserve_bytes.max(stored_bytes / STORED_FRACTION);
        self.bytes.store(reserve_bytes, Relaxed);
        let _resizing = self.resizing.lock();
        let held_bytes = self.measure();
        let Ok(free_bytes) = self.free_bytes() else { return };
        let available = free_bytes.saturating_sub(writer_bytes + STEP_BYTES).max(held_bytes);
        let wanted = bytes_to_hold(options.segment_bytes, reserve_bytes, stored_bytes, free_bytes).min(available);
        if wanted - wanted % STEP_BYTES != held_bytes {
            self.resize(wanted - wanted % STEP_BYTES);
        }
    }

    /// Returns whether the file has the length `bytes` now.
    fn resize(&self, bytes: u64) -> bool {
        let Some(path) = &self.file else { return false };
        let before = self.held_bytes.fetch_max(bytes, Relaxed);
        let opened = self.disk.open(path, OpenMode::ReadWrite).or_else(|error| match error.kind() {
            ErrorKind::NotFound => self.disk.open(path, OpenMode::CreateNew),
            _ => Err(error),
        });
        let resized = opened.and_then(|file| match bytes > before {
            true => file.allocate(bytes).inspect_err(|_| drop(file.set_len(before))),
            // Some file systems free the blocks only with their next commit.
            false => file.set_len(bytes).and_then(|()| file.sync_data()),
        });
        self.measure();
        resized
            .inspect_err(|error| tracing::warn!(%error, path = %path.display(), "cannot resize the reserve file"))
            .is_ok()
    }
}

/// Enough for two starts and for the steps of reclaiming. A nearly empty node on a roomy disk holds nothing, so that
/// development clusters stay small, and a large `reserve_bytes` does not make the file larger.
fn bytes_to_hold(segment_bytes: u64, reserve_bytes: u64, stored_bytes: u64, free_bytes: u64) -> u64 {
    let needed_bytes = reserve_bytes.min((4 * segment_bytes).max(stored_bytes / STORED_FRACTION));
    let is_at_risk = stored_bytes >= segment_bytes || free_bytes / 16 < needed_bytes;
    if is_at_risk { needed_bytes / 8 * 5 } else { 0 }
}

#[cfg(test)]
mod tests {
    use thalweg_wal::SimDisk;

    use super::*;

    #[test]
    fn the_file_grows_with_the_store_and_is_absent_from_a_new_node_on_a_roomy_disk() {
        let held = |reserve, stored, free| bytes_to_hold(64 * MIB, reserve * MIB, stored * MIB, free * MIB) / MIB;
        assert_eq!([held(256, 1, 100_000), held(256, 1, 1000), held(256, 64, 100_000)], [0, 160, 160]);
        assert_eq!([held(50_000, 64, 100_000), held(16_000, 4_096_000, 0)], [160, 10_000]);
    }

    #[test]
    fn held_bytes_count_as_free_and_are_released_only_as_far_as_they_are_claimed() {
        let disk = SimDisk::new(1);
        let reserve_file = Some("/data/reserve".into());
        let options =
            Options { reserve_file, segment_bytes: 8 * MIB, reserve_bytes: 32 * MIB, ..Options::new("/data") };
        disk.create_dir_all(&options.dir).unwrap();
        disk.set_capacity(Some(100 * MIB));
        let reserve = Reserve::new(Arc::new(disk.clone()), &options);
        let free = || [disk.free_bytes(&options.dir), reserve.free_bytes()].map(|bytes| bytes.unwrap() / MIB);
        reserve.adjust(&options, 0, 8 * MIB);
        assert_eq!(free(), [80, 100]);
        disk.set_capacity(Some(20 * MIB));
        reserve.adjust(&options, 0, 8 * MIB);
        assert_eq!(free(), [0, 20]);
        reserve.claim(5 * MIB);
        assert_eq!(free(), [8, 20]);
        disk.set_capacity(Some(100 * MIB));
        reserve.adjust(&options, 64 * 256 * MIB, 8 * MIB);
        assert_eq!((free(), reserve.bytes()), ([60, 100], 64 * MIB));
    }
}
