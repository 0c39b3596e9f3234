//! Injected failures of a simulated disk, and counters of its operations.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use rustix::io::Errno;

use super::SimDisk;

/// Injected failures and counts.
#[derive(Clone, Debug, Default)]
pub(super) struct Faults {
    power_off: bool,
    operations_left: Option<u64>,
    fail_next_sync: bool,
    fail_every_nth_sync: Option<u64>,
    full_during_next_write: bool,
    fail_next_write: bool,
    opens_left: Option<u64>,
    no_memory_during_next_write: bool,
    read_only: bool,
    capacity_bytes: Option<u64>,
    unreadable: BTreeSet<PathBuf>,
    operations: u64,
    syncs: u64,
    written_bytes: u64,
}

/// How an operation that changes something ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    Completes,
    /// Power goes off in the middle of it.
    PowerFails,
}

pub(super) fn power_failed() -> io::Error {
    io::Error::other("simulated power failure")
}

impl Faults {
    pub(super) fn has_power(&self) -> bool {
        !self.power_off
    }

    pub(super) fn check_power(&self) -> io::Result<()> {
        if self.power_off { Err(power_failed()) } else { Ok(()) }
    }

    /// Counts an operation that changes something.
    pub(super) fn begin_change(&mut self) -> io::Result<Operation> {
        self.check_power()?;
        if self.read_only {
            return Err(io::ErrorKind::ReadOnlyFilesystem.into());
        }
        self.operations += 1;
        if let Some(left) = &mut self.operations_left {
            if *left == 0 {
                self.power_off = true;
                return Ok(Operation::PowerFails);
            }
            *left -= 1;
        }
        Ok(Operation::Completes)
    }

    pub(super) fn count_sync(&mut self) {
        self.syncs += 1;
    }

    pub(super) fn count_written(&mut self, bytes: u64) {
        self.written_bytes += bytes;
    }

    pub(super) fn sync_fails(&mut self) -> bool {
        let nth = self.fail_every_nth_sync.is_some_and(|n| self.syncs.is_multiple_of(n));
        std::mem::take(&mut self.fail_next_sync) || nth
    }

    pub(super) fn take_full_write(&mut self) -> bool {
        std::mem::take(&mut self.full_during_next_write)
    }

    /// Counts an opened file or directory; fails if no file descriptor is left.
    pub(super) fn open(&mut self) -> io::Result<()> {
        match &mut self.opens_left {
            Some(0) => Err(Errno::MFILE.into()),
            Some(left) => {
                *left -= 1;
                Ok(())
            }
            None => Ok(()),
        }
    }

    pub(super) fn take_write_without_memory(&mut self) -> bool {
        std::mem::take(&mut self.no_memory_during_next_write)
    }

    /// Whether the current write fails.
    pub(super) fn take_failed_write(&mut self) -> bool {
        std::mem::take(&mut self.fail_next_write)
    }

    pub(super) fn check_read(&self, path: &Path) -> io::Result<()> {
        if self.unreadable.contains(path) { Err(io::Error::other("simulated unreadable sector")) } else { Ok(()) }
    }

    pub(super) fn capacity_bytes(&self) -> u64 {
        self.capacity_bytes.unwrap_or(1 << 50)
    }

    /// Ends all faults that a restart of the machine ends. Capacity, bad sectors and a read-only mount stay.
    pub(super) fn end(&mut self) {
        self.power_off = false;
        self.operations_left = None;
        self.fail_next_sync = false;
        self.fail_every_nth_sync = None;
        self.full_during_next_write = false;
        self.fail_next_write = false;
        self.opens_left = None;
        self.no_memory_during_next_write = false;
    }
}

impl SimDisk {
    /// Lets `operations` more changing operations succeed. Power fails during the next one, and every
    /// call returns an error until [`SimDisk::crash`].
    pub fn power_off_after(&self, operations: u64) {
        self.lock().faults.operations_left = Some(operations);
    }

    /// Makes the next file sync fail. What it did not write stays readable, but a crash loses it.
    pub fn fail_next_sync(&self) {
        self.lock().faults.fail_next_sync = true;
    }

    /// Makes every `n`th file sync fail; `None` ends this.
    pub fn fail_every_nth_sync(&self, n: Option<u64>) {
        self.lock().faults.fail_every_nth_sync = n;
    }

    /// Makes the next write run out of disk space part of the way through.
    pub fn fill_up_during_next_write(&self) {
        self.lock().faults.full_during_next_write = true;
    }

    /// Makes the next write fail part of the way through.
    pub fn fail_next_write(&self) {
        self.lock().faults.fail_next_write = true;
    }

    /// Sets how many more files and directories can be opened before the process has no file descriptor
    /// left; `None` means any number.
    pub fn set_opens_left(&self, left: Option<u64>) {
        self.lock().faults.opens_left = left;
    }

    /// Makes the next write run out of memory part of the way through.
    pub fn lack_memory_during_next_write(&self) {
        self.lock().faults.no_memory_during_next_write = true;
    }

    /// Sets whether the disk refuses all changes. A crash does not end this.
    pub fn set_read_only(&self, read_only: bool) {
        self.lock().faults.read_only = read_only;
    }

    /// Limits the total size of all files.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.lock().faults.capacity_bytes = bytes;
    }

    /// Sets whether reads of a file fail.
    pub fn set_unreadable(&self, path: &Path, unreadable: bool) {
        let bad = &mut self.lock().faults.unreadable;
        if unreadable {
            bad.insert(path.to_path_buf())
        } else {
            bad.remove(path)
        };
    }

    /// Makes reads of all files succeed again.
    pub fn set_all_readable(&self) {
        self.lock().faults.unreadable.clear();
    }

    /// Number of operations so far that changed something. Each is a possible crash point.
    pub fn operations(&self) -> u64 {
        self.lock().faults.operations
    }

    /// Syncs of files and directories so far.
    pub fn syncs(&self) -> u64 {
        self.lock().faults.syncs
    }

    /// Bytes written so far.
    pub fn written_bytes(&self) -> u64 {
        self.lock().faults.written_bytes
    }
}
