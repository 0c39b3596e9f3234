//! Recognises the errors of a node that cannot use an encryption key, and finds a replica that can. Pure.

use thalweg_proto::errors::{Reason, WireError};
use thalweg_types::ShardId;

use crate::routing::Image;
use crate::shard::tail::Tail;

/// Why a node cannot encrypt or decrypt records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyProblem {
    /// The node does not have the key.
    Missing,
    /// AWS KMS refuses to use the key.
    Refused,
    /// AWS KMS does not respond. Only this problem may end without an operator's action.
    Unreachable,
    /// A stored batch does not match its authentication tag.
    Authentication,
}

impl KeyProblem {
    /// `None` if the error has another cause. The metadata decides, because nodes report [`Reason::Unavailable`] to
    /// clients that should keep waiting.
    pub fn of(error: &WireError) -> Option<KeyProblem> {
        match error.key_problem() {
            None if error.reason != Reason::KeyUnavailable => None,
            Some("refused") => Some(KeyProblem::Refused),
            Some("unreachable") => Some(KeyProblem::Unreachable),
            Some("authentication") => Some(KeyProblem::Authentication),
            _ => Some(KeyProblem::Missing),
        }
    }
}

/// Makes a tail fail instead of waiting when no replica can use the encryption key.
pub fn failing_without_key(mut tail: Tail) -> Tail {
    tail.waits_for_key = false;
    tail
}

/// After one replica has reported a [`KeyProblem`], directs a read to each other replica once.
#[derive(Debug, Default)]
pub(crate) struct KeySearch {
    cause: Option<WireError>,
    tried: Vec<String>,
}

impl KeySearch {
    /// Notes a failed read at `address`. Returns the replica to try next, or the key error if none is left, which ends
    /// the search. `None` if no replica has reported a key problem.
    pub(crate) fn after(
        &mut self,
        image: &Image,
        shard: ShardId,
        address: &str,
        error: &WireError,
    ) -> Option<Result<String, WireError>> {
        if self.cause.is_none() {
            KeyProblem::of(error)?;
            self.cause = Some(error.clone());
        }
        self.tried.push(address.to_owned());
        let is_untried = |other: &String| image.has_replica_at(shard, other) && !self.tried.contains(other);
        let untried = image.candidates(shard).into_iter().find(is_untried);
        untried.map(Ok).or_else(|| std::mem::take(self).cause.map(Err))
    }
}

#[cfg(test)]
mod tests {
    use thalweg_types::HashRange;

    use super::*;
    use crate::testing::{image, shard};

    #[test]
    fn each_replica_is_tried_once_and_a_later_failure_does_not_hide_the_missing_key() {
        let image = image(1, vec![shard(0, HashRange::FULL, &[], false)]);
        let missing = WireError::new(Reason::KeyUnavailable, "no key");
        let down = WireError::new(Reason::Unavailable, "connection refused");
        let mut search = KeySearch::default();
        let mut after = |address: &str, error: &WireError| search.after(&image, ShardId(0), address, error);
        for _ in 0..2 {
            assert_eq!(after("n1:1", &down), None);
            assert_eq!(after("n2:1", &missing), Some(Ok("n1:1".to_owned())));
            assert_eq!(after("n1:1", &down), Some(Err(missing.clone())), "the third node has no replica");
        }
    }
}
