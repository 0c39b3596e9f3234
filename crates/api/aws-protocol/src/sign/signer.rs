//! Signs requests, for tests and tools; a node signs nothing.

use hmac::Mac;
use thalweg_types::UnixMillis;

use super::verify::{CredentialScope, keyed, signing_key, string_to_sign};
use super::{ALGORITHM, BodyHash, HOSTS, RequestParts, TERMINATOR, canonical, date};
use crate::Service;

/// The credentials, region and time of a signature.
#[derive(Clone, Copy)]
pub struct Signer<'a> {
    /// The access key's id.
    pub access_key: &'a str,
    /// Its secret.
    pub secret: &'a str,
    /// The token of temporary credentials.
    pub session_token: Option<&'a str>,
    /// The region of the scope.
    pub region: &'a str,
    /// The time.
    pub now: UnixMillis,
}

impl Signer<'_> {
    /// As [`Signer::sign_for`], for a request to Kinesis.
    pub fn sign(&self, parts: &RequestParts<'_>, body: BodyHash) -> Vec<(&'static str, String)> {
        self.sign_for(Service::Kinesis, parts, body)
    }

    /// Returns the headers that sign a request to a service. `parts` must have the host under one of its names;
    /// `content-type` and all `x-amz-` headers in it are signed too.
    pub fn sign_for(
        &self,
        service: impl Into<&'static str>,
        parts: &RequestParts<'_>,
        body: BodyHash,
    ) -> Vec<(&'static str, String)> {
        let stamp = date::basic(self.now);
        let mut added = vec![("x-amz-date", stamp.clone())];
        added.extend(self.session_token.map(|token| ("x-amz-security-token", token.to_owned())));
        let all = added.iter().map(|(name, value)| (*name, value.as_bytes()));
        let headers: Vec<(&str, &[u8])> = parts.headers.iter().copied().chain(all).collect();
        let signed = names_to_sign(&headers);
        let scope = self.scope(service.into(), &stamp);
        let signature = self.signature(&RequestParts { headers: &headers, ..*parts }, &signed, body, (&scope, &stamp));
        let (credential, signed) = (self.credential(&scope), signed.join(";"));
        let value = format!("{ALGORITHM} Credential={credential}, SignedHeaders={signed}, Signature={signature}");
        added.push(("authorization", value));
        added
    }

    /// The query of a presigned URL for Kinesis, which signs the same headers.
    pub fn presign(&self, parts: &RequestParts<'_>, body: BodyHash, expires_secs: u32) -> String {
        let stamp = date::basic(self.now);
        let (signed, scope) = (names_to_sign(parts.headers), self.scope(Service::Kinesis.name(), &stamp));
        let mut query = parts.query.to_owned();
        let mut add = |name: &str, value: &str| {
            query.push_str(if query.is_empty() { "" } else { "&" });
            query.push_str(&format!("{name}={}", canonical::encode(value.as_bytes())));
        };
        add("X-Amz-Algorithm", ALGORITHM);
        add("X-Amz-Credential", &self.credential(&scope));
        add("X-Amz-Date", &stamp);
        add("X-Amz-Expires", &expires_secs.to_string());
        add("X-Amz-SignedHeaders", &signed.join(";"));
        if let Some(token) = self.session_token {
            add("X-Amz-Security-Token", token);
        }
        let signature = self.signature(&RequestParts { query: &query, ..*parts }, &signed, body, (&scope, &stamp));
        format!("{query}&X-Amz-Signature={signature}")
    }

    fn scope<'a>(&'a self, service: &'a str, stamp: &'a str) -> CredentialScope<'a> {
        CredentialScope { date: &stamp[..8], region: self.region, service, terminator: TERMINATOR }
    }

    fn signature(
        &self,
        parts: &RequestParts<'_>,
        signed: &[String],
        body: BodyHash,
        (scope, stamp): (&CredentialScope<'_>, &str),
    ) -> String {
        let to_sign = string_to_sign(stamp, scope, &canonical::request(parts, signed, body));
        let signature = keyed(&signing_key(self.secret, scope), to_sign.as_bytes()).finalize().into_bytes();
        base16ct::lower::encode_string(&signature)
    }

    fn credential(&self, scope: &CredentialScope<'_>) -> String {
        let CredentialScope { date, region, service, terminator } = scope;
        format!("{}/{date}/{region}/{service}/{terminator}", self.access_key)
    }
}

fn names_to_sign(headers: &[(&str, &[u8])]) -> Vec<String> {
    let mut names: Vec<String> = headers.iter().map(|(name, _)| name.to_ascii_lowercase()).collect();
    names.retain(|name| HOSTS.contains(&&**name) || name == "content-type" || name.starts_with("x-amz-"));
    names.sort_unstable();
    names.dedup();
    names
}
