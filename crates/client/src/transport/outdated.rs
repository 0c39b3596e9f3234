//! Looks for a node with a current view when a cut-off node has answered from its last catalog.
//!
//! Holds: the outdated answer stands if no other node has a current view, because a recovery needs it. A client then
//! searches at most once per [`SEARCH_INTERVAL`], so a command with many calls does not wait for the lost nodes each time.

use std::time::Duration;

use parking_lot::Mutex;
use thalweg_proto::errors::OUTDATED_VIEW_HEADER;
use tokio::time::{Instant, timeout};
use tonic::{Response, Status};

use crate::Client;
use crate::internal::ClusterView;
use crate::transport::pool::Pool;

const SEARCH_INTERVAL: Duration = Duration::from_secs(30);

/// What a client remembers about outdated answers.
#[derive(Default)]
pub(crate) struct OutdatedViews {
    failed_search: Mutex<Option<Instant>>,
    notify: Mutex<Option<fn(&str)>>,
}

/// Calls `notify` with the address of the node when the client first has to use the view of a node that is cut off.
pub fn on_outdated_view(client: &Client, notify: fn(&str)) {
    *client.pool().outdated.notify.lock() = Some(notify);
}

/// Whether the node has marked its response as possibly outdated.
pub(crate) fn is_marked<T>(outcome: &Result<Response<T>, Status>) -> bool {
    outcome.as_ref().map_or_else(Status::metadata, Response::metadata).contains_key(OUTDATED_VIEW_HEADER)
}

/// The address of a node to ask instead of `address`. The search leaves most of the `remaining` time for that call.
pub(crate) async fn find_current(pool: &Pool, address: &str, remaining: Duration) -> Option<String> {
    let has_searched = pool.outdated.failed_search.lock().is_some_and(|at| at.elapsed() < SEARCH_INTERVAL);
    // The fronts of a cut-off node send their own clients away.
    if has_searched || pool.belongs_to_front() {
        return None;
    }
    if let Ok(Some(current)) =
        timeout(ClusterView::search_time(remaining), ClusterView::current_node(pool, address)).await
    {
        // The node itself may have just regained contact.
        return Some(current).filter(|current| current != address);
    }
    *pool.outdated.failed_search.lock() = Some(Instant::now());
    let notify = pool.outdated.notify.lock().take();
    if let Some(notify) = notify {
        notify(address);
    }
    None
}
