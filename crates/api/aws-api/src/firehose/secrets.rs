//! Keeps the access keys of HTTP endpoints and the passwords of databases in places, which are sealed and never shown.
//!
//! The name of such a place follows from the delivery stream, the address and the user. When these change, the former
//! place stays until the next change, because requests that were begun are completed as before.
//!
//! Holds: a secret is only sent to the address that it was given for, and a refused request replaces none that is in use.

use thalweg_access::ADMINISTER;
use thalweg_aws_protocol::firehose::redshift::Database;
use thalweg_aws_protocol::firehose::{DeliveryStream, Destination, DestinationKind};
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

/// What a request gives for its destination.
pub(super) struct Login {
    endpoint: String,
    /// Empty for an endpoint.
    user: String,
    secret: String,
}

/// The place for the secret of a delivery stream; `None` if its kind of destination has none.
pub(super) fn place(stream: &DeliveryStream) -> Option<String> {
    let hash = HashKey::of_partition_key(&stream.destination.secret_scope()?).0;
    Some(format!("{OWN_PREFIX}{}.{hash:0HASH_CHARS$x}", stream.name))
}

/// Takes the secret out of a delivery stream. Returns the place that it needs, and what to store there. Without a new
/// secret, the place that it has `before` stays for the same address and user.
pub(super) fn take(stream: &mut DeliveryStream, before: &str) -> Result<(Option<String>, Option<Login>), ApiError> {
    let invalid = |text: &str| ApiError::new(ErrorKind::InvalidArgument, text);
    let is_database = stream.destination.kind == DestinationKind::Redshift;
    let secret = stream.destination.take_secret();
    if secret.as_ref().is_some_and(|secret| secret.contains(char::is_control)) {
        let member = if is_database { "Password" } else { "EndpointConfiguration.AccessKey" };
        return Err(invalid(&format!("{member} must not contain control characters.")));
    }
    let user = stream.destination.configuration.text("Username").unwrap_or_default().to_owned();
    let place = place(stream).filter(|place| secret.as_ref().map_or(place == before, |secret| !secret.is_empty()));
    if is_database && (place.is_none() || user.is_empty()) {
        return Err(invalid(
            "Username and Password are required. Specify the Password again when ClusterJDBCURL or Username changes.",
        ));
    }
    let endpoint = endpoint(&stream.destination)?;
    Ok((place, secret.filter(|secret| !secret.is_empty()).map(|secret| Login { endpoint, user, secret })))
}

/// The address of the place. Operators see it, so it gets no part that may be a token.
fn endpoint(destination: &Destination) -> Result<String, ApiError> {
    if let Some(url) = destination.configuration.text("ClusterJDBCURL") {
        return Database::parse(url).map(|Database { server, options, .. }| format!("postgres://{server}{options}"));
    }
    let (scheme, rest) = destination.endpoint_url().and_then(|url| url.split_once("://")).unwrap_or_default();
    let host = rest.split(['/', '?', '#']).next().and_then(|authority| authority.rsplit('@').next());
    Ok(format!("{scheme}://{}", host.unwrap_or_default()))
}

/// Stores a login.
pub(super) async fn put(gateway: &Gateway, place: &str, login: Login) -> Result<(), CallError> {
    grant(Granted::Named(ADMINISTER, place));
    let place = Place { name: place.to_owned(), endpoint: login.endpoint, key_id: login.user, ..Place::default() };
    gateway.client().deliveries().put_place(place, &login.secret).await.map(drop)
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
            tracing::warn!(place, %error, "cannot delete the secret of a former destination");
        }
    }
}
