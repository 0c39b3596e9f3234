//! The end of a run: the checker's verdict and the other results.

use thalweg_checker::Producer;
use thalweg_marks::Branch;

use super::{Director, Files};
use crate::marks;
use crate::seed_result::{SeedResult, cpu_ms};
use crate::workload::{delivery, failover, tiering};

impl Director {
    /// Checks the invariants for the last time.
    pub(super) fn finish(&mut self, finished: bool) {
        self.invariants.check(&self.world, true);
        self.report_panics();
        self.world.trace(format_args!("{}", if finished { "finished" } else { "broken off" }));
    }

    /// Runs the checker and collects the outcome.
    pub(super) fn judge(self, files: &Files) -> SeedResult {
        let world = self.world;
        let simulated_ms = world.time.now_ms();
        let result = |figures: thalweg_checker::Figures| SeedResult {
            seed: world.plan.seed,
            violations: world.violations(),
            is_cut_short: self.is_cut_short,
            coverage: world.coverage(),
            events: self.happened,
            simulated_ms,
            cpu_ms: cpu_ms(),
            nodes: world.plan.nodes,
            acked: figures.acked,
            indefinite: figures.indefinite,
            records_read: figures.records_read,
            acked_unjudged: figures.acked_unjudged,
            trace: world.trace.finish(),
        };
        if self.is_cut_short {
            // The clients were interrupted, so their history is incomplete.
            return result(thalweg_checker::Figures::default());
        }
        delivery::judge(&world);
        tiering::judge(&world);
        failover::judge(&world);
        let mut history = world.recorder.take();
        // The manual lists these exceptions to the recognition of an SDK's retries.
        if world.time.was_moved() || world.has_covered(&marks::of_branch(Branch::ParentCallsUnknown)) {
            let of_sdks = history.writes.iter_mut().filter(|write| write.producer == Producer::Sdk);
            of_sdks.for_each(|write| write.producer = Producer::Plain);
        }
        if let Some(path) = &files.history {
            let mut bytes = Vec::new();
            thalweg_checker::json::write(&history, &mut bytes).expect("memory takes what it is given");
            std::fs::write(path, bytes).expect("the history can be written");
        }
        let mut options = thalweg_checker::Options::default();
        if world.time.was_moved() {
            world.cover("time has moved");
            // In the log's time, much time passes at once. Expired records are then still served until
            // the next retention check, however old they are.
            options.retention_slack_ms = u64::MAX;
        }
        let figures = match thalweg_checker::check(&history, &options) {
            Ok(report) => {
                for anomaly in &report.anomalies {
                    let detail = format!("{:?} {:?}: {}", anomaly.shard, anomaly.position, anomaly.detail);
                    world.violated(&format!("checker: {}", anomaly.kind), detail);
                }
                report.figures
            }
            Err(malformed) => {
                world.violated("harness", format!("the history is malformed: {malformed}"));
                thalweg_checker::Figures::default()
            }
        };
        if figures.acked_unjudged > 0 && world.violations().is_empty() {
            world.violated("unjudged", format!("{} acknowledged records were never read", figures.acked_unjudged));
        }
        world.trace(format_args!("judged {figures:?}"));
        result(figures)
    }
}
