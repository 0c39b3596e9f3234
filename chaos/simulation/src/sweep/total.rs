//! The sums of a sweep, and its verdict.
//!
//! Holds: a run that was cut short counts as not run. It is neither a pass nor a part of the coverage.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use super::Job;
use super::coverage::Coverage;
use crate::seed_result::SeedResult;

/// Number of passed seeds from which on a search is long, and must have reached everything.
const LONG_SEARCH_SEEDS: usize = 500;
/// Share of runs that may be cut short. More of them could hide a class of faults.
const NOT_RUN_PERCENT_MAX: usize = 1;
/// Number of failed plans that the summary names for each invariant.
const NAMED_MAX: usize = 20;

/// Sums over all runs.
#[derive(Default)]
pub(super) struct Total {
    passed_recorded: usize,
    passed_seeds: usize,
    not_run: Vec<u64>,
    /// The files of the failed plans, by the first invariant that they violate.
    failed: BTreeMap<String, Vec<PathBuf>>,
    simulated_ms: u64,
    cpu_ms: u64,
    acked: u64,
    read: u64,
    coverage: Coverage,
}

impl Total {
    /// Adds a run. `failure` is the file of its plan, if it has failed.
    pub(super) fn add(&mut self, job: &Job, result: SeedResult, failure: Option<PathBuf>) {
        self.simulated_ms += result.simulated_ms;
        self.cpu_ms += result.cpu_ms;
        if let Some((first, file)) = result.violations.first().zip(failure) {
            let line = format!("FAILED {}: {first}", file.display());
            eprintln!("\r{:<100}", line.chars().take(300).collect::<String>());
            return self.failed.entry(first.invariant.clone()).or_default().push(file);
        }
        if result.is_cut_short {
            return self.not_run.push(result.seed);
        }
        *(if job.file.is_some() { &mut self.passed_recorded } else { &mut self.passed_seeds }) += 1;
        self.acked += result.acked;
        self.read += result.records_read;
        self.coverage.add(result.coverage);
    }

    pub(super) fn runs(&self) -> usize {
        self.passed_recorded + self.passed_seeds + self.not_run.len() + self.failures()
    }

    fn failures(&self) -> usize {
        self.failed.values().map(Vec::len).sum()
    }

    pub(super) fn has_failures(&self) -> bool {
        !self.failed.is_empty()
    }

    /// Prints the summary, and returns whether the sweep has passed. Only a search that `may_reach_everything` has to.
    pub(super) fn summarise(&self, may_reach_everything: bool, wall_s: f64) -> bool {
        let cpu_s = (self.cpu_ms as f64 / 1e3).max(0.01);
        println!();
        for (what, count) in &self.coverage.counts {
            println!("  {count:>7} {what}");
        }
        println!("{} records acknowledged, {} read", self.acked, self.read);
        println!(
            "{:.2} simulated hours in {cpu_s:.0} s of CPU and {wall_s:.0} s; per second of CPU: {:.3} runs, {:.1} faults",
            self.simulated_ms as f64 / 3.6e6,
            self.runs() as f64 / cpu_s,
            self.coverage.faults() as f64 / cpu_s,
        );
        for (invariant, files) in &self.failed {
            println!("FAILED {invariant}:");
            for file in files.iter().take(NAMED_MAX) {
                println!("    make simulate-seed ARGS=\"--plan {}\"", file.display());
            }
        }
        let objections = self.objections(may_reach_everything);
        objections.iter().for_each(|objection| println!("FAILED the search: {objection}"));
        println!("{self}");
        !self.has_failures() && objections.is_empty()
    }

    /// Why the passed runs do not suffice.
    fn objections(&self, may_reach_everything: bool) -> Vec<String> {
        let mut objections = Vec::new();
        if self.not_run.len() > (self.runs() * NOT_RUN_PERCENT_MAX).div_ceil(100) || self.not_run.len() == self.runs() {
            objections.push(format!("too few runs were judged; these seeds were cut short: {:?}", self.not_run));
        }
        let missing = self.coverage.missing();
        if may_reach_everything && self.passed_seeds >= LONG_SEARCH_SEEDS && !missing.is_empty() {
            objections.push(format!("no run has reached: {}", missing.join(", ")));
        }
        objections
    }
}

impl fmt::Display for Total {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Total { passed_recorded, passed_seeds, not_run, .. } = self;
        let (failed, not_run) = (self.failures(), not_run.len());
        write!(
            f,
            "{passed_recorded} recorded plans and {passed_seeds} seeds passed, {failed} failed, {not_run} not run"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generator::Request;

    fn total(passed: usize, cut_short: usize) -> Total {
        let job = Job { plan: Request::default().plan(1), twice: false, file: None };
        let mut total = Total::default();
        for number in 0..passed + cut_short {
            total.add(&job, SeedResult { is_cut_short: number >= passed, ..SeedResult::default() }, None);
        }
        total
    }

    #[test]
    fn a_run_that_is_cut_short_is_no_pass_and_few_of_them_are_accepted() {
        assert_eq!(total(9, 1).to_string(), "0 recorded plans and 9 seeds passed, 0 failed, 1 not run");
        let is_accepted = |(passed, cut_short)| total(passed, cut_short).objections(false).is_empty();
        assert_eq!([(9, 1), (198, 2), (197, 3), (0, 1)].map(is_accepted), [true, true, false, false]);
    }

    #[test]
    fn only_a_long_search_over_all_features_must_reach_everything() {
        assert!(total(LONG_SEARCH_SEEDS - 1, 0).objections(true).is_empty());
        assert!(total(LONG_SEARCH_SEEDS, 0).objections(false).is_empty());
        assert!(total(LONG_SEARCH_SEEDS, 0).objections(true)[0].contains("kafka with tiering"));
    }
}
