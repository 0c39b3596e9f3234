//! Runs many seeds on all cores, each in a process of its own, and sums up their results.
//!
//! This is the same binary as a simulation, so the clocks of this process are replaced too. The real time
//! comes from `/proc`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::faults::FaultKind;
use crate::seed_result::SeedResult;
use crate::world::Violation;

/// Maximum CPU time of a seed. A heavy one needs a few minutes; one that needs more is in an endless loop.
const SEED_CPU_S_MAX: u64 = 480;
/// Maximum real time of a seed. One that needs more waits for something that never happens, or for a processor.
const SEED_WALL_S_MAX: u64 = 1_200;
/// Number of seeds between two progress lines when stderr is not a terminal.
const TELL_EVERY: usize = 250;
/// Number of seeds from which on every kind of fault must have occurred.
const COVERS_ALL_FROM: usize = 100;

/// Settings of a sweep.
#[derive(clap::Args, Clone, Debug, Default)]
pub struct Sweep {
    /// The first seed. Higher seeds have more: from 5,000 on most kinds of faults, from 1,000,000 on extreme
    /// sizes of the nodes' logs, from 2,000,000 on copied nodes and older states of a disk, from 3,000,000 on consumer
    /// groups and plain records, from 4,000,000 on other reserves of disk space, from 5,000,000 on accidents of operators,
    /// from 6,000,000 on a delivery, from 7,000,000 to 7,999,999 a trigger and a queue, from 8,000,000 on lease tables,
    /// from 9,000,000 on all jobs with backups, from 10,000,000 on tiering, and from 11,000,000 on a standby.
    /// Those from 4,500,000 to 4,999,999 have Kafka's clients. Those from 12,000,000 to 12,999,999 have the same, and
    /// also delete records and add partitions. Those from 13,000,000 to 13,999,999 have a compacted topic. Those from
    /// 14,000,000 to 14,999,999 repeat the four ranges before them with encrypted streams. Those from 16,000,000 to
    /// 16,999,999 have follower reads and pipelined writes, and those from 17,000,000 to 17,999,999 add trims and snapshots.
    #[arg(long, default_value_t = crate::extras::WORK_SEEDS.start)]
    from: u64,
    /// Maximum number of seeds; without `--hours` the exact number. Default 16, or unlimited with `--hours`.
    #[arg(long)]
    seeds: Option<u64>,
    /// Runs seeds until this number of hours has been simulated.
    #[arg(long)]
    hours: Option<f64>,
    /// Ends after this number of minutes, also if `--hours` is not reached.
    #[arg(long)]
    minutes: Option<f64>,
    /// Number of parallel processes; default: one a core.
    #[arg(long)]
    jobs: Option<usize>,
    /// File with the arguments of seeds that once failed, one run a line. They run first, and count neither for
    /// `--seeds` nor for `--hours`.
    #[arg(long)]
    regressions: Option<PathBuf>,
    /// Runs this number of seeds twice, and as many of `--regressions`, and compares the traces, which must be equal.
    #[arg(long, default_value_t = 0)]
    twice: u64,
    /// Ends at the first seed that fails.
    #[arg(long)]
    fail_fast: bool,
    /// Additional arguments for every seed.
    #[arg(last = true)]
    rest: Vec<String>,
}

/// One process to run.
#[derive(Clone, Debug)]
struct Job {
    arguments: Vec<String>,
    twice: bool,
    /// Whether it is from `--regressions`.
    is_regression: bool,
}

impl Job {
    fn command(&self) -> String {
        format!("make simulate-seed ARGS=\"{}\"", self.arguments.join(" "))
    }
}

/// Sums over all seeds.
#[derive(Default)]
struct Total {
    /// Regressions count only here, in `compared` and in `failed`. Otherwise they would use up the hours of a sweep.
    regressions: usize,
    seeds: usize,
    simulated_ms: u64,
    node_ms: u64,
    cpu_ms: u64,
    acked: u64,
    read: u64,
    compared: usize,
    coverage: BTreeMap<String, u64>,
    failed: Vec<(Job, Vec<Violation>)>,
}

/// Runs the seeds. Returns `false` if any failed.
pub fn run(sweep: &Sweep) -> Result<bool, String> {
    let mut first: Vec<Job> = Vec::new();
    if let Some(path) = &sweep.regressions {
        first = regressions(path)?;
    }
    let jobs = sweep.jobs.unwrap_or_else(|| std::thread::available_parallelism().map_or(1, usize::from));
    let (next, total, began) = (AtomicU64::new(0), Mutex::new(Total::default()), uptime());
    std::thread::scope(|scope| {
        for _ in 0..jobs.max(1) {
            scope.spawn(|| {
                while let Some(job) = take(sweep, &first, &next, &total, began) {
                    let found = perform(&job);
                    note(&mut total.lock(), job, found);
                    progress(&total.lock(), began, sweep);
                }
            });
        }
    });
    let total = total.into_inner();
    Ok(summary(sweep, &total, uptime() - began))
}

