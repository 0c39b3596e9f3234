//! The server's side of SCRAM (RFC 5802), with which a client proves its secret without sending it. Pure.

use std::num::NonZeroU32;

use base64_simd::STANDARD as BASE64;
use ring::{digest, hmac, pbkdf2};

/// The least that Kafka's clients accept. Secrets are long and random, so more would add nothing.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(4_096).expect("it is not 0");
/// The connection keeps the first message until the second arrives.
const FIRST_MESSAGE_BYTES_MAX: usize = 1_024;

#[derive(Clone, Copy)]
pub(super) enum Hash {
    Sha256,
    Sha512,
}

/// An exchange after the server's first message.
pub(super) struct Challenge {
    /// The user name.
    pub(super) key: String,
    hash: Hash,
    client_first: String,
    server_first: String,
    nonce: String,
    salt: Vec<u8>,
}

impl Challenge {
    /// Answers the client's first message; `None` if that is malformed.
    pub(super) fn new(hash: Hash, message: &str, random: u128) -> Option<Challenge> {
        if message.len() > FIRST_MESSAGE_BYTES_MAX {
            return None;
        }
        Challenge::with(hash, message, &format!("{random:032x}"), &random.to_be_bytes())
    }

    fn with(hash: Hash, message: &str, own_nonce: &str, salt: &[u8]) -> Option<Challenge> {
        let ["n" | "y", _, client_first] = message.splitn(3, ',').collect::<Vec<_>>()[..] else { return None };
        let key = attribute(client_first, "n=")?.replace("=2C", ",").replace("=3D", "=");
        let nonce = format!("{}{own_nonce}", attribute(client_first, "r=")?);
        let server_first = format!("r={nonce},s={},i={ITERATIONS}", BASE64.encode_to_string(salt));
        Some(Challenge { key, hash, client_first: client_first.to_owned(), server_first, nonce, salt: salt.into() })
    }

    /// The server's first message.
    pub(super) fn text(&self) -> &str {
        &self.server_first
    }

    /// The server's last message, if the client's last one proves this secret.
    pub(super) fn verify(&self, message: &str, secret: &str) -> Option<String> {
        let (unproved, proof) = message.rsplit_once(",p=")?;
        // Older versions of librdkafka put their own nonce before it once more.
        attribute(unproved, "r=").filter(|nonce| nonce.ends_with(&self.nonce))?;
        let (derivation, mac) = match self.hash {
            Hash::Sha256 => (pbkdf2::PBKDF2_HMAC_SHA256, hmac::HMAC_SHA256),
            Hash::Sha512 => (pbkdf2::PBKDF2_HMAC_SHA512, hmac::HMAC_SHA512),
        };
        let hash = |bytes: &[u8]| digest::digest(mac.digest_algorithm(), bytes);
        let sign = |key: &[u8], text: &str| hmac::sign(&hmac::Key::new(mac, key), text.as_bytes());
        let mut salted = vec![0; mac.digest_algorithm().output_len()];
        pbkdf2::derive(derivation, ITERATIONS, &self.salt, secret.as_bytes(), &mut salted);
        let exchange = format!("{},{},{unproved}", self.client_first, self.server_first);
        let stored_key = hash(sign(&salted, "Client Key").as_ref());
        let (proof, signature) = (BASE64.decode_to_vec(proof).ok()?, sign(stored_key.as_ref(), &exchange));
        let client_key =
            Vec::from_iter(proof.iter().zip(signature.as_ref()).map(|(proof, signature)| proof ^ signature));
        let own_signature = sign(sign(&salted, "Server Key").as_ref(), &exchange);
        (hash(&client_key).as_ref() == stored_key.as_ref())
            .then(|| format!("v={}", BASE64.encode_to_string(own_signature)))
    }
}

fn attribute<'m>(message: &'m str, prefix: &str) -> Option<&'m str> {
    message.split(',').find_map(|attribute| attribute.strip_prefix(prefix))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_example_of_rfc_7677_passes_with_its_password_alone() {
        let (nonce, salt) =
            ("%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0", BASE64.decode_to_vec("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap());
        let challenge = Challenge::with(Hash::Sha256, "n,,n=user,r=rOprNGfwEbeRWgbNEkqO", nonce, &salt).unwrap();
        let last = format!("c=biws,r=rOprNGfwEbeRWgbNEkqO{nonce},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=");
        assert_eq!(challenge.verify(&last, "pencil").unwrap(), "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
        assert_eq!(challenge.verify(&last, "pen"), None);
    }

    proptest! {
        #[test]
        fn arbitrary_messages_prove_nothing(first in "[ny]?,?,?(n=.?,)?(r=.?)?.?", last in ".{0,8}(,p=.{0,4})?") {
            let challenge = Challenge::new(Hash::Sha512, &first, 7);
            prop_assert_eq!(challenge.and_then(|challenge| challenge.verify(&last, "secret")), None);
        }
    }
}
