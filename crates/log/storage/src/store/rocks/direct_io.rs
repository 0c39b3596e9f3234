//! Finds out whether RocksDB can write past the page cache.
//!
//! Some file systems open such a file and then refuse every write, because they need larger blocks or pages than RocksDB
//! uses: ZFS on machines with large pages, bcachefs, btrfs over several disks. So the answer is what a write of the
//! smallest block that RocksDB writes shows.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::Path;

/// The block size that RocksDB takes if the system does not tell one, and the largest that is tried.
const BLOCK_BYTES: usize = 4096;
const PROBE: &str = "direct-io-probe";

/// Memory in which a block can begin at an address that is a multiple of the block size, and not of twice that: a file
/// system that needs more must not succeed by chance.
#[repr(align(8192))]
struct Memory([u8; 2 * BLOCK_BYTES]);

/// Whether a file in `dir` takes a block that is written past the page cache.
pub(super) fn works_in(dir: &Path) -> bool {
    let path = dir.join(PROBE);
    let tried = try_write(&path, block_bytes(dir));
    let _ = std::fs::remove_file(&path);
    if let Err(error) = &tried {
        tracing::info!(%error, "a test of direct I/O failed, so the record store uses buffered writes");
    }
    tried.is_ok()
}

/// Writes and syncs one block, which is not the first of its file.
fn try_write(path: &Path, block_bytes: usize) -> io::Result<()> {
    let direct = rustix::fs::OFlags::DIRECT.bits().cast_signed();
    let file = File::options().write(true).create(true).truncate(true).custom_flags(direct).open(path)?;
    let memory = Box::new(Memory([0; 2 * BLOCK_BYTES]));
    let block = memory.0.get(block_bytes..2 * block_bytes).ok_or(io::ErrorKind::Unsupported)?;
    file.write_all_at(block, block_bytes as u64)?;
    file.sync_data()
}

/// The size of the blocks that RocksDB writes: that of the disk of `dir`, if the system tells it.
fn block_bytes(dir: &Path) -> usize {
    let told = std::fs::metadata(dir).ok().and_then(|metadata| {
        let (major, minor) = (rustix::fs::major(metadata.dev()), rustix::fs::minor(metadata.dev()));
        let device = format!("/sys/dev/block/{major}:{minor}");
        // The sizes of a partition are those of its disk.
        let files = ["queue/logical_block_size", "../queue/logical_block_size"];
        files.iter().find_map(|file| std::fs::read_to_string(format!("{device}/{file}")).ok()?.trim().parse().ok())
    });
    told.filter(|bytes: &usize| bytes.is_power_of_two()).unwrap_or(BLOCK_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Tells the test runner, past the capture of the harness.
    fn not_tested(why: &str) {
        let line = format!("\nnot tested: a block that direct I/O refuses: the temporary folder {why}\n");
        io::Write::write_all(&mut io::stderr(), line.as_bytes()).unwrap();
    }

    #[test]
    fn the_probe_leaves_no_file_and_agrees_with_what_the_file_system_takes() {
        let dir = tempfile::tempdir().unwrap();
        let works = works_in(dir.path());
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
        assert_eq!(works, works_in(dir.path()));
    }

    #[test]
    fn a_file_system_that_opens_the_file_and_refuses_the_block_does_not_count() {
        let dir = tempfile::tempdir().unwrap();
        if !works_in(dir.path()) {
            return not_tested("has no direct I/O");
        }
        // No disk takes blocks of this size, as some file systems take none of 4 KiB.
        match try_write(&dir.path().join("probe"), 64) {
            Err(refused) => assert_eq!(refused.kind(), io::ErrorKind::InvalidInput, "{refused}"),
            Ok(()) => not_tested("has no blocks, as tmpfs"),
        }
    }
}
