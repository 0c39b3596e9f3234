//! How much memory a backup or a restore takes for records.

use thalweg_memory::{Reservation, Share};

use crate::records::OBJECT_BYTES;

const MIB: usize = 1024 * 1024;
/// Bytes of one page of batches, where memory is plenty.
const PAGE_BYTES: usize = 8 * MIB;

/// A merge delays its backup, and shards with like traffic merge at the same time. So it is limited to about this size.
const SMALL_BYTES_MAX: usize = 4 * MIB;

/// The sizes of objects and pages, and the share from which they are reserved. Cheap to clone.
#[derive(Clone)]
pub struct Memory {
    share: Share,
    /// Streams that are copied at the same time.
    pub(crate) streams_max: usize,
    /// Shards of one stream that are copied at the same time.
    pub(crate) shards_max: usize,
    /// An object is written as soon as it has this many bytes.
    pub(crate) object_bytes: usize,
    pub(crate) page_bytes: usize,
}

impl Memory {
    /// For a command: three shards at a time, each with one object and one page.
    pub fn of_command() -> Memory {
        Memory {
            share: Share::new(usize::MAX),
            streams_max: 1,
            shards_max: 3,
            object_bytes: OBJECT_BYTES,
            page_bytes: PAGE_BYTES,
        }
    }

    /// For a node. Many shards may wait for the storage at the same time, because most have few new records.
    pub fn within(share: Share) -> Memory {
        let limit = share.limit_bytes();
        let object_bytes = (limit / 3).clamp(MIB, OBJECT_BYTES);
        Memory {
            share,
            streams_max: 16,
            shards_max: 16,
            object_bytes,
            page_bytes: (limit / 16).clamp(MIB / 4, PAGE_BYTES),
        }
    }

    /// Objects below this size are worth merging.
    pub(crate) fn small_bytes(&self) -> u64 {
        (self.object_bytes / 2).min(SMALL_BYTES_MAX) as u64
    }

    /// Waits until the bytes are free. More than the whole share is granted when nothing else is reserved.
    pub(crate) async fn reserve(&self, bytes: usize) -> Reservation {
        self.share.reserve(bytes).await
    }
}
