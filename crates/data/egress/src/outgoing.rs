//! Which hosts a node may call by itself.
//!
//! ```text
//!   URL ──► is the host on the list? ──► its addresses ──► without those of this machine's links ──► connection
//! ```
//! Users name the places to which the cluster delivers, so without this list they could reach whatever its nodes can
//! reach. The addresses are checked when a connection is made, because a name may lead elsewhere by then.
//!
//! Holds: a node never calls its own ports, nor an address that means only the link, such as the metadata service of a
//! cloud. No rule can allow them.

mod proxy;

use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr, UdpSocket};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use ipnet::IpNet;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::{Certificate, Url};
use thalweg_types::secrets::masked_address;
use thalweg_types::visible;
use tokio::net::TcpStream;

pub use proxy::Proxy;

pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Firewalls of web applications refuse requests without one.
pub(crate) const USER_AGENT: &str = concat!("thalweg/", env!("CARGO_PKG_VERSION"));

/// Hosts that may be called: a name, `*.example.com` for all names below one, an address, or a network such as
/// `10.0.0.0/8`; each with a port behind a colon, or for all ports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostRule {
    host: Host,
    port: Option<u16>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Host {
    Name(String),
    Below(String),
    Network(IpNet),
}

/// A text is no rule for hosts.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{}` is not a valid host: use a name such as `minio:9000`, `*.example.com`, or a network such as `10.0.0.0/8`", visible(.0))]
pub struct HostRuleError(String);

impl FromStr for HostRule {
    type Err = HostRuleError;

    fn from_str(given: &str) -> Result<HostRule, HostRuleError> {
        let text = thalweg_types::trim_invisible(given).to_ascii_lowercase();
        if let Some(network) = network(&text) {
            return Ok(HostRule { host: Host::Network(network), port: None });
        }
        let error = || HostRuleError(given.to_owned());
        let (host, port) = match text.rsplit_once(':') {
            Some((host, port)) => (host, Some(port.parse().map_err(|_| error())?)),
            None => (text.as_str(), None),
        };
        if let Some(network) = network(host) {
            return Ok(HostRule { host: Host::Network(network), port });
        }
        let (below, name) = match host.strip_prefix("*.") {
            Some(name) => (true, name),
            None => (false, host),
        };
        let is_name = |part: &str| {
            !part.is_empty() && part.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_'))
        };
        if !name.trim_end_matches('.').split('.').all(is_name) {
            return Err(error());
        }
        let name = name.trim_end_matches('.').to_owned();
        Ok(HostRule { host: if below { Host::Below(name) } else { Host::Name(name) }, port })
    }
}

fn network(text: &str) -> Option<IpNet> {
    let text = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
    text.parse().ok().or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from))
}

impl fmt::Display for HostRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.host {
            Host::Name(name) => write!(f, "{name}")?,
            Host::Below(name) => write!(f, "*.{name}")?,
            Host::Network(IpNet::V6(network)) => write!(f, "[{network}]")?,
            Host::Network(network) => write!(f, "{network}")?,
        }
        self.port.map_or(Ok(()), |port| write!(f, ":{port}"))
    }
}

impl HostRule {
    fn allows(&self, host: &str, port: u16) -> bool {
        let is_host = match &self.host {
            Host::Name(name) => name == host,
            Host::Below(name) => host.strip_suffix(name.as_str()).is_some_and(|rest| rest.ends_with('.')),
            Host::Network(allowed) => network(host).is_some_and(|address| allowed.contains(&address.addr())),
        };
        is_host && self.port.is_none_or(|allowed| allowed == port)
    }
}

/// A call to a host that is not allowed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// No rule names the host.
    #[error("the nodes are not allowed to call `{0}`: add it to their setting `outgoing_hosts`")]
    Unlisted(String),
    /// No rule can allow it.
    #[error("the nodes never call `{0}`: it is a port of this node, or a link-local address")]
    Never(String),
    /// The address cannot be read.
    #[error("`{0}` is not a valid service URL: use https://HOST or http://HOST:PORT")]
    Malformed(String),
}

/// Which hosts a node may call.
#[derive(Clone, Debug, Default)]
pub struct Outgoing {
    rules: Arc<[HostRule]>,
    own_ports: Arc<[u16]>,
    proxy: Option<Arc<Proxy>>,
    /// Certificate authorities that HTTP clients trust in addition to those of the system.
    authorities: Arc<[Certificate]>,
}

impl Outgoing {
    /// Allows the hosts of these rules, but never these ports of this machine.
    pub fn new(rules: Vec<HostRule>, own_ports: Vec<u16>) -> Outgoing {
        Outgoing { rules: rules.into(), own_ports: own_ports.into(), ..Outgoing::default() }
    }

    /// Calls the same hosts through a proxy.
    pub fn through(self, proxy: Option<Proxy>) -> Outgoing {
        Outgoing { proxy: proxy.map(Arc::new), ..self }
    }

