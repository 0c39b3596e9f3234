//! Notices that the address of a node leads nowhere.
//!
//! Nodes and clients write to the leader of a shard at the address that its node advertises. If that cannot be reached,
//! writes fail although every node runs. So each node tries the addresses of all nodes, its own too, and reports those
//! that fail. This does not make it unready: behind a load balancer, the address of a node may only work once the node
//! is ready. But a node whose address fails while others work is unfit to lead.
//!
//! Only a start waits, until the name of the node leads to it: see [`until_found`]. After a pod has moved, a name leads to
//! its old address for a while, and requests to the shards that it leads would fail.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use thalweg_client::in_domain;
use thalweg_controller::{ClusterImage, Problems, Topic};
use thalweg_raft::{Fitness, RaftGroups};
use thalweg_types::{GroupId, NodeId};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// Time between two checks of all addresses.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// An address that does not respond within this time fails.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// So many failures in a row are a problem. Fewer come with restarts.
const FAILURES_MIN: u32 = 3;

/// Why an address failed, and how often in a row.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Failing {
    address: String,
    why: String,
    times: u32,
}

/// Time between two tries of a node to reach itself after its start.
const START_INTERVAL: Duration = Duration::from_millis(500);

/// Whether another node has reached this one, or there is none that could.
pub(crate) fn is_found(me: NodeId, image: &ClusterImage, groups: &RaftGroups) -> bool {
    let is_alone = image.catalog.node(me).is_some() && image.catalog.nodes().all(|node| node.id == me);
    is_alone || groups.peers_up().borrow().iter().any(|node| groups.is_reached_by(*node))
}

/// Why the name of a node that starts does not lead to it yet; `None` once it does, and from then on. It does if the node
/// reaches its own `address` for clients, or if `is_found`: a node may not reach itself where others do.
pub(crate) fn until_found(
    address: String,
    is_found: impl Fn() -> bool + Send + 'static,
) -> watch::Receiver<Option<String>> {
    let (sender, receiver) = watch::channel(Some(format!("this node's address {address} has not been checked yet")));
    tokio::spawn(async move {
        while let Some(why) = connect(&address).await.filter(|_| !is_found()) {
            sender.send_replace(Some(format!("this node is not reachable at {address} yet: {why}")));
            tokio::select! {
                () = sleep(START_INTERVAL) => {}
                () = sender.closed() => return,
            }
        }
        sender.send_replace(None);
    });
    receiver
}

/// Looks while the node runs.
pub(crate) async fn watch(
    (me, inner_domain): (NodeId, String),
    mut image: watch::Receiver<Arc<ClusterImage>>,
    groups: RaftGroups,
    problems: Problems,
) {
    if image.wait_for(|image| image.connected.contains(&me)).await.is_err() {
        return;
    }
    let (mut failing, mut unreachable_count) = (BTreeMap::new(), 0);
    loop {
        let newest = image.borrow().clone();
        let next_check = Instant::now() + CHECK_INTERVAL;
        // A broken link is reported as such, and a node that shuts down closes its port first.
        let is_running = |node: &NodeId| groups.fitness(*node, GroupId::CONTROLLER) < Fitness::Stopping;
        let running = newest.connected.iter().copied().filter(is_running).collect();
        failing = check(&newest, &running, &inner_domain, failing).await;
        groups.set_closed_ports(closed_ports(me, &running, &failing));
        unreachable_count = if is_unreachable_for_all(&groups) { unreachable_count + 1 } else { 0 };
        let own_peer_address = newest.catalog.node(me).map(|node| node.peer_address.clone());
        problems.set(Topic::AdvertisePublic, unreachable(me, &failing));
        problems.set(
            Topic::AdvertisePeer,
            own_peer_address.filter(|_| unreachable_count >= FAILURES_MIN).map(|own| not_reached(&own)),
        );
        sleep_until(next_check).await;
    }
}

/// The peers that are to blame for their failing addresses. If no peer's address works, this node or DNS is at fault.
fn closed_ports(me: NodeId, checked: &BTreeSet<NodeId>, failing: &BTreeMap<NodeId, Failing>) -> BTreeSet<NodeId> {
    let reaches_any = checked.iter().any(|node| *node != me && !failing.contains_key(node));
    let closed = failing.iter().filter(|(node, failing)| reaches_any && **node != me && failing.times >= FAILURES_MIN);
    closed.map(|(node, _)| *node).collect()
}

/// Tries the addresses at which nodes call the ports for clients of the `running` nodes. `before` are those that failed last
/// time.
async fn check(
    image: &ClusterImage,
    running: &BTreeSet<NodeId>,
    inner_domain: &str,
    before: BTreeMap<NodeId, Failing>,
) -> BTreeMap<NodeId, Failing> {
    let nodes = image.catalog.nodes().filter(|node| running.contains(&node.id));
    let checks = nodes.map(async |node| {
        let address = in_domain(&node.public_address, inner_domain).unwrap_or_else(|| node.public_address.clone());
        let why = probe(&address).await?;
        Some((node.id, address, why))
    });
    let failed = join_all(checks).await.into_iter().flatten();
    let count = |(node, address, why)| {
        let times = before.get(&node).filter(|before| before.address == address).map_or(0, |before| before.times);
        (node, Failing { address, why, times: times + 1 })
    };
    failed.map(count).collect()
}

