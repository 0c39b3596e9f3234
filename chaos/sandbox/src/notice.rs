//! Lines by which a test that passes tells the test runner what it has repeated or left out.
//!
//! ```text
//!   repeated: TEST: reason
//!   not tested: WHAT: why
//! ```
//! Holds: each is one whole line on the standard error of the process, past the capture of the test harness.
//!
//! Tests under `crates/` may not depend on this package. They include this file by its path, so it uses only `std`.

use std::fmt::Display;
use std::io::Write;

/// Most characters of a reason.
const REASON_CHARS_MAX: usize = 400;

/// Says that the running test makes another attempt. Call it on the thread of the test, which has the test's name.
pub fn repeated(reason: impl Display) {
    let reason = reason.to_string();
    println!("an attempt has failed: {reason}");
    write(&line("repeated", std::thread::current().name().unwrap_or("a thread without a name"), &reason));
}

/// Says that a check is skipped for want of a tool or a right.
///
/// # Panics
/// If [`is_required`].
pub fn not_tested(what: &str, why: impl Display) {
    assert!(!is_required(), "{what} must be tested here, because CI or THALWEG_CHAOS_REQUIRED is set: {why}");
    left_out(what, why);
}

/// As [`not_tested`], but never a failure. For what CI does not provide either, such as a certain file system.
pub fn left_out(what: &str, why: impl Display) {
    write(&line("not tested", what, &why.to_string()));
}

/// Whether a test that lacks a tool or a right must fail.
pub fn is_required() -> bool {
    let variable = |name| std::env::var_os(name).unwrap_or_default();
    !variable("CI").is_empty() || variable("THALWEG_CHAOS_REQUIRED") == "1"
}

/// Passes on the notices in the output of a child process.
pub fn pass_on(output: &str) {
    output.lines().filter(|line| line.starts_with("repeated: ") || line.starts_with("not tested: ")).for_each(write);
}

fn line(kind: &str, subject: &str, reason: &str) -> String {
    let words: Vec<&str> = reason.split_whitespace().collect();
    let reason: String = words.join(" ").chars().take(REASON_CHARS_MAX).collect();
    format!("{kind}: {subject}: {reason}")
}

fn write(line: &str) {
    // The harness may have begun a line with the name of the test. One write keeps other threads out of this one.
    let _ = std::io::stderr().write_all(format!("\n{line}\n").as_bytes());
}
