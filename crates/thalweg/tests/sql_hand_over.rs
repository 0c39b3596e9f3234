//! `thalweg sql` starts the program `thalweg-sql`, for which a script stands in.

use std::io::Write;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use tempfile::TempDir;

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// A folder `installed` with `thalweg` alone, and an empty folder `path`, which is all of `PATH`.
struct Installation(TempDir);

impl Installation {
    fn new() -> Installation {
        // On the file system of the program, for the hard link.
        let built = Path::new(env!("CARGO_BIN_EXE_thalweg"));
        let installation = Installation(tempfile::tempdir_in(built.parent().unwrap()).unwrap());
        for folder in ["installed", "path"] {
            std::fs::create_dir(installation.file(folder)).unwrap();
        }
        std::fs::hard_link(built, installation.file("installed/thalweg")).unwrap();
        installation
    }

    fn file(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Puts a `thalweg-sql` of this version into the folder, which runs `commands` for all but `--version`.
    fn add_sql(&self, folder: &str, version: &str, commands: &str) {
        let script = format!("#!/bin/sh\n[ \"$1\" = --version ] && echo thalweg-sql {version} && exit\n{commands}\n");
        // A shell writes it. If this process did, a child of another test could hold it open, and it would not start.
        let mut write = Command::new("sh");
        write.args(["-c", r#"printf %s "$1" > "$2" && chmod +x "$2""#, "sh", &script]);
        assert!(write.arg(self.file(folder).join("thalweg-sql")).status().unwrap().success());
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(self.file(program));
        command.env("PATH", self.file("path")).env("THALWEG_ENDPOINT", "127.0.0.1:1");
        command
    }

    fn run(&self, arguments: &[&str]) -> Output {
        self.command("installed/thalweg").args(arguments).output().unwrap()
    }
}

fn text(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).unwrap()
}

#[test]
fn the_second_program_gets_the_process_with_its_arguments_and_input_and_gives_the_exit_code() {
    let installation = Installation::new();
    let commands = r#"read -r line; printf '%s\n' "$$" "$THALWEG_ENDPOINT" "$line" "$@"; exit 4"#;
    installation.add_sql("installed", VERSION, commands);
    let mut command = installation.command("installed/thalweg");
    command.args(["sql", "--timeout", "5s", "--", "SELECT 'a  b', \"$HOME\""]);
    let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    process.stdin.take().unwrap().write_all(b"typed\n").unwrap();
    let expected = format!("{}\n127.0.0.1:1\ntyped\n--timeout\n5s\n--\nSELECT 'a  b', \"$HOME\"\n", process.id());
    let output = process.wait_with_output().unwrap();
    assert_eq!((output.status.code(), text(&output.stdout)), (Some(4), expected.as_str()));
}

#[test]
fn the_program_beside_the_real_file_wins_over_the_one_on_the_path() {
    let installation = Installation::new();
    symlink(installation.file("installed/thalweg"), installation.file("path/thalweg")).unwrap();
    let started = || installation.command("path/thalweg").arg("sql").output().unwrap().stdout;
    installation.add_sql("path", VERSION, "echo on the path");
    assert_eq!(text(&started()), "on the path\n");
    installation.add_sql("installed", VERSION, "echo beside");
    assert_eq!(text(&started()), "beside\n");
}

#[test]
fn a_missing_program_is_named_with_where_it_belongs_and_how_to_get_it() {
    let output = Installation::new().run(&["sql", "SELECT 1"]);
    assert_eq!(output.status.code(), Some(2), "{output:?}");
    for part in ["`thalweg-sql`", "/installed`", "PATH", "make dev SQL=1"] {
        assert!(text(&output.stderr).contains(part), "{part}: {output:?}");
    }
}

#[test]
fn a_program_of_another_version_is_not_run() {
    let installation = Installation::new();
    installation.add_sql("installed", "0.0.1", "echo ran");
    let output = installation.run(&["sql", "SELECT 1"]);
    assert_eq!((output.status.code(), text(&output.stdout)), (Some(1), ""), "{output:?}");
    for part in ["/installed/thalweg-sql`", "thalweg-sql 0.0.1", VERSION, "install the same version of both"] {
        assert!(text(&output.stderr).contains(part), "{part}: {output:?}");
    }
}

#[test]
fn a_program_that_cannot_start_is_named_with_the_cause() {
    let installation = Installation::new();
    std::fs::write(installation.file("installed/thalweg-sql"), "").unwrap();
    let output = installation.run(&["sql", "SELECT 1"]);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(text(&output.stderr).contains("/installed/thalweg-sql`: Permission denied"), "{output:?}");
}

#[test]
fn a_file_that_may_not_run_does_not_hide_the_program_on_the_path() {
    let installation = Installation::new();
    std::fs::write(installation.file("installed/thalweg-sql"), "").unwrap();
    installation.add_sql("path", VERSION, "echo ran");
    assert_eq!(text(&installation.run(&["sql", "SELECT 1"]).stdout), "ran\n");
}

#[test]
fn help_completions_and_usage_errors_need_no_second_program() {
    let installation = Installation::new();
    for arguments in [&["sql", "--help"][..], &["help", "sql"], &["completions", "bash"]] {
        let output = installation.run(arguments);
        assert!(output.status.success() && text(&output.stdout).contains("--max-read"), "{arguments:?}");
    }
    let output = installation.run(&["sql", "worker", "--concurrency", "0"]);
    assert_eq!(output.status.code(), Some(2), "{output:?}");
    assert!(text(&output.stderr).contains("--concurrency"), "{output:?}");
}
