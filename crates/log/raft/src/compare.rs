//! Compares the states of a group's replicas at one index of the log.
//!
//! ```text
//!   leader   ── marker at i ──► every replica hashes its state when it applies i
//!            ── Inspect(i) ───► ◄── digest
//! ```
//! A *marker* is an entry that changes no state. An idle group needs none, because its replicas rest at the same index, and
//! an inspection does not wake it. Each replica hashes its own state, so one that started from a snapshot cannot inherit
//! the sender's answer.
//!
//! Holds: only digests of the same index are compared, and of those only the parts that have the same name. Nodes below
//! feature level 7 know neither markers nor inspections, so the caller must check the level.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use prost::Message;
use thalweg_types::{NodeId, crc32c};
use tokio::time::timeout;

use crate::adapter::applier::Applier;
use crate::transport::{Reply, Request, StreamKind};
use crate::{Group, Payload, ProposeError};

/// No command of a state machine begins with this byte.
const MARKER: &[u8] = b"\xffmarker";
/// How long a replica may take to reach the index of an inspection.
const APPLY_TIMEOUT: Duration = Duration::from_secs(2);
/// A replica that lacks more entries is catching up, and answers at once that it cannot be inspected.
const LAG_ENTRIES_MAX: u64 = 16_384;
const DIGEST_TIMEOUT: Duration = Duration::from_secs(5);
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(20);
/// A reply must fit into one message, or it would end the stream that all groups share.
const CHECKPOINT_BYTES_MAX: usize = 60 * 1024 * 1024;
const MARKER_TIMEOUT: Duration = Duration::from_secs(5);

/// A hash of each part of a state, by the part's name. If a release changes how a part is hashed, it renames the part.
pub type Digest = BTreeMap<String, u64>;

/// The hash of an encoded part of a state. Nodes of different releases compare it, so it must never change.
pub fn hash_of_part(bytes: &[u8]) -> u64 {
    (bytes.len() as u64) << 32 | u64::from(crc32c(bytes))
}

#[derive(Clone, PartialEq, Eq, Message)]
struct DigestMessage {
    #[prost(btree_map = "string, fixed64", tag = "1")]
    parts: Digest,
}

/// What an inspection returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Detail {
    /// The digest at exactly the index.
    Digest,
    /// The whole state at the index or a later one.
    Checkpoint,
}

/// The state of one replica.
#[derive(Clone, Debug)]
pub struct SavedState {
    /// The index of the last entry that it includes.
    pub applied: u64,
    /// See [`StateMachine::checkpoint`](crate::StateMachine::checkpoint).
    pub checkpoint: Bytes,
}

/// The digests of a group's replicas at one index.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Comparison {
    /// The index.
    pub index: u64,
    /// By the nodes that have answered.
    pub digests: BTreeMap<NodeId, Digest>,
    /// The nodes that are down or have not reached the index.
    pub unanswered: BTreeSet<NodeId>,
}

impl Comparison {
    /// The names of the parts in which at least two replicas differ.
    pub fn differing_parts(&self) -> Vec<String> {
        let mut hashes: BTreeMap<&String, BTreeSet<u64>> = BTreeMap::new();
        for (part, hash) in self.digests.values().flatten() {
            hashes.entry(part).or_default().insert(*hash);
        }
        hashes.into_iter().filter(|(_, hashes)| hashes.len() > 1).map(|(part, _)| part.clone()).collect()
    }

    /// The nodes that have answered, grouped by their states. The groups are ordered by their first node.
    pub fn sides(&self) -> Vec<Vec<NodeId>> {
        let parts = self.differing_parts();
        let mut sides: BTreeMap<Vec<Option<&u64>>, Vec<NodeId>> = BTreeMap::new();
        for (node, digest) in &self.digests {
            sides.entry(parts.iter().map(|part| digest.get(part)).collect()).or_default().push(*node);
        }
        let mut sides = Vec::from_iter(sides.into_values());
        sides.sort();
        sides
    }
}

pub(crate) fn marker() -> Payload {
    Payload { head: Bytes::from_static(MARKER), body: Bytes::new() }
}

pub(crate) fn is_marker(payload: &Payload) -> bool {
    payload.head == MARKER
}

/// Answers the inspection of another node.
pub(crate) async fn answer(applier: &Applier, index: u64, detail: Detail) -> Reply {
    let mut applied = applier.applied();
    if index <= applier.last_applied().saturating_add(LAG_ENTRIES_MAX) {
        let _ = timeout(APPLY_TIMEOUT, applied.wait_for(|applied| *applied >= index)).await.is_ok();
    }
    let answer = match detail {
        _ if applier.last_applied() < index => None,
        Detail::Digest => applier.digest_at(index).map(|parts| (index, DigestMessage { parts }.encode_to_vec().into())),
        Detail::Checkpoint => Some(applier.saved_state()).map(|saved| (saved.applied, saved.checkpoint)),
    };
    let answer = answer.filter(|(_, state): &(u64, Bytes)| state.len() <= CHECKPOINT_BYTES_MAX);
    answer.map_or(Reply::No, |(index, state)| Reply::Inspected(index, state))
}

