//! The result of a run: the checker's report, other violations, and the faults that happened.
//!
//! Holds: a run passes if nothing was found, everything acknowledged was read back, and every kind of
//! fault of its scenario happened.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use anyhow::Context;
use thalweg_checker::{History, Options, Report, json};

use crate::faults::FaultKind;
use crate::gaps::{Heard, Summary, summary};
use crate::nemesis::Fault;
use crate::observe::View;
use crate::record::{Recorder, Violation};
use crate::report;
use crate::run::Settings;
use crate::scenario::{FaultPlan, Scenario};
use crate::timeline::Sample;

/// How long after its retention a record may still be readable. It covers the interval of the retention
/// checks and the lag of a replica.
const RETENTION_SLACK_MS: u64 = 120_000;
/// Maximum number of anomalies that are printed.
const SHOWN_MAX: usize = 12;
/// Text that identifies a panic in a node's log.
const PANIC: &str = "panicked at";

/// The effect of a kind of fault on clients.
pub(crate) struct Row {
    /// The kind.
    pub(crate) name: &'static str,
    /// Description.
    pub(crate) about: &'static str,
    /// Gaps between acknowledgements of a shard.
    pub(crate) writes: Summary,
    /// Gaps between arrivals at a tail.
    pub(crate) reads: Summary,
}

/// All results of a run.
#[derive(Debug)]
pub(crate) struct RunResult {
    /// The scenario's description.
    pub(crate) about: String,
    /// Settings from the command line.
    pub(crate) settings: Settings,
    /// What the checker found.
    pub(crate) checked: Report,
    /// Violations that the checker did not find.
    pub(crate) violations: Vec<Violation>,
    /// Faults, in the order in which they began.
    pub(crate) faults: Vec<Fault>,
    /// The longest gap of any shard during each fault: for writers, and for a tail.
    pub(crate) gaps: Vec<(Duration, Duration)>,
    /// The same for the times between faults.
    pub(crate) quiet: (Summary, Summary),
    /// Kinds of the scenario that did not happen, or not often enough.
    pub(crate) missing: Vec<FaultKind>,
    /// Samples of the whole run.
    pub(crate) samples: Vec<Sample>,
    /// Duration of the run.
    pub(crate) lasted: Duration,
    /// Number of splits and merges.
    pub(crate) reshards: usize,
}

impl RunResult {
    /// Runs the checker and writes the report. If something was found, also writes the history.
    pub(crate) fn reach(
        scenario: &Scenario,
        settings: &Settings,
        recorder: &Recorder,
        view: &View,
        faults: Vec<Fault>,
        samples: Vec<Sample>,
    ) -> anyhow::Result<RunResult> {
        let lasted = recorder.elapsed();
        let reshards = view.reshards();
        let count = reshards.len();
        reshards.into_iter().for_each(|reshard| recorder.reshard(reshard));
        note_panics(settings, recorder)?;
        let history = recorder.take_history();
        let options = Options { retention_slack_ms: RETENTION_SLACK_MS };
        let checked = thalweg_checker::check(&history, &options).context("the history was recorded wrongly")?;
        let (writes, reads) = (Heard::writes(&history), Heard::reads(&history, 1));
        let gaps = faults.iter().map(|fault| (writes.gap_of(fault, &faults), reads.gap_of(fault, &faults))).collect();
        let quiet = (summary(writes.quiet_gaps(&faults)), summary(reads.quiet_gaps(&faults)));
        let happened = |kind: FaultKind| faults.iter().filter(|fault| fault.kind == kind && !fault.failed).count();
        let wanted = |plan: &FaultPlan| plan.times.filter(|_| scenario.is_counted()).unwrap_or(1);
        let missing = scenario.faults.iter().filter(|plan| happened(plan.kind) < wanted(plan)).map(|plan| plan.kind);
        let missing = missing.collect();
        let verdict = RunResult {
            about: scenario.about.clone(),
            settings: settings.clone(),
            checked,
            violations: recorder.violations(),
            faults,
            gaps,
            quiet,
            missing,
            samples,
            lasted,
            reshards: count,
        };
        verdict.keep(&history)?;
        Ok(verdict)
    }

    fn keep(&self, history: &History) -> anyhow::Result<()> {
        let results = &self.settings.results;
        std::fs::write(results.join("report.html"), report::html(self))?;
        std::fs::write(results.join("summary.txt"), self.summary())?;
        let file = results.join("history.jsonl");
        if self.passed() {
            // The history of an earlier run could be mistaken for this one's.
            let _ = std::fs::remove_file(file);
        } else {
            json::write(history, std::fs::File::create(file)?)?;
        }
        Ok(())
    }

    /// Whether the run passed.
    pub(crate) fn passed(&self) -> bool {
        let unjudged = self.checked.figures.acked_unjudged > 0;
        self.checked.is_clean() && self.violations.is_empty() && self.missing.is_empty() && !unjudged
    }

