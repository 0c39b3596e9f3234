//! The sockets of a node's ports.

use std::net::SocketAddr;

use tokio::net::TcpListener;

use crate::{Config, StartError};

/// The sockets of a node, bound before anything else so that their addresses are known.
#[derive(Debug)]
pub struct Listeners {
    pub(super) public: TcpListener,
    pub(super) peer: TcpListener,
    pub(super) admin: TcpListener,
    /// For Kafka clients in the nodes' own network.
    pub(super) kafka_inner: Option<TcpListener>,
}

impl Listeners {
    /// Binds all ports.
    pub async fn bind(config: &Config) -> Result<Listeners, StartError> {
        Ok(Listeners {
            public: bind("public_address", &config.public_address).await?,
            peer: bind("peer_address", &config.peer_address).await?,
            admin: bind("admin_address", &config.admin_address).await?,
            kafka_inner: match config.kafka_inner_address.as_ref().filter(|_| config.kafka) {
                Some(address) => Some(bind("kafka_inner_address", address).await?),
                None => None,
            },
        })
    }

    /// The address for clients.
    pub fn public(&self) -> SocketAddr {
        self.public.local_addr().expect("the socket is bound")
    }

    /// The address for other nodes.
    pub fn peer(&self) -> SocketAddr {
        self.peer.local_addr().expect("the socket is bound")
    }

    /// The address for health and metrics.
    pub fn admin(&self) -> SocketAddr {
        self.admin.local_addr().expect("the socket is bound")
    }
}

async fn bind(setting: &'static str, address: &str) -> Result<TcpListener, StartError> {
    let failed = |error| StartError::Listen { address: address.to_owned(), setting, error };
    match (TcpListener::bind(address).await, address.strip_prefix("[::]:")) {
        // `[::]` means every address of the machine, and this one has no IPv6.
        (Err(error), Some(port)) if error.raw_os_error() == Some(rustix::io::Errno::AFNOSUPPORT.raw_os_error()) => {
            TcpListener::bind(format!("0.0.0.0:{port}")).await.map_err(failed)
        }
        (bound, _) => bound.map_err(failed),
    }
}
