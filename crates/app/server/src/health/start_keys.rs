//! Whether a node that has just started lacks a current encryption key that its peers hold. Pure.
//!
//! Holds: a node waits only for a peer that holds more of the current keys, so the node with the most keys becomes ready,
//! whatever the files contain. A silent peer may be such a peer, and may have the last copy of a key in its memory.

use std::collections::BTreeSet;
use std::time::Duration;

use thalweg_catalog::StreamStatus;
use thalweg_controller::ClusterImage;
use thalweg_types::{KeyVersion, NodeId};
use tokio::time::Instant;

use super::roll_call::RollCall;

/// How long the peers have to report their keys, for example to a new leader of the controller.
const REPORT_WAIT: Duration = Duration::from_secs(5);

/// A key with which a stream encrypts its new records, and which this node lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MissingKey {
    pub(crate) key: KeyVersion,
    /// A peer that holds this key, and more of the current keys than this node.
    pub(crate) holder: Option<NodeId>,
}

impl MissingKey {
    /// `has` tells which keys this node has, and `up` are the peers that answer it.
    pub(crate) fn of(
        image: &ClusterImage,
        up: &BTreeSet<NodeId>,
        has: impl Fn(&KeyVersion) -> bool,
    ) -> Option<MissingKey> {
        // A node without peers has no report to wait for.
        image.catalog.nodes().nth(1)?;
        let live = image
            .catalog
            .streams()
            .filter(|stream| stream.status != StreamStatus::Deleting && stream.loading.is_none());
        let current = live.filter_map(|stream| stream.encryption.key.as_ref()).filter(|key| key.fingerprint.is_some());
        MissingKey::among(&current.collect(), up, has, |node, key| holds(image, node, key))
    }

    fn among(
        current: &BTreeSet<&KeyVersion>,
        peers: &BTreeSet<NodeId>,
        has: impl Fn(&KeyVersion) -> bool,
        holds: impl Fn(NodeId, &KeyVersion) -> bool,
    ) -> Option<MissingKey> {
        let missing = Vec::from_iter(current.iter().copied().filter(|key| !has(key)));
        let lacks_fewer = |peer: &NodeId| current.iter().filter(|key| !holds(*peer, key)).count() < missing.len();
        let holder = peers.iter().copied().find(lacks_fewer);
        let key = missing.into_iter().find(|key| holder.is_none_or(|peer| holds(peer, key)))?;
        Some(MissingKey { key: key.clone(), holder })
    }
}

/// A key that is only in memory counts too, because the next restart of a rollout would destroy it.
fn holds(image: &ClusterImage, node: NodeId, key: &KeyVersion) -> bool {
    let lines = image.key_files.get(&node).and_then(|file| file.get(&key.name));
    let mut problems = image.problems.get(&node).into_iter().flatten();
    key.fingerprint.is_some_and(|key| {
        lines.is_some_and(|lines| lines.contains(&key)) || problems.any(|problem| problem.has_key_in_memory(key))
    })
}

/// Since when all peers have responded, and none of them holds a missing key.
#[derive(Debug, Default)]
pub(crate) struct KeyWait(RollCall);

impl KeyWait {
    /// Returns the missing key if the node still has to wait for it.
    pub(crate) fn check(
        &mut self,
        missing: Option<MissingKey>,
        has_silent_peer: bool,
        now: Instant,
    ) -> Option<MissingKey> {
        let is_unheld = !has_silent_peer && missing.as_ref().is_some_and(|missing| missing.holder.is_none());
        let unheld_for = self.0.check(!is_unheld, now);
        missing.filter(|_| unheld_for < REPORT_WAIT)
    }
}

#[cfg(test)]
mod tests {
    use thalweg_types::{KeyFingerprint, KeyName};

    use super::*;

    fn key(byte: u8) -> KeyVersion {
        KeyVersion::file(KeyName::default(), KeyFingerprint([byte; 8]))
    }

    #[test]
    fn however_the_keys_are_spread_one_node_is_ready_and_none_that_lacks_a_key_of_a_complete_peer() {
        let keys = [0, 1, 2].map(key);
        let nodes = BTreeSet::from([0, 1, 2].map(NodeId));
        // One bit for each node and key.
        for files in 0..512_u64 {
            let holds = |node: NodeId, key: &KeyVersion| {
                files & (1 << (3 * node.0 + u64::from(key.fingerprint.unwrap().0[0]))) != 0
            };
            let holder =
                |me: NodeId| MissingKey::among(&keys.iter().collect(), &nodes, |key| holds(me, key), holds)?.holder;
            let ready = Vec::from_iter(nodes.iter().filter(|node| holder(**node).is_none()));
            let complete = Vec::from_iter(nodes.iter().filter(|node| keys.iter().all(|key| holds(**node, key))));
            assert!(!ready.is_empty() && (complete.is_empty() || ready == complete), "{files:o}");
        }
    }

    #[test]
    fn a_short_gap_in_the_reports_does_not_end_the_wait() {
        let start = Instant::now();
        let mut wait = KeyWait::default();
        let steps = [(0, None), (1, Some(2)), (60, None), (64, None), (65, Some(2)), (66, None), (71, None)];
        let waits = steps.map(|(second, holder)| {
            let missing = MissingKey { key: key(1), holder: holder.map(NodeId) };
            wait.check(Some(missing), false, start + Duration::from_secs(second)).is_some()
        });
        assert_eq!(waits, [true, true, true, true, true, true, false]);
    }

    #[test]
    fn a_silent_peer_may_hold_the_key_however_long_it_is_silent() {
        let start = Instant::now();
        let mut wait = KeyWait::default();
        let waits = [(0, true), (60, true), (61, false), (66, false)].map(|(second, is_silent)| {
            let missing = MissingKey { key: key(1), holder: None };
            wait.check(Some(missing), is_silent, start + Duration::from_secs(second)).is_some()
        });
        assert_eq!(waits, [true, true, true, false]);
    }
}
