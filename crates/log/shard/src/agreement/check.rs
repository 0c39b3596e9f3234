//! The leader's comparison of the replicas, and the steps that wait for it.
//!
//! Holds: a dispute ends only when every node that it names has agreed or has left the shard. Tiering and compaction remove
//! records only after a majority has been compared beyond them, and no replica has differed.

use std::collections::BTreeSet;

use bytes::Bytes;
use thalweg_catalog::{FeatureLevel, NodeState};
use thalweg_raft::{Comparison, Fitness, ProposeError};
use thalweg_types::NodeId;

use super::{AgreementChange, AgreementError, Compared, Dispute, Standing};
use crate::command::ShardCommand;
use crate::replica::Replica;
use crate::state::STANDING_PART;

const DISPUTED: &str = "the replicas of the shard disagree; `thalweg status` shows the remedy";
const UNREPAIRED: &str =
    "a replica may hide records until the shard is repaired, which follows the upgrade of all nodes";
const UNHEARD: &str = "the shard awaits its repair, and a replica that may hide records is down; start its node, or \
                       give the node up with `thalweg admin drain --no-wait` if it is lost";

impl Dispute {
    /// The differences in a comparison. It has no parts if the replicas agree.
    pub fn of(comparison: &Comparison) -> Dispute {
        Dispute { index: comparison.index, parts: comparison.differing_parts(), sides: comparison.sides() }
    }
}

/// What a comparison changes about the known dispute.
fn change_by(comparison: &Comparison, known: Option<&Dispute>) -> Option<AgreementChange> {
    let is_unheard = |known: &Dispute| known.sides.iter().flatten().any(|node| comparison.unanswered.contains(node));
    let found = Dispute::of(comparison);
    match known {
        Some(known) if is_unheard(known) || (&known.parts, &known.sides) == (&found.parts, &found.sides) => None,
        Some(_) if found.parts.is_empty() => Some(AgreementChange::Settle),
        _ => (!found.parts.is_empty()).then_some(AgreementChange::Dispute(found)),
    }
}

/// Whether a shard may continue without a node's replica. That replica may be the only one that is right, or the only
/// evidence of a gap, however long it is away. So only an operator gives it up.
fn is_given_up(state: NodeState) -> bool {
    matches!(state, NodeState::Dead { draining: true, .. } | NodeState::Removed)
}

impl Replica {
    /// Compares the states of the shard's replicas now, after a repair if one is due. Works only on the leader.
    pub async fn compare(&self) -> Result<Compared, AgreementError> {
        let _turn = self.agreement_keeper.turn.lock().await;
        if self.state().awaits_repair() {
            self.repair(None).await?;
        }
        let comparison = self.compare_states().await?;
        self.append_copies().await?;
        Ok(Compared { index: comparison.index, unanswered: comparison.unanswered })
    }

    /// Makes all replicas adopt one state, with the reader positions, queues and lease tables of the replica on `trusted`.
    /// Works only on the leader.
    pub async fn reconcile(&self, trusted: NodeId) -> Result<(), AgreementError> {
        let _turn = self.agreement_keeper.turn.lock().await;
        self.repair(Some(trusted)).await?;
        self.append_copies().await
    }

    /// Notes that an operator knows of the gap. Works only on the leader.
    pub async fn acknowledge_gap(&self) -> Result<(), AgreementError> {
        self.term_as_judge()?;
        match self.findings().gap {
            Some(gap) if !gap.is_acknowledged => self.record(AgreementChange::Acknowledge).await,
            _ => Ok(()),
        }
    }

    /// Compares the replicas, and records the result. The caller holds the turn.
    async fn compare_states(&self) -> Result<Comparison, AgreementError> {
        self.term_as_judge()?;
        let mut comparison = self.group().compare(&self.members()).await?;
        // After a recovery, followers may have inherited more than the log that was continued.
        if comparison.differing_parts().iter().any(|part| part == STANDING_PART) {
            self.repair(None).await?;
            comparison = self.group().compare(&self.members()).await?;
        }
        let change = self.state().with(|state| change_by(&comparison, state.agreement().dispute.as_ref()));
        if let Some(AgreementChange::Dispute(Dispute { index, parts, sides })) = &change {
            let spec = self.spec();
            tracing::error!(stream = %spec.stream, shard = %spec.shard, index, ?parts, ?sides, "the replicas disagree");
        }
        if let Some(change) = change {
            self.record(change).await?;
        }
        let voters = self.status().voters;
        let compared = voters.iter().filter(|voter| comparison.digests.contains_key(voter)).count();
        if 2 * compared > voters.len() && comparison.differing_parts().is_empty() {
            self.agreement_keeper.note_agreement(comparison.index);
        }
        Ok(comparison)
    }

