//! Runs simulated clusters with a defect, seed after seed, until one breaks a promise.
//!
//! Invariant: a seed detects a defect only if the same program with the same seed keeps all promises
//! without it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::Value;

use crate::defects::Defect;
use crate::detection::{Detection, seconds};
use crate::source::SWITCH;

/// CPU limit of one seed. A seed that exceeds it does not end, which counts as a broken promise.
const SEED_CPU_S_MAX: u64 = 120;

/// The simulator, built with the defects.
pub(crate) struct Simulation {
    pub(crate) program: PathBuf,
    pub(crate) scenario: String,
    /// The first seed, and the maximum number of seeds.
    pub(crate) seeds: (u64, u64),
    /// CPU limit of all seeds of one defect.
    pub(crate) budget: Duration,
    /// Whether a seed passes without a defect, for the seeds that were tried.
    pub(crate) sound: RefCell<BTreeMap<u64, bool>>,
}

/// Result of one seed.
struct Run {
    broken: Option<String>,
    simulated_ms: u64,
    cpu_ms: u64,
}

impl Simulation {
    /// Runs seeds with a defect. Returns `None` if no seed within the limits fails because of it.
    pub(crate) fn detect(&self, defect: &Defect) -> Option<Detection> {
        let (mut simulated_ms, mut cpu_ms) = (0, 0);
        for seed in self.seeds.0..self.seeds.0 + self.seeds.1 {
            let run = self.run(seed, Some(defect));
            simulated_ms += run.simulated_ms;
            cpu_ms += run.cpu_ms;
            if let Some(broken) = run.broken.filter(|_| self.is_sound(seed)) {
                let cpu = seconds(Duration::from_millis(cpu_ms));
                let took = format!("{:.2} simulated hours, {cpu} of CPU", simulated_ms as f64 / 3.6e6);
                return Some(Detection { by: format!("seed {seed}: {broken}"), took });
            }
            if cpu_ms > self.budget.as_millis() as u64 {
                break;
            }
        }
        None
    }

    fn is_sound(&self, seed: u64) -> bool {
        *self.sound.borrow_mut().entry(seed).or_insert_with(|| self.run(seed, None).broken.is_none())
    }

    fn run(&self, seed: u64, defect: Option<&Defect>) -> Run {
        let mut simulate = Command::new("sh");
        simulate.args(["-c", &format!("ulimit -t {SEED_CPU_S_MAX} 2>/dev/null; exec \"$0\" \"$@\"")]);
        simulate.arg(&self.program).args(["--json", "--scenario", &self.scenario, "--seed", &seed.to_string()]);
        simulate.env(SWITCH, defect.map_or("", |defect| &defect.name)).stdin(Stdio::null()).stderr(Stdio::null());
        let output = simulate.output().expect("a shell starts");
        let said = String::from_utf8_lossy(&output.stdout);
        let outcome = said.lines().rev().find_map(|line| serde_json::from_str::<Value>(line).ok());
        outcome.map_or_else(Run::without_end, |outcome| Run::of(&outcome))
    }
}

impl Run {
    fn of(outcome: &Value) -> Run {
        let figure = |name: &str| outcome[name].as_u64().unwrap_or(0);
        let broken = outcome["violations"][0]["invariant"].as_str().map(str::to_owned);
        Run { broken, simulated_ms: figure("simulated_ms"), cpu_ms: figure("cpu_ms") }
    }

    fn without_end() -> Run {
        Run { broken: Some("it does not end".to_owned()), simulated_ms: 0, cpu_ms: SEED_CPU_S_MAX * 1_000 }
    }
}