/// Why the address accepts no connection; `None` if it does.
async fn connect(address: &str) -> Option<String> {
    match timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await {
        Ok(connected) => connected.err().map(|error| error.to_string()),
        Err(_) => Some(format!("no response within {CONNECT_TIMEOUT:?}")),
    }
}

/// Why no node serves the address; `None` if one does. The kernel or a proxy may accept connections that nothing reads. So
/// this abandons a request after its first byte, which a node answers by closing the connection, with or without TLS.
async fn probe(address: &str) -> Option<String> {
    let exchange = async {
        let mut socket = TcpStream::connect(address).await?;
        let closed = async {
            socket.write_all(b"P").await?;
            socket.shutdown().await?;
            socket.read(&mut [0]).await
        };
        // A reset is a response too.
        drop(closed.await);
        std::io::Result::Ok(())
    };
    match timeout(CONNECT_TIMEOUT, exchange).await {
        Ok(ended) => ended.err().map(|error| error.to_string()),
        Err(_) => Some(format!("no response within {CONNECT_TIMEOUT:?}")),
    }
}

/// Whether this node reaches others, and none of them reaches it.
fn is_unreachable_for_all(groups: &RaftGroups) -> bool {
    let up = groups.peers_up().borrow().clone();
    !up.is_empty() && !up.into_iter().any(|node| groups.is_reached_by(node))
}

fn not_reached(address: &str) -> String {
    format!(
        "no other node can reach this node at its peer address {address}, so its replicas are falling behind: correct \
         `advertise_peer`, or open that port to the other nodes"
    )
}

fn unreachable(me: NodeId, failing: &BTreeMap<NodeId, Failing>) -> Vec<String> {
    let lasting = failing.iter().filter(|(_, failing)| failing.times >= FAILURES_MIN);
    let told = lasting.map(|(node, Failing { address, why, .. })| match *node == me {
        true => format!(
            "this node cannot reach its own public address {address} ({why}): if clients cannot reach it either, \
             writes to the shards that this node leads will fail; correct `advertise_public`"
        ),
        false => format!(
            "node {node} cannot be reached at its public address {address} ({why}), so requests through this node fail \
             for the shards that node {node} leads: correct `advertise_public` on node {node}, or open that port"
        ),
    });
    told.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_that_fails_repeatedly_is_named_with_its_setting() {
        let failing = |times| Failing { address: "10.0.0.9:1".to_owned(), why: "refused".to_owned(), times };
        let of = |failing: &[(u64, Failing)]| {
            let failing = failing.iter().map(|(node, failing)| (NodeId(*node), failing.clone())).collect();
            unreachable(NodeId(1), &failing)
        };
        assert_eq!(of(&[(2, failing(1))]), [""; 0], "a node may be starting");
        let told = of(&[(1, failing(FAILURES_MIN)), (2, failing(7)), (3, failing(1))]).join("\n");
        for part in [
            "this node cannot reach its own public address 10.0.0.9:1",
            "node 2 cannot be reached",
            "`advertise_public`",
        ] {
            assert!(told.contains(part), "{part}: {told}");
        }
        assert!(!told.contains("node 3"), "{told}");
    }

    #[test]
    fn a_peer_is_blamed_for_its_address_only_if_that_of_another_peer_works() {
        let failing = Failing { address: String::new(), why: String::new(), times: FAILURES_MIN };
        let blamed = |nodes: &[u64]| {
            let failing = nodes.iter().map(|node| (NodeId(*node), failing.clone())).collect();
            closed_ports(NodeId(1), &[1, 2, 3].map(NodeId).into(), &failing)
        };
        assert_eq!(blamed(&[1, 2]), [NodeId(2)].into());
        assert_eq!(blamed(&[2, 3]), BTreeSet::new());
    }

    #[tokio::test]
    async fn a_node_is_found_once_its_name_leads_to_it() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        drop(listener);
        let mut found = until_found(address.clone(), || false);
        let waits =
            |why: &Option<String>| why.as_ref().is_some_and(|why| why.contains("this node is not reachable at"));
        found.wait_for(waits).await.unwrap();
        let _listener = tokio::net::TcpListener::bind(&address).await.unwrap();
        found.wait_for(Option::is_none).await.unwrap();
        until_found("127.0.0.1:0".to_owned(), || true).wait_for(Option::is_none).await.unwrap();
    }

    #[tokio::test]
    async fn a_port_that_accepts_connections_fails_until_it_reads_them() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        assert!(probe(&address).await.unwrap().contains("no response"));
        tokio::spawn(async move {
            while let Ok((mut socket, _)) = listener.accept().await {
                drop(socket.read_to_end(&mut Vec::new()).await);
            }
        });
        assert_eq!(probe(&address).await, None);
    }

    #[tokio::test]
    async fn a_port_without_a_listener_fails_with_the_reason() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        assert_eq!(connect(&address).await, None);
        drop(listener);
        assert!(connect(&address).await.unwrap().contains("refused"));
    }
}
