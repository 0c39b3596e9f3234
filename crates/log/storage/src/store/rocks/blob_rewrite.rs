//! Decides which blob files to rewrite, so that the space of their dropped entries is freed.
//!
//! A blob file contains entries of many groups and is deleted when all of them are dropped. So a group with a long
//! retention would keep the dropped entries of other groups on the disk. Holds: a rewrite writes fewer bytes than it
//! frees. So the store takes about twice the bytes of its live entries, and rewriting at most doubles what is written.

/// The files that a pass rewrites.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BlobFiles {
    /// The oldest. If groups differ in retention, most of the dropped entries are in these.
    Oldest,
    /// All, if rewriting the oldest was not enough.
    All,
}

/// A smaller share of the files is not worth a pass.
const SHARE_MIN: f64 = 0.01;

/// The share of the blob files to rewrite, the oldest first. `dropped` of their `bytes` are dropped, and the rewrite
/// may take about `room` bytes of disk space until the old files are deleted.
pub(super) fn share_to_rewrite(files: BlobFiles, bytes: u64, dropped: u64, room: u64) -> Option<f64> {
    if bytes == 0 || dropped < bytes / 2 {
        return None;
    }
    let wanted = if files == BlobFiles::All { 1.0 } else { dropped as f64 / bytes as f64 };
    let live = bytes.saturating_sub(dropped);
    // Files differ in size, so half of the room is kept for larger ones.
    let affordable = if live <= room { 1.0 } else { room as f64 / bytes as f64 / 2.0 };
    Some(wanted.min(affordable)).filter(|share| *share >= SHARE_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_rewritten_once_half_of_their_bytes_are_dropped() {
        assert_eq!(share_to_rewrite(BlobFiles::Oldest, 1000, 499, 1000), None);
        assert_eq!(share_to_rewrite(BlobFiles::Oldest, 1000, 750, 1000), Some(0.75));
        assert_eq!(share_to_rewrite(BlobFiles::All, 1000, 750, 1000), Some(1.0));
        assert_eq!(share_to_rewrite(BlobFiles::All, 0, 0, 1000), None);
    }

    #[test]
    fn a_rewrite_takes_no_more_disk_space_than_there_is() {
        assert_eq!(share_to_rewrite(BlobFiles::All, 1000, 500, 499), Some(0.2495));
        assert_eq!(share_to_rewrite(BlobFiles::All, 1000, 500, 10), None);
    }
}
