//! Runs a plan in a process of its own. A run replaces the clocks and the entropy of its process, so it cannot share one.

use std::io::Write;
use std::process::{Command, Output, Stdio};

use crate::plan::Plan;
use crate::recorded::Recorded;
use crate::seed_result::SeedResult;
use crate::world::Violation;

/// Maximum CPU time of a run. A heavy one needs a minute or two; one that needs more is in an endless loop.
const CPU_S_MAX: u64 = 480;
/// Maximum real time of a run. One that needs more waits for something that never happens, or for a processor.
const WALL_S_MAX: u64 = 1_200;

/// The result of a plan. If the process reports none, the result has a violation that says why.
pub(crate) fn run(plan: &Plan) -> SeedResult {
    let output = match output(plan) {
        Ok(output) => output,
        Err(error) => return failed(plan, format!("cannot start the simulator: {error}")),
    };
    let printed = String::from_utf8_lossy(&output.stdout);
    printed.lines().rev().find_map(|line| serde_json::from_str(line).ok()).unwrap_or_else(|| {
        let complaint = String::from_utf8_lossy(&output.stderr);
        let last: Vec<&str> = complaint.lines().rev().take(5).collect();
        let limits = format!("a run is killed after {CPU_S_MAX} s of CPU time, or {WALL_S_MAX} s of real time");
        failed(plan, format!("ended with {} and no result ({limits}); its last lines: {last:?}", output.status))
    })
}

/// The result of a run that has not kept the rules of the simulation itself.
pub(crate) fn failed(plan: &Plan, detail: String) -> SeedResult {
    let violation = Violation { invariant: "harness".to_owned(), at_ms: 0, detail };
    SeedResult { seed: plan.seed, violations: vec![violation], ..SeedResult::default() }
}

fn output(plan: &Plan) -> std::io::Result<Output> {
    let limits = format!("ulimit -t {CPU_S_MAX} 2>/dev/null; exec timeout {WALL_S_MAX} \"$0\" \"$@\"");
    let mut child = Command::new("sh")
        .args(["-c", &limits])
        // The running program itself, even if its file has been replaced.
        .arg(format!("/proc/{}/exe", std::process::id()))
        .args(["--json", "--plan", "/dev/stdin"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    let text = Recorded { cause: String::new(), plan: plan.clone() }.to_text();
    child.stdin.take().expect("it is piped").write_all(text.as_bytes())?;
    child.wait_with_output()
}
