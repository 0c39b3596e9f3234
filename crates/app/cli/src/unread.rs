//! Tells the user of standard input that a command does not read.
//!
//! It is a warning, and nothing is consumed, because the input may be that of a script around the command.

use std::io::IsTerminal;

use crate::output::tell;

/// Warns if a file or a pipe has input waiting. `remedy` says how the command would read it. A command calls this late, so
/// that the writer of a pipe has begun.
pub fn warn(remedy: &str) {
    let stdin = std::io::stdin();
    // A loop such as `while read` has begun to read its file.
    let is_of_script = rustix::fs::tell(&stdin).is_ok_and(|position| position > 0);
    // Reading a file under this name does not move the position of standard input.
    let is_named = std::env::args_os().any(|argument| argument.as_encoded_bytes().ends_with(b"/dev/stdin"));
    if !stdin.is_terminal()
        && !is_of_script
        && !is_named
        && rustix::io::ioctl_fionread(&stdin).is_ok_and(|bytes| bytes > 0)
    {
        tell(&format!("warning: standard input was not read: {remedy}"));
    }
}
