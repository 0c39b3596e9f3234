//! Writes past the page cache, with `O_DIRECT`.
//!
//! The flag belongs to a descriptor, and readers cannot meet its alignment. So a file gets a second descriptor at its first
//! such write. The kernel keeps the page cache consistent with these writes, and a sync of either descriptor covers them.
//!
//! Holds: the second descriptor is of the same file with the same rights, whatever has happened to the name.

use std::cell::RefCell;
use std::fs::File;
use std::io::{self, IoSlice};
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::sync::OnceLock;

use rustix::fs::{Mode, OFlags, fcntl_getfl, open};

/// The alignment of memory, offset and length that nearly all disks accept.
const ALIGNMENT: usize = 4096;
/// The most bytes of one call. The kernel sends them as many requests at once, which a disk in the network needs.
const CALL_BYTES_MAX: usize = 4 * 1024 * 1024;

thread_local! {
    /// Contains the aligned copy of the parts.
    static BUFFER: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// The second descriptor of a file; `None` once opening it has failed.
#[derive(Default)]
pub(super) struct DirectWriter(OnceLock<Option<File>>);

impl DirectWriter {
    /// Writes the parts into `file`. `None` if that cannot be done past the page cache; some of the bytes may be written.
    pub(super) fn try_write(&self, file: &File, parts: &[IoSlice<'_>], offset: u64) -> Option<io::Result<()>> {
        let direct = self.0.get_or_init(|| reopen(file).ok()).as_ref()?;
        let bytes = parts.iter().map(|part| part.len()).sum::<usize>().min(CALL_BYTES_MAX);
        match BUFFER.with_borrow_mut(|buffer| write_through(aligned(buffer, bytes), direct, parts, offset)) {
            // Some file systems open such a file, and then need larger blocks or pages.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => None,
            written => Some(written),
        }
    }
}

fn reopen(file: &File) -> io::Result<File> {
    let flags = (fcntl_getfl(file)? & OFlags::RWMODE) | OFlags::DIRECT | OFlags::CLOEXEC;
    Ok(open(format!("/proc/self/fd/{}", file.as_raw_fd()), flags, Mode::empty())?.into())
}

/// So many bytes of `buffer`, at an aligned address.
fn aligned(buffer: &mut Vec<u8>, bytes: usize) -> &mut [u8] {
    if buffer.len() < bytes + ALIGNMENT {
        *buffer = vec![0; bytes.next_power_of_two() + ALIGNMENT];
    }
    let address = buffer.as_ptr().addr();
    &mut buffer[address.next_multiple_of(ALIGNMENT) - address..][..bytes]
}

/// Copies the parts into `buffer`, and writes it whenever it is full.
fn write_through(buffer: &mut [u8], file: &File, parts: &[IoSlice<'_>], mut offset: u64) -> io::Result<()> {
    let mut filled = 0;
    for mut rest in parts.iter().map(|part| &**part) {
        while !rest.is_empty() {
            let (now, later) = rest.split_at(rest.len().min(buffer.len() - filled));
            buffer[filled..][..now.len()].copy_from_slice(now);
            (filled, rest) = (filled + now.len(), later);
            if filled == buffer.len() {
                file.write_all_at(buffer, offset)?;
                (filled, offset) = (0, offset + buffer.len() as u64);
            }
        }
    }
    file.write_all_at(&buffer[..filled], offset)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_are_written_directly_where_the_file_system_can_also_after_the_name_is_gone() {
        let dir = tempfile::tempdir().unwrap();
        let (path, page) = (dir.path().join("file"), [7; ALIGNMENT]);
        let file = File::create_new(&path).unwrap();
        let is_supported = open(&path, OFlags::RDWR | OFlags::DIRECT, Mode::empty()).is_ok();
        std::fs::remove_file(&path).unwrap();
        let written = DirectWriter::default().try_write(&file, &[IoSlice::new(&page)], 0);
        assert_eq!(written.transpose().unwrap().is_some(), is_supported);
        assert_eq!(file.metadata().unwrap().len(), if is_supported { ALIGNMENT as u64 } else { 0 });
    }
}
