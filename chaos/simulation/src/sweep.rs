//! Runs many plans on all cores, each in a process of its own, and sums up their results.
//!
//! This is the same binary as a simulation, so the clocks of this process are replaced too. The real time
//! comes from `/proc`.

mod coverage;
mod total;

use std::io::{IsTerminal, Write};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::Context;
use parking_lot::Mutex;
use total::Total;

use crate::generator::Request;
use crate::plan::Plan;
use crate::process;
use crate::recorded::{self, Recorded};
use crate::seed_result::SeedResult;

/// Number of runs between two progress lines when stderr is not a terminal.
const REPORT_EVERY: usize = 50;
/// Number of seeds if neither their number nor the time is limited.
const SEEDS_DEFAULT: u64 = 16;

/// Settings of a sweep.
#[derive(clap::Args, Clone, Debug, Default)]
pub struct Sweep {
    #[command(flatten)]
    request: Request,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// Number of seeds. Default 16, or unlimited with `--minutes`.
    #[arg(long)]
    seeds: Option<u64>,
    /// Begins no further seed after this number of minutes.
    #[arg(long)]
    minutes: Option<f64>,
    /// Number of parallel processes; default: one per core.
    #[arg(long)]
    jobs: Option<usize>,
    /// Files of recorded plans, or folders with such files. They run first, and do not count for `--seeds`.
    #[arg(long, num_args = 1..)]
    recorded: Vec<PathBuf>,
    /// Runs this number of seeds twice, and as many recorded plans, and compares the traces, which must be equal.
    #[arg(long, default_value_t = 0)]
    twice: u64,
    /// Ends at the first run that fails.
    #[arg(long)]
    fail_fast: bool,
    /// Folder for the plans of the seeds that fail; default: `thalweg-simulate` in the temporary folder.
    #[arg(long)]
    failures: Option<PathBuf>,
    /// Appends the result of each run to this file, as one line of JSON.
    #[arg(long)]
    results: Option<PathBuf>,
}

/// One plan to run.
#[derive(Clone, Debug)]
struct Job {
    plan: Plan,
    twice: bool,
    /// The file of a recorded plan.
    file: Option<PathBuf>,
}

/// Runs the plans. Returns whether the sweep passed.
pub fn run(sweep: &Sweep) -> anyhow::Result<bool> {
    let recorded = sweep.recorded_jobs()?;
    let jobs = sweep.jobs.unwrap_or_else(|| std::thread::available_parallelism().map_or(1, usize::from));
    let next = AtomicU64::new(0);
    let total = Mutex::new(Total::default());
    let began = uptime();
    let work = || {
        while let Some(job) = sweep.job(next.fetch_add(1, Ordering::Relaxed), &recorded, uptime() - began) {
            let result = job.perform();
            let mut total = total.lock();
            let failure = sweep.save(&job, &result)?;
            total.add(&job, result, failure);
            report_progress(&total, uptime() - began);
            if sweep.fail_fast && total.has_failures() {
                break;
            }
        }
        anyhow::Ok(())
    };
    std::thread::scope(|scope| {
        let workers = Vec::from_iter((0..jobs.max(1)).map(|_| scope.spawn(work)));
        workers.into_iter().try_for_each(|worker| worker.join().expect("a worker does not panic"))
    })?;
    Ok(total.into_inner().summarise(sweep.request.is_unrestricted(), uptime() - began))
}

impl Sweep {
    fn recorded_jobs(&self) -> anyhow::Result<Vec<Job>> {
        let mut jobs = Vec::new();
        for path in &self.recorded {
            for file in if path.is_dir() { recorded::files_in(path)? } else { vec![path.clone()] } {
                let twice = (jobs.len() as u64) < self.twice;
                jobs.push(Job { plan: Recorded::read(&file)?.plan, twice, file: Some(file) });
            }
        }
        Ok(jobs)
    }

    /// The job with this number, unless the sweep is over. No time limit leaves out a recorded plan.
    fn job(&self, number: u64, recorded: &[Job], elapsed_s: f64) -> Option<Job> {
        let Some(number) = number.checked_sub(recorded.len() as u64) else {
            return Some(recorded[number as usize].clone());
        };
        let seeds = self.seeds.unwrap_or(if self.minutes.is_some() { u64::MAX } else { SEEDS_DEFAULT });
        let is_late = self.minutes.is_some_and(|minutes| elapsed_s > minutes * 60.0);
        let job = || Job { plan: self.request.plan(self.from + number), twice: number < self.twice, file: None };
        (number < seeds && !is_late).then(job)
    }

    /// Writes the result, and the plan of a seed that has failed. Returns the file of the plan if it has failed.
    fn save(&self, job: &Job, result: &SeedResult) -> anyhow::Result<Option<PathBuf>> {
        if let Some(path) = &self.results {
            let line = serde_json::to_string(result)?;
            let file = std::fs::File::options().create(true).append(true).open(path);
            let written = file.and_then(|mut file| writeln!(file, "{line}"));
            written.with_context(|| format!("cannot append to {}", path.display()))?;
        }
        let Some(first) = result.violations.first() else { return Ok(None) };
        if job.file.is_some() {
            return Ok(job.file.clone());
        }
        let folder = self.failures.clone().unwrap_or_else(|| std::env::temp_dir().join("thalweg-simulate"));
        let path = folder.join(format!("{}.json", job.plan.seed));
        let text = Recorded { cause: first.to_string(), plan: job.plan.clone() }.to_text();
        let written = std::fs::create_dir_all(&folder).and_then(|()| std::fs::write(&path, text));
        written.with_context(|| format!("cannot write {}", path.display()))?;
        Ok(Some(path))
    }
}

impl Job {
    fn perform(&self) -> SeedResult {
        let result = process::run(&self.plan);
        match self.twice.then(|| process::run(&self.plan).trace) {
            Some(again) if again != result.trace => {
                process::failed(&self.plan, format!("two runs differ: {:?} and {again:?}", result.trace))
            }
            _ => result,
        }
    }
}

fn report_progress(total: &Total, elapsed_s: f64) {
    if std::io::stderr().is_terminal() {
        eprint!("\r{total}, {elapsed_s:.0} s ");
    } else if total.runs().is_multiple_of(REPORT_EVERY) {
        eprintln!("{total}, {elapsed_s:.0} s");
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
    fn recorded_plans_run_first_and_count_neither_as_seeds_nor_for_the_time_limit() {
        let sweep = Sweep { from: 70, seeds: Some(2), minutes: Some(1.0), twice: 1, ..Sweep::default() };
        let recorded = [Job { plan: sweep.request.plan(5), twice: false, file: Some("5.json".into()) }];
        let jobs = |elapsed_s| {
            let jobs = (0..).map_while(|number| sweep.job(number, &recorded, elapsed_s));
            Vec::from_iter(jobs.map(|job| (job.plan.seed, job.twice)))
        };
        assert_eq!(jobs(0.0), [(5, false), (70, true), (71, false)]);
        assert_eq!(jobs(61.0), [(5, false)]);
    }
}
