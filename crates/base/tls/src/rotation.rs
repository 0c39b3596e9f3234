//! The order in which this process dials the addresses of a host name. One name may stand for all nodes, and a node that
//! is frozen or cut off still accepts connections.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::task::{Context, Poll};

use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::dns::{GaiResolver, Name};
use parking_lot::Mutex;
use tower::{Service, ServiceExt};

use crate::dial::BoxFuture;

const HOSTS_MAX: usize = 1_024;

/// How often the first address has been left, for each host that has several.
static ROTATIONS: Mutex<BTreeMap<String, usize>> = Mutex::new(BTreeMap::new());

/// The order of a host's addresses at the time when a connection was opened.
#[derive(Clone, Copy, Debug)]
pub struct Rotation(usize);

impl Rotation {
    /// The order for the next connection to `host:port`.
    pub fn current(address: &str) -> Rotation {
        Rotation(ROTATIONS.lock().get(host_of(address)).copied().unwrap_or(0))
    }

    /// Lets later connections begin with the next address. Connections that fail together rotate only once.
    pub fn advance(self, address: &str) {
        if let Some(current) = ROTATIONS.lock().get_mut(host_of(address)) {
            *current = (*current).max(self.0 + 1);
        }
    }
}

/// Whether the host of `host:port` is known to have several addresses.
pub fn has_alternatives(address: &str) -> bool {
    ROTATIONS.lock().contains_key(host_of(address))
}

fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

/// A TCP connector that follows the rotation.
pub fn connector() -> HttpConnector<Resolver> {
    let mut tcp = HttpConnector::new_with_resolver(Resolver);
    tcp.set_nodelay(true);
    tcp
}

/// Looks a name up for each connection.
#[derive(Clone, Copy, Debug)]
pub struct Resolver;

impl Service<Name> for Resolver {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = io::Error;
    type Future = BoxFuture<io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Self::Future {
        Box::pin(async move {
            let mut found: Vec<SocketAddr> = GaiResolver::new().oneshot(name.clone()).await?.collect();
            // The system's preference for IPv4 or IPv6 stays.
            let preferred = found.iter().take_while(|one| one.is_ipv4() == found[0].is_ipv4()).count();
            if preferred > 1 {
                let mut rotations = ROTATIONS.lock();
                if rotations.len() >= HOSTS_MAX {
                    rotations.clear();
                }
                found[..preferred].rotate_left(*rotations.entry(name.to_string()).or_default() % preferred);
            }
            Ok(found.into_iter())
        })
    }
}
