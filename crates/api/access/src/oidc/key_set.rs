//! The public keys of an issuer: a JSON Web Key Set. Pure.
//!
//! Holds: a key that cannot verify signatures is skipped, and does not invalidate the others.

use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{AlgorithmFamily, DecodingKey};
use serde_json::Value;

use super::refusal::{TokenRefusal, shown};
use super::token::{Claims, Token};

/// The most keys that are tried for a token which names none.
const CANDIDATES_MAX: usize = 8;

#[derive(Clone, Default)]
pub(super) struct KeySet(Vec<Key>);

#[derive(Clone)]
struct Key {
    id: Option<String>,
    /// The only algorithm for this key, if the issuer states one.
    algorithm: Option<String>,
    public: DecodingKey,
}

impl KeySet {
    pub(super) fn parse(text: &str) -> Result<KeySet, String> {
        let document: Value = serde_json::from_str(text).map_err(|_| "the key set is not valid JSON")?;
        let keys: Vec<Key> = document["keys"].as_array().into_iter().flatten().filter_map(Key::parse).collect();
        if keys.is_empty() {
            return Err("the key set contains no public signing key".to_owned());
        }
        Ok(KeySet(keys))
    }

    pub(super) fn with(mut self, more: &KeySet) -> KeySet {
        self.0.extend_from_slice(&more.0);
        self
    }

    pub(super) fn verify(&self, token: &Token<'_>) -> Result<Claims, TokenRefusal> {
        let mut refusal = TokenRefusal::UnknownKey(shown(token.key_id.as_deref().unwrap_or_default()));
        let named = self.0.iter().filter(|key| token.key_id.is_none() || key.id.is_none() || key.id == token.key_id);
        for key in named.take(CANDIDATES_MAX) {
            let fits = key.algorithm.as_ref().is_none_or(|name| name.parse().ok() == Some(token.algorithm));
            let outcome = if fits { token.verify(&key.public) } else { Err(TokenRefusal::Signature) };
            match outcome {
                Err(TokenRefusal::Signature) => refusal = TokenRefusal::Signature,
                outcome => return outcome,
            }
        }
        Err(refusal)
    }
}

impl Key {
    fn parse(value: &Value) -> Option<Key> {
        let text = |name: &str| value[name].as_str().map(str::to_owned);
        let public = DecodingKey::from_jwk(&serde_json::from_value::<Jwk>(value.clone()).ok()?).ok()?;
        let signs = public.family() != AlgorithmFamily::Hmac && value["use"] != "enc";
        signs.then(|| Key { id: text("kid"), algorithm: text("alg"), public })
    }
}
