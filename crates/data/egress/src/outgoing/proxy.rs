//! The HTTP proxy through which a node calls other hosts.
//!
//! The proxy resolves the names. Holds: a name that leads only to forbidden addresses for the node itself does not reach
//! the proxy. A name that the node cannot resolve does, because many networks give outside names only to their proxy.

use std::fmt;
use std::time::Duration;

use reqwest::{ClientBuilder, Url};
use tower::BoxError;
use tower::filter::AsyncFilterLayer;

use super::{HostRule, Outgoing, Refused, host_and_port};

/// How long a connection waits for the node's own look at the addresses.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

/// A proxy, and the hosts that are called without it.
#[derive(Clone)]
pub struct Proxy {
    url: Url,
    port: u16,
    direct: Vec<HostRule>,
}

impl Proxy {
    /// The address may have a user and a password.
    pub fn new(url: &str, direct: Vec<HostRule>) -> Result<Proxy, Refused> {
        let (_, port) = host_and_port(url)?;
        Ok(Proxy { url: super::service_url(url)?, port, direct })
    }

    pub(super) fn is_for(&self, host: &str, port: u16) -> bool {
        !self.direct.iter().any(|rule| rule.allows(host, port))
    }

    /// Makes a client reach this host through the proxy.
    pub(super) fn route(
        &self,
        client: ClientBuilder,
        outgoing: &Outgoing,
        host: String,
        port: u16,
    ) -> reqwest::Result<ClientBuilder> {
        let client = client.proxy(reqwest::Proxy::all(self.url.clone())?).dns_resolver(outgoing.resolver(self.port));
        let outgoing = outgoing.clone();
        let check = move |connection| unless_forbidden(connection, outgoing.clone(), host.clone(), port);
        Ok(client.connector_layer(AsyncFilterLayer::new(check)))
    }
}

async fn unless_forbidden<T>(connection: T, outgoing: Outgoing, host: String, port: u16) -> Result<T, BoxError> {
    match tokio::time::timeout(LOOKUP_TIMEOUT, outgoing.resolve(&host, port)).await {
        Ok(Err(error)) if error.is::<Refused>() => Err(error),
        _ => Ok(connection),
    }
}

impl fmt::Debug for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Proxy").field("host", &self.url.host_str()).field("port", &self.port).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_name_that_leads_to_a_port_of_the_node_does_not_reach_the_proxy() {
        let [proxy, node] = [(); 2].map(|()| std::net::TcpListener::bind("127.0.0.1:0").unwrap());
        let port = node.local_addr().unwrap().port();
        let through = Proxy::new(&format!("http://ann:hush@{}", proxy.local_addr().unwrap()), Vec::new()).unwrap();
        let outgoing = Outgoing::new(vec!["localhost".parse().unwrap()], vec![port]).through(Some(through));
        let url = format!("http://localhost:{port}");
        let error = outgoing.http_client(&url, Duration::from_secs(30)).unwrap().get(&url).send().await.unwrap_err();
        let shown = format!("{error:?} {outgoing:?}");
        assert!(shown.contains("Never") && !shown.contains("hush"), "{shown}");
    }
}
