//! A short run against real servers, as `make chaos SCENARIO=smoke` does it.

use std::path::{Path, PathBuf};
use std::process::Command;

use thalweg_sandbox::{notice, thalweg_binary};

fn scenario(name: &str) -> PathBuf {
    PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").expect("cargo runs this")).join("../scenarios").join(name)
}

#[test]
fn a_cluster_whose_nodes_die_halt_lose_power_and_are_cut_off_keeps_every_promise() {
    let results = Path::new(env!("CARGO_TARGET_TMPDIR")).join("chaos-smoke");
    let mut chaos = Command::new(env!("CARGO_BIN_EXE_thalweg-chaos"));
    chaos.arg("run").arg(scenario("smoke.toml")).arg("--die-with-parent");
    chaos.arg("--binary").arg(thalweg_binary()).arg("--results").arg(&results);
    let output = chaos.output().expect("the program was just built");
    let (said, told) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    println!("{told}{said}");
    if let Some(why) = said.lines().find_map(|line| line.strip_prefix("not run here: ")) {
        return notice::not_tested("process chaos", why);
    }
    assert!(output.status.success(), "see {}", results.display());
    assert!(said.contains("PASSED: smoke"), "it ended without a verdict");
    let report = std::fs::read_to_string(results.join("report.html")).expect("a run leaves a report");
    assert!(report.contains("<svg") && report.contains("power-cut") && !report.contains("http://"));
}
