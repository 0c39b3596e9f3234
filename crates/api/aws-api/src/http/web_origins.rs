//! Which web pages may call this node without an access key.
//!
//! A browser sends requests for every page that it shows, also to this machine's own ports, which others cannot
//! reach. Holds: a page from elsewhere uses this machine to reach a node only with an access key, or if the operator
//! has allowed its origin. The browser names the page in `Origin`, and a page cannot change that; so this also holds
//! for a page whose name resolves to this machine.

use std::net::IpAddr;

use ::http::HeaderValue;
use ::http::header::{HOST, ORIGIN};
use ::http::request::Parts;
use thalweg_access::Peer;
use thalweg_aws_protocol::{ApiError, ErrorKind};

/// Refuses an unsigned request of a page from elsewhere that uses this machine. `allowed` has further origins, or `*`.
pub(crate) fn check(parts: &Parts, allowed: &[String]) -> Result<(), ApiError> {
    let Some(origin) = parts.headers.get(ORIGIN).map(|origin| String::from_utf8_lossy(origin.as_bytes())) else {
        return Ok(());
    };
    let is_allowed =
        allowed.iter().any(|known| known == "*" || known.trim_end_matches('/').eq_ignore_ascii_case(&origin));
    let is_of_this_machine = origin.split_once("://").is_some_and(|(_, host)| is_this_machine(host));
    if is_allowed || is_of_this_machine || !uses_this_machine(parts) {
        return Ok(());
    }
    let text = "this node rejects unsigned requests that web pages on other hosts send to localhost: add the page's \
                origin to the setting `web_origins`";
    Err(ApiError::new(ErrorKind::AccessDenied, text))
}

fn uses_this_machine(parts: &Parts) -> bool {
    let named = parts.headers.get(HOST).map(HeaderValue::as_bytes).map(String::from_utf8_lossy);
    let host = parts.uri.authority().map(|authority| authority.as_str().into()).or(named);
    let is_local = parts.extensions.get::<Peer>().is_some_and(|peer| peer.ip.to_canonical().is_loopback());
    is_local || host.is_some_and(|host| is_this_machine(&host))
}

/// Whether `host` or `host:port` is a name or an address of the loopback interface.
fn is_this_machine(host: &str) -> bool {
    let without_port = match host.strip_prefix('[') {
        Some(rest) => rest.split(']').next().unwrap_or(rest),
        None => host.split(':').next().unwrap_or(host),
    };
    let name = without_port.trim_end_matches('.').to_ascii_lowercase();
    name == "localhost" || name.ends_with(".localhost") || name.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use ::http::Request;

    use super::*;

    fn is_refused(origin: &str, host: &str, peer: &str, allowed: &[&str]) -> bool {
        let peer = Peer { ip: peer.parse().unwrap(), secure: false };
        let request = Request::post("/").header(HOST, host).header(ORIGIN, origin).extension(peer).body(()).unwrap();
        let allowed: Vec<String> = allowed.iter().map(|origin| (*origin).to_owned()).collect();
        check(&request.into_parts().0, &allowed).is_err()
    }

    #[test]
    fn a_page_from_elsewhere_cannot_use_this_machine_to_reach_a_node() {
        for (host, peer) in [
            ("localhost:4567", "127.0.0.1"),
            // A container, to which the machine's port is forwarded.
            ("127.0.0.1:4567", "172.17.0.1"),
            ("[::1]:4567", "172.17.0.1"),
            // The name of the page resolves to this machine.
            ("evil.example:4567", "::ffff:127.0.0.1"),
        ] {
            assert!(is_refused("http://evil.example:4567", host, peer, &[]), "{host} {peer}");
            assert!(is_refused("null", host, peer, &[]), "{host} {peer}");
            assert!(is_refused("http://localhost.evil.example", host, peer, &[]), "{host} {peer}");
            assert!(!is_refused("http://localhost:3000", host, peer, &[]), "{host} {peer}");
            assert!(!is_refused("http://[::1]:3000", host, peer, &[]), "{host} {peer}");
            assert!(!is_refused("https://app.example", host, peer, &["https://app.example/"]), "{host} {peer}");
            assert!(!is_refused("https://app.example", host, peer, &["*"]), "{host} {peer}");
        }
        assert!(!is_refused("https://app.example", "kinesis.example:4567", "192.0.2.1", &[]), "as any other client");
    }
}