    /// Allows only the host of `url`, in place of the rules. For addresses that the operator chose, and no user can.
    pub fn only(self, url: &str) -> Result<Outgoing, Refused> {
        let (host, port) = host_and_port(url)?;
        Ok(Outgoing { rules: Arc::new([HostRule { host: Host::Name(host), port: Some(port) }]), ..self })
    }

    /// Also trusts the certificate authorities in this PEM text. `None` if it contains no valid certificate.
    pub fn trusting(self, pem: &str) -> Option<Outgoing> {
        let authorities = Certificate::from_pem_bundle(pem.as_bytes()).ok().filter(|found| !found.is_empty())?;
        Some(Outgoing { authorities: authorities.into(), ..self })
    }

    /// Whether a node with these rules in `outgoing_hosts` may call the service at `url`.
    pub fn lists<'a>(rules: impl IntoIterator<Item = &'a String>, url: &str) -> bool {
        Outgoing::new(rules.into_iter().flat_map(|rule| rule.parse()).collect(), Vec::new()).check(url).is_ok()
    }

    /// Whether the service at `url` may be called, as far as that can be told without a look at its addresses.
    pub fn check(&self, url: &str) -> Result<(), Refused> {
        let (host, port) = host_and_port(url)?;
        let named = || format!("{host}:{port}");
        if let Some(address) = network(&host)
            && self.is_forbidden(SocketAddr::new(address.addr(), port))
        {
            return Err(Refused::Never(named()));
        }
        match self.rules.iter().any(|rule| rule.allows(&host, port)) {
            true => Ok(()),
            false => Err(Refused::Unlisted(named())),
        }
    }

    fn is_forbidden(&self, address: SocketAddr) -> bool {
        let ip = address.ip().to_canonical();
        let is_of_link = match ip {
            IpAddr::V4(ip) => ip.is_link_local() || ip.is_broadcast() || ip.is_multicast() || ip.is_unspecified(),
            IpAddr::V6(ip) => ip.is_unicast_link_local() || ip.is_multicast() || ip.is_unspecified() || ip == METADATA,
        };
        is_of_link || (self.own_ports.contains(&address.port()) && is_of_this_machine(ip))
    }

    /// The addresses of a host that may be called.
    async fn resolve(
        &self,
        host: &str,
        port: u16,
    ) -> Result<Vec<SocketAddr>, Box<dyn std::error::Error + Send + Sync>> {
        let found: Vec<SocketAddr> = tokio::net::lookup_host((host, port)).await?.collect();
        let allowed: Vec<SocketAddr> = found.into_iter().filter(|address| !self.is_forbidden(*address)).collect();
        if allowed.is_empty() { Err(Refused::Never(format!("{host}:{port}")).into()) } else { Ok(allowed) }
    }

    /// A TCP connection to the host and port of `url`, if they may be called. The proxy is only for HTTP.
    pub async fn connect(&self, url: &str) -> io::Result<TcpStream> {
        self.check(url).map_err(io::Error::other)?;
        let (host, port) = host_and_port(url).map_err(io::Error::other)?;
        let addresses = self.resolve(host.trim_matches(['[', ']']), port).await.map_err(io::Error::other)?;
        let patience = CONNECT_TIMEOUT / addresses.len() as u32;
        let mut failure = io::ErrorKind::TimedOut.into();
        for address in addresses {
            match tokio::time::timeout(patience, TcpStream::connect(address)).await {
                Ok(Ok(stream)) => return stream.set_nodelay(true).map(|()| stream),
                Ok(Err(error)) => failure = error,
                Err(_) => {}
            }
        }
        Err(failure)
    }

    /// An HTTP client that follows no redirects, and connects only to addresses that may be called. It is for the service
    /// at `url`, which was [checked](Outgoing::check).
    pub fn http_client(&self, url: &str, timeout: Duration) -> reqwest::Result<reqwest::Client> {
        let (host, port) = host_and_port(url).unwrap_or_default();
        let client = reqwest::Client::builder()
            .timeout(timeout)
            .connect_timeout(CONNECT_TIMEOUT)
            .redirect(reqwest::redirect::Policy::none())
            .user_agent(USER_AGENT)
            .no_proxy();
        let client = self.authorities.iter().cloned().fold(client, reqwest::ClientBuilder::add_root_certificate);
        match self.proxy.as_ref().filter(|proxy| proxy.is_for(&host, port)) {
            Some(proxy) => proxy.route(client, self, host, port)?.build(),
            None => client.dns_resolver(self.resolver(port)).build(),
        }
    }

    fn resolver(&self, port: u16) -> Arc<Resolver> {
        Arc::new(Resolver { outgoing: self.clone(), port })
    }
}

