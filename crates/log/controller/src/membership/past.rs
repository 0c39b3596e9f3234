//! What a data directory has been through, by which the loss of a part of it is noticed. Pure.
//!
//! A directory lists its runs, and where its log ended when each began. The other nodes remember the last run that they
//! worked with, and the newest block that it reported as durable:
//!
//! ```text
//!   listed here        run 4 (from block 10) ── run 5 (from block 70) ── this run (from block 90)
//!   known elsewhere    run 5, block 88    ──► nothing is missing
//!                      run 5, block 95    ──► blocks are missing: the disk was copied while run 5 wrote
//!                      run 6              ──► a run is missing: the disk is older than the last run
//! ```
//! Holds: a loss that was noted once is not reported again, because the replicas have been fenced for it.

use serde::{Deserialize, Serialize};
use thalweg_raft::{PeerRecord, Run};

/// How many runs a directory lists. What others know of earlier ones is ignored.
const RUNS_MAX: usize = 64;
/// A block that has been forgotten can only cause another fence.
const FENCED_BLOCKS_MAX: usize = 64;

/// A run of this directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnRun {
    /// How often the directory had been started, with this run.
    pub starts: u64,
    /// The random token of the run.
    pub token: u64,
    /// The newest durable block of the log when the run began.
    pub from_block: u64,
}

impl OwnRun {
    pub(crate) fn new(run: Run, from_block: u64) -> OwnRun {
        OwnRun { starts: run.starts, token: run.nonce, from_block }
    }
}

/// Adds a run, and forgets the earliest ones.
pub(crate) fn begin(runs: &mut Vec<OwnRun>, run: OwnRun) {
    runs.push(run);
    runs.drain(..runs.len().saturating_sub(RUNS_MAX));
}

/// What another node remembers of this directory, and the directory lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Missing {
    /// Either this directory is older than the run, or the other node has worked with a copy of it.
    #[error("other nodes have seen run {0} of this node, but this data directory has no record of it")]
    Run(Run),
    /// The other node has heard of the block from a run of this directory, so the loss is certainly here.
    #[error("the log ended at block {ended_at}, but other nodes have seen block {known}")]
    Blocks { ended_at: u64, known: u64 },
}

/// What is missing here, given what another node knows; `None` if nothing is.
pub(crate) fn missing(runs: &[OwnRun], known: &PeerRecord) -> Option<Missing> {
    let PeerRecord { run, durable_block, .. } = known;
    let listed_at = runs.iter().position(|own| own.token == run.nonce);
    if listed_at.is_none() && runs.first().is_some_and(|first| run.starts >= first.starts) {
        return Some(Missing::Run(*run));
    }
    let next = match listed_at {
        Some(at) => runs.get(at + 1),
        // Versions that list no runs have only counted them.
        None => runs.iter().find(|own| own.starts > run.starts),
    };
    let next = next.filter(|next| next.from_block < *durable_block)?;
    Some(Missing::Blocks { ended_at: next.from_block, known: *durable_block })
}

/// As [`missing`], if the present run has handled no request of the other node yet. That node may have noted this run from a
/// refused connection, but it has its block from an earlier one.
pub(crate) fn missing_before_contact(runs: &[OwnRun], fenced_blocks: &[u64], known: &PeerRecord) -> Option<Missing> {
    let ended_at = runs.last().map(|own| own.from_block).filter(|ended_at| *ended_at < known.durable_block);
    let blocks = ended_at.map(|ended_at| Missing::Blocks { ended_at, known: known.durable_block });
    // A fence for a higher block proves nothing, because the log reuses the numbers of the blocks that it has lost.
    let is_fenced = fenced_blocks.contains(&known.durable_block);
    missing(runs, known).or(blocks).filter(|missing| matches!(missing, Missing::Run(_)) || !is_fenced)
}

/// Adds the blocks for which the replicas have just been fenced, and forgets the earliest ones.
pub(crate) fn note_fence(fenced_blocks: &mut Vec<u64>, known: &[PeerRecord]) {
    fenced_blocks.extend(known.iter().map(|known| known.durable_block));
    fenced_blocks.drain(..fenced_blocks.len().saturating_sub(FENCED_BLOCKS_MAX));
}