fn take(sweep: &Sweep, first: &[Job], next: &AtomicU64, total: &Mutex<Total>, began: f64) -> Option<Job> {
    let number = next.fetch_add(1, Ordering::Relaxed);
    if let Some(job) = first.get(number as usize) {
        return Some(Job { twice: number < sweep.twice, ..job.clone() });
    }
    let number = number - first.len() as u64;
    let total = total.lock();
    let enough_hours = sweep.hours.is_some_and(|hours| total.simulated_ms as f64 / 3.6e6 >= hours);
    let enough_seeds = number >= sweep.seeds.unwrap_or(if sweep.hours.is_some() { u64::MAX } else { 16 });
    let late = sweep.minutes.is_some_and(|minutes| uptime() - began > minutes * 60.0);
    if enough_hours || enough_seeds || late || (sweep.fail_fast && !total.failed.is_empty()) {
        return None;
    }
    let seed = ["--seed".to_owned(), (sweep.from + number).to_string()];
    let arguments = seed.into_iter().chain(sweep.rest.clone()).collect();
    Some(Job { arguments, twice: number < sweep.twice, is_regression: false })
}

/// `--seed 17 --keep 3,5   # why it once failed`
fn regressions(path: &Path) -> Result<Vec<Job>, String> {
    let text = std::fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()))?;
    let lines = text.lines().map(|line| line.split('#').next().unwrap_or_default());
    let arguments = lines.map(|line| line.split_whitespace().map(str::to_owned).collect::<Vec<_>>());
    let job = |arguments| Job { arguments, twice: false, is_regression: true };
    Ok(arguments.filter(|words| !words.is_empty()).map(job).collect())
}

fn perform(job: &Job) -> Result<(SeedResult, usize), Violation> {
    let outcome = one(&job.arguments)?;
    if !job.twice {
        return Ok((outcome, 0));
    }
    let again = one(&job.arguments)?;
    if again.trace != outcome.trace {
        return Err(harness(format!("two runs differ: {:?} and {:?}", outcome.trace, again.trace)));
    }
    Ok((outcome, 1))
}

/// Runs one process and reads its outcome.
pub(crate) fn one(arguments: &[String]) -> Result<SeedResult, Violation> {
    let limits = format!("ulimit -t {SEED_CPU_S_MAX} 2>/dev/null; exec timeout {SEED_WALL_S_MAX} \"$0\" \"$@\"");
    let output = Command::new("sh")
        .args(["-c", &limits])
        // The running program itself, even if its file has been replaced.
        .arg(format!("/proc/{}/exe", std::process::id()))
        .arg("--json")
        .args(arguments)
        .stdin(Stdio::null())
        .output()
        .map_err(|error| harness(format!("cannot start: {error}")))?;
    let said = String::from_utf8_lossy(&output.stdout);
    said.lines().rev().find_map(|line| serde_json::from_str(line).ok()).ok_or_else(|| {
        let complaint = String::from_utf8_lossy(&output.stderr);
        let last: Vec<&str> = complaint.lines().rev().take(5).collect();
        harness(format!(
            "ended with {} and no outcome (a seed is killed after {SEED_CPU_S_MAX} s of CPU time, or {SEED_WALL_S_MAX} s \
             of real time); its last lines: {last:?}",
            output.status
        ))
    })
}

fn harness(detail: String) -> Violation {
    Violation { invariant: "harness".to_owned(), at_ms: 0, detail }
}

fn note(total: &mut Total, job: Job, found: Result<(SeedResult, usize), Violation>) {
    if job.is_regression {
        total.regressions += 1;
    } else {
        total.seeds += 1;
    }
    let violations = match found {
        Ok((outcome, compared)) if job.is_regression => {
            total.compared += compared;
            outcome.violations
        }
        Ok((outcome, compared)) => {
            total.simulated_ms += outcome.simulated_ms;
            total.node_ms += outcome.simulated_ms * outcome.nodes;
            total.cpu_ms += outcome.cpu_ms;
            total.acked += outcome.acked;
            total.read += outcome.records_read;
            total.compared += compared;
            for (what, count) in outcome.coverage {
                *total.coverage.entry(what).or_default() += count;
            }
            outcome.violations
        }
        Err(violation) => vec![violation],
    };
    if let Some(first) = violations.first() {
        let line = format!("FAILED {}: {}: {}", job.arguments.join(" "), first.invariant, first.detail);
        eprintln!("\r{:<100}", line.chars().take(220).collect::<String>());
        total.failed.push((job, violations));
    }
}

