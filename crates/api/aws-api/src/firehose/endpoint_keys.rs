//! Keeps the access keys of HTTP endpoints in places, which are sealed and never shown.
//!
//! The name of such a place follows from the delivery stream and the address of the endpoint. When the address changes,
//! the former place stays until the next change, because requests that were begun are completed as before.
//!
//! Holds: a key is only sent to the address that it was given for, and a refused request replaces no key that is in use.

use thalweg_access::ADMINISTER;
use thalweg_aws_protocol::firehose::DeliveryStream;
use thalweg_aws_protocol::{ApiError, ErrorKind};
use thalweg_client::CallError;
use thalweg_client::deliveries::Place;
use thalweg_proto::grant::Granted;
use thalweg_types::HashKey;

use super::OWN_PREFIX;
use crate::Gateway;
use crate::authorization::permit::grant;

/// Digits of the hash of an address.
const HASH_CHARS: usize = 32;

/// The place for the key of a delivery stream; `None` if its destination is no endpoint.
pub(super) fn place(stream: &DeliveryStream) -> Option<String> {
    let hash = HashKey::of_partition_key(stream.destination.endpoint_url()?).0;
    Some(format!("{OWN_PREFIX}{}.{hash:0HASH_CHARS$x}", stream.name))
}

/// Refuses a key that cannot stand in a header.
pub(super) fn check(key: &str) -> Result<(), ApiError> {
    if !key.contains(char::is_control) {
        return Ok(());
    }
    let text = "EndpointConfiguration.AccessKey has a control character, which no header can have: give it without.";
    Err(ApiError::new(ErrorKind::InvalidArgument, text))
}

/// Stores the key for the endpoint at `url`. Operators see the address of a place, so it gets no part that may be a token.
pub(super) async fn put(gateway: &Gateway, place: &str, url: &str, key: &str) -> Result<(), CallError> {
    let (scheme, rest) = url.split_once("://").unwrap_or_default();
    let host = rest.split(['/', '?', '#']).next().and_then(|authority| authority.rsplit('@').next());
    let endpoint = format!("{scheme}://{}", host.unwrap_or_default());
    grant(Granted::Named(ADMINISTER, place));
    let place = Place { name: place.to_owned(), endpoint, ..Place::default() };
    gateway.client().deliveries().put_place(place, key).await.map(drop)
}

/// Deletes the places of a delivery stream but those that are `kept`. If that fails, its next change deletes them.
pub(super) async fn delete_others(gateway: &Gateway, stream: &str, kept: &[&str]) {
    let (catalog, begin) = (gateway.catalog(), format!("{OWN_PREFIX}{stream}."));
    let is_hash = |hash: &str| hash.len() == HASH_CHARS && hash.bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_unused = |name: &&String| name.strip_prefix(&begin).is_some_and(is_hash) && !kept.contains(&name.as_str());
    let unused: Vec<String> = catalog.places().map(|place| &place.name).filter(is_unused).cloned().collect();
    for place in unused {
        grant(Granted::Named(ADMINISTER, &place));
        if let Err(error) = gateway.client().deliveries().delete_place(&place).await {
            tracing::warn!(place, %error, "cannot delete the access key of a former HTTP endpoint");
        }
    }
}
