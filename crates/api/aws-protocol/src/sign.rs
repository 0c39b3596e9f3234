//! SigV4: verifies the sender of a request, that the request is unchanged, and that it is recent.
//!
//! ```text
//!   RequestParts ──► Authorization::parse ──► access key ──► (gateway looks its secret up)
//!                          │ None: unsigned                        │
//!                          ▼                                       ▼
//!                 Authorization::verify(parts, body hash, Expected { secret, region, now })
//! ```
//! Holds: checks run in the service's order, and each refusal has the service's class and text. A
//! request passes only if every byte that the signature covers is unchanged, and the signature covers
//! the host, all `x-amz-` headers and the body, unless the verifier is given [`BodyHash::unsigned`].
//! Signatures are compared in constant time.
//!
//! There is no cache of signing keys. Deriving a key takes four HMACs of a few dozen bytes, half a
//! microsecond of the two that the whole check takes; a shared map and its lock would cost as much.

mod authorization;
mod canonical;
pub(crate) mod date;
mod signer;
mod verify;

use std::fmt;

use sha2::{Digest, Sha256};

pub use authorization::{Authorization, missing_token, unknown_key};
pub use signer::Signer;
pub use verify::Expected;

/// The only supported algorithm.
const ALGORITHM: &str = "AWS4-HMAC-SHA256";
/// The last element of every credential scope.
const TERMINATOR: &str = "aws4_request";
/// The names of the header with the host: one of them must be signed.
const HOSTS: [&str; 2] = ["host", AUTHORITY];
/// The name of the host in HTTP/2.
pub const AUTHORITY: &str = ":authority";

/// A signature names its service by a word. So a service whose operations are not in this crate can be named too.
impl From<crate::Service> for &'static str {
    fn from(service: crate::Service) -> &'static str {
        service.name()
    }
}

/// The signed parts of a request besides its body, exactly as received.
#[derive(Clone, Copy, Debug)]
pub struct RequestParts<'a> {
    /// `POST`, in capitals.
    pub method: &'a str,
    /// The path without the query, still percent-encoded.
    pub path: &'a str,
    /// What follows the `?`, still percent-encoded; empty if there is none.
    pub query: &'a str,
    /// All headers in order, repeated ones repeated, and the host under both of its names, `host` and
    /// `:authority`: over HTTP/2 a client may send and sign either.
    pub headers: &'a [(&'a str, &'a [u8])],
}

impl<'a> RequestParts<'a> {
    /// All values of a header.
    fn values<'n>(&self, name: &'n str) -> impl Iterator<Item = &'a [u8]> + use<'a, 'n> {
        self.headers.iter().filter(move |(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, value)| *value)
    }

    /// The first value of a header, if it is not empty.
    fn header(&self, name: &str) -> Option<String> {
        let value = String::from_utf8_lossy(self.values(name).next()?).trim().to_owned();
        (!value.is_empty()).then_some(value)
    }
}

/// The SHA-256 of a body. It is a separate type, so that a body is hashed only once, and at a time that
/// the caller chooses.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct BodyHash(SignedAs);

#[derive(Clone, Copy, PartialEq, Eq)]
enum SignedAs {
    Sha256([u8; 32]),
    Word(&'static str),
}

impl BodyHash {
    /// Hashes a body.
    pub fn of(body: &[u8]) -> BodyHash {
        BodyHash(SignedAs::Sha256(Sha256::digest(body).into()))
    }

    /// What a producer of video signs in place of its endless body, given its `x-amz-content-sha256`. `None` if that
    /// declares anything else, such as a hash. A signature that is verified with the result says nothing about the body.
    pub fn unsigned(declared: Option<&str>) -> Option<BodyHash> {
        const WORDS: [&str; 2] = ["UNSIGNED-PAYLOAD", "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"];
        let Some(declared) = declared else { return Some(BodyHash::of(b"")) };
        WORDS.into_iter().find(|word| *word == declared).map(|word| BodyHash(SignedAs::Word(word)))
    }

    fn hex(self) -> String {
        match self.0 {
            SignedAs::Sha256(hash) => base16ct::lower::encode_string(&hash),
            SignedAs::Word(word) => word.to_owned(),
        }
    }
}

impl fmt::Debug for BodyHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.hex())
    }
}
