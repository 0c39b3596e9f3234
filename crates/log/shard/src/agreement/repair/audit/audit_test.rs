//! Clusters of release 0.3.0 lose records in every way that they can, and the audit brings each back once.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use thalweg_catalog::TopicShard;
use thalweg_types::{HashRange, Partitions};

use super::*;
use crate::command::{MergedBatch, MergedBatches, Numbering};
use crate::state::{ApplyOutcome, ReplicatedState};
use crate::testing::history::batch;

#[derive(Clone, Copy, Debug)]
enum Step {
    /// The next batch of a producer, which may be sent before its predecessor has an outcome.
    Write {
        producer: usize,
        is_pipelined: bool,
        is_merged: bool,
    },
    /// The producer's last batch again, because the answer was lost.
    Retry {
        producer: usize,
    },
    Trim {
        batches_back: usize,
    },
    Rebuild {
        replica: usize,
    },
    Elect {
        replica: usize,
    },
}

fn any_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        12 => (0..2_usize, prop::bool::weighted(0.8), prop::bool::weighted(0.2))
            .prop_map(|(producer, is_pipelined, is_merged)| Step::Write { producer, is_pipelined, is_merged }),
        2 => (0..2_usize).prop_map(|producer| Step::Retry { producer }),
        2 => (0..9_usize).prop_map(|batches_back| Step::Trim { batches_back }),
        2 => (0..3_usize).prop_map(|replica| Step::Rebuild { replica }),
        2 => (0..3_usize).prop_map(|replica| Step::Elect { replica }),
    ]
}

/// Three replicas that exchange snapshots without producers. The entry at place `n` of the log has the index `n + 1`.
#[derive(Default)]
struct Cluster {
    is_topic: bool,
    replicas: [ReplicatedState; 3],
    leader: usize,
    log: Vec<(ShardCommand, Bytes)>,
    sent: [u64; 2],
    /// The index at which each batch was acknowledged first.
    acknowledged: BTreeMap<(ProducerId, u64), u64>,
    deleted_through: u64,
}

impl Cluster {
    fn after(is_topic: bool, steps: &[Step]) -> Cluster {
        let mut cluster = Cluster { is_topic, ..Cluster::default() };
        steps.iter().for_each(|step| cluster.take(*step));
        cluster
    }

