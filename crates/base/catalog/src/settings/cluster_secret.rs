//! The secret of the cluster, and how it is replaced while the cluster serves.
//!
//! The keys of operators and nodes and the tokens of the Kinesis API are derived from it.
//!
//! ```text
//!   ReplaceSecret          30 s later               10 min later: RetireSecret
//!   ├─ former secret signs ─┼─ new secret signs ─────┼─► only the new secret is valid
//!   └─ both are valid ───────────────────────────────┘
//! ```
//! Holds: a node signs with a secret that the others know, because they have 30 s to receive the new one.

use serde::{Deserialize, Serialize};
use thalweg_types::UnixMillis;

use crate::{Cluster, Secret};

/// How long a secret stays valid after it was replaced. Longer than the tokens of the Kinesis API live.
pub const FORMER_SECRET_LIFE_MS: u64 = 10 * 60 * 1_000;
/// How long nodes go on signing with a secret that was replaced.
const HANDOVER_MS: u64 = 30 * 1_000;

/// A secret of the cluster that was replaced and is still valid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerSecret {
    /// The secret.
    pub secret: Secret,
    /// When it was replaced, by the clock of the controller's leader.
    pub replaced_at: UnixMillis,
}

impl Cluster {
    /// The valid secrets. The first one is for new signatures and tokens.
    pub fn secrets(&self, now: UnixMillis) -> impl Iterator<Item = &str> {
        let former = self.former_secret.as_ref();
        let is_handover = former.is_some_and(|former| now.0.saturating_sub(former.replaced_at.0) < HANDOVER_MS);
        let (newest, former) = (Some(&*self.token_secret), former.map(|former| former.secret.reveal()));
        let (first, second) = if is_handover { (former, newest) } else { (newest, former) };
        first.into_iter().chain(second)
    }
}

#[cfg(test)]
mod tests {
    use thalweg_types::NodeId;

    use super::*;
    use crate::{Applied, Catalog, Command, Refusal};

    #[test]
    fn a_new_secret_is_known_before_it_signs_and_the_former_one_is_valid_until_it_is_retired() {
        let mut catalog = Catalog::new();
        let (cluster_id, token_secret) = ("c".to_owned(), "first".to_owned());
        let now = UnixMillis(1_000_000);
        catalog.apply(&Command::FormCluster { cluster_id, token_secret, voters: vec![NodeId(1)], now }).unwrap();
        let secrets = |catalog: &Catalog, after_ms: u64| {
            let cluster = catalog.cluster().unwrap();
            cluster.secrets(UnixMillis(now.0 + after_ms)).collect::<Vec<_>>().join(" ")
        };
        let replace = |secret: &str| Command::ReplaceSecret { secret: Secret::new(secret), now };
        assert_eq!(secrets(&catalog, 0), "first");
        assert_eq!(catalog.apply(&replace("second")), Ok(Applied::Changed));
        assert_eq!(catalog.apply(&replace("second")), Ok(Applied::Unchanged), "a repeated request");
        assert_eq!(catalog.apply(&replace("third")), Err(Refusal::SecretReplaced));
        assert_eq!(secrets(&catalog, 0), "first second");
        assert_eq!(secrets(&catalog, HANDOVER_MS), "second first");
        let printed = format!("{catalog:?} {:?}", replace("third"));
        assert!(["first", "second", "third"].iter().all(|secret| !printed.contains(secret)), "{printed}");

        assert_eq!(catalog.apply(&Command::RetireSecret { replaced_at: UnixMillis(7) }), Ok(Applied::Unchanged));
        assert_eq!(secrets(&Catalog::decode(&catalog.encode()).unwrap(), HANDOVER_MS), "second first");
        assert_eq!(catalog.apply(&Command::RetireSecret { replaced_at: now }), Ok(Applied::Changed));
        assert_eq!(secrets(&catalog, 0), "second");
    }
}
