//! Recognises the nodes of the cluster by their IP address, while some of them have a version whose calls carry no
//! credentials: otherwise a node that is upgraded would refuse the Kinesis fronts of the others.
//!
//! Holds: a node that is refused by mistake is accepted on the same connection once it is known. A
//! connection from another machine costs at most one look-up of the nodes' names in [`REFUSAL_KEPT`].

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use thalweg_catalog::NodeState;
use thalweg_controller::ClusterImage;
use tokio::sync::{Mutex, watch};
use tokio::time::Instant;

use crate::config::addresses::host;

/// Timeout for looking up the name of a node.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a refusal is kept. It may be a mistake: this node's image may not contain the caller yet, or
/// the look-up of its name may have failed.
const REFUSAL_KEPT: Duration = Duration::from_secs(5);

/// The other end of a connection; every request on the connection carries this value.
#[derive(Clone, Debug)]
pub(crate) struct CallerAddress {
    ip: IpAddr,
    judged: Arc<Mutex<Option<(AddressDecision, Instant)>>>,
}

impl CallerAddress {
    pub(crate) fn new(ip: IpAddr) -> CallerAddress {
        CallerAddress { ip, judged: Arc::default() }
    }
}

/// Whether a connection may make gRPC calls without credentials.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AddressDecision {
    Allowed,
    Refused,
    /// This node does not know its cluster yet.
    Undecided,
}

/// Judges connections by their IP address. That may take a look-up of every node's name.
pub(crate) struct AddressRule {
    image: watch::Receiver<Arc<ClusterImage>>,
}

impl AddressRule {
    /// Accepts connections from this machine and from the nodes of the image.
    pub(crate) fn new(image: watch::Receiver<Arc<ClusterImage>>) -> AddressRule {
        AddressRule { image }
    }

    /// Decides about the next call on a connection; `passed_on` means that a proxy forwarded the call.
    /// Concurrent calls share one look-up.
    pub(crate) async fn judge(&self, caller: &CallerAddress, passed_on: bool) -> AddressDecision {
        if passed_on {
            return AddressDecision::Refused;
        }
        let mut judged = caller.judged.lock().await;
        match *judged {
            Some((AddressDecision::Allowed, _)) => return AddressDecision::Allowed,
            Some((AddressDecision::Refused, at)) if at.elapsed() < REFUSAL_KEPT => return AddressDecision::Refused,
            _ => {}
        }
        let decision = self.decide(caller.ip.to_canonical()).await;
        *judged = Some((decision, Instant::now()));
        decision
    }

    async fn decide(&self, peer: IpAddr) -> AddressDecision {
        if peer.is_loopback() {
            return AddressDecision::Allowed;
        }
        if self.image.borrow().catalog.cluster().is_none() {
            return AddressDecision::Undecided;
        }
        if self.is_node(peer).await { AddressDecision::Allowed } else { AddressDecision::Refused }
    }

    async fn is_node(&self, peer: IpAddr) -> bool {
        let mut names = Vec::new();
        for address in self.addresses() {
            match host(&address).parse::<IpAddr>() {
                Ok(ip) if ip.to_canonical() == peer => return true,
                Ok(_) => {}
                Err(_) => names.push(address),
            }
        }
        let lookups = names.into_iter().map(|name| resolves_to(name, peer));
        futures::future::join_all(lookups).await.contains(&true)
    }

    fn addresses(&self) -> Vec<String> {
        let image = self.image.borrow().clone();
        // The address of a removed node may belong to another machine.
        let members = image.catalog.nodes().filter(|node| node.state != NodeState::Removed);
        members.flat_map(|node| [node.peer_address.clone(), node.public_address.clone()]).collect()
    }
}

async fn resolves_to(address: String, peer: IpAddr) -> bool {
    match tokio::time::timeout(LOOKUP_TIMEOUT, tokio::net::lookup_host(address)).await {
        Ok(Ok(mut found)) => found.any(|found| found.ip().to_canonical() == peer),
        _ => false,
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use thalweg_catalog::{Catalog, Command, FeatureLevel, NodeRegistration};
    use thalweg_types::{Incarnation, NodeId, UnixMillis};

    use super::*;

    /// The image of a cluster whose only node has this address.
    pub(crate) fn image_with(address: &str) -> Arc<ClusterImage> {
        image_at(FeatureLevel::CURRENT, address)
    }

    /// The same, at a feature level.
    pub(crate) fn image_at(level: FeatureLevel, address: &str) -> Arc<ClusterImage> {
        let (now, voters) = (UnixMillis(1), vec![NodeId(1)]);
        let node = NodeRegistration {
            peer_address: address.to_owned(),
            public_address: address.to_owned(),
            ..NodeRegistration::new(NodeId(1), Incarnation(1))
        };
        let mut catalog = Catalog::new();
        let form = Command::FormCluster { cluster_id: "c1".into(), token_secret: "hush".into(), voters, now };
        catalog.apply(&form).unwrap();
        catalog.apply(&Command::RegisterNode { node, now }).unwrap();
        catalog.apply(&Command::RaiseFeatureLevel { to: level }).unwrap();
        Arc::new(ClusterImage { catalog: Arc::new(catalog), ..ClusterImage::default() })
    }

    fn caller(text: &str) -> CallerAddress {
        CallerAddress::new(text.parse().unwrap())
    }

    #[tokio::test]
    async fn only_this_machine_and_the_nodes_are_recognised() {
        let (_image, watched) = watch::channel(image_with("10.0.0.1:1"));
        let strict = AddressRule::new(watched);
        for (ip, decision) in [
            ("127.0.0.1", AddressDecision::Allowed),
            ("::ffff:127.0.0.1", AddressDecision::Allowed),
            ("10.0.0.1", AddressDecision::Allowed),
            ("10.0.0.9", AddressDecision::Refused),
        ] {
            assert_eq!(strict.judge(&caller(ip), false).await, decision, "{ip}");
            assert_eq!(strict.judge(&caller(ip), true).await, AddressDecision::Refused, "behind a proxy at {ip}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_calls_before_it_is_known_is_let_in_on_the_same_connection() {
        let (image, watched) = watch::channel(Arc::new(ClusterImage::default()));
        let (strict, node) = (AddressRule::new(watched), caller("10.0.0.2"));
        assert_eq!(strict.judge(&node, false).await, AddressDecision::Undecided);
        image.send_replace(image_with("10.0.0.1:1"));
        assert_eq!(strict.judge(&node, false).await, AddressDecision::Refused);
        image.send_replace(image_with("10.0.0.2:1"));
        assert_eq!(
            strict.judge(&node, false).await,
            AddressDecision::Refused,
            "a stranger is not looked up at every call"
        );
        tokio::time::advance(REFUSAL_KEPT).await;
        assert_eq!(strict.judge(&node, false).await, AddressDecision::Allowed);
        image.send_replace(Arc::new(ClusterImage::default()));
        assert_eq!(strict.judge(&node, false).await, AddressDecision::Allowed, "a yes is remembered");
    }

    #[tokio::test]
    async fn nodes_are_known_by_address_and_by_name() {
        assert_eq!((host("10.0.0.1:4568"), host("[::1]:4568"), host("node-1:4568")), ("10.0.0.1", "::1", "node-1"));
        let ip = |text: &str| text.parse::<IpAddr>().unwrap();
        assert!(resolves_to("localhost:1".to_owned(), ip("127.0.0.1")).await);
        assert!(!resolves_to("localhost:1".to_owned(), ip("10.0.0.1")).await);
    }
}
