//! What the runs of a sweep have reached, and what they should have reached. Pure.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_marks::{Branch, Point};

use crate::faults::FaultKind;
use crate::features::Feature;
use crate::marks;

/// Coverage entries with the number of their occurrences.
type Counts = BTreeMap<String, u64>;

/// The coverage of all runs that were judged to their end.
#[derive(Default)]
pub(super) struct Coverage {
    pub(super) counts: Counts,
    /// The features that were at work in the same run.
    pairs: BTreeSet<(Feature, Feature)>,
}

impl Coverage {
    pub(super) fn add(&mut self, run: Counts) {
        let is_at_work = |feature: &Feature| run.keys().any(|what| what.starts_with(feature.evidence()));
        self.pairs.extend(pairs(Feature::all().filter(is_at_work)));
        for (what, count) in run {
            *self.counts.entry(what).or_default() += count;
        }
    }

    /// Number of faults and operations that began.
    pub(super) fn faults(&self) -> u64 {
        FaultKind::all().filter_map(|kind| self.counts.get(&format!("fault {kind}"))).sum()
    }

    /// The kinds of faults, branches, points and pairs of features that no run has reached.
    pub(super) fn missing(&self) -> Vec<String> {
        let kinds = FaultKind::all().filter(|kind| !self.has_occurred(*kind)).map(|kind| format!("fault {kind}"));
        let branches = Branch::ALL.iter().copied().map(marks::of_branch);
        let points = Point::ALL.iter().copied().map(marks::of_point);
        let places = branches.chain(points).filter(|what| !self.counts.contains_key(what));
        let pairs = pairs(Feature::all()).filter(|pair| !self.pairs.contains(pair));
        kinds.chain(places).chain(pairs.map(|(first, second)| format!("{first} with {second}"))).collect()
    }

    /// For an operation, the cluster must have completed it at least once.
    fn has_occurred(&self, kind: FaultKind) -> bool {
        let requested = format!("operation {kind} ");
        let mut outcomes = self.counts.keys().filter_map(|what| what.strip_prefix(&requested)).peekable();
        let is_done = outcomes.peek().is_none() || outcomes.any(|word| ["done", "created", "deleted"].contains(&word));
        is_done && self.counts.contains_key(&format!("fault {kind}"))
    }
}

fn pairs(features: impl Iterator<Item = Feature> + Clone) -> impl Iterator<Item = (Feature, Feature)> {
    let later = features.clone();
    features.flat_map(move |first| later.clone().filter(move |second| *second > first).map(move |it| (first, it)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lacks(runs: &[&[&str]], what: &str) -> bool {
        let mut coverage = Coverage::default();
        runs.iter().for_each(|run| coverage.add(run.iter().map(|what| (what.to_string(), 1)).collect()));
        coverage.missing().iter().any(|missing| missing == what)
    }

    #[test]
    fn two_features_meet_only_if_both_were_at_work_in_one_run() {
        let [kafka, tiering] = [Feature::Kafka, Feature::Tiering].map(Feature::evidence);
        assert!(lacks(&[&[kafka], &[tiering]], "kafka with tiering"));
        assert!(!lacks(&[&[kafka, tiering]], "kafka with tiering"));
    }

    #[test]
    fn an_operation_that_was_always_refused_has_not_occurred() {
        assert!(lacks(&[&["fault drain", "operation drain refused"]], "fault drain"));
        assert!(!lacks(&[&["fault drain", "operation drain refused"], &["operation drain done"]], "fault drain"));
    }

    #[test]
    fn every_branch_and_every_point_is_required() {
        for place in ["branch EntryRepaired", "pause at SealProposed"] {
            assert!(lacks(&[], place) && !lacks(&[&[place]], place));
        }
    }
}
