//! Replaces this process with `thalweg-sql`.
//!
//! Holds: the process id, the environment and the open files stay, so signals, the terminal and the exit code need no
//! forwarding. Only a program of this version runs, because the help and the checks of the arguments are those of this one.

use std::env;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use anyhow::{Context, bail};
use clap::CommandFactory;
use rustix::fs::{Access, access};
use thalweg_cli::command_line::subcommands_first;
use thalweg_types::visible;

use super::SqlArgs;
use crate::cli::Cli;
use crate::exit::Failure;

const PROGRAM: &str = "thalweg-sql";
const VERSION: &str = env!("CARGO_PKG_VERSION");
const REMEDY: &str = "all packages include both programs, and in a checkout `make dev SQL=1` builds both";

/// Returns only if `thalweg-sql` cannot take over. It parses the arguments again.
pub(crate) async fn run(_: SqlArgs) -> anyhow::Result<ExitCode> {
    let program = find()?;
    check_version(&program)?;
    let words = subcommands_first(&Cli::command(), env::args_os().collect());
    // The first two are this program and `sql`.
    let error = Command::new(&program).args(&words[2..]).exec();
    Err(error).with_context(|| cannot_start(&program))
}

/// The program beside the real file of this one, or else on `PATH`.
fn find() -> anyhow::Result<PathBuf> {
    let own = env::current_exe().and_then(std::fs::canonicalize).ok();
    let beside = own.as_deref().and_then(Path::parent).map(Path::to_owned);
    let path = env::var_os("PATH").unwrap_or_default();
    // An empty entry would mean the current folder, whose files may be anyone's.
    let on_path = env::split_paths(&path).filter(|folder| !folder.as_os_str().is_empty());
    let candidates = beside.iter().cloned().chain(on_path).map(|folder| folder.join(PROGRAM));
    let files: Vec<PathBuf> = candidates.filter(|file| file.is_file()).collect();
    // As a shell does, pass over files that this user may not run.
    if let Some(program) = files.iter().find(|file| access(*file, Access::EXEC_OK).is_ok()) {
        return Ok(program.clone());
    }
    if let Some(file) = files.first() {
        bail!("{}: Permission denied; make it executable with `chmod +x`", cannot_start(file));
    }
    let folder = beside.as_deref().map_or_else(|| "this program's directory".to_owned(), shown);
    let text = format!("SQL needs the program `{PROGRAM}`, which is neither in {folder} nor on PATH: {REMEDY}");
    Err(Failure::usage(text).into())
}

fn check_version(program: &Path) -> anyhow::Result<()> {
    // `output` does not pass on stdin, which may have the statements.
    let answer = Command::new(program).arg("--version").output().with_context(|| cannot_start(program))?;
    if !answer.status.success() {
        let why = String::from_utf8_lossy(&answer.stderr);
        bail!("{}: `--version` failed with {}: {}", cannot_start(program), answer.status, visible(why.trim()));
    }
    let version = String::from_utf8_lossy(&answer.stdout);
    if version.trim() != format!("{PROGRAM} {VERSION}") {
        let (program, version) = (shown(program), visible(version.trim()));
        bail!("{program} is `{version}`, but this is thalweg {VERSION}: install the same version of both; {REMEDY}");
    }
    Ok(())
}

fn cannot_start(program: &Path) -> String {
    format!("cannot start {}", shown(program))
}

fn shown(path: &Path) -> String {
    format!("`{}`", visible(&path.to_string_lossy()))
}