/// Notes that the replicas have been fenced for what is missing according to `known`.
pub(crate) fn account_for(runs: &mut Vec<OwnRun>, known: &PeerRecord) {
    let Some(mut last) = runs.pop() else { return };
    if !runs.iter().chain([&last]).any(|own| own.token == known.run.nonce) {
        runs.push(OwnRun::new(known.run, last.from_block));
    }
    last.from_block = last.from_block.max(known.durable_block);
    last.starts = last.starts.max(known.run.starts + 1);
    runs.iter_mut().for_each(|own| own.from_block = own.from_block.max(known.durable_block));
    begin(runs, last);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use thalweg_types::NodeId;

    use super::*;

    fn runs(listed: &[(u64, u64, u64)]) -> Vec<OwnRun> {
        listed.iter().map(|&(starts, token, from_block)| OwnRun { starts, token, from_block }).collect()
    }

    fn known(starts: u64, nonce: u64, durable_block: u64) -> PeerRecord {
        PeerRecord { node: NodeId(1), run: Run { starts, nonce }, durable_block }
    }

    #[test]
    fn a_missing_run_and_missing_blocks_are_noticed() {
        let list = runs(&[(4, 40, 10), (5, 50, 70), (6, 60, 90)]);
        let cases = [
            (known(5, 50, 88), "", "an ordinary restart"),
            (known(4, 40, 70), "", "a node that was away for a run"),
            (known(6, 60, 99), "", "this run"),
            (known(5, 50, 95), "block 90", "a disk that was copied while run 5 wrote"),
            (known(6, 61, 10), "run 6-3d", "a disk from before the last run"),
            (known(9, 90, 10), "run 9-5a", "a disk from before several runs"),
            (known(2, 20, 9), "", "earlier than the list"),
            (known(2, 20, 11), "block 10", "earlier than the list, with blocks that are missing"),
        ];
        for (known, expected, case) in cases {
            let missing = missing(&list, &known).map(|missing| missing.to_string()).unwrap_or_default();
            assert_eq!(missing.is_empty(), expected.is_empty(), "{case}: {missing}");
            assert!(missing.contains(expected), "{case}: {missing}");
        }
    }

    #[test]
    fn a_block_that_is_known_before_any_contact_is_of_an_earlier_run() {
        let list = runs(&[(5, 50, 70), (6, 60, 90)]);
        assert_eq!(missing_before_contact(&list, &[], &known(6, 60, 90)), None);
        let missing = missing_before_contact(&list, &[], &known(6, 60, 99));
        assert_eq!(missing, Some(Missing::Blocks { ended_at: 90, known: 99 }));
    }

    #[test]
    fn an_earlier_loss_of_many_blocks_does_not_hide_a_later_one() {
        let mut list = runs(&[(5, 50, 70), (6, 60, 90)]);
        account_for(&mut list, &known(5, 50, 1_000_000));
        begin(&mut list, OwnRun { starts: 7, token: 70, from_block: 2_000 });
        let missing = missing_before_contact(&list, &[1_000_000], &known(7, 70, 5_000));
        assert_eq!(missing, Some(Missing::Blocks { ended_at: 2_000, known: 5_000 }));
    }

    #[test]
    fn a_run_that_wrote_nothing_does_not_hide_a_loss() {
        let list = runs(&[(5, 50, 70), (6, 60, 90), (7, 70, 80)]);
        let missing = missing_before_contact(&list, &[], &known(6, 60, 90));
        assert_eq!(missing, Some(Missing::Blocks { ended_at: 80, known: 90 }));
    }

    proptest! {
        /// The node restarts after each fence, and a newcomer notes the new run from a refused connection.
        #[test]
        fn each_lost_block_that_newcomers_know_causes_exactly_one_fence(
            ended_at in 0u64..50,
            calls in proptest::collection::vec(40u64..60, 1..30),
        ) {
            let (mut list, mut fenced_blocks) = (runs(&[(1, 1, ended_at)]), Vec::new());
            for (nth, &block) in calls.iter().enumerate() {
                let run = *list.last().unwrap();
                let known = known(run.starts, run.token, block);
                let is_due = block > ended_at && !calls[..nth].contains(&block);
                prop_assert_eq!(missing_before_contact(&list, &fenced_blocks, &known).is_some(), is_due);
                if is_due {
                    account_for(&mut list, &known);
                    note_fence(&mut fenced_blocks, &[known]);
                    let starts = list.last().unwrap().starts + 1;
                    begin(&mut list, OwnRun { starts, token: starts, from_block: ended_at });
                }
            }
        }

        #[test]
        fn a_loss_that_was_accounted_for_is_not_reported_again(
            list in proptest::collection::vec((1u64..9, 1u64..9, 0u64..99), 1..5),
            others in proptest::collection::vec((1u64..9, 1u64..9, 0u64..99), 1..5),
        ) {
            let mut list = runs(&list);
            let others: Vec<PeerRecord> = others.into_iter().map(|(a, b, c)| known(a, b, c)).collect();
            for other in &others {
                account_for(&mut list, other);
            }
            for other in &others {
                prop_assert_eq!(missing(&list, other), None);
            }
        }
    }

    #[test]
    fn the_list_is_bounded() {
        let mut list = Vec::new();
        (0..1_000).for_each(|starts| begin(&mut list, OwnRun { starts, token: starts, from_block: starts }));
        assert_eq!((list.len(), list[0].starts), (RUNS_MAX, 1_000 - RUNS_MAX as u64));
    }
}
