//! An open simulated file. It checks that it may be used and applies the faults; `inode` holds the bytes.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::PathBuf;

use parking_lot::MutexGuard;

use super::faults::{self, Operation};
use super::inode::Inode;
use super::{SimDisk, State, require_power};
use crate::disk::DiskFile;

pub(super) struct SimFile {
    pub(super) disk: SimDisk,
    pub(super) inode: u64,
    pub(super) boot: u64,
    pub(super) writable: bool,
    pub(super) path: PathBuf,
}

impl SimFile {
    /// The disk; an error if the file was opened before the latest crash.
    fn state(&self) -> io::Result<MutexGuard<'_, State>> {
        let state = self.disk.lock();
        state.faults.check_power()?;
        if state.boot != self.boot {
            return Err(io::Error::other("opened before the machine crashed"));
        }
        Ok(state)
    }

    fn writable(&self) -> io::Result<MutexGuard<'_, State>> {
        if self.writable { self.state() } else { Err(io::Error::other("opened for reading only")) }
    }
}

/// The inode of an open file. A file may stay open after its name was removed; its bytes are then empty.
fn inode(state: &mut State, number: u64) -> &mut Inode {
    state.inodes.entry(number).or_default()
}

impl DiskFile for SimFile {
    fn write_vectored_at(&self, parts: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        let state = &mut *self.writable()?;
        let mut bytes = Vec::new();
        parts.iter().for_each(|part| bytes.extend_from_slice(part));
        let operation = state.faults.begin_change()?;
        let room = inode(state, self.inode).len().saturating_sub(offset).saturating_add(state.free_bytes());
        let full = state.faults.take_full_write() || bytes.len() as u64 > room;
        let failed = state.faults.take_failed_write();
        let no_memory = state.faults.take_write_without_memory();
        let whole = bytes.len();
        if full || failed || no_memory || operation == Operation::PowerFails {
            bytes.truncate(state.random.below(whole as u64 + 1).min(room) as usize);
        }
        state.faults.count_written(bytes.len() as u64);
        inode(state, self.inode).write(&bytes, offset);
        require_power(state.faults.has_power())?;
        if failed {
            return Err(io::Error::other("simulated failure of a write"));
        }
        if no_memory {
            return Err(rustix::io::Errno::NOMEM.into());
        }
        if full { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }

    /// Takes none of the faults that a test has planned for the next write.
    fn write_zeros(&self, range: Range<u64>) -> io::Result<()> {
        inode(&mut *self.writable()?, self.inode).write(&vec![0; (range.end - range.start) as usize], range.start);
        Ok(())
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let state = &mut *self.state()?;
        state.faults.check_read(&self.path)?;
        Ok(inode(state, self.inode).read(buf, offset))
    }

    fn sync_data(&self) -> io::Result<()> {
        let state = &mut *self.state()?;
        let operation = state.faults.begin_change()?;
        state.faults.count_sync();
        if operation == Operation::PowerFails {
            return Err(faults::power_failed());
        }
        let failed = state.faults.sync_fails();
        let file = state.inodes.entry(self.inode).or_default();
        if failed {
            file.fail_sync(&mut state.random);
            return Err(io::Error::other("simulated failure of a sync"));
        }
        file.sync();
        Ok(())
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        let state = &mut *self.writable()?;
        let operation = state.faults.begin_change()?;
        let have = inode(state, self.inode).len();
        if len.saturating_sub(have) > state.free_bytes() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        if len > have && (operation == Operation::Completes || state.random.coin()) {
            inode(state, self.inode).set_len(len);
        }
        require_power(state.faults.has_power())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(inode(&mut *self.state()?, self.inode).len())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let state = &mut *self.writable()?;
        if state.faults.begin_change()? == Operation::Completes || state.random.coin() {
            inode(state, self.inode).set_len(len);
        }
        require_power(state.faults.has_power())
    }
}