    /// Fails unless the batches up to `index` may be replaced with what this replica shows of them.
    pub(crate) async fn require_agreement(&self, index: u64) -> Result<(), AgreementError> {
        self.vouch().await?;
        let can_compare = self.node().feature_level() >= FeatureLevel::AGREEMENT && !self.state().awaits_repair();
        if can_compare && self.findings().dispute.is_none() && self.agreement_keeper.agreed_through() < index {
            let _turn = self.agreement_keeper.turn.lock().await;
            self.compare_states().await?;
        }
        let findings = self.findings();
        let refusal = match findings.dispute {
            Some(_) => DISPUTED,
            None if findings.pending_copies > 0 => "restored records have yet to be appended again",
            None if self.state().may_hide_records() => UNREPAIRED,
            // Removing the entries that a follower hides would remove the only evidence of its gap.
            None if findings.awaits_repair && self.group().has_voter(Fitness::OldRecordsUnreadable) => UNREPAIRED,
            None if findings.awaits_repair && !self.lasting_voters().into_iter().all(|node| self.is_up(node)) => {
                UNHEARD
            }
            None if can_compare && self.agreement_keeper.agreed_through() < index => {
                "most replicas of the shard could not be compared"
            }
            None => return Ok(()),
        };
        Err(AgreementError::Failed(refusal.to_owned()))
    }

    /// Fails if these voters would leave out a replica that may be the only one that is right.
    pub(crate) fn check_removals(&self, voters: &BTreeSet<NodeId>) -> Result<(), AgreementError> {
        let disputing = self.findings().dispute.map(|dispute| dispute.sides.concat()).unwrap_or_default();
        match self.lasting_voters().difference(voters).any(|leaving| disputing.contains(leaving)) {
            true => Err(AgreementError::Failed(DISPUTED.to_owned())),
            false => Ok(()),
        }
    }

    /// Precedes the first trim at feature level 7. Otherwise the shard would be audited, and the audit has to restore a
    /// rejected batch whenever it cannot prove that the rejection was right.
    pub(crate) async fn vouch(&self) -> Result<(), ProposeError> {
        let level = self.node().feature_level();
        let is_unchecked = self.state().with(|state| state.agreement().standing == Standing::Unchecked);
        if is_unchecked && !self.state().is_trimmed() && level >= FeatureLevel::AGREEMENT {
            let vouch = ShardCommand::Agreement { change: AgreementChange::Vouch, at: self.node().clock.now() };
            self.group().propose(vouch.to_payload(Bytes::new(), level)?).await?.outcome().await?;
        }
        Ok(())
    }

    pub(super) async fn record(&self, change: AgreementChange) -> Result<(), AgreementError> {
        self.commit(ShardCommand::Agreement { change, at: self.node().clock.now() }, Bytes::new()).await?;
        Ok(())
    }

    /// The term in which this replica leads a cluster that can compare its replicas.
    pub(super) fn term_as_judge(&self) -> Result<u64, AgreementError> {
        let status = self.status();
        match status.leading {
            _ if self.node().feature_level() < FeatureLevel::AGREEMENT => Err(AgreementError::NotUpgraded),
            true => Ok(status.term),
            false => Err(AgreementError::NotLeader),
        }
    }

    /// The nodes that have a replica of the shard, or are about to get one.
    pub(super) fn members(&self) -> BTreeSet<NodeId> {
        let status = self.status();
        status.voters.into_iter().chain(status.learners).chain(self.spec().replicas.iter().copied()).collect()
    }

    /// The voters that no operator has given up.
    pub(super) fn lasting_voters(&self) -> BTreeSet<NodeId> {
        let catalog = self.node().catalog();
        let state_of = |node: NodeId| Some(catalog.as_ref()?.node(node)?.state);
        self.status().voters.into_iter().filter(|voter| !state_of(*voter).is_some_and(is_given_up)).collect()
    }
}

#[cfg(test)]
mod tests {
    use thalweg_raft::Digest;

    use super::*;

    /// A hash of 0 stands for a node that does not answer.
    fn comparison(hashes: &[u64]) -> Comparison {
        let nodes = || (1..).map(NodeId).zip(hashes.iter().copied());
        let digest = |(node, hash)| (node, Digest::from([("queues".to_owned(), hash)]));
        Comparison {
            index: 9,
            digests: nodes().filter(|(_, hash)| *hash > 0).map(digest).collect(),
            unanswered: nodes().filter(|(_, hash)| *hash == 0).map(|(node, _)| node).collect(),
        }
    }

    #[test]
    fn a_dispute_ends_only_when_the_dissenter_has_agreed_or_left() {
        assert_eq!(change_by(&comparison(&[1, 1, 0]), None), None);
        let Some(AgreementChange::Dispute(known)) = change_by(&comparison(&[1, 1, 2]), None) else { panic!() };
        assert_eq!(known.sides, [vec![NodeId(1), NodeId(2)], vec![NodeId(3)]]);
        let change = |hashes: &[u64]| change_by(&comparison(hashes), Some(&known));
        assert_eq!([change(&[1, 1, 0]), change(&[5, 5, 6])], [None, None]);
        assert_eq!(
            [change(&[1, 1, 1]), change(&[1, 1])],
            [Some(AgreementChange::Settle), Some(AgreementChange::Settle)]
        );
    }

    #[test]
    fn a_replica_that_stays_away_is_given_up_only_by_an_operator() {
        let dead = |draining| NodeState::Dead { since: Default::default(), draining };
        assert!(is_given_up(dead(true)) && !is_given_up(dead(false)) && !is_given_up(NodeState::Draining));
    }
}
