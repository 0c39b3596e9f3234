//! The file system of the machine, through positioned vectored writes, `fdatasync` and `fallocate`.

mod direct;

use std::fs::{self, File};
use std::io::{self, IoSlice};
use std::num::NonZeroU64;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::buffer::spare_capacity;
use rustix::fs::{Advice, AtFlags, FallocateFlags, StatVfs, StatxFlags, fadvise, fallocate, fdatasync, statvfs, statx};
use rustix::io::{Errno, pread, pwritev};

use self::direct::DirectWriter;
use super::{Disk, DiskFile, OpenMode};

/// Maximum number of parts that one `pwritev` takes (`IOV_MAX` on Linux).
const PARTS_MAX: usize = 1024;
/// Linux shortens a larger request to the disk's read-ahead, which is this much by default.
const PREFETCH_BYTES: u64 = 128 * 1024;

/// The machine's file system.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealDisk;

struct RealFile {
    file: File,
    direct: DirectWriter,
    /// False on a file system that reports no links for any file.
    counts_links: bool,
}

impl Disk for RealDisk {
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        let missing: Vec<PathBuf> = dir.ancestors().take_while(|dir| !dir.exists()).map(Path::to_path_buf).collect();
        fs::create_dir_all(dir)?;
        // A new directory is an entry of its parent, which must be synced for it to survive.
        missing.iter().filter_map(|dir| dir.parent()).try_for_each(|parent| self.sync_dir(parent))
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let mut options = File::options();
        options.read(true).write(mode != OpenMode::Read).create_new(mode == OpenMode::CreateNew);
        let file = options.open(path)?;
        let counts_links = links(&file).is_some_and(|links| links > 0);
        Ok(Arc::new(RealFile { file, direct: DirectWriter::default(), counts_links }))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            if entry.file_type()?.is_file() {
                names.extend(entry.file_name().into_string());
            }
        }
        names.sort_unstable();
        Ok(names)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        // The parent of a bare relative name is the empty path, which means the working directory.
        let dir = if dir.as_os_str().is_empty() { Path::new(".") } else { dir };
        File::open(dir)?.sync_all()
    }

    fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        let stat = statvfs(dir)?;
        Ok(if lacks_inodes(&stat) { 0 } else { stat.f_bavail * stat.f_frsize })
    }

    fn lacks_inodes(&self, dir: &Path) -> bool {
        statvfs(dir).is_ok_and(|stat| lacks_inodes(&stat))
    }

    fn total_bytes(&self, dir: &Path) -> io::Result<u64> {
        let stat = statvfs(dir)?;
        Ok((stat.f_blocks.saturating_sub(stat.f_bfree) + stat.f_bavail) * stat.f_frsize)
    }
}

/// A file system without a fixed number of inodes reports none at all.
fn lacks_inodes(stat: &StatVfs) -> bool {
    /// A segment and one flush of the record store need 16. XFS allocates inodes in chunks of 64 or 128, and counts the
    /// last, incomplete chunk as free although it cannot use it.
    const INODES_MIN: u64 = 16 + 128;
    stat.f_files > 0 && stat.f_favail < INODES_MIN
}

impl DiskFile for RealFile {
    fn write_vectored_at(&self, parts: &[IoSlice<'_>], mut offset: u64) -> io::Result<()> {
        for chunk in parts.chunks(PARTS_MAX) {
            offset = write_chunk(&self.file, chunk, offset)?;
        }
        Ok(())
    }

    fn write_uncached_at(&self, parts: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        self.direct.try_write(&self.file, parts, offset).unwrap_or_else(|| self.write_vectored_at(parts, offset))
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut filled = 0;
        while filled < buf.len() {
            match self.file.read_at(&mut buf[filled..], offset + filled as u64) {
                Ok(0) => break,
                Ok(read) => filled += read,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(filled)
    }

    /// Does not clear the memory first.
    fn read_to_vec(&self, len: usize, offset: u64) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::with_capacity(len);
        while bytes.len() < len {
            let next = offset + bytes.len() as u64;
            match pread(&self.file, spare_capacity(&mut bytes), next) {
                Ok(0) => break,
                Ok(_) | Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        // The capacity may be larger than requested.
        bytes.truncate(len);
        Ok(bytes)
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(fdatasync(&self.file)?)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        match fallocate(&self.file, FallocateFlags::empty(), 0, len) {
            // A file system that cannot reserve space gets a sparse file, which is slower.
            Err(Errno::OPNOTSUPP) if self.len()? < len => self.file.set_len(len),
            Err(Errno::OPNOTSUPP) => Ok(()),
            done => Ok(done?),
        }
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn allocated_bytes(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.blocks() * 512)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn is_deleted(&self) -> bool {
        self.counts_links && links(&self.file) == Some(0)
    }

    fn prefetch(&self) -> io::Result<()> {
        for offset in (0..self.len()?).step_by(PREFETCH_BYTES as usize) {
            fadvise(&self.file, offset, NonZeroU64::new(PREFETCH_BYTES), Advice::WillNeed)?;
        }
        Ok(())
    }

    fn drop_cache(&self) -> io::Result<()> {
        Ok(fadvise(&self.file, 0, None, Advice::DontNeed)?)
    }
}

/// The number of names of a file. It asks for no times, because the kernel would then update them at the next write.
fn links(file: &File) -> Option<u32> {
    statx(file, c"", AtFlags::EMPTY_PATH, StatxFlags::NLINK).ok().map(|stat| stat.stx_nlink)
}

/// Writes at most [`PARTS_MAX`] parts and returns the offset after them.
fn write_chunk(file: &File, parts: &[IoSlice<'_>], offset: u64) -> io::Result<u64> {
    let bytes: usize = parts.iter().map(|part| part.len()).sum();
    let mut done = 0;
    // The loop nearly always runs once. The slices are copied only after a short write.
    let mut rest: Vec<IoSlice<'_>> = Vec::new();
    while done < bytes {
        let slices = if done == 0 { parts } else { &rest };
        match pwritev(file, slices, offset + done as u64) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => done += written,
            Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        if done < bytes && done > 0 {
            rest = skip(parts, done);
        }
    }
    Ok(offset + done as u64)
}

/// The parts without their first `bytes` bytes.
fn skip<'a>(parts: &'a [IoSlice<'_>], mut bytes: usize) -> Vec<IoSlice<'a>> {
    let mut rest = Vec::with_capacity(parts.len());
    for part in parts {
        let cut = bytes.min(part.len());
        bytes -= cut;
        if cut < part.len() {
            rest.push(IoSlice::new(&part[cut..]));
        }
    }
    rest
}
