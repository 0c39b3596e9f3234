//! Reads a secret from standard input: the first line that is not blank.

use std::io::{BufRead, IsTerminal, Write};
use std::time::Duration;

use thalweg_client::Secret;
use thalweg_input::lines::{Lines, SavedAs};

use crate::exit::Failure;
use crate::output::tell;

/// Most bytes of a line.
const SECRET_BYTES_MAX: usize = 4_096;
/// After so long, the command says what it waits for.
const SILENT_WAIT: Duration = Duration::from_secs(2);
/// After so much longer, an open pipe counts as empty: `ssh` and other programs pass on one that they never write to.
const OPEN_PIPE_WAIT: Duration = Duration::from_secs(30);

/// A secret that must be given. On a terminal, prompts for it.
pub(super) fn read() -> anyhow::Result<Secret> {
    let stdin = std::io::stdin();
    if stdin.is_terminal() {
        eprint!("Secret access key: ");
        std::io::stderr().flush()?;
    }
    secret_from(stdin.lock())
}

/// The secret of a file or a pipe; `None` on a terminal, or if the input is empty.
pub(super) async fn read_if_given() -> anyhow::Result<Option<Secret>> {
    if std::io::stdin().is_terminal() {
        return Ok(None);
    }
    // A blocking task would keep the runtime from ending after an interrupt.
    let (sender, mut read) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || drop(sender.send(first_line(std::io::stdin().lock()))));
    if let Ok(secret) = tokio::time::timeout(SILENT_WAIT, &mut read).await {
        return secret?;
    }
    tell("waiting for a secret on standard input; if there is none, add `< /dev/null`");
    match tokio::time::timeout(OPEN_PIPE_WAIT, read).await {
        Ok(secret) => secret?,
        Err(_) => Ok(None),
    }
}

fn secret_from(input: impl BufRead) -> anyhow::Result<Secret> {
    first_line(input)?.ok_or_else(|| refused("pipe in the secret access key").into())
}

/// Returns at the end of the secret's line, without waiting for the end of the input.
fn first_line(mut input: impl BufRead) -> anyhow::Result<Option<Secret>> {
    let mut unread = Some(Lines::new(SavedAs::Marked, SECRET_BYTES_MAX));
    while let Some(mut lines) = unread.take() {
        let bytes = input.fill_buf()?;
        let length = bytes.len();
        let found = if bytes.is_empty() {
            lines.finish()
        } else {
            let found = lines.feed(bytes);
            unread = Some(lines);
            found
        };
        input.consume(length);
        let mut found = found.map_err(refused)?.into_iter();
        while let Some(line) = found.next() {
            match thalweg_types::trim_invisible(&String::from_utf8(line.map_err(refused)?).map_err(refused)?) {
                "" => {}
                line if is_of_credentials_file(line) => {
                    return Err(
                        refused("the input looks like a whole credentials file; pipe in only the secret").into()
                    );
                }
                secret => {
                    let mut rest = found.chain(unread.and_then(|lines| lines.finish().ok()).unwrap_or_default());
                    if rest.any(|line| !line.is_ok_and(|line| line.trim_ascii().is_empty())) {
                        tell("warning: standard input has several lines, and only the first is used as the secret");
                    }
                    return Ok(Some(Secret::new(secret)));
                }
            }
        }
    }
    Ok(None)
}

fn refused(cause: impl std::fmt::Display) -> Failure {
    Failure::usage(format!("cannot read a secret from standard input: {cause}"))
}

/// Whether a line begins a credentials file instead of a secret: the CSV of the AWS console, the AWS
/// CLI's `credentials`, or the output of `access-key create`.
fn is_of_credentials_file(line: &str) -> bool {
    let line = line.to_ascii_lowercase();
    line.contains("secret access key")
        || line.starts_with("aws_")
        || line.starts_with('{')
        || (line.starts_with('[') && line.ends_with(']'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_the_same_however_it_was_saved() {
        let utf_16: Vec<u8> = "\u{feff}\r\nwJalr/K7+x\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for saved in [&b"wJalr/K7+x"[..], b"\n wJalr/K7+x \r\nmore", b"\xef\xbb\xbfwJalr/K7+x\n", &utf_16] {
            assert_eq!(secret_from(saved).unwrap().reveal(), "wJalr/K7+x", "{saved:?}");
        }
    }

    #[test]
    fn what_is_no_secret_is_not_taken_for_one() {
        for (saved, cause) in [
            (&b"\xef\xbb\xbfAccess key ID,Secret access key\r\nAKIA,wJalr\r\n"[..], "only the secret"),
            (b"[default]\naws_access_key_id = AKIA\n", "only the secret"),
            (b"{\"id\":\"AKIA\",\"secret\":\"wJalr\"}\n", "only the secret"),
            (b"\r\n", "pipe in"),
            (b"w\0J\0a\0\n\0", "UTF-16LE"),
            (b"K\xf6ln\n", "utf-8"),
        ] {
            let error = secret_from(saved).unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }
}