fn progress(total: &Total, began: f64, sweep: &Sweep) {
    let looked_at = std::io::stderr().is_terminal();
    if !looked_at && !(total.regressions + total.seeds).is_multiple_of(TELL_EVERY) {
        return;
    }
    let hours = total.simulated_ms as f64 / 3.6e6;
    let goal = sweep.hours.map(|goal| format!(" of {goal}")).unwrap_or_default();
    let (before, after) = if looked_at { ("\r", " ") } else { ("", "\n") };
    eprint!(
        "{before}{} regressions, {} seeds, {hours:.2}{goal} simulated hours, {} failed, {:.0} s{after}",
        total.regressions,
        total.seeds,
        total.failed.len(),
        uptime() - began
    );
    let _ = std::io::stderr().flush();
}

/// Prints the summary. Returns whether the sweep passed.
fn summary(sweep: &Sweep, total: &Total, wall_s: f64) -> bool {
    let (hours, cpu_s) = (total.simulated_ms as f64 / 3.6e6, total.cpu_ms as f64 / 1e3);
    println!();
    println!("{} regressions and {} seeds; {} run twice and compared", total.regressions, total.seeds, total.compared);
    println!(
        "{hours:.2} simulated cluster-hours ({:.2} node-hours) in {cpu_s:.0} s of CPU ({:.0} times as fast), {wall_s:.0} s",
        total.node_ms as f64 / 3.6e6,
        hours * 3600.0 / cpu_s.max(0.01),
    );
    println!("{} records acknowledged, {} read", total.acked, total.read);
    for (what, count) in &total.coverage {
        println!("  {count:>7} {what}");
    }
    let kinds: BTreeSet<String> = kinds(sweep).map(|kind| kind.name()).collect();
    let never: Vec<&str> = kinds.iter().map(String::as_str).filter(|kind| !came(&total.coverage, kind)).collect();
    println!("{} of {} kinds of faults occurred", kinds.len() - never.len(), kinds.len());
    let is_complete = sweep.hours.is_none_or(|goal| hours >= goal);
    let uncovered = is_complete && total.seeds >= COVERS_ALL_FROM && !never.is_empty();
    if !never.is_empty() {
        println!("never: {}", never.join(", "));
    }
    if !is_complete {
        println!("the time was over before all hours were simulated");
    }
    by_kind(total);
    println!("{} passed, {} failed", total.regressions + total.seeds - total.failed.len(), total.failed.len());
    total.failed.is_empty() && !uncovered
}

/// The kinds that these seeds may draw from.
fn kinds(sweep: &Sweep) -> impl Iterator<Item = FaultKind> {
    let plain = sweep.rest.iter().any(|argument| argument == "--plain");
    FaultKind::of_seed(if plain { 0 } else { sweep.from })
}

/// Whether a kind occurred. For an operation, the cluster must have completed it at least once.
fn came(coverage: &BTreeMap<String, u64>, kind: &str) -> bool {
    let asked_for = format!("operation {kind} ");
    let mut words = coverage.keys().filter_map(|what| what.strip_prefix(&asked_for)).peekable();
    let done = words.peek().is_none() || words.any(|word| ["done", "created", "deleted"].contains(&word));
    done && coverage.contains_key(&format!("fault {kind}"))
}

fn by_kind(total: &Total) {
    let mut kinds: BTreeMap<&str, Vec<&Job>> = BTreeMap::new();
    for (job, violations) in &total.failed {
        let named: BTreeSet<&str> = violations.iter().map(|violation| violation.invariant.as_str()).collect();
        named.into_iter().for_each(|kind| kinds.entry(kind).or_default().push(job));
    }
    for (kind, jobs) in kinds {
        println!("FAILED {kind}: {} seeds; for one:\n    {}", jobs.len(), jobs[0].command());
        let rest: Vec<String> = jobs.iter().skip(1).take(20).map(|job| job.arguments.join(" ")).collect();
        if !rest.is_empty() {
            println!("    also {}", rest.join("; "));
        }
    }
}

/// Seconds since the machine started.
fn uptime() -> f64 {
    let text = std::fs::read_to_string("/proc/uptime").unwrap_or_default();
    text.split_whitespace().next().and_then(|seconds| seconds.parse().ok()).unwrap_or(0.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn regressions_do_not_use_up_the_hours_of_new_seeds() {
        let sweep = Sweep { from: 70, hours: Some(1.0), twice: 1, ..Sweep::default() };
        let known = vec![Job { arguments: vec!["known".to_owned()], twice: false, is_regression: true }; 2];
        let (next, total) = (AtomicU64::new(0), Mutex::new(Total::default()));
        let mut taken = Vec::new();
        while let Some(job) = take(&sweep, &known, &next, &total, 0.0) {
            taken.push((job.arguments.join(" "), job.twice));
            let half_an_hour = SeedResult { simulated_ms: 1_800_000, ..SeedResult::default() };
            note(&mut total.lock(), job, Ok((half_an_hour, 0)));
        }
        let expected = [("known", true), ("known", false), ("--seed 70", true), ("--seed 71", false)];
        assert_eq!(taken, expected.map(|(arguments, twice)| (arguments.to_owned(), twice)));
    }
}