    fn offsets(&self, index: u64) -> BatchOffsets<'_> {
        BatchOffsets::of(&self.log[index as usize - 1].1).unwrap_or_default()
    }

    fn apply(&self, state: &mut ReplicatedState, index: u64) -> ApplyOutcome {
        state.apply_counted(index, &self.log[index as usize - 1].0, self.offsets(index))
    }

    fn commit(&mut self, command: ShardCommand, body: Bytes) -> ApplyOutcome {
        self.log.push((command, body));
        let mut replicas = self.replicas.clone();
        let outcomes = replicas.each_mut().map(|state| self.apply(state, self.log.len() as u64));
        self.replicas = replicas;
        outcomes[self.leader]
    }

    fn facts(&self, index: u64) -> Option<EntryFacts> {
        let (arrived, record_count) = self.log[index as usize - 1].0.appended()?;
        Some(EntryFacts { index, arrived, record_count })
    }

    fn served(&self, state: &ReplicatedState) -> Vec<EntryFacts> {
        let retained = state.horizon()..=self.log.len() as u64;
        retained.filter(|index| state.is_data(*index)).filter_map(|index| self.facts(index)).collect()
    }

    fn write(&mut self, tag: ProducerTag, is_merged: bool) {
        let leader = &self.replicas[self.leader];
        let tag = if leader.check_sequence(tag) == SequenceCheck::Next { tag } else { tag.without_predecessor() };
        let index = self.log.len() as u64 + 1;
        let arrived = UnixMillis(index);
        let ProducerTag { producer, sequence, .. } = tag;
        let merged = MergedBatch { producer, sequence, record_count: 1, follows: tag.predecessor() };
        let command = match is_merged {
            true => ShardCommand::AppendMerged { arrived, batches: MergedBatches::new(vec![merged]).unwrap() },
            false => ShardCommand::Append { arrived, record_count: 1, tag: Some(tag) },
        };
        let shard = TopicShard::new(Partitions(1).into(), HashRange::FULL, Default::default());
        let offset = self.is_topic.then(|| leader.partitions().get(&shard, 0).offset);
        if self.commit(command, batch("v", offset)) == ApplyOutcome::Done {
            self.acknowledged.entry((producer, sequence)).or_insert(index);
        }
    }

    fn take(&mut self, step: Step) {
        let tag = |producer: usize, sequence, numbering| ProducerTag {
            producer: ProducerId(producer as u128),
            sequence,
            numbering,
        };
        match step {
            Step::Write { producer, is_pipelined, is_merged } => {
                let previous = self.sent[producer];
                self.sent[producer] += 1;
                let tag = tag(producer, previous + 1, Numbering::After { previous });
                self.write(if is_pipelined { tag } else { tag.without_predecessor() }, is_merged);
            }
            // A retry of a trimmed batch is a new batch to every release.
            Step::Retry { producer } => {
                let tag = tag(producer, self.sent[producer], Numbering::Rising { is_retry: true });
                if self.acknowledged.get(&(tag.producer, tag.sequence)) > Some(&self.deleted_through) {
                    self.write(tag, false);
                }
            }
            Step::Trim { batches_back } => {
                if let Some(&last) = self.served(&self.replicas[self.leader]).iter().nth_back(batches_back) {
                    self.deleted_through = self.deleted_through.max(last.index);
                    self.commit(ShardCommand::Trim { last, at: last.arrived }, Bytes::new());
                }
            }
            Step::Rebuild { replica } if replica != self.leader => {
                let mut state = self.replicas[self.leader].as_of_trim();
                (state.horizon()..=self.log.len() as u64).for_each(|index| _ = self.apply(&mut state, index));
                self.replicas[replica] = state;
            }
            Step::Rebuild { .. } => {}
            Step::Elect { replica } => self.leader = replica,
        }
    }

    fn audit(&self, continued: BTreeMap<Partition, u64>) -> Verdicts {
        let first = self.replicas.iter().map(ReplicatedState::horizon).max().unwrap();
        let mut audit = Audit::new(first, self.replicas[self.leader].producers().clone(), true);
        for index in first..=self.log.len() as u64 {
            let served = Served::by(self.replicas.iter().map(|state| state.is_data(index)));
            audit.add(index, &self.log[index as usize - 1].0, self.offsets(index), served);
        }
        audit.finish(first, UnixMillis(0), continued)
    }

    fn repaired(&self) -> ReplicatedState {
        let verdicts = self.audit(BTreeMap::new());
        let trusted = self.replicas[self.leader].clone();
        trusted.reconciled(self.log.len() as u64 + 1, self.replicas.iter(), Some(verdicts))
    }

    fn batch_at(&self, index: u64) -> (ProducerId, u64) {
        let (tag, _) = self.log[index as usize - 1].0.batches()[0];
        (tag.producer, tag.sequence)
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_000))]

    #[test]
    fn every_acknowledged_record_is_served_once_and_no_deleted_one_returns(is_topic: bool, steps in vec(any_step(), 0..50)) {
        let cluster = Cluster::after(is_topic, &steps);
        let state = cluster.repaired();
        let served = cluster.served(&state);
        let copies = &state.agreement().copies;
        let kept = Vec::from_iter(served.iter().map(|batch| batch.index).chain(copies.iter().copied()));
        for (batch, index) in cluster.acknowledged.iter().filter(|(_, index)| **index > cluster.deleted_through) {
            let count = kept.iter().filter(|kept| cluster.batch_at(**kept) == *batch).count();
            prop_assert_eq!(count, 1, "{:?} at {}", batch, index);
        }
        let was_served = |index: &u64| cluster.replicas.iter().all(|state| state.is_data(*index));
        prop_assert!(kept.iter().all(|index| *index > cluster.deleted_through || was_served(index)));
        let offsets = served.iter().flat_map(|batch| cluster.offsets(batch.index).runs()).map(|run| run.first);
        prop_assert!(offsets.is_sorted_by(|earlier, later| earlier < later));
        prop_assert!(is_topic || copies.is_empty(), "only a topic can fork");
        prop_assert_eq!(state.last(), served.last().copied().or(state.trim()));
        for mut replica in cluster.replicas.clone() {
            replica.adopt(cluster.log.len() as u64 + 1, ReplicatedState::decode(&state.encode()).unwrap());
            prop_assert_eq!(&replica, &state);
        }
    }

    #[test]
    fn a_cluster_that_never_rebuilt_a_replica_gains_no_record(is_topic: bool, mut steps in vec(any_step(), 0..50)) {
        steps.retain(|step| !matches!(step, Step::Rebuild { .. } | Step::Trim { .. }));
        let cluster = Cluster::after(is_topic, &steps);
        prop_assert_eq!(cluster.audit(BTreeMap::new()).restored, None);
        prop_assert_eq!(cluster.repaired(), cluster.replicas[0].clone().sound());
    }
}

const WRITE: Step = Step::Write { producer: 0, is_pipelined: true, is_merged: false };
/// Replica 1 rejects the five batches that follow the trimmed one.
const LOSS: [Step; 8] =
    [WRITE, WRITE, WRITE, WRITE, WRITE, WRITE, Step::Trim { batches_back: 5 }, Step::Rebuild { replica: 1 }];

#[test]
fn records_that_all_replicas_have_rejected_return_to_their_places() {
    let spread = [Step::Elect { replica: 1 }, Step::Rebuild { replica: 0 }, Step::Rebuild { replica: 2 }];
    let cluster = Cluster::after(true, &[&LOSS[..], &spread].concat());
    assert!(cluster.replicas.iter().all(|state| cluster.served(state).is_empty()));
    assert_eq!(cluster.served(&cluster.repaired()).len(), 5);
    assert_eq!(cluster.audit(BTreeMap::new()).restored.map(|span| (span.first_index, span.records)), Some((2, 5)));
}

#[test]
fn records_whose_offsets_a_child_has_used_are_moved() {
    let verdicts = Cluster::after(true, &LOSS).audit(BTreeMap::from([(0, 4)]));
    assert_eq!((verdicts.copies, verdicts.last.map(|last| last.index)), (vec![5, 6], Some(4)));
}

#[test]
fn a_batch_whose_retained_predecessor_was_never_stored_stays_rejected() {
    let mut cluster = Cluster::after(false, &[WRITE, WRITE, Step::Trim { batches_back: 1 }]);
    let tag = ProducerTag { producer: ProducerId(0), sequence: 4, numbering: Numbering::After { previous: 3 } };
    cluster.commit(ShardCommand::Append { arrived: UnixMillis(9), record_count: 1, tag: Some(tag) }, Bytes::new());
    assert_eq!(cluster.audit(BTreeMap::new()).restored, None);
}
