//! Sealed bytes as text, for the files that people and other programs read.

use base64_simd::STANDARD as BASE64;

use crate::SealingKey;

/// Begins a text that is sealed.
const PREFIX: &str = thalweg_input::access_key::SEALED;

/// Whether a text is sealed.
pub fn is_sealed(text: &str) -> bool {
    text.starts_with(PREFIX)
}

/// Seals bytes as text that opens only for the same `place`.
pub fn seal(key: &SealingKey, place: &str, plain: &[u8]) -> String {
    format!("{PREFIX}{}", BASE64.encode_to_string(key.seal(place.as_bytes(), plain)))
}

/// The plain bytes of a sealed text; `None` if the key does not fit.
pub fn open(key: &SealingKey, place: &str, text: &str) -> Option<Vec<u8>> {
    let sealed = BASE64.decode_to_vec(text.strip_prefix(PREFIX)?).ok()?;
    key.open(place.as_bytes(), &sealed).ok().map(Vec::from)
}
