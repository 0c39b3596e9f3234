//! A tail that keeps to the read rates of its caller's quotas.
//!
//! The size of a page is known only after it is read. If a quota is in debt, the tail drops the page, waits for its turn,
//! and reads the page again. Holds: a tail that waits holds no records, and every page is paid for before it is sent.

use std::time::Duration;

use futures::FutureExt;
use thalweg_quotas::{Flow, Meter, Throttle};
use thalweg_types::StreamName;
use thalweg_types::compression::uncompressed_len;
use tokio::task::coop::unconstrained;
use tokio::time::{Instant, timeout_at};

use crate::read::{Page, ReadError, Tail};

/// Clients regard a node as failed after 8 s without a message. An error before that tells them the real cause.
const SILENCE_MAX: Duration = Duration::from_secs(7);

pub(super) struct MeteredTail {
    pub(super) tail: Tail,
    pub(super) meter: Meter,
    pub(super) stream: StreamName,
    /// The page size that the caller has requested.
    pub(super) max_bytes: usize,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum TailError {
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The client opens the tail again at its position.
    #[error(transparent)]
    Throttled(#[from] Throttle),
}

impl MeteredTail {
    /// The next page; an empty one if nothing came within `wait`. A `wait` of zero does not wait for a quota either.
    pub(super) async fn next_page(&mut self, wait: Duration) -> Result<Page, TailError> {
        let MeteredTail { tail, meter, stream, max_bytes } = self;
        let deadline = Instant::now() + SILENCE_MAX;
        let from = tail.position();
        tail.seek(from, meter.page_bytes(stream, *max_bytes));
        let page = tail.next_page(wait).await?;
        let bytes = page.counted_bytes();
        if unconstrained(meter.pay(Flow::Read, stream, bytes)).now_or_never().is_some() {
            return Ok(page);
        }
        // An empty page cannot express a position inside a batch.
        if wait.is_zero() && from.skip_records > 0 {
            meter.admit(Flow::Read, stream, bytes)?;
            return Ok(page);
        }
        tail.seek(from, page.batches.iter().map(|read| uncompressed_len(&read.batch)).sum());
        let millis_behind_latest = page.millis_behind_latest.max(1);
        tail.discard(page);
        if wait.is_zero() {
            return Ok(Page { batches: Vec::new(), next: from, millis_behind_latest, end: None });
        }
        if timeout_at(deadline, meter.pay(Flow::Read, stream, bytes)).await.is_err() {
            meter.admit(Flow::Read, stream, bytes)?;
        }
        let page = tail.next_page(Duration::ZERO).await?;
        meter.refund(Flow::Read, stream, bytes.saturating_sub(page.counted_bytes()));
        Ok(page)
    }
}
