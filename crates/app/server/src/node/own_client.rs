//! The client with which the fronts and the jobs of a node call the cluster, beginning at the node's own public port.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use thalweg_catalog::{Catalog, Secret};
use thalweg_client::internal::with_nearby_reads;
use thalweg_client::{Client, Connector, Credentials, Options};
use thalweg_proto::credentials::{NODE_KEY, derived_secret};
use thalweg_types::Clock;
use tokio::sync::watch;

use crate::Config;
use crate::core::Core;

/// The client with which this node calls the cluster. The node listens for clients on `public`, and others reach it at
/// the address `advertised`.
pub(super) fn client(
    config: &Config,
    (public, advertised): (SocketAddr, String),
    connector: Arc<dyn Connector>,
    core: &Core,
    seed: u64,
) -> Client {
    let mut options = Options::new(loopbacks_of(public).iter().map(ToString::to_string));
    options.seed = Some(seed);
    options.connector = connector;
    // A change is acknowledged when the node that made it shows it. The front reads the catalog of this
    // node, so changes go to this node first.
    options.home_first = true;
    options.home_address = Some(advertised);
    options.inner_domain.clone_from(&config.inner_domain);
    options.credentials = Some(node_credentials(core.controller().catalog(), core.clock()));
    options.zone = Some(config.zone.clone());
    // Followers are slightly behind, so each front chooses them only for the callers that want them.
    with_nearby_reads(&Client::connect(options).expect("a socket address is an endpoint"), false)
}

/// The key with which this node calls the others, once it knows its cluster.
fn node_credentials(catalog: watch::Receiver<Arc<Catalog>>, clock: Arc<dyn Clock>) -> Credentials {
    let dated = clock.clone();
    let key = move || {
        let catalog = catalog.borrow();
        let secret = derived_secret(catalog.cluster()?.secrets(dated.now()).next()?, NODE_KEY)?;
        Some((NODE_KEY.to_owned(), Secret::new(secret)))
    };
    Credentials::from_source(key, clock)
}

/// The addresses at which this node reaches itself: a socket that listens on all addresses is also on loopback.
pub(super) fn loopbacks_of(listened: SocketAddr) -> Vec<SocketAddr> {
    let v4 = IpAddr::V4(Ipv4Addr::LOCALHOST);
    let ips = match listened.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => vec![v4],
        // `[::]` takes IPv4 connections too, except where the system is set to keep the two apart. IPv4 comes first,
        // because containers often have no IPv6 address on loopback.
        IpAddr::V6(ip) if ip.is_unspecified() => vec![v4, IpAddr::V6(Ipv6Addr::LOCALHOST)],
        ip => vec![ip],
    };
    ips.into_iter().map(|ip| SocketAddr::new(ip, listened.port())).collect()
}
