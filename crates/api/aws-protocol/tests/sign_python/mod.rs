//! Runs a Python script of these tests against botocore, and installs botocore if it is missing.
//!
//! Holds: if botocore cannot be installed, the test prints that and passes, except in CI, where it fails.

use std::fs::File;
use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::{env, fs};

/// The version that the scripts were written for.
const BOTOCORE: &str = "botocore==1.45.15";

/// The output of the script; `None` if botocore is not available.
pub(crate) fn run(script: &str, input: &[u8]) -> Option<String> {
    let python = match python() {
        Ok(python) => python,
        Err(reason) => {
            crate::notice::not_tested(script, format!("needs {BOTOCORE}: {reason}"));
            return None;
        }
    };
    let script =
        PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").expect("cargo runs this")).join("tests").join(script);
    let mut child = Command::new(python)
        .arg(script)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the interpreter of a virtual environment runs");
    let mut stdin = child.stdin.take().expect("stdin is piped");
    stdin.write_all(input).expect("the script reads all its input before it prints");
    drop(stdin);
    let output = child.wait_with_output().expect("the script ends");
    let said = [&output.stdout, &output.stderr].map(|said| String::from_utf8_lossy(said)).concat();
    assert!(output.status.success(), "{}: {said}", output.status);
    Some(String::from_utf8(output.stdout).expect("the script prints UTF-8"))
}

/// The Python interpreter of a virtual environment with botocore.
fn python() -> Result<PathBuf, String> {
    let home = env::var_os("HOME").map_or_else(env::temp_dir, PathBuf::from);
    let cache = home.join(".cache/thalweg");
    let explain = |error: std::io::Error| error.to_string();
    fs::create_dir_all(&cache).map_err(explain)?;
    // Test programs may run at the same time, and share this environment.
    let lock = File::create(cache.join("venv.lock")).map_err(explain)?;
    lock.lock().map_err(explain)?;
    let (venv, python) = (cache.join("venv"), cache.join("venv/bin/python"));
    let has_version = format!("import botocore; assert 'botocore==' + botocore.__version__ == '{BOTOCORE}'");
    if succeeds(Command::new(&python).args(["-c", &has_version])).is_err() {
        succeeds(Command::new("python3").args(["-m", "venv"]).arg(venv))?;
        let install = ["-m", "pip", "install", "--quiet", "--disable-pip-version-check", BOTOCORE];
        succeeds(Command::new(&python).args(install))?;
    }
    Ok(python)
}

fn succeeds(command: &mut Command) -> Result<(), String> {
    let Output { status, stderr, .. } = command.output().map_err(|error| format!("{command:?}: {error}"))?;
    let said = String::from_utf8_lossy(&stderr);
    if status.success() { Ok(()) } else { Err(format!("{command:?}: {status}: {}", said.trim())) }
}
