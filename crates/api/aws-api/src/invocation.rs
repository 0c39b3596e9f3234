//! Identifies the attempts of a put by the headers that AWS SDKs send. Pure.
//!
//! Holds: two requests have the same call id only if their invocation id, access key, operation and body are equal. The
//! stream needs no part in it, because each shard has its own calls. Nodes of different releases must compute the same ids
//! and hash keys.

use std::hash::Hasher;

use ::http::request::Parts;
use siphasher::sip128::{Hasher128, SipHasher13};
use thalweg_types::HashKey;
use thalweg_types::calls::CallAttempt;

use crate::http::query::header;

/// How the `user-agent` of the SDKs begins that draw a random id for each call, but whose attempt numbers are unusable.
/// The SDK for .NET repeats a number after a broken connection, and Ruby's default mode sends none.
const UNNUMBERED_SDKS: [&str; 2] = ["aws-sdk-dotnet", "aws-sdk-ruby3/"];

/// A request that an SDK may send again, or has sent before.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Invocation {
    pub(crate) attempt: CallAttempt,
    /// Whether the SDK has announced that it will not retry.
    pub(crate) is_last: bool,
}

impl Invocation {
    /// `None` unless the request has an invocation id, and either an attempt number or one of the [`UNNUMBERED_SDKS`].
    pub(crate) fn of(parts: &Parts, access_key: &str, body: &[u8], nonce: u32) -> Option<Invocation> {
        let id = header(parts, "amz-sdk-invocation-id").filter(|id| !id.is_empty())?;
        let fields = header(parts, "amz-sdk-request").unwrap_or_default();
        let field =
            |name: &str| fields.split(';').find_map(|field| field.trim().strip_prefix(name)?.parse::<u8>().ok());
        let counted = field("attempt=").filter(|number| *number > 0);
        let agent = header(parts, "user-agent").unwrap_or_default();
        let is_unnumbered = UNNUMBERED_SDKS.iter().any(|sdk| agent.starts_with(sdk));
        let number = if is_unnumbered { CallAttempt::UNNUMBERED } else { counted? };
        let operation = header(parts, "x-amz-target")?;
        let call_id = digest(&[id.as_bytes(), access_key.as_bytes(), operation.as_bytes(), body]);
        let is_last = counted.zip(field("max=")).is_some_and(|(counted, max)| counted >= max);
        Some(Invocation { attempt: CallAttempt { call_id, number, nonce }, is_last })
    }

    /// A hash key that is evenly distributed, but the same for this record in every attempt.
    pub(crate) fn hash_key(&self, place: usize) -> HashKey {
        HashKey(digest(&[&self.attempt.call_id.to_le_bytes(), &(place as u64).to_le_bytes()]))
    }
}

/// SHA-256 would cost several times as much. A client could aim for a collision only if it knew another's invocation id.
fn digest(fields: &[&[u8]]) -> u128 {
    let mut hasher = SipHasher13::new();
    for field in fields {
        hasher.write(&(field.len() as u64).to_le_bytes());
        hasher.write(field);
    }
    hasher.finish128().as_u128()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn invocation([id, access_key, operation, body]: [&str; 4], fields: &str) -> Option<Invocation> {
        let request = ::http::Request::post("/").header("amz-sdk-invocation-id", id).header("amz-sdk-request", fields);
        let parts = request.header("x-amz-target", operation).body(()).unwrap().into_parts().0;
        Invocation::of(&parts, access_key, body.as_bytes(), 0)
    }

    #[test]
    fn attempts_share_an_id_only_if_everything_else_is_equal() {
        let call = ["id", "key", "PutRecord", "{}"];
        let first = invocation(call, "attempt=1").unwrap();
        let retry = invocation(call, "ttl=20270101T000000Z; attempt=3; max=3").unwrap();
        assert!(retry.attempt.may_repeat(first.attempt) && retry.is_last && !first.is_last);
        assert!(retry.hash_key(1) == first.hash_key(1) && retry.hash_key(1) != retry.hash_key(2));
        for changed in 0..call.len() {
            let mut other = call;
            other[changed] = "other";
            assert!(!invocation(other, "attempt=2").unwrap().attempt.may_repeat(first.attempt));
        }
    }

    #[test]
    fn a_request_without_an_id_or_a_valid_number_is_not_identified() {
        assert!(invocation(["", "key", "PutRecord", "{}"], "attempt=2").is_none());
        for fields in ["", "max=3", "attempt=", "attempt=0", "attempt=-1", "attempt=257", "attempt=two"] {
            assert!(invocation(["id", "key", "PutRecord", "{}"], fields).is_none(), "{fields}");
        }
    }
}