/// Parses an address of HTTP or HTTPS. It does not check whether the host may be called.
pub fn service_url(url: &str) -> Result<Url, Refused> {
    let parsed = Url::parse(url).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    parsed.ok_or_else(|| Refused::Malformed(visible(&masked_address(url)).to_string()))
}

/// As rules name them. Each address of HTTP has both.
fn host_and_port(url: &str) -> Result<(String, u16), Refused> {
    let url = service_url(url)?;
    let host = url.host_str().unwrap_or_default().trim_end_matches('.').to_ascii_lowercase();
    Ok((host, url.port_or_known_default().unwrap_or_default()))
}

/// The metadata service of AWS.
const METADATA: Ipv6Addr = Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254);

/// Only an address of this machine can be bound.
fn is_of_this_machine(ip: IpAddr) -> bool {
    ip.is_loopback() || UdpSocket::bind((ip, 0)).is_ok()
}

struct Resolver {
    outgoing: Outgoing,
    port: u16,
}

impl Resolve for Resolver {
    fn resolve(&self, name: Name) -> Resolving {
        let (outgoing, port) = (self.outgoing.clone(), self.port);
        Box::pin(async move {
            let addresses = outgoing.resolve(name.as_str(), port).await?;
            // With port 0, the client takes the one of the URL.
            let addresses = addresses.into_iter().map(|address| SocketAddr::new(address.ip(), 0));
            Ok(Box::new(addresses) as Addrs)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outgoing(rules: &[&str]) -> Outgoing {
        Outgoing::new(rules.iter().map(|rule| rule.parse().unwrap()).collect(), vec![4567])
    }

    #[test]
    fn only_hosts_on_the_list_are_called() {
        let outgoing = outgoing(&["minio:9000", "*.example.com", "10.0.0.0/8", "localhost", "127.0.0.1", "[::1]:9000"]);
        let allowed = [
            "http://minio:9000",
            "http://MINIO.:9000/x",
            "https://a.b.example.com",
            "http://10.1.2.3:80",
            "http://localhost:9000",
            "http://127.0.0.1:9000",
            "http://[::1]:9000",
        ];
        allowed.iter().for_each(|url| assert_eq!(outgoing.check(url), Ok(()), "{url}"));
        for url in
            ["http://minio:9001", "https://example.com", "https://badexample.com", "http://11.0.0.1", "http://[::1]"]
        {
            assert!(matches!(outgoing.check(url), Err(Refused::Unlisted(_))), "{url}");
        }
        for url in ["minio:9000", "ftp://minio:9000", "http://", "file:///etc/passwd"] {
            assert!(matches!(outgoing.check(url), Err(Refused::Malformed(_))), "{url}");
        }
    }

    #[test]
    fn no_rule_allows_ports_of_the_node_or_addresses_of_its_link() {
        let outgoing = outgoing(&["0.0.0.0/0", "[::]/0", "::/0"].map(|rule| rule.trim_matches(['[', ']'])).map(
            |rule| {
                if rule.contains('[') || rule.contains(']') { "0.0.0.0/0" } else { rule }
            },
        ));
        for url in [
            "http://169.254.169.254/latest",
            "http://127.0.0.1:4567",
            "http://0.0.0.0:80",
            "http://[fe80::1]",
            "http://[::ffff:169.254.169.254]",
            "http://[fd00:ec2::254]",
        ] {
            assert!(matches!(outgoing.check(url), Err(Refused::Never(_))), "{url}: {:?}", outgoing.check(url));
        }
        assert_eq!(outgoing.check("http://127.0.0.1:9000"), Ok(()));
    }

    #[tokio::test]
    async fn a_name_that_leads_to_a_port_of_the_node_is_not_called() {
        let outgoing = outgoing(&["localhost"]);
        assert!(outgoing.resolve("localhost", 4567).await.is_err());
        assert!(!outgoing.resolve("localhost", 9000).await.unwrap().is_empty());
    }

    #[tokio::test]
    async fn a_tcp_connection_follows_the_same_rules() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let url = format!("http://{address}");
        assert!(outgoing(&["127.0.0.1"]).connect(&url).await.is_ok());
        assert!(outgoing(&[]).connect(&url).await.unwrap_err().to_string().contains("outgoing_hosts"));
        let node = Outgoing::new(vec!["localhost".parse().unwrap()], vec![address.port()]);
        let refused = node.connect(&format!("http://localhost:{}", address.port())).await.unwrap_err();
        assert!(refused.to_string().contains("never call"));
    }

    #[test]
    fn what_is_no_host_is_refused() {
        for text in ["", "a b", "http://minio", "minio:port", "*.", "10.0.0.0/99"] {
            assert!(text.parse::<HostRule>().is_err(), "{text}");
        }
        for text in ["minio:9000", "*.example.com", "10.0.0.0/8", "127.0.0.1/32:9000"] {
            assert_eq!(text.parse::<HostRule>().unwrap().to_string(), text);
        }
    }
}
