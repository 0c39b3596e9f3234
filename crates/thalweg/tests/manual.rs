//! The pages of the manual that show the program's commands.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use crate::with_cluster::{Dev, text};

const PROGRAM: &str = env!("CARGO_BIN_EXE_thalweg");

fn in_checkout(path: &str) -> PathBuf {
    PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").expect("cargo runs this")).join("../..").join(path)
}

#[test]
fn the_command_reference_shows_the_help_texts() {
    if Command::new("python3").arg("--version").output().is_err() {
        crate::notice::not_tested("the command reference", "`python3` is not on the PATH");
        return;
    }
    let generated = Command::new(in_checkout(".ci/manual/commands.py")).arg(PROGRAM).output().unwrap();
    assert!(generated.status.success(), "{}", text(&generated.stderr));
    let path = in_checkout("docs/reference/commands.md");
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(&path, &generated.stdout).unwrap();
    }
    assert!(
        std::fs::read(path).unwrap() == generated.stdout,
        "the page is outdated; run UPDATE_GOLDEN=1 .ci/cargo test -p thalweg --test commands command_reference"
    );
}

/// A command that the reader leaves running in another terminal.
struct Terminal(Child);

impl Drop for Terminal {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The lines of a page's shell examples that run the program, except for one that starts the cluster.
fn command_lines(page: &str) -> Vec<String> {
    let page = std::fs::read_to_string(in_checkout(page)).unwrap();
    let lines = page.split("```sh\n").skip(1).flat_map(|block| block.lines().take_while(|line| *line != "```"));
    lines
        .filter(|line| line.starts_with("thalweg ") || line.contains("| thalweg "))
        .filter(|line| !line.starts_with("thalweg dev"))
        .map(str::to_owned)
        .collect()
}

#[test]
fn the_readme_and_then_getting_started_work_on_one_cluster() {
    let dev = Dev::start(3, &[]);
    let home = tempfile::tempdir().unwrap();
    let path = format!("{}:{}", Path::new(PROGRAM).parent().unwrap().display(), std::env::var("PATH").unwrap());
    let shell = |line: &str| {
        let mut command = Command::new("sh");
        command.args(["-c", line]).current_dir(home.path()).stdin(Stdio::null());
        command.env("HOME", home.path()).env("PATH", &path).env("BROWSER", "true");
        command.env("THALWEG_ENDPOINT", dev.endpoint());
        command
    };
    let mut terminals = Vec::new();
    for page in ["README.md", "docs/getting-started.md"] {
        let lines = command_lines(page);
        assert!(!lines.is_empty(), "{page} has no commands");
        for line in lines {
            let printed = if line.ends_with("# leave this running") {
                let mut terminal = Terminal(shell(&format!("exec {line}")).stdout(Stdio::piped()).spawn().unwrap());
                let mut first = String::new();
                BufReader::new(terminal.0.stdout.as_mut().unwrap()).read_line(&mut first).unwrap();
                terminals.push(terminal);
                first
            } else {
                let output = shell(&line).output().unwrap();
                assert!(output.status.success(), "{page}: `{line}`: {output:?}");
                String::from_utf8(output.stdout).unwrap()
            };
            if line.starts_with("thalweg tail") || line.starts_with("thalweg work") {
                assert!(printed.contains("hello"), "{page}: `{line}` printed {printed:?}");
            }
        }
    }
}
