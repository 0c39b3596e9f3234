//! The tokens of calls that change the cluster, each of which is accepted once.
//!
//! A token is valid for some minutes, in which an eavesdropper could use it again. Calls about records are too many to
//! be remembered. Holds: the memory is bounded; if it is full, the oldest half is forgotten.

use std::collections::HashSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use parking_lot::Mutex;
use thalweg_proto::credentials::NODE_TOKEN_SKEW_MS;
use thalweg_types::UnixMillis;

/// Most tokens in each of the two halves.
const TOKENS_MAX: usize = 50_000;

/// The tokens that were used on this node.
#[derive(Default)]
pub(crate) struct UsedTokens(Mutex<Halves>);

#[derive(Default)]
struct Halves {
    newer: HashSet<u64>,
    older: HashSet<u64>,
    /// When the first token came into the newer half.
    since: UnixMillis,
}

impl UsedTokens {
    /// Remembers a token. Returns whether it is used for the first time.
    pub(crate) fn is_first_use(&self, token: &str, now: UnixMillis) -> bool {
        let mut hasher = DefaultHasher::new();
        token.hash(&mut hasher);
        let token = hasher.finish();
        let mut halves = self.0.lock();
        // A token may be as far ahead of this node's clock as behind it.
        let is_old = now.0.abs_diff(halves.since.0) > 2 * NODE_TOKEN_SKEW_MS;
        if is_old || halves.newer.len() >= TOKENS_MAX {
            halves.older = std::mem::take(&mut halves.newer);
            halves.since = now;
        }
        !halves.older.contains(&token) && halves.newer.insert(token)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_used_once_for_as_long_as_it_is_valid() {
        let (used, start) = (UsedTokens::default(), 10 * NODE_TOKEN_SKEW_MS);
        assert!(used.is_first_use("a", UnixMillis(start)));
        for later in [0, NODE_TOKEN_SKEW_MS, 2 * NODE_TOKEN_SKEW_MS] {
            assert!(used.is_first_use(&format!("b{later}"), UnixMillis(start + later)));
            assert!(!used.is_first_use("a", UnixMillis(start + later)), "{later}");
        }
    }

    #[test]
    fn no_number_of_tokens_takes_more_memory_than_the_bound() {
        let used = UsedTokens::default();
        for token in 0..3 * TOKENS_MAX {
            used.is_first_use(&token.to_string(), UnixMillis(1));
        }
        let halves = used.0.lock();
        assert!(halves.newer.len() + halves.older.len() <= 2 * TOKENS_MAX);
    }
}
