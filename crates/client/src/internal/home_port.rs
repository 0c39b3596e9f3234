//! The interface through which a node takes the gRPC calls of its own client, without a connection.

use std::sync::Arc;

use futures::future::BoxFuture;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http;

use crate::client::Client;
use crate::fronts::home::Home;

/// The gRPC services of the node in whose process a client runs.
pub trait HomePort: Send + Sync + 'static {
    /// Whether the port currently replaces the connection to its node. Backlog reads use the port in either case.
    fn replaces_connection(&self) -> bool;

    /// Serves one call. Dropping the future or the response cancels the call.
    fn call(&self, request: http::Request<Body>) -> BoxFuture<'static, Result<http::Response<Body>, Status>>;
}

impl Client {
    /// Sends the calls for `address`, which the node advertises, to `port`. Only the first port of a client counts.
    pub fn set_home_port(&self, address: String, port: Arc<dyn HomePort>) {
        self.pool().set_home(Home { address, port });
    }
}
