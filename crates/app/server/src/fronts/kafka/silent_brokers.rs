//! Notices that another broker has fallen silent, and makes this node's Kafka clients refresh their metadata.
//!
//! A process that exits resets its connections, so its clients refresh by themselves. A machine that loses power or
//! freezes sends nothing, and its clients would wait for their own timeouts.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use thalweg_controller::ClusterImage;
use thalweg_kafka::Kafka;
use thalweg_types::NodeId;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// An exiting process may close its connections a moment before its port. Other nodes also need a moment to receive an
/// image.
const SETTLE_TIME: Duration = Duration::from_millis(100);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// If the controller still has contact with the peer after this time, only a link is broken.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(15);

type PeersUp = watch::Receiver<BTreeSet<NodeId>>;
type Images = watch::Receiver<Arc<ClusterImage>>;

/// Runs until the node ends.
pub(super) async fn watch(kafka: Arc<Kafka>, mut peers_up: PeersUp, images: Images) {
    let mut before = peers_up.borrow_and_update().clone();
    let mut checks = JoinSet::new();
    loop {
        tokio::select! {
            Some(checked) = checks.join_next() => if matches!(checked, Ok(true)) { kafka.request_refresh() },
            changed = peers_up.changed() => if changed.is_err() { return },
        }
        let now = peers_up.borrow_and_update().clone();
        for peer in before.difference(&now) {
            checks.spawn(is_silent(*peer, peers_up.clone(), images.clone()));
        }
        before = now;
    }
}

/// Returns true only once the brokers' metadata omits the peer.
async fn is_silent(peer: NodeId, peers_up: PeersUp, mut images: Images) -> bool {
    let address =
        images.borrow().catalog.node(peer).filter(|node| node.is_alive()).map(|node| node.peer_address.clone());
    let Some(address) = address else { return false };
    sleep(SETTLE_TIME).await;
    let connected = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await.map(|socket| socket.map(drop));
    if matches!(connected, Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused) {
        return false;
    }
    let omitted = async { images.wait_for(|image| !image.connected.contains(&peer)).await.is_ok() };
    let is_omitted = timeout(CONFIRMATION_TIMEOUT, omitted).await.unwrap_or(false);
    // The nodes connect to a new leader of the controller one by one, and clients must learn of all of them.
    let up = peers_up.borrow().clone();
    let _ = timeout(CONNECT_TIMEOUT, images.wait_for(|image| image.connected.is_superset(&up))).await;
    sleep(SETTLE_TIME).await;
    is_omitted && !up.contains(&peer)
}
