//! The trait through which a node accesses its disk.
//!
//! The same log runs on [`RealDisk`] and on [`SimDisk`], which loses, tears and flips bytes on request.
//!
//! # Guarantees that an implementation must give
//! - Written bytes survive a crash once `sync_data` has returned, and not before. After a failed
//!   `sync_data` their state is unknown, and a retry that succeeds proves nothing.
//! - A created, renamed or removed name survives a crash once `sync_dir` has returned for its directory.
//!   Until then a crash may lose changes of that directory, but only the latest ones.
//! - A crash leaves each 512-byte sector either old or new, in any mixture.

mod real;
mod sim;

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use rustix::io::Errno;

pub use real::RealDisk;
pub use sim::SimDisk;

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// An existing file, for reading only.
    Read,
    /// An existing file, for reading and writing.
    ReadWrite,
    /// A new file, for reading and writing; an error if the name is taken.
    CreateNew,
}

/// The file system operations that a data directory needs.
pub trait Disk: Send + Sync + 'static {
    /// Creates a directory and its missing parents, durably. Existing ones are no error.
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;
    /// Opens a file.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>>;
    /// Names of the files in a directory, sorted.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;
    /// Renames a file and replaces an existing file of the new name. Atomic; durable after `sync_dir`.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file. Durable after `sync_dir`.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Makes creations, renames and removals in a directory durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// Bytes that can still be allocated on the file system of `dir`. None can if it lacks inodes.
    fn free_bytes(&self, dir: &Path) -> io::Result<u64>;
    /// Whether the file system of `dir` has too few inodes left for new files.
    fn lacks_inodes(&self, _dir: &Path) -> bool {
        false
    }
    /// The size of the file system of `dir`, without the blocks that it reserves for the superuser.
    fn total_bytes(&self, _dir: &Path) -> io::Result<u64> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// An open file. Every call passes its offset, so threads can share the file.
pub trait DiskFile: Send + Sync {
    /// Writes all parts one after the other, starting at `offset`. After an error any of the bytes may
    /// have been written.
    fn write_vectored_at(&self, parts: &[IoSlice<'_>], offset: u64) -> io::Result<()>;
    /// Does the same past the system's page cache, if the file system can do that for this range. This costs less
    /// processor time, but waits for the disk, and so does a later read. The bytes still need [`Self::sync_data`].
    fn write_uncached_at(&self, parts: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        self.write_vectored_at(parts, offset)
    }
    /// Writes zeros to space that is reserved, so that later writes there change no metadata of the file system.
    fn write_zeros(&self, range: Range<u64>) -> io::Result<()> {
        self.write_vectored_at(&[IoSlice::new(&vec![0; (range.end - range.start) as usize])], range.start)
    }
    /// Reads into `buf` from `offset` on. Returns fewer bytes than fit only at the end of the file.
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Does the same into new memory of `len` bytes.
    fn read_to_vec(&self, len: usize, offset: u64) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; len];
        let read = self.read_at(&mut bytes, offset)?;
        bytes.truncate(read);
        Ok(bytes)
    }
    /// Returns when all written bytes and the length of the file are on stable storage.
    fn sync_data(&self) -> io::Result<()>;
    /// Reserves space for the first `len` bytes and extends the file to that length. The content stays.
    fn allocate(&self, len: u64) -> io::Result<()>;
    /// Length of the file in bytes.
    fn len(&self) -> io::Result<u64>;
    /// The disk space that the file takes. Less than its length if the file system cannot reserve space.
    fn allocated_bytes(&self) -> io::Result<u64> {
        self.len()
    }
    /// Truncates or extends the file; new bytes read as zero.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Tells the system that the file will not be read soon, so that it frees the memory with copies of its synced bytes.
    fn drop_cache(&self) -> io::Result<()> {
        Ok(())
    }
    /// Tells the system that the whole file will be read soon, so that it reads the file in order and in the background.
    fn prefetch(&self) -> io::Result<()> {
        Ok(())
    }
    /// Whether the file has lost its last name since it was opened. Writes and syncs still succeed then.
    fn is_deleted(&self) -> bool {
        false
    }
    /// Whether the file has no bytes.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
}

/// Whether the error means that the disk or a quota is full.
pub(crate) fn is_disk_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Whether the error means that the process or the machine has run out of a resource that becomes free
/// again, such as file descriptors or memory. The disk is fine, and the caller may try again.
pub fn is_exhausted(error: &io::Error) -> bool {
    let exhausted = [Errno::MFILE, Errno::NFILE, Errno::NOMEM, Errno::AGAIN, Errno::NOBUFS];
    Errno::from_io_error(error).is_some_and(|errno| exhausted.contains(&errno))
}

/// Whether the process has no file descriptor left. Only opening a file fails like this, so nothing was written.
pub(crate) fn lacks_descriptors(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

/// Turns the error of a failed sync into one that [`is_exhausted`] does not accept. A failed sync must
/// never be tried again: the kernel may have dropped the bytes it should have written.
pub(crate) fn failed_sync(error: io::Error) -> io::Error {
    if is_exhausted(&error) { io::Error::other(error) } else { error }
}
