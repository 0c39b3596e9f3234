//! A node that calls with a user's access key vouches for the user's address, so that policies and the audit log see that
//! and not the node's. Pure.
//!
//! ```text
//!   x-thalweg-peer: 192.0.2.7 tls TOKEN       TOKEN is one of the nodes' key, for "peer 192.0.2.7 tls KEY-ID"
//! ```
//! Holds: only a node can make a voucher, and it counts only for calls with the access key that it names.

use thalweg_catalog::Catalog;
use thalweg_proto::credentials::{NODE_KEY, token};
use thalweg_types::UnixMillis;

use crate::{Peer, key_of_token, secrets_of};

fn claim(Peer { ip, secure }: Peer) -> String {
    format!("{ip} {}", if secure { "tls" } else { "plain" })
}

/// What the token is made for, in the place of a method.
fn subject(peer: Peer, key: Option<&str>) -> String {
    format!("peer {} {}", claim(peer), key.unwrap_or_default())
}

/// The voucher for calls on behalf of `peer` that show `key`. No node accepts it if the catalog has no secret yet.
pub fn vouch_for(catalog: &Catalog, peer: Peer, key: Option<&str>, now: UnixMillis) -> String {
    let secret = secrets_of(catalog, NODE_KEY, now).into_iter().next().unwrap_or_default();
    format!("{} {}", claim(peer), token(NODE_KEY, &secret, &subject(peer, key), now, "-"))
}

/// The peer of a call that shows `key`, if a node has made the voucher.
pub fn vouched_peer(catalog: &Catalog, voucher: &str, key: Option<&str>, now: UnixMillis) -> Option<Peer> {
    let (ip, rest) = voucher.split_once(' ')?;
    let (transport, token) = rest.split_once(' ')?;
    let peer = Peer { ip: ip.parse().ok()?, secure: transport == "tls" };
    (key_of_token(catalog, Some(token), &subject(peer, key), now).ok()? == NODE_KEY).then_some(peer)
}
