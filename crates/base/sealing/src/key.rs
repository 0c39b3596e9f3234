//! The cipher.
//!
//! ```text
//!   sealed bytes = mark (8) │ nonce (12) │ ChaCha20-Poly1305 of the plain bytes, with its tag (16)
//! ```
//! Holds: two different plain texts do not share a nonce, because the nonce is a keyed hash of the bytes and their
//! place. So sealing needs no randomness and no counter that would have to survive a restart.

use std::fmt;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;

/// Sealed bytes begin with this. No plain entry or checkpoint of the controller's group does.
const MARK: &[u8; 8] = b"\xFFtwseal1";
const HEADER_BYTES: usize = MARK.len() + NONCE_LEN;

/// Seals bytes, and opens what it sealed. Cheap to clone.
#[derive(Clone)]
pub struct SealingKey(Arc<Keys>);

struct Keys {
    cipher: LessSafeKey,
    nonces: hmac::Key,
}

/// Bytes that the key does not open.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the data is sealed with a different sealing key, or is damaged")]
pub struct Unopened;

impl SealingKey {
    /// The key that follows from `secret`. The secret has to be random: a password could be guessed.
    pub fn new(secret: &[u8]) -> SealingKey {
        // Each use has a key of its own, derived from the secret.
        let root = hmac::Key::new(hmac::HMAC_SHA256, secret);
        let derived = |purpose: &[u8]| hmac::sign(&root, purpose);
        let cipher = UnboundKey::new(&CHACHA20_POLY1305, derived(b"thalweg cipher").as_ref());
        let cipher = LessSafeKey::new(cipher.expect("the hash has the length of a key"));
        let nonces = hmac::Key::new(hmac::HMAC_SHA256, derived(b"thalweg nonces").as_ref());
        SealingKey(Arc::new(Keys { cipher, nonces }))
    }

    /// Seals `plain`, which opens only for the same `place`.
    pub fn seal(&self, place: &[u8], plain: &[u8]) -> Bytes {
        let nonce = self.nonce(place, plain);
        let mut sealed = BytesMut::with_capacity(HEADER_BYTES + plain.len() + CHACHA20_POLY1305.tag_len());
        sealed.put_slice(MARK);
        sealed.put_slice(&nonce);
        let mut body = sealed.split_off(HEADER_BYTES);
        body.put_slice(plain);
        let nonce = Nonce::assume_unique_for_key(nonce);
        let tag = self.0.cipher.seal_in_place_separate_tag(nonce, Aad::from(place), &mut body);
        body.put_slice(tag.expect("the bytes are far fewer than the cipher takes").as_ref());
        sealed.unsplit(body);
        sealed.freeze()
    }

    /// The plain bytes of what was sealed for `place`.
    pub fn open(&self, place: &[u8], sealed: &[u8]) -> Result<Bytes, Unopened> {
        let sealed = sealed.strip_prefix(MARK).ok_or(Unopened)?;
        let (nonce, body) = sealed.split_first_chunk::<NONCE_LEN>().ok_or(Unopened)?;
        let mut body = body.to_vec();
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let plain = self.0.cipher.open_in_place(nonce, Aad::from(place), &mut body);
        let length = plain.map_err(|_| Unopened)?.len();
        body.truncate(length);
        Ok(body.into())
    }

    /// As [`open`](Self::open), and returns bytes that were never sealed as they are. Bytes with a damaged mark look
    /// like those, so the caller must have verified a checksum.
    pub fn open_if_sealed(&self, place: &[u8], bytes: Bytes) -> Result<Bytes, Unopened> {
        if bytes.starts_with(MARK) { self.open(place, &bytes) } else { Ok(bytes) }
    }

    fn nonce(&self, place: &[u8], plain: &[u8]) -> [u8; NONCE_LEN] {
        let mut hash = hmac::Context::with_key(&self.0.nonces);
        hash.update(&(place.len() as u64).to_le_bytes());
        hash.update(place);
        hash.update(plain);
        *hash.sign().as_ref().first_chunk().expect("the hash is longer than a nonce")
    }
}

impl fmt::Debug for SealingKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SealingKey(..)")
    }
}

impl PartialEq for SealingKey {
    fn eq(&self, other: &SealingKey) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for SealingKey {}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn sealed_bytes_open_with_their_key_at_their_place_only(plain: Vec<u8>, place: Vec<u8>) {
            let (key, other) = (SealingKey::new(b"one"), SealingKey::new(b"two"));
            let sealed = key.seal(&place, &plain);
            prop_assert!(plain.len() < 4 || !sealed.windows(plain.len()).any(|part| part == plain));
            prop_assert_eq!(SealingKey::new(b"one").open(&place, &sealed), Ok(Bytes::from(plain.clone())));
            prop_assert_eq!(other.open(&place, &sealed), Err(Unopened));
            prop_assert_eq!(key.open(&[&*place, b"+"].concat(), &sealed), Err(Unopened));
        }
    }

    #[test]
    fn every_flipped_bit_is_detected() {
        let key = SealingKey::new(b"one");
        let sealed = key.seal(b"place", b"plain");
        for bit in 0..sealed.len() * 8 {
            let mut flipped = sealed.to_vec();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(key.open(b"place", &flipped), Err(Unopened), "bit {bit}");
        }
    }

    #[test]
    fn bytes_that_were_never_sealed_stay_readable() {
        let key = SealingKey::new(b"one");
        assert_eq!(key.open_if_sealed(b"", Bytes::from_static(b"{}")), Ok(Bytes::from_static(b"{}")));
        assert_eq!(key.open(b"", b"{}"), Err(Unopened));
    }
}
