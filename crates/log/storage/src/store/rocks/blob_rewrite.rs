//! Decides which blob files to rewrite, so that the space of their dropped entries is freed. Pure.
//!
//! A blob file contains entries of many groups and is deleted when all of them are dropped. So a group with a long
//! retention would keep the dropped entries of other groups on the disk. RocksDB can rewrite only the oldest files.
//!
//! Holds: unless the disk is full, a rewrite writes no more bytes than it frees. So the store takes at most about twice
//! the bytes of its live entries, and rewriting at most doubles what is written.

use super::layout::BlobFile;

/// The number of the newest file up to which a rewrite is worth its cost.
pub(super) fn goal(files: &[BlobFile], is_full: bool) -> Option<u64> {
    let all_garbage: u64 = files.iter().map(|file| file.garbage_bytes).sum();
    let all_live: u64 = files.iter().map(|file| file.live_bytes).sum();
    let (written_per_freed, freed_min) = match is_full {
        true => (32.0, 0),
        false if all_garbage >= all_live => (1.0, 0),
        false => (0.125, all_live / 8),
    };
    let mut freed = 0;
    let mut gain = 0.0;
    let mut best = (0.0, None);
    for file in files {
        freed += file.garbage_bytes;
        gain += file.garbage_bytes as f64 * written_per_freed - file.live_bytes as f64;
        if gain >= best.0 && freed > freed_min {
            best = (gain, Some(file.number));
        }
    }
    best.1
}

/// The oldest files up to `goal` whose live bytes fit into `bytes_max`, but at least one.
pub(super) fn next_files(files: &[BlobFile], goal: u64, bytes_max: u64) -> &[BlobFile] {
    let mut bytes = 0;
    let fitting = files.iter().take_while(|file| {
        bytes += file.live_bytes;
        file.number <= goal && (bytes <= bytes_max || bytes == file.live_bytes)
    });
    &files[..fitting.count()]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(garbage_percent: &[u64]) -> Vec<BlobFile> {
        let file = |(number, &garbage_bytes)| BlobFile { number, garbage_bytes, live_bytes: 100 - garbage_bytes };
        (0..).zip(garbage_percent).map(file).collect()
    }

    #[test]
    fn files_are_rewritten_once_half_of_all_bytes_are_dropped_or_if_they_are_nearly_empty() {
        assert_eq!(goal(&files(&[70, 70, 0]), false), None);
        assert_eq!(goal(&files(&[40, 80, 80, 10]), false), Some(2));
        assert_eq!(goal(&files(&[99, 0, 0, 0]), false), Some(0));
        assert_eq!([goal(&[], true), goal(&files(&[0]), true)], [None, None]);
    }

    #[test]
    fn a_large_full_disk_is_rewritten_in_parts_that_fit() {
        let files = files(&vec![30; 60_000]);
        assert_eq!(goal(&files, true), Some(59_999));
        assert_eq!([0, 209, 210].map(|room| next_files(&files, 59_999, room).len()), [1, 2, 3]);
    }
}
