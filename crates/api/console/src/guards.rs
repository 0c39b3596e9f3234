//! Keeps other web pages from using the console through a visitor's browser. Pure.
//!
//! Holds: a request is answered only under a name that belongs to the node. A page whose own name resolves to the node
//! counts as the same origin, and browsers mark its reads in no other way. A form is taken only from the console itself.

use std::net::IpAddr;

use http::header::{HOST, ORIGIN};
use http::request::Parts;
use thalweg_access::Peer;

/// Headers that a proxy adds.
const PROXY_HEADERS: [&str; 4] = ["forwarded", "via", "x-forwarded-for", "x-forwarded-proto"];

fn header<'p>(parts: &'p Parts, name: &str) -> Option<&'p str> {
    parts.headers.get(name).map(|value| value.to_str().unwrap_or("?"))
}

/// `host` or `host:port`, as the browser has asked for it.
pub(crate) fn authority(parts: &Parts) -> &str {
    parts.uri.authority().map(|authority| authority.as_str()).or(header(parts, HOST.as_str())).unwrap_or_default()
}

/// The host of an authority or an origin, in lower case.
fn host_of(address: &str) -> String {
    let authority = address.split_once("://").map_or(address, |(_, rest)| rest);
    let host = match authority.strip_prefix('[') {
        Some(rest) => rest.split(']').next(),
        None => authority.split([':', '/']).next(),
    };
    host.unwrap_or_default().trim_end_matches('.').to_ascii_lowercase()
}

fn is_this_machine(host: &str) -> bool {
    host == "localhost" || host.ends_with(".localhost") || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// Whether a request names this node. `known` has addresses, origins, and names that may begin with `*.` or be `*`.
pub(crate) fn is_own_host(authority: &str, known: impl IntoIterator<Item = String>) -> bool {
    let host = host_of(authority);
    let fits = |known: String| match host_of(&known) {
        name if name == "*" => true,
        name => match name.strip_prefix("*.") {
            Some(domain) => host.split_once('.').is_some_and(|(_, rest)| rest == domain),
            None => !name.is_empty() && name == host,
        },
    };
    is_this_machine(&host) || host.parse::<IpAddr>().is_ok() || known.into_iter().any(fits)
}

/// Whether a form comes from the console itself, or from no browser. Browsers send `Sec-Fetch-Site` only over TLS and to
/// their own machine, and `Origin` with every form.
pub(crate) fn is_same_origin(parts: &Parts) -> bool {
    match (header(parts, "sec-fetch-site"), header(parts, ORIGIN.as_str())) {
        (Some(site), _) => matches!(site, "same-origin" | "none"),
        (None, Some(origin)) => {
            origin.split_once("://").is_some_and(|(_, own)| own.eq_ignore_ascii_case(authority(parts)))
        }
        (None, None) => true,
    }
}

/// Whether the browser uses TLS, to this node or to a proxy.
pub(crate) fn has_tls(parts: &Parts) -> bool {
    let by_proxy = header(parts, "x-forwarded-proto").is_some_and(|scheme| scheme.eq_ignore_ascii_case("https"));
    by_proxy || parts.extensions.get::<Peer>().is_some_and(|peer| peer.secure)
}

/// Whether the browser would send a secret over no network in clear. A forwarded port of its own machine counts as safe.
/// This protects the visitor and not the node, so the request's own word is enough.
pub(crate) fn is_private(parts: &Parts) -> bool {
    has_tls(parts) || is_this_machine(&host_of(authority(parts)))
}

pub(crate) fn is_behind_proxy(parts: &Parts) -> bool {
    PROXY_HEADERS.iter().any(|name| parts.headers.contains_key(*name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(headers: &[(&str, &str)]) -> Parts {
        let request = headers
            .iter()
            .fold(http::Request::post("/console/"), |request, (name, value)| request.header(*name, *value));
        request.body(()).unwrap().into_parts().0
    }

    #[test]
    fn only_names_that_no_stranger_controls_are_answered() {
        let known = || ["node-1.example:4567", "https://Tools.Example/", "*.nodes.example", ""].map(str::to_owned);
        for own in
            ["localhost:1", "10.0.0.1:4567", "[::1]:4567", "NODE-1.example.", "tools.example", "a.nodes.example:1"]
        {
            assert!(is_own_host(own, known()), "{own}");
        }
        for other in
            ["", "rebound.example", "localhost.rebound.example", "10.0.0.1.rebound.example", "a.b.nodes.example"]
        {
            assert!(!is_own_host(other, known()), "{other}");
        }
        assert!(is_own_host("rebound.example", ["*".to_owned()]));
    }

    #[test]
    fn a_form_of_another_origin_is_refused() {
        let host = ("host", "10.0.0.1:4567");
        for own in [("sec-fetch-site", "same-origin"), ("origin", "http://10.0.0.1:4567"), ("user-agent", "curl")] {
            assert!(is_same_origin(&request(&[host, own])), "{own:?}");
        }
        let others = [("sec-fetch-site", "same-site"), ("origin", "http://10.0.0.1:3000"), ("origin", "null")];
        for other in others {
            assert!(!is_same_origin(&request(&[host, other])), "{other:?}");
        }
    }

    #[test]
    fn a_secret_may_travel_over_tls_or_within_the_machine() {
        assert!(is_private(&request(&[("host", "localhost:4567")])));
        assert!(is_private(&request(&[("host", "tools.example"), ("x-forwarded-proto", "https")])));
        assert!(!is_private(&request(&[("host", "10.0.0.1:4567")])));
    }
}
