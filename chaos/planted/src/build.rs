//! Builds the copy of the tree that has the defects, once.
//!
//! The copy uses the target folder of ordinary builds to share their compiled dependencies. Cargo
//! derives the file names of compiled workspace crates from their path within the workspace, so the
//! copy would overwrite the ordinary ones. A `RUSTC_WORKSPACE_WRAPPER` changes these names. The
//! wrapper here is `env`, which only runs the compiler.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, bail};
use serde_json::Value;

use crate::defects::Defect;
use crate::layers::PACKAGES;

const NODE: &str = "thalweg";
const SIMULATION: &str = "thalweg-simulation";
const SIMULATOR: &str = "thalweg-simulate";
const CRASH: &str = "thalweg-crash";

/// A test program of a package.
#[derive(Clone, Debug)]
pub(crate) struct TestProgram {
    /// The package.
    pub(crate) package: String,
    /// The program.
    pub(crate) path: PathBuf,
    /// The working directory in which cargo runs it.
    pub(crate) dir: PathBuf,
}

/// The simulator and the crash suite.
pub(crate) struct Programs {
    pub(crate) simulation: PathBuf,
    pub(crate) crash: PathBuf,
}

/// The root of the workspace.
pub(crate) fn root() -> PathBuf {
    let manifest = PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").expect("cargo runs this"));
    manifest.ancestors().nth(2).expect("the crate lies two folders below the workspace").to_owned()
}

/// The copy of the tree that has the defects.
pub(crate) struct Tree {
    dir: PathBuf,
    target: PathBuf,
}

impl Tree {
    /// Copies the tree and inserts the defects.
    pub(crate) fn plant(defects: &[Defect]) -> anyhow::Result<Tree> {
        let program = std::env::current_exe().context("where this program lies")?;
        let target = program.ancestors().nth(2).context("cargo puts programs two folders below its target")?.to_owned();
        let dir = target.join("planted");
        crate::copy::make(&root(), &dir, defects)?;
        Ok(Tree { dir, target })
    }

    fn cargo(&self) -> Command {
        let mut cargo = Command::new(std::env::var("CARGO").unwrap_or_else(|_| "cargo".to_owned()));
        cargo.current_dir(&self.dir).env("CARGO_TARGET_DIR", &self.target).env("RUSTC_WORKSPACE_WRAPPER", "env");
        cargo
    }

    /// Builds the test programs with the defects.
    pub(crate) fn tests(&self) -> anyhow::Result<Vec<TestProgram>> {
        let mut build = self.cargo();
        build.args(["test", "--no-run", "--message-format=json"]);
        for package in PACKAGES {
            build.args(["-p", package]);
        }
        let messages = messages_of(build).context("the tests do not build with their defects")?;
        let programs: Vec<TestProgram> = messages.iter().filter_map(test_program).collect();
        if programs.is_empty() {
            bail!("cargo reported no test programs");
        }
        Ok(programs)
    }

    /// Builds the simulator and the crash suite with the defects, in the optimised profile
    /// `simulation`. The node is selected but not built: that gives the dependencies the features
    /// of the ordinary optimised build, so they are not compiled again.
    pub(crate) fn programs(&self) -> anyhow::Result<Programs> {
        let mut build = self.cargo();
        build.args(["build", "--profile", "simulation", "-p", NODE, "-p", SIMULATION, "-p", CRASH]);
        build.args(["--bin", SIMULATOR, "--bin", CRASH, "--message-format=json"]);
        let messages =
            messages_of(build).context("the simulator or the crash suite does not build with its defects")?;
        let built: Vec<PathBuf> = messages.iter().filter_map(executable).collect();
        let named = |name: &str| {
            let path = built.iter().find(|path| path.file_name().is_some_and(|file| file == name));
            set_aside(path.with_context(|| format!("cargo reported no program `{name}`"))?)
        };
        Ok(Programs { simulation: named(SIMULATOR)?, crash: named(CRASH)? })
    }
}

/// Runs cargo and returns its messages. Only errors of the compiler are printed: every defect is in
/// parentheses, and the compiler warns about each unnecessary pair.
fn messages_of(mut build: Command) -> anyhow::Result<Vec<Value>> {
    let output = build.stderr(Stdio::inherit()).output().context("running cargo")?;
    let text = String::from_utf8(output.stdout).context("cargo's messages are not UTF-8")?;
    let messages: Vec<Value> = text.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
    if !output.status.success() {
        let errors = messages.iter().map(|message| &message["message"]).filter(|message| message["level"] == "error");
        errors.filter_map(|error| error["rendered"].as_str()).for_each(|error| eprintln!("{error}"));
        bail!("cargo: {}", output.status);
    }
    Ok(messages)
}

fn test_program(message: &Value) -> Option<TestProgram> {
    let path = PathBuf::from(message["executable"].as_str()?);
    if message["profile"]["test"] != Value::Bool(true) {
        return None;
    }
    let manifest = Path::new(message["manifest_path"].as_str()?);
    let package = format!("thalweg-{}", manifest.parent()?.file_name()?.to_str()?);
    Some(TestProgram { package, path, dir: manifest.parent()?.to_owned() })
}

fn executable(message: &Value) -> Option<PathBuf> {
    message["executable"].as_str().map(PathBuf::from)
}

/// Copies a program to a path that ordinary builds do not overwrite.
fn set_aside(program: &Path) -> anyhow::Result<PathBuf> {
    let dir = program.parent().context("a program lies in a folder")?.join("planted");
    let copy = dir.join(program.file_name().context("a program has a name")?);
    std::fs::create_dir_all(&dir)?;
    // An earlier copy may still run, and a running program cannot be overwritten, only removed.
    let _ = std::fs::remove_file(&copy);
    std::fs::copy(program, &copy).with_context(|| copy.display().to_string())?;
    Ok(copy)
}
