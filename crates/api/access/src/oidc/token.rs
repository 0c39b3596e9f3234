//! Parses a JSON Web Token, and reads its claims. Pure.
//!
//! Holds: a [`Token`] reveals only its issuer and its key until its signature is verified.

use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Algorithm, DecodingKey, Validation};
use serde::Deserialize;
use serde_json::{Map, Value};
use thalweg_types::{UnixMillis, trim_invisible};

use super::crypto;
use super::refusal::{TokenRefusal, shown};

/// The same limit as that of AWS.
const TOKEN_BYTES_MAX: usize = 20_000;
/// The most by which the clocks of the issuer and the node may differ.
const CLOCK_SKEW_S: u64 = 60;

/// A well-formed token whose signature has not been verified.
pub(super) struct Token<'a> {
    text: &'a str,
    pub(super) algorithm: Algorithm,
    pub(super) key_id: Option<String>,
    unverified: Claims,
}

/// The library's own type cannot hold an unknown algorithm, which a refusal should name.
#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
}

/// What a token states.
#[derive(Debug, Deserialize)]
pub(super) struct Claims(Map<String, Value>);

/// The issuer that a token names, without verifying it. For a token that the node's operator has provided.
pub fn issuer_of(token: &str) -> Result<String, TokenRefusal> {
    Token::parse(token)?.issuer().map(str::to_owned)
}

impl<'a> Token<'a> {
    pub(super) fn parse(text: &'a str) -> Result<Token<'a>, TokenRefusal> {
        if text.len() > TOKEN_BYTES_MAX {
            let length = text.len();
            return Err(TokenRefusal::Malformed(format!("it has {length} bytes, and the limit is {TOKEN_BYTES_MAX}")));
        }
        // AWS SDKs send the file as it is, with its final line break.
        let text = trim_invisible(text);
        let malformed = || {
            TokenRefusal::Malformed("expected a JSON Web Token: three base64url parts, separated by dots".to_owned())
        };
        let header = base64_simd::URL_SAFE_NO_PAD.decode_to_vec(text.split('.').next().unwrap_or_default());
        let header: Header = serde_json::from_slice(&header.map_err(|_| malformed())?).map_err(|_| malformed())?;
        let unverified = jsonwebtoken::dangerous::insecure_decode_claims(text).map_err(|_| malformed())?;
        let algorithm = header.alg.parse::<Algorithm>().ok().filter(|algorithm| crypto::is_supported(*algorithm));
        let algorithm = algorithm.ok_or_else(|| TokenRefusal::Algorithm(shown(&header.alg)))?;
        Ok(Token { text, algorithm, key_id: header.kid, unverified })
    }

    pub(super) fn issuer(&self) -> Result<&str, TokenRefusal> {
        self.unverified.required_text("iss")
    }

    /// The claims, if `key` has signed the token.
    pub(super) fn verify(&self, key: &DecodingKey) -> Result<Claims, TokenRefusal> {
        crypto::install();
        // Times are checked with the node's clock, and the audience against each role.
        let mut validation = Validation::new(self.algorithm);
        validation.required_spec_claims.clear();
        validation.validate_exp = false;
        validation.validate_aud = false;
        match jsonwebtoken::decode::<Claims>(self.text, key, &validation) {
            Ok(token) => Ok(token.claims),
            Err(error) if matches!(error.kind(), ErrorKind::InvalidToken | ErrorKind::Json(_)) => {
                Err(TokenRefusal::Malformed("a field is repeated, has a wrong type, or needs an extension".to_owned()))
            }
            Err(_) => Err(TokenRefusal::Signature),
        }
    }
}

impl Claims {
    pub(super) fn required_text(&self, name: &str) -> Result<&str, TokenRefusal> {
        let text = self.0.get(name).and_then(Value::as_str).filter(|text| !text.is_empty());
        text.ok_or_else(|| TokenRefusal::Malformed(format!("the claim `{name}` is missing, or is not a string")))
    }

    /// The value of a claim as text, or the items of a list. `a.b` names the field `b` of the object `a`.
    pub(super) fn values(&self, name: &str) -> Vec<String> {
        let text = |value: &Value| match value {
            Value::String(text) => Some(text.clone()),
            Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
            _ => None,
        };
        match find(&self.0, name) {
            Some(Value::Array(items)) => items.iter().filter_map(text).collect(),
            value => value.and_then(text).into_iter().collect(),
        }
    }

    pub(super) fn check_times(&self, now: UnixMillis) -> Result<(), TokenRefusal> {
        let now_s = now.0 / 1_000;
        let expires_s = self.seconds("exp")?;
        if now_s > expires_s.saturating_add(CLOCK_SKEW_S) {
            return Err(TokenRefusal::Expired(now_s - expires_s));
        }
        let begins_s = if self.0.contains_key("nbf") { self.seconds("nbf")? } else { 0 };
        if begins_s > now_s + CLOCK_SKEW_S {
            return Err(TokenRefusal::NotYetValid(begins_s - now_s));
        }
        Ok(())
    }

    fn seconds(&self, name: &str) -> Result<u64, TokenRefusal> {
        let seconds = self.0.get(name).and_then(Value::as_f64).map(|seconds| seconds as u64);
        seconds.ok_or_else(|| TokenRefusal::Malformed(format!("the claim `{name}` is missing, or is not a number")))
    }
}

/// Names can contain dots themselves, as in `kubernetes.io.namespace`, so each dot is tried as the separator.
fn find<'v>(object: &'v Map<String, Value>, name: &str) -> Option<&'v Value> {
    let nested = |(at, _): (usize, &str)| find(object.get(&name[..at])?.as_object()?, &name[at + 1..]);
    object.get(name).or_else(|| name.match_indices('.').find_map(nested))
}