impl Group {
    /// The index of the last applied entry, and the digest of this replica's state there.
    pub fn digest(&self) -> Option<(u64, Digest)> {
        self.replica().applier.digest()
    }

    /// Collects the digests of the replicas on these nodes. Works only on the leader.
    pub async fn compare(&self, members: &BTreeSet<NodeId>) -> Result<Comparison, ProposeError> {
        let log_end = || self.log().state().last.map_or(0, |(index, _)| index);
        let applied = self.replica().applier.last_applied();
        if applied == log_end() {
            let comparison = self.compare_at(members, applied).await;
            if comparison.unanswered.is_empty() || applied == log_end() {
                return Ok(comparison);
            }
        }
        let marked = timeout(MARKER_TIMEOUT, async { self.propose(marker()).await?.outcome().await }).await;
        let reason = "no majority has stored the entry at which the replicas are compared".to_owned();
        let marked = marked.map_err(|_| ProposeError::OutcomeUnknown { reason })??;
        Ok(self.compare_at(members, marked.index).await)
    }

    async fn compare_at(&self, members: &BTreeSet<NodeId>, index: u64) -> Comparison {
        let answers = self.inspect(members, index, Detail::Digest).await;
        let decode =
            |(node, (_, encoded)): (NodeId, (u64, Bytes))| Some((node, DigestMessage::decode(encoded).ok()?.parts));
        let digests = BTreeMap::from_iter(answers.into_iter().filter_map(decode));
        let unanswered = members.iter().copied().filter(|node| !digests.contains_key(node)).collect();
        Comparison { index, digests, unanswered }
    }

    /// The states of the replicas on those of these nodes that have applied `index`, or do so soon.
    pub async fn states(&self, members: &BTreeSet<NodeId>, index: u64) -> BTreeMap<NodeId, SavedState> {
        let answers = self.inspect(members, index, Detail::Checkpoint).await;
        answers.into_iter().map(|(node, (applied, checkpoint))| (node, SavedState { applied, checkpoint })).collect()
    }

    async fn inspect(&self, members: &BTreeSet<NodeId>, index: u64, detail: Detail) -> Vec<(NodeId, (u64, Bytes))> {
        let replica = self.replica();
        let node = &replica.core.node;
        let ask = |member: NodeId| async move {
            if member == node.id {
                return Some(answer(&replica.applier, index, detail).await);
            }
            node.peers.is_up(member).then_some(())?;
            let request = Request::Inspect(self.id(), index, detail);
            node.peers.send(member, StreamKind::Data, request).await.ok()?.await.ok()
        };
        let limit = if detail == Detail::Digest { DIGEST_TIMEOUT } else { CHECKPOINT_TIMEOUT };
        let replies = join_all(members.iter().map(|member| timeout(limit, ask(*member)))).await;
        let answered = members.iter().zip(replies).filter_map(|(member, reply)| match reply {
            Ok(Some(Reply::Inspected(applied, state))) => Some((*member, (applied, state))),
            _ => None,
        });
        answered.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn comparison(digests: &[&[(&str, u64)]]) -> Comparison {
        let digest = |parts: &&[(&str, u64)]| parts.iter().map(|(name, hash)| ((*name).to_owned(), *hash)).collect();
        Comparison { digests: (1..).map(NodeId).zip(digests.iter().map(digest)).collect(), ..Comparison::default() }
    }

    #[test]
    fn replicas_are_grouped_by_the_parts_in_which_they_differ() {
        let compared = comparison(&[&[("a", 1), ("b", 7)], &[("a", 1), ("b", 5)], &[("a", 1), ("b", 7)]]);
        assert_eq!(compared.differing_parts(), ["b"]);
        assert_eq!(compared.sides(), [vec![NodeId(1), NodeId(3)], vec![NodeId(2)]]);
    }

    #[test]
    fn a_part_that_only_one_release_has_is_no_difference() {
        let compared = comparison(&[&[("a", 1), ("old", 7)], &[("a", 1), ("new", 5)]]);
        assert_eq!((compared.differing_parts().len(), compared.sides().len()), (0, 1));
    }

    #[test]
    fn the_hash_of_a_part_is_that_of_earlier_releases() {
        assert_eq!(hash_of_part(b"123456789"), 9 << 32 | 0xe306_9283);
    }
}
