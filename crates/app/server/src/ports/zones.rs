//! Sends clients to a node in their own zone, and counts the bytes of the calls that cross zones.
//!
//! Holds: only a call that asks for it is redirected, and before any of its messages is read. So a client that cannot
//! reach the advertised addresses is still served.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::middleware::{Next, from_fn};
use axum::response::Response;
use http_body_util::BodyExt;
use thalweg_controller::ClusterImage;
use thalweg_node_handles::{CallerZone, CrossZoneBytes, Traffic};
use thalweg_proto::credentials::NODE_KEY;
use thalweg_proto::errors::{META_LEADER_ADDRESS, Reason, WireError};
use thalweg_proto::zone::{REDIRECT_HEADER, ZONE_HEADER};
use thalweg_types::NodeId;
use tokio::sync::watch;
use tokio::time::sleep;
use tonic::Status;

use crate::access::grpc_access::named_key;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The time that a node has to catch up before the clients of its zone return.
const FAILBACK_AFTER: Duration = Duration::from_secs(30);

#[derive(Clone)]
pub(crate) struct Zones {
    pub(crate) bytes: Arc<CrossZoneBytes>,
    pub(crate) image: watch::Receiver<Arc<ClusterImage>>,
    /// Pings reveal a silent node before its clients leave it. The image can take longer.
    pub(crate) peers_up: watch::Receiver<BTreeSet<NodeId>>,
}

impl Zones {
    /// Redirects callers from other zones. If this node has to serve them, their long calls learn when to fail back.
    pub(crate) fn redirecting(&self, services: Router) -> Router {
        let redirects = Arc::new(AtomicUsize::new(0));
        self.layer(services, move |zones, mut request, next| {
            let redirects = redirects.clone();
            async move {
                let Some(zone) = zones.other_zone(&request) else { return next.run(request).await };
                let nodes = zones.live_nodes(&zone);
                if request.headers().contains_key(REDIRECT_HEADER) && !nodes.is_empty() {
                    let address = &nodes[redirects.fetch_add(1, Relaxed) % nodes.len()];
                    let error = WireError::new(Reason::NotLeader, format!("zone `{zone}` is served by {address}"));
                    return Status::from(error.with(META_LEADER_ADDRESS, address.clone())).into_http();
                }
                request.extensions_mut().insert(CallerZone::elsewhere(zones.until_node_returns(zone, nodes)));
                next.run(request).await
            }
        })
    }

    /// Counts the calls on the public port.
    pub(crate) fn counting_clients(&self, router: Router) -> Router {
        self.layer(router, |zones, request, next| async move {
            let Some(zone) = zones.other_zone(&request) else { return next.run(request).await };
            let is_node = named_key(request.headers()).as_deref() == Some(NODE_KEY);
            if !is_node {
                zones.bytes.warn_if_unknown(&zone, &zones.image.borrow().catalog);
            }
            let traffic = if is_node { Traffic::Forwarded } else { Traffic::Client };
            counted(request, next, move |received, sent| zones.bytes.count(traffic, &zone, received, sent)).await
        })
    }

    /// Counts the calls on the peer port. These begin before the catalog knows the caller, so each frame looks it up.
    pub(crate) fn counting_peers(&self, router: Router) -> Router {
        self.layer(router, |zones, request, next| {
            let sender = thalweg_raft::named_sender(request.headers());
            counted(request, next, move |received, sent| {
                let image = zones.image.borrow();
                if let Some(node) = sender.and_then(|sender| image.catalog.node(sender)) {
                    zones.bytes.count(Traffic::Replication, &node.zone, received, sent);
                }
            })
        })
    }

    /// Adds nothing on a node without a zone.
    fn layer<F: Future<Output = Response> + Send + 'static>(
        &self,
        router: Router,
        serve: impl Fn(Zones, Request, Next) -> F + Clone + Send + Sync + 'static,
    ) -> Router {
        if self.bytes.zone().is_empty() {
            return router;
        }
        let zones = self.clone();
        router.layer(from_fn(move |request: Request, next: Next| serve(zones.clone(), request, next)))
    }

    fn other_zone(&self, request: &Request) -> Option<String> {
        zone_of(request).filter(|zone| *zone != self.bytes.zone()).map(str::to_owned)
    }

    /// The public addresses of the nodes in a zone that are connected and not draining.
    fn live_nodes(&self, zone: &str) -> Vec<String> {
        let image = self.image.borrow();
        let live = image.catalog.nodes().filter(|node| node.may_receive() && image.connected.contains(&node.id));
        let up = self.peers_up.borrow();
        live.filter(|node| node.zone == zone && up.contains(&node.id)).map(|node| node.public_address.clone()).collect()
    }

    /// A node that stays live does not count, because the client has evidently failed to reach it.
    async fn until_node_returns(self, zone: String, mut known: Vec<String>) {
        loop {
            sleep(CHECK_INTERVAL).await;
            let live = self.live_nodes(&zone);
            known.retain(|node| live.contains(node));
            if let Some(returned) = live.iter().find(|node| !known.contains(node)) {
                sleep(FAILBACK_AFTER).await;
                if self.live_nodes(&zone).contains(returned) {
                    return;
                }
            }
        }
    }
}

/// The zone that the caller names.
pub(super) fn zone_of(request: &Request) -> Option<&str> {
    str::from_utf8(request.headers().get(ZONE_HEADER)?.as_bytes()).ok().filter(|zone| !zone.is_empty())
}

/// Serves a call, and passes the bytes of each received and each sent frame to `count`.
async fn counted(request: Request, next: Next, count: impl Fn(usize, usize) + Clone + Send + 'static) -> Response {
    let count_request = count.clone();
    let response = next.run(request.map(|body| observed(body, move |bytes| count_request(bytes, 0)))).await;
    response.map(|body| observed(body, move |bytes| count(0, bytes)))
}

fn observed(body: Body, on_bytes: impl Fn(usize) + Send + 'static) -> Body {
    Body::new(body.map_frame(move |frame| {
        on_bytes(frame.data_ref().map_or(0, Bytes::len));
        frame
    }))
}
