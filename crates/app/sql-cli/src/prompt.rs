//! Reads statements from a terminal, with editing and a history. Ctrl-C ends a statement, and Ctrl-D the prompt.

use std::path::PathBuf;

use rustyline::DefaultEditor;
use rustyline::error::ReadlineError;
use thalweg_cli::exit;
use thalweg_cli::output::tell;

use super::query::Runner;

pub(super) async fn run(runner: &Runner) -> anyhow::Result<()> {
    let (mut editor, history) = (DefaultEditor::new()?, history_file());
    // The prompt also works without a home folder.
    let _ = history.as_ref().map(|file| editor.load_history(file));
    tell(
        "End a statement with `;`. SHOW TABLES; lists the streams, and DESCRIBE STREAM; lists a stream's columns. \
         Press Ctrl-D to exit.",
    );
    while let Some(text) = tokio::task::block_in_place(|| read(&mut editor))? {
        editor.add_history_entry(text.trim())?;
        let _ = history.as_ref().map(|file| editor.append_history(file));
        tokio::select! {
            outcome = runner.run(&text) => drop(outcome.map_err(|error| exit::report(&super::with_exit(error)))),
            _ = tokio::signal::ctrl_c() => tell("cancelled"),
        }
    }
    Ok(())
}

/// The lines up to one that ends with a semicolon; `None` at the end of the input.
fn read(editor: &mut DefaultEditor) -> Result<Option<String>, ReadlineError> {
    let mut text = String::new();
    while !text.trim_end().ends_with(';') {
        match editor.readline(if text.is_empty() { "sql> " } else { "  -> " }) {
            Ok(line) if text.is_empty() && matches!(line.trim().trim_end_matches(';'), "\\q" | "quit" | "exit") => {
                return Ok(None);
            }
            Ok(line) if line.trim().is_empty() => {}
            Ok(line) => text += &format!("{line}\n"),
            Err(ReadlineError::Interrupted) => text.clear(),
            Err(ReadlineError::Eof) => return Ok(None),
            Err(error) => return Err(error),
        }
    }
    Ok(Some(text))
}

fn history_file() -> Option<PathBuf> {
    let state = std::env::var_os("XDG_STATE_HOME").filter(|folder| !folder.is_empty()).map(PathBuf::from);
    let folder = state.or_else(|| Some(std::env::home_dir()?.join(".local/state")))?.join("thalweg");
    std::fs::create_dir_all(&folder).ok().map(|()| folder.join("sql-history"))
}
