//! What a node keeps about its requests for video: their bounds, their counts, and the playlists of players.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use thalweg_memory::{Budget, Purpose, Reservation, Share};

use super::Exception;
use super::ack::ErrorId;
use super::hls::Playlists;

/// Connections have buffers that no share counts. So a share also allows only one request for each so many of its bytes.
const BYTES_PER_REQUEST: usize = 256 * 1024;
/// Of uploads, and of readers.
const REQUESTS_MAX: usize = 4_096;

/// What has passed through the video API of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VideoCounts {
    /// Requests of `PutMedia` that are open.
    pub uploads: usize,
    /// Requests that read and are open.
    pub readers: usize,
    /// Fragments that were persisted.
    pub fragments: u64,
    /// Their bytes.
    pub incoming_bytes: u64,
    /// Bytes of video that were sent to readers.
    pub outgoing_bytes: u64,
    pub(super) errors: BTreeMap<ErrorId, u64>,
}

impl VideoCounts {
    /// Each `ErrorId`, with the uploads that have ended with it.
    pub fn upload_errors(&self) -> impl Iterator<Item = (u16, u64)> {
        ErrorId::ALL.into_iter().map(|id| (id as u16, self.errors.get(&id).copied().unwrap_or(0)))
    }
}

/// A bound on open requests, of which no tenant can take all.
pub(super) struct Slots {
    what: &'static str,
    pool: Share,
}

impl Slots {
    fn new(what: &'static str, pool: &'static str, memory: &Budget, purpose: Purpose) -> Slots {
        let all = (memory.share(purpose).limit_bytes() / BYTES_PER_REQUEST).clamp(1, REQUESTS_MAX);
        Slots { what, pool: memory.pool(pool, all) }
    }

    pub(super) fn take(&self, tenant: &str) -> Result<Reservation, Exception> {
        let own = self.pool.for_tenant(tenant);
        own.reserve_or_refuse(1).ok_or_else(|| {
            Exception::too_many_connections(format!(
                "This client has {} open video {}, which is all that it may have of this node's {}: close some, or \
                 use another node.",
                own.tenant_bytes(),
                self.what,
                own.limit_bytes()
            ))
        })
    }

    fn taken(&self) -> usize {
        self.pool.used_bytes()
    }
}

/// The first request that writes or reads video creates it.
pub(crate) struct Activity {
    pub(super) uploads: Slots,
    pub(super) readers: Slots,
    pub(super) playlists: Playlists,
    counts: Mutex<VideoCounts>,
}

impl Activity {
    pub(crate) fn new(memory: &Budget) -> Activity {
        Activity {
            uploads: Slots::new("uploads", "video_upload_requests", memory, Purpose::VideoUploads),
            readers: Slots::new("readers", "video_read_requests", memory, Purpose::VideoPlayback),
            playlists: Playlists::default(),
            counts: Mutex::default(),
        }
    }

    pub(crate) fn counts(&self) -> VideoCounts {
        VideoCounts { uploads: self.uploads.taken(), readers: self.readers.taken(), ..self.counts.lock().clone() }
    }

    pub(super) fn count(&self, change: impl FnOnce(&mut VideoCounts)) {
        change(&mut self.counts.lock());
    }

    pub(super) fn count_error(&self, id: ErrorId) {
        self.count(|counts| *counts.errors.entry(id).or_default() += 1);
    }
}
