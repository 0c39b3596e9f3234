//! Channels to the peer ports of other nodes: one for each address, created on first use.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_proto::peer::controller_peer_service_client::ControllerPeerServiceClient;
use thalweg_raft::{Connector, RaftGroups};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};

/// A peer that accepts no connection within this time counts as down.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// A connection that was silent for this long is probed, and the probe may take as long again.
const KEEPALIVE: Duration = Duration::from_secs(2);
/// Largest message in bytes. A catalog of ten thousand shards is many times smaller.
pub(crate) const MESSAGE_BYTES_MAX: usize = 256 * 1024 * 1024;

/// The gRPC client for the controller's service of another node.
pub(crate) type PeerClient = ControllerPeerServiceClient<InterceptedService<Channel, NameCaller>>;

/// Names this node in each call.
#[derive(Clone)]
pub(crate) struct NameCaller(RaftGroups);

impl Interceptor for NameCaller {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        self.0.name_caller(request.metadata_mut());
        Ok(request)
    }
}

/// The address cannot be parsed.
#[derive(Debug, thiserror::Error)]
#[error("`{address}` is not an address: expected host:port, such as 10.0.0.1:4568")]
pub(crate) struct AddressError {
    address: String,
}

/// Keeps the channel of each address.
pub(crate) struct Dialer {
    groups: RaftGroups,
    connector: Arc<dyn Connector>,
    /// The advertised address of this node, and the one at which it reaches itself.
    own: Option<(String, String)>,
    channels: Mutex<HashMap<String, Channel>>,
}

impl Dialer {
    pub(crate) fn new(connector: Arc<dyn Connector>, groups: RaftGroups, own: Option<(String, String)>) -> Dialer {
        Dialer { groups, connector, own, channels: Mutex::default() }
    }

    /// The addresses that `address` stands for.
    pub(crate) async fn resolve(&self, address: &str) -> Vec<String> {
        self.connector.resolve(address).await
    }

    fn dialled<'a>(&'a self, address: &'a str) -> &'a str {
        match &self.own {
            Some((advertised, local)) if advertised == address => local,
            _ => address,
        }
    }

    /// Returns a client for `address`. It connects on first use, and again after the connection broke.
    pub(crate) fn peer(&self, address: &str) -> Result<PeerClient, AddressError> {
        let mut channels = self.channels.lock();
        let channel = match channels.get(address) {
            Some(channel) => channel.clone(),
            None => {
                let channel = self.connector.connect_lazy(endpoint(self.dialled(address))?);
                channels.insert(address.to_owned(), channel.clone());
                channel
            }
        };
        let client = ControllerPeerServiceClient::with_interceptor(channel, NameCaller(self.groups.clone()));
        Ok(client.max_decoding_message_size(MESSAGE_BYTES_MAX).max_encoding_message_size(MESSAGE_BYTES_MAX))
    }
}

fn endpoint(address: &str) -> Result<Endpoint, AddressError> {
    let error = || AddressError { address: address.to_owned() };
    let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(|_| error())?;
    Ok(endpoint
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_nodelay(true)
        .http2_keep_alive_interval(KEEPALIVE)
        .keep_alive_timeout(KEEPALIVE)
        .keep_alive_while_idle(true))
}
