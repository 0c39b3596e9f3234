//! A tail as a gRPC stream. The caller's flow control drives it: a page is read only when the connection
//! has room for it, so that a slow reader holds one page at most.
//!
//! The first page is sent at once, even if it is empty. It tells the caller where reading began, which a
//! position like "latest" does not show.

use std::sync::Arc;
use std::time::Duration;

use futures::Stream;
use thalweg_proto::errors::WireError;
use thalweg_proto::v1::TailResponse;
use tonic::Status;

use super::metered_tail::{MeteredTail, TailError};
use super::position;
use super::position::Accepted;
use super::record::RecordApi;
use crate::replica::Replica;

struct OpenTail<C> {
    /// Whether the caller may still follow the stream.
    check: C,
    api: RecordApi,
    replica: Arc<Replica>,
    tail: MeteredTail,
    accepted: Accepted,
    timeout: Duration,
}

impl<C> Drop for OpenTail<C> {
    fn drop(&mut self) {
        self.api.host.metrics().tail_closed();
    }
}

/// Yields pages until the shard ends, an error occurs, or the caller disconnects.
pub(super) fn pages(
    api: RecordApi,
    replica: Arc<Replica>,
    tail: MeteredTail,
    accepted: Accepted,
    check: impl Fn() -> Result<(), WireError> + Send,
) -> impl Stream<Item = Result<TailResponse, Status>> + Send {
    api.host.metrics().tail_opened();
    futures::stream::unfold(
        Some(OpenTail { check, api, replica, tail, accepted, timeout: Duration::ZERO }),
        |open| async {
            let mut open = open?;
            let page = open.tail.next_page(open.timeout).await;
            let page = page.map_err(|error| match error {
                TailError::Read(error) => open.api.read_error(&open.replica, error),
                TailError::Throttled(throttle) => throttle.into(),
            });
            match page.and_then(|page| (open.check)().map(|()| page)) {
                Ok(page) => {
                    open.timeout = open.api.host.options().tail_heartbeat;
                    let ended = page.end.is_some();
                    let page = position::to_response(page, &open.replica.spec(), open.accepted);
                    Some((Ok(TailResponse { page: Some(page) }), (!ended).then_some(open)))
                }
                Err(error) => Some((Err(open.api.count(error).into()), None)),
            }
        },
    )
}