    /// For each kind the gaps of writers and of a tail. They include the number of occurrences.
    pub(crate) fn by_kind(&self) -> BTreeMap<FaultKind, (Summary, Summary)> {
        let mut gaps: BTreeMap<FaultKind, (Vec<Duration>, Vec<Duration>)> = BTreeMap::new();
        for (fault, (write, read)) in self.faults.iter().zip(&self.gaps).filter(|(fault, _)| !fault.failed) {
            let of_kind = gaps.entry(fault.kind).or_default();
            of_kind.0.push(*write);
            of_kind.1.push(*read);
        }
        gaps.into_iter().map(|(kind, (writes, reads))| (kind, (summary(writes), summary(reads)))).collect()
    }

    /// A row for each kind, and one for the times without a fault, if there were any.
    pub(crate) fn rows(&self) -> Vec<Row> {
        let row =
            |(kind, (writes, reads)): (FaultKind, _)| Row { name: kind.name(), about: kind.about(), writes, reads };
        let (writes, reads) = self.quiet;
        let about = "effect of the load and the machine alone";
        let quiet = Row { name: "(no fault)", about, writes, reads };
        self.by_kind().into_iter().map(row).chain((writes.count > 0).then_some(quiet)).collect()
    }

    /// The summary that is printed at the end.
    pub(crate) fn summary(&self) -> String {
        let mut text = String::new();
        self.write_summary(&mut text).expect("a string takes everything");
        text
    }

    fn write_summary(&self, to: &mut String) -> std::fmt::Result {
        writeln!(to, "\n{:<20} {:>5}  longest gap of a shard in ms: writes        a tail", "fault", "times")?;
        writeln!(
            to,
            "{:<20} {:>5}  {:>9} {:>8} {:>8}   {:>8} {:>8}",
            "", "", "p50", "p99", "longest", "p50", "longest"
        )?;
        for Row { name, writes, reads, .. } in self.rows() {
            let ms = |time: Duration| time.as_millis();
            let (p50, p99, longest) = (ms(writes.p50), ms(writes.p99), ms(writes.longest));
            let (read_p50, read_longest) = (ms(reads.p50), ms(reads.longest));
            let count = writes.count;
            writeln!(to, "{name:<20} {count:>5}  {p50:>9} {p99:>8} {longest:>8}   {read_p50:>8} {read_longest:>8}")?;
        }
        let figures = &self.checked.figures;
        writeln!(
            to,
            "\n{} faults of {} kinds in {:.0} s; {} reshards",
            self.faults.iter().filter(|fault| !fault.failed).count(),
            self.by_kind().len(),
            self.lasted.as_secs_f64(),
            self.reshards
        )?;
        writeln!(
            to,
            "{} records acknowledged, {} of them read back where they should be, {} not judged; {} refused, {} unknown; \
             {} received by {} readers and passes in {} shards",
            figures.acked,
            figures.acked_read,
            figures.acked_unjudged,
            figures.definite,
            figures.indefinite,
            figures.records_read,
            figures.readers,
            figures.shards
        )?;
        self.write_findings(to)
    }

    /// Writes what was found, and the verdict.
    pub(crate) fn write_findings(&self, to: &mut String) -> std::fmt::Result {
        for (kind, count) in &self.checked.counts {
            writeln!(to, "FOUND {count} x {kind}")?;
        }
        for anomaly in self.checked.anomalies.iter().take(SHOWN_MAX) {
            let shard = anomaly.shard.map_or_else(String::new, |shard| format!(" in {shard}"));
            writeln!(to, "  {}{shard}: {}", anomaly.kind, anomaly.detail)?;
        }
        for violation in &self.violations {
            writeln!(to, "VIOLATION at {:.1} s: {}", violation.at as f64 / 1e9, violation.what)?;
        }
        for kind in &self.missing {
            writeln!(to, "MISSING: `{}` did not happen, or not often enough", kind.name())?;
        }
        let Settings { name, seed, results, .. } = &self.settings;
        let verdict = if self.passed() { "PASSED" } else { "FAILED" };
        writeln!(to, "{verdict}: {name}, seed {seed}; report: {}", results.join("report.html").display())?;
        if !self.passed() {
            writeln!(to, "again: {}", self.settings.repeat)?;
        }
        Ok(())
    }
}

/// Records a violation for every panic in a node's log.
fn note_panics(settings: &Settings, recorder: &Recorder) -> anyhow::Result<()> {
    for entry in std::fs::read_dir(&settings.results)?.flatten() {
        if entry.path().extension().is_some_and(|extension| extension == "log") {
            let log = std::fs::read_to_string(entry.path()).unwrap_or_default();
            for line in log.lines().filter(|line| line.contains(PANIC)) {
                recorder.violation(format!("{}: {line}", entry.file_name().to_string_lossy()));
            }
        }
    }
    Ok(())
}
