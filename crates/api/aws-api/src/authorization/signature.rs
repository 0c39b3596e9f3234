//! Verifies the signature of a request.
//!
//! Access keys are in the catalog, so every node has them; a new key works as soon as it is in the
//! node's catalog. Holds: if authentication is on, nothing of a request takes effect before its
//! signature is verified, except its head and the hash of its body.

use ::http::HeaderValue;
use ::http::header::{CONTENT_LENGTH, HOST};
use ::http::request::Parts;
use axum::body::Bytes;
use thalweg_access::{Auth, expired, secrets_of};
use thalweg_aws_protocol::sign::{AUTHORITY, Authorization, BodyHash, Expected, RequestParts, missing_token};
use thalweg_aws_protocol::{ApiError, ErrorKind};
use thalweg_types::UnixMillis;

use crate::gateway::not_formed;
use crate::{Gateway, http};

/// The result of checking a request's signature.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SignatureInfo {
    /// The access key that signed the request, once the signature is verified.
    pub(crate) access_key: Option<String>,
    /// The access key that the signature names, even if signatures are not verified.
    pub(crate) named_key: Option<String>,
    /// The region that the signature names.
    pub(crate) region: Option<String>,
}

/// How a request shows its caller.
#[derive(Clone)]
pub(crate) enum Proof {
    /// With a signature of its head and its body.
    Signature,
    /// With a signature of its head, which has this in place of the hash of the body.
    SignedHead(BodyHash),
    /// With a sealed token, which the service has opened, and which names this access key.
    Token(Option<String>),
}

/// The proof of a request whose body may be used while it arrives. `None` if the signature may cover the body, which then
/// has to be read and verified first.
pub(crate) fn of_head_alone(gateway: &Gateway, service: &'static str, parts: &Parts) -> Option<Proof> {
    let declared = http::query::header(parts, "x-amz-content-sha256");
    let unsigned = BodyHash::unsigned(declared);
    let hash = unsigned.unwrap_or_else(|| BodyHash::of(b""));
    let is_covered = match authenticate(gateway, service, parts, || hash, gateway.now()) {
        // Most signers hash a body of known length without declaring the hash.
        Err(error) if error.kind == ErrorKind::InvalidSignature => {
            unsigned.is_none() || (declared.is_none() && parts.headers.contains_key(CONTENT_LENGTH))
        }
        Ok(SignatureInfo { access_key: None, .. }) => false,
        _ => unsigned.is_none(),
    };
    (!is_covered).then_some(Proof::SignedHead(hash))
}

/// Identifies the caller of a service. Answers late if the signature is wrong, and refuses a foreign web page that calls
/// without a key.
pub(crate) async fn identify(
    gateway: &Gateway,
    service: &'static str,
    parts: &Parts,
    body: &Bytes,
    proof: Proof,
) -> Result<SignatureInfo, ApiError> {
    // A node that has just started has no streams and keys in its catalog yet. It must not answer that they do not
    // exist, because clients give up on such an answer.
    gateway.catalog().cluster().ok_or_else(not_formed)?;
    let signed = match proof {
        Proof::Signature => {
            authenticate(gateway, service, parts, || http::compute(body.len(), || BodyHash::of(body)), gateway.now())
        }
        Proof::SignedHead(hash) => authenticate(gateway, service, parts, || hash, gateway.now()),
        Proof::Token(access_key) => return Ok(SignatureInfo { access_key, ..SignatureInfo::default() }),
    };
    match &signed {
        Ok(SignatureInfo { access_key: None, .. }) => http::check_page(parts, &gateway.config().web_origins)?,
        Ok(SignatureInfo { access_key: Some(signer), .. }) => gateway.access().note_use(signer),
        Err(error) => gateway.slow_down(parts, error).await,
    }
    signed
}

/// Checks the signature for a service as strictly as the setting `auth` demands.
fn authenticate(
    gateway: &Gateway,
    service: &'static str,
    parts: &Parts,
    hash: impl Fn() -> BodyHash,
    now: UnixMillis,
) -> Result<SignatureInfo, ApiError> {
    let headers = headers(parts);
    let signed = RequestParts {
        method: parts.method.as_str(),
        path: parts.uri.path(),
        query: parts.uri.query().unwrap_or(""),
        headers: &headers,
    };
    let auth = gateway.access().auth();
    let authorization = match Authorization::parse(&signed) {
        Ok(authorization) => authorization,
        Err(_) if auth == Auth::Off => None,
        Err(error) => return Err(error),
    };
    let Some(authorization) = authorization else {
        return if auth == Auth::Required { Err(missing_token()) } else { Ok(SignatureInfo::default()) };
    };
    let region = authorization.region().filter(|region| !region.is_empty()).map(str::to_owned);
    let named_key = Some(authorization.access_key().to_owned());
    if auth == Auth::Off {
        return Ok(SignatureInfo { access_key: None, named_key, region });
    }
    let catalog = gateway.catalog();
    if let Some(expired) = expired(&catalog, authorization.access_key(), now) {
        return Err(ApiError::new(ErrorKind::ExpiredToken, expired.to_string()));
    }
    let secrets = secrets_of(&catalog, authorization.access_key(), now);
    let verify = |secret| authorization.verify_for(service, &signed, hash(), &Expected { secret, region: None, now });
    let first = verify(secrets.first().map(|secret| &**secret));
    secrets.iter().skip(1).fold(first, |outcome, other| outcome.or_else(|_| verify(Some(other))))?;
    Ok(SignatureInfo { access_key: named_key.clone(), named_key, region })
}

/// The access key that a request names, whether its signature is valid or not.
pub(crate) fn named_key(parts: &Parts) -> String {
    let headers = headers(parts);
    let query = parts.uri.query().unwrap_or("");
    let signed = RequestParts { method: parts.method.as_str(), path: parts.uri.path(), query, headers: &headers };
    let authorization = Authorization::parse(&signed).ok().flatten();
    authorization.map_or_else(String::new, |authorization| authorization.access_key().to_owned())
}

/// The headers as received, with the host under both of its names. HTTP/2 has `:authority` and HTTP/1.1 has
/// `host`. SDKs sign the one that they send, and a proxy in between may have changed one into the other.
fn headers(parts: &Parts) -> Vec<(&str, &[u8])> {
    let mut headers: Vec<(&str, &[u8])> =
        parts.headers.iter().map(|(name, value)| (name.as_str(), value.as_bytes())).collect();
    let host = parts.headers.get(HOST).map(HeaderValue::as_bytes);
    let authority = parts.uri.authority().map(|authority| authority.as_str().as_bytes()).or(host);
    headers.extend(authority.filter(|_| host.is_none()).map(|authority| (HOST.as_str(), authority)));
    headers.extend(authority.map(|authority| (AUTHORITY, authority)));
    if parts.uri.path() == "/putMedia" {
        // AWS's C producer signs these headers, which HTTP/2 and proxies remove because they describe one connection.
        let usual = [("connection", "keep-alive"), ("transfer-encoding", "chunked")];
        let removed = usual.into_iter().filter(|(name, _)| !parts.headers.contains_key(*name));
        headers.extend(removed.map(|(name, value)| (name, value.as_bytes())));
    }
    headers
}
