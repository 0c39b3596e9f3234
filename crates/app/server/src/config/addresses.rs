//! The rules for the addresses among a node's settings. Pure: no name is looked up and no port is opened.

use std::net::{IpAddr, Ipv4Addr};

use super::Config;

/// `host` of `host:port`, without the brackets of an IPv6 address.
pub(crate) fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host).trim_start_matches('[').trim_end_matches(']')
}

/// An address as `host:port`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct HostPort<'a> {
    host: &'a str,
    port: u16,
}

impl<'a> HostPort<'a> {
    fn parse(address: &'a str) -> Result<HostPort<'a>, String> {
        let (host, port) = match address.rsplit_once(':') {
            // An IPv6 address without brackets, or with them and without a port.
            Some((host, _)) if host.contains(':') && !(host.starts_with('[') && host.ends_with(']')) => (address, None),
            Some((host, port)) => (host, Some(port)),
            None => (address, None),
        };
        let Some(port) = port.filter(|port| !port.is_empty()) else {
            return Err(format!(
                "has no port: use host:port, such as {}:4568",
                if host.is_empty() { "node-1" } else { host }
            ));
        };
        if host.is_empty() {
            return Err("has no host: use host:port, such as 127.0.0.1:4567".to_owned());
        }
        let port = port.parse().map_err(|_| format!("has the invalid port `{port}`: use a number up to 65535"))?;
        Ok(HostPort { host, port })
    }

    fn ip(&self) -> Option<IpAddr> {
        let host = self.host.trim_start_matches('[').trim_end_matches(']');
        if host == "localhost" { Some(Ipv4Addr::LOCALHOST.into()) } else { host.parse().ok() }
    }

    /// Whether the two cannot be listened on at the same time.
    fn excludes(&self, other: &HostPort<'_>) -> bool {
        let is_everywhere = |ip: Option<IpAddr>| ip.is_some_and(|ip| ip.is_unspecified());
        let (here, there) = (self.ip(), other.ip());
        let is_same_host = self.host == other.host || (here.is_some() && here == there);
        self.port == other.port && self.port != 0 && (is_same_host || is_everywhere(here) || is_everywhere(there))
    }
}

/// Returns what is wrong with the addresses, with the settings that name them.
pub(super) fn check(config: &Config) -> Result<(), String> {
    let listened = [
        ("public_address", &config.public_address),
        ("peer_address", &config.peer_address),
        ("admin_address", &config.admin_address),
    ];
    let inner = config.kafka_inner_address.as_ref().map(|address| ("kafka_inner_address", address));
    let mut earlier = Vec::<(&str, HostPort<'_>)>::new();
    for (key, address) in listened.into_iter().chain(inner) {
        let address = parse(key, address)?;
        if let Some((other, _)) = earlier.iter().find(|(_, other)| other.excludes(&address)) {
            let port = address.port;
            return Err(format!("`{other}` and `{key}` both use port {port}: choose a different port for each"));
        }
        earlier.push((key, address));
    }
    let seeds = config.seeds.iter().map(|seed| ("seeds", seed));
    let advertised = [("advertise_public", &config.advertise_public), ("advertise_peer", &config.advertise_peer)];
    let advertised = advertised.into_iter().filter_map(|(key, address)| Some((key, address.as_ref()?)));
    for (key, address) in seeds.chain(advertised).chain(inner) {
        if parse(key, address)?.port == 0 {
            return Err(format!("`{key}` {address} has port 0: specify the port at which the node can be reached"));
        }
    }
    match (&config.advertise_public, &config.advertise_peer) {
        (Some(public), Some(peer)) if public == peer => Err(format!(
            "`advertise_public` and `advertise_peer` are both {public}: clients and other nodes must connect to \
             different ports"
        )),
        _ => Ok(()),
    }
}

fn parse<'a>(key: &str, address: &'a str) -> Result<HostPort<'a>, String> {
    HostPort::parse(address).map_err(|why| format!("`{key}` {address:?} {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(change: impl FnOnce(&mut Config)) -> Result<(), String> {
        let mut config = Config::default();
        change(&mut config);
        check(&config)
    }

    #[test]
    fn addresses_that_cannot_work_are_refused_with_the_setting_and_the_remedy() {
        let set = |address: &str| Some(address.to_owned());
        for (refused, parts) in [
            (checked(|config| config.public_address = "127.0.0.1:99999".into()), ["`public_address`", "up to 65535"]),
            (checked(|config| config.admin_address = ":4569".into()), ["`admin_address`", "has no host"]),
            (checked(|config| config.peer_address = "10.0.0.1".into()), ["`peer_address`", "such as 10.0.0.1:4568"]),
            (checked(|config| config.seeds = vec!["a:4568".into(), "b".into()]), ["`seeds` \"b\"", "such as b:4568"]),
            (checked(|config| config.seeds = vec!["::1".into()]), ["`seeds`", "has no port"]),
            (checked(|config| config.advertise_peer = set("a:0")), ["`advertise_peer`", "has port 0"]),
            (
                checked(|config| config.peer_address = config.public_address.clone()),
                ["`public_address` and `peer_address`", "port 4567"],
            ),
            (checked(|config| config.kafka_inner_address = set("[::]:4567")), ["`kafka_inner_address`", "port 4567"]),
            (checked(|config| config.kafka_inner_address = set("[::]:0")), ["`kafka_inner_address`", "has port 0"]),
            (checked(|config| config.admin_address = "0.0.0.0:4568".into()), ["`admin_address`", "port 4568"]),
            (checked(|config| config.admin_address = "localhost:4568".into()), ["`admin_address`", "port 4568"]),
            (
                checked(|config| (config.advertise_public, config.advertise_peer) = (set("a:1"), set("a:1"))),
                ["`advertise_public` and `advertise_peer`", "different ports"],
            ),
        ] {
            let refused = refused.unwrap_err();
            assert!(parts.iter().all(|part| refused.contains(part)), "{parts:?}: {refused}");
        }
    }

    #[test]
    fn addresses_that_work_are_accepted() {
        let of = |public: &str, peer: &str, seed: &str| {
            let (public_address, peer_address, seeds) = (public.to_owned(), peer.to_owned(), vec![seed.to_owned()]);
            check(&Config { public_address, peer_address, seeds, ..Config::default() })
        };
        assert_eq!(of("127.0.0.1:0", "127.0.0.1:0", "node-1.example.com:4568"), Ok(()));
        assert_eq!(of("10.0.0.1:4567", "10.0.0.2:4567", "[::1]:4568"), Ok(()), "two addresses of one machine");
        assert_eq!(of("[::]:4567", "0.0.0.0:4568", "10.0.0.1:4568"), Ok(()));
    }
}
