//! Who calls: an access key, the other end of a connection, or a web page.

use std::net::IpAddr;
use std::sync::Arc;

use http::HeaderMap;
use http::header::ORIGIN;
use thalweg_proto::credentials::OPERATOR_KEY;

use crate::key_of_signer;

/// A caller whose credentials are verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    /// The id of its access key, or the name of its role. Rights and policies apply to this.
    pub key: String,
    /// The id of its session, if it has a role.
    pub session: Option<String>,
    /// The other end of its connection.
    pub peer: Option<Peer>,
}

impl Caller {
    /// The caller that has signed with this id, which is that of an access key or of a session.
    pub fn new(signer: &str, peer: Option<Peer>) -> Caller {
        let key = key_of_signer(signer);
        Caller { key: key.to_owned(), session: (key != signer).then(|| signer.to_owned()), peer }
    }

    /// The id with which the caller has signed.
    pub fn signer(&self) -> &str {
        self.session.as_deref().unwrap_or(&self.key)
    }
}

/// The other end of a connection. The server adds it to the request's extensions; without it, policies
/// treat address and encryption as unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Its IP address; behind proxies, that of the last proxy.
    pub ip: IpAddr,
    /// Whether the connection is encrypted.
    pub secure: bool,
}

/// The name of a caller for the event log: its access key, or its address if it has shown none.
pub fn caller_name(key: Option<&str>, peer: Option<Peer>) -> Option<Arc<str>> {
    match key {
        Some(OPERATOR_KEY) => Some(thalweg_proto::origin::OPERATOR_CALLER.into()),
        Some(key) => Some(key_of_signer(key).into()),
        None => peer.map(|peer| peer.ip.to_canonical().to_string().into()),
    }
}

/// Whether a browser sent the request on behalf of a web page.
pub fn is_from_page(headers: &HeaderMap) -> bool {
    headers.contains_key(ORIGIN) || headers.contains_key("sec-fetch-site")
}
