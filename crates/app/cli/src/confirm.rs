//! Confirmation before something is deleted or given up: on a terminal its name must be typed.

use std::io::{BufRead, IsTerminal, Write};

use crate::exit::Failure;

/// Returns `Ok` if the deletion is confirmed, by `--yes` or by the name typed on a terminal.
pub fn by_name(what: &str, name: &str, yes: bool) -> anyhow::Result<()> {
    let question = format!("This will {what} `{name}` and its data permanently. Type the name to confirm: ");
    by_word(&format!("{what} `{name}`"), &question, name, yes)
}

/// As [`by_name`], for a change that keeps the data; `effect` says what it means.
pub fn by_typing(what: &str, name: &str, effect: &str, yes: bool) -> anyhow::Result<()> {
    let question = format!("This will {what} `{name}`: {effect}. Type the name to confirm: ");
    by_word(&format!("{what} `{name}`"), &question, name, yes)
}

/// Asks a question to which only `word` is a yes. `change` completes the hint where there is no terminal.
pub fn by_word(change: &str, question: &str, word: &str, yes: bool) -> anyhow::Result<()> {
    if yes {
        return Ok(());
    }
    if !std::io::stdin().is_terminal() {
        return Err(
            Failure::usage(format!("cannot ask for confirmation without a terminal: add --yes to {change}")).into()
        );
    }
    eprint!("{question}");
    std::io::stderr().flush()?;
    let mut answer = String::new();
    std::io::stdin().lock().read_line(&mut answer)?;
    if answer.trim() == word { Ok(()) } else { Err(Failure::usage("not confirmed; nothing was done").into()) }
}
