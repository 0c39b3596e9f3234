//! Bounds and counts what the batches of a round decompress to.
//!
//! Holds: the work for a round is proportional to the bytes that the client has sent, apart from a constant that lets
//! the largest batch pass. So a client that retries the refused batches always makes progress.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::failure::{Code, Result};

const FREE_BYTES: usize = 8 * 1024 * 1024;
/// Real data rarely shrinks to less than a twentieth.
const RATIO_MAX: usize = 64;
const CAUTION_TIME: Duration = Duration::from_secs(60);

/// A sum of bytes. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tally(Arc<AtomicUsize>);

impl Tally {
    pub(super) fn add(&self, bytes: usize) {
        self.0.fetch_add(bytes, Relaxed);
    }

    pub(crate) fn bytes(&self) -> usize {
        self.0.load(Relaxed)
    }
}

/// What the compressed batches of a round may expand to. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Expansion {
    packed_bytes: usize,
    pub(super) unpacked: Tally,
}

impl Expansion {
    pub(crate) fn new(packed_bytes: usize) -> Expansion {
        Expansion { packed_bytes, unpacked: Tally::default() }
    }

    /// The bytes beyond what real data would have expanded to.
    pub(crate) fn excess_bytes(&self) -> usize {
        self.unpacked.bytes().saturating_sub(RATIO_MAX * self.packed_bytes)
    }

    /// Fails if no further batch may be decompressed. Clients retry after that code, and know that nothing was written.
    pub(super) fn check(&self) -> Result<()> {
        if self.excess_bytes() < FREE_BYTES {
            return Ok(());
        }
        Err(Code::NotLeader.because(format!(
            "the request decompresses to more than 8 MiB plus {RATIO_MAX} times its size, so this batch was refused: \
             send it again in another request, or lower `batch.size`"
        )))
    }
}

/// Whether a node expects compressed batches to expand far. It concerns all connections, because a client could otherwise
/// send each such batch on a new one. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Caution(Arc<Mutex<Option<Instant>>>);

impl Caution {
    pub(crate) fn raise(&self, now: Instant) {
        *self.0.lock() = Some(now + CAUTION_TIME);
    }

    pub(crate) fn is_raised(&self, now: Instant) -> bool {
        self.0.lock().is_some_and(|until| now < until)
    }
}
