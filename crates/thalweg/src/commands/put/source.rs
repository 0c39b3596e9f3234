//! Where records come from: arguments, whole files, and the parts of files or of standard input.
//!
//! Holds: every record has a place that messages can name; memory is bounded by the largest record.

use std::collections::VecDeque;
use std::fmt;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context;
use bytes::Bytes;
use thalweg_input::lines::{LinesError, SavedAs};
use thalweg_types::limits::{BATCH_BYTES_MAX, RECORD_BYTES_MAX};
use tokio::io::{AsyncRead, AsyncReadExt};

use super::split::{self, Part, Split, Splitter};
use crate::exit::Failure;
use crate::output::tell;

const STDIN: &str = "-";
/// Bytes per read.
const CHUNK_BYTES: usize = 64 * 1024;
/// Longest line: the largest record with its key and the separator.
const LINE_BYTES_MAX: usize = BATCH_BYTES_MAX;
/// Enough of a file to see what follows its first line.
const HEAD_BYTES: usize = LINE_BYTES_MAX + CHUNK_BYTES;

/// Where a record was found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum InputPlace {
    /// On the command line, counted from 1.
    Argument(u64),
    /// In a file, or in standard input, counted from 1.
    Line(u64, Option<Arc<str>>),
}

impl fmt::Display for InputPlace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            InputPlace::Argument(number) => write!(f, "argument {number}"),
            InputPlace::Line(number, None) => write!(f, "line {number}"),
            InputPlace::Line(number, Some(file)) => write!(f, "line {number} of `{file}`"),
        }
    }
}

/// The data of a record, or why there is none.
pub(super) type Found = (InputPlace, Result<Bytes, Failure>);

/// Yields the data of one record after another.
pub(super) struct Source {
    arguments: VecDeque<String>,
    arguments_read: u64,
    files: VecDeque<PathBuf>,
    saved_as: SavedAs,
    /// `None` if it is detected for each file.
    split: Option<Split>,
    open: Option<OpenFile>,
}

impl Source {
    /// Reads the arguments, or else the lines of the files, or else those of standard input. Fails
    /// before anything is read if a file does not exist.
    pub(super) async fn new(
        arguments: Vec<String>,
        mut files: Vec<PathBuf>,
        saved_as: SavedAs,
        split: Option<Split>,
    ) -> anyhow::Result<Source> {
        if arguments.is_empty() && files.is_empty() {
            files.push(PathBuf::from(STDIN));
        }
        let whole = arguments.iter().filter_map(|argument| argument.strip_prefix('@')).map(Path::new);
        let lines = files.iter().map(PathBuf::as_path).filter(|file| *file != Path::new(STDIN));
        for file in whole.chain(lines) {
            let found = tokio::fs::metadata(file).await.with_context(|| format!("cannot open `{}`", file.display()))?;
            if found.is_dir() {
                anyhow::bail!("`{}` is a directory, not a file", file.display());
            }
        }
        Ok(Source { arguments: arguments.into(), arguments_read: 0, files: files.into(), saved_as, split, open: None })
    }

    /// The next record's data.
    pub(super) async fn next(&mut self) -> anyhow::Result<Option<Found>> {
        if let Some(argument) = self.arguments.pop_front() {
            self.arguments_read += 1;
            return Ok(Some((InputPlace::Argument(self.arguments_read), argument_data(argument).await?)));
        }
        loop {
            if let Some(open) = &mut self.open
                && let Some(found) = open.next().await?
            {
                return Ok(Some(found));
            }
            let Some(file) = self.files.pop_front() else { return Ok(None) };
            self.open = Some(OpenFile::new(&file, self.saved_as, self.split).await?);
        }
    }
}

async fn argument_data(argument: String) -> anyhow::Result<Result<Bytes, Failure>> {
    let Some(path) = argument.strip_prefix('@') else { return Ok(Ok(argument.into())) };
    let read = async {
        let (mut data, limit) = (Vec::new(), RECORD_BYTES_MAX as u64 + 1);
        tokio::fs::File::open(path).await?.take(limit).read_to_end(&mut data).await?;
        std::io::Result::Ok(data)
    };
    let data = read.await.with_context(|| format!("cannot read `{path}`"))?;
    Ok(match data.len() > RECORD_BYTES_MAX {
        true => Err(Failure::usage(format!("`{path}` exceeds the maximum record size of {RECORD_BYTES_MAX} bytes"))),
        false => Ok(data.into()),
    })
}

/// A file that is being read record by record.
struct OpenFile {
    /// `None` for standard input.
    name: Option<Arc<str>>,
    bytes: Box<dyn AsyncRead + Send + Unpin>,
    /// `None` after the end.
    splitter: Option<Splitter>,
    parts: std::vec::IntoIter<Part>,
    /// Set until the first bytes were checked for a format that cannot be split in this way.
    unchecked: Option<(Split, SavedAs)>,
    /// Whether the user has chosen how to split it.
    is_chosen: bool,
}

impl OpenFile {
    async fn new(path: &Path, saved_as: SavedAs, mut split: Option<Split>) -> anyhow::Result<OpenFile> {
        let is_chosen = split.is_some();
        let mut unchecked = Some((split.unwrap_or(Split::Lines), saved_as));
        let (name, bytes): (_, Box<dyn AsyncRead + Send + Unpin>) = if path == Path::new(STDIN) {
            if std::io::stdin().is_terminal() {
                tell("reading from this terminal: each line is a record, Ctrl-D on an empty line ends the input");
            }
            (None, Box::new(tokio::io::stdin()))
        } else {
            let shown = path.display();
            let mut file = tokio::fs::File::open(path).await.with_context(|| format!("cannot open `{shown}`"))?;
            let mut head = Vec::new();
            // Reading ahead in a pipe would delay its records.
            if split.is_none() && file.metadata().await.is_ok_and(|metadata| metadata.is_file()) {
                let read = (&mut file).take(HEAD_BYTES as u64).read_to_end(&mut head).await;
                let is_whole = read.with_context(|| format!("cannot read `{shown}`"))? < HEAD_BYTES;
                let detected = split::detect(path, &head, is_whole, saved_as);
                if let Some(why) = split::obstacle(&head, detected, saved_as) {
                    let otherwise = "@FILE writes it as one record, and --split lines splits its bytes at each LF";
                    return Err(Failure::usage(format!("`{shown}` {why}. {otherwise}")).into());
                }
                if let Some(why) = split::doubt(&head, is_whole, saved_as).filter(|_| detected == Split::Lines) {
                    tell(&format!("warning: `{shown}` {why}"));
                }
                split = Some(detected);
                unchecked = None;
            }
            (Some(shown.to_string().into()), Box::new(std::io::Cursor::new(head).chain(file)))
        };
        let splitter = Some(Splitter::new(split.unwrap_or(Split::Lines), saved_as, LINE_BYTES_MAX));
        Ok(OpenFile { name, bytes, splitter, parts: Vec::new().into_iter(), unchecked, is_chosen })
    }

    async fn next(&mut self) -> anyhow::Result<Option<Found>> {
        loop {
            if let Some(Part { line, data }) = self.parts.next() {
                let data = data.map(Bytes::from).map_err(Failure::usage);
                return Ok(Some((InputPlace::Line(line, self.name.clone()), data)));
            }
            let Some(splitter) = &mut self.splitter else { return Ok(None) };
            let mut chunk = vec![0; CHUNK_BYTES];
            let name = || self.name.as_ref().map_or_else(|| "standard input".to_owned(), |name| format!("`{name}`"));
            let length = self.bytes.read(&mut chunk).await.with_context(|| format!("cannot read {}", name()))?;
            // Scripts may rely on such input being accepted, so this is only a warning.
            if let Some((split, saved_as)) = self.unchecked.take() {
                if let Some(why) = split::obstacle(&chunk[..length], split, saved_as) {
                    tell(&format!("warning: {} {why}. Its bytes are written as they are", name()));
                } else if let Some(why) = split::doubt(&chunk[..length], false, saved_as).filter(|_| !self.is_chosen) {
                    tell(&format!("warning: {} {why}", name()));
                }
            }
            self.parts = splitter.feed(&chunk[..length]).map_err(|error| undivided(&name(), error))?.into_iter();
            if length == 0 {
                self.splitter = None;
            }
        }
    }
}

/// The error for a file that cannot be divided into lines, with the option that helps.
fn undivided(name: &str, error: LinesError) -> Failure {
    let remedy = match error {
        LinesError::Utf32 => String::new(),
        LinesError::LikeUtf16 { encoding } => {
            let encoding = encoding.to_lowercase();
            format!("; --encoding {encoding} reads it as text, --encoding bytes leaves it unchanged")
        }
    };
    Failure::usage(format!("{name}: {error}{remedy}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn all(mut source: Source) -> Vec<(String, Result<Bytes, String>)> {
        let mut found = Vec::new();
        while let Some((place, data)) = source.next().await.unwrap() {
            found.push((place.to_string(), data.map_err(|error| error.to_string())));
        }
        found
    }

    #[tokio::test]
    async fn each_line_is_a_record_and_an_at_sign_takes_the_whole_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("lines");
        std::fs::write(&path, "\u{feff}a\n\nb\r\nc").unwrap();
        let lines = Source::new(Vec::new(), vec![path.clone(), path.clone()], SavedAs::Marked, None).await.unwrap();
        let place = |number: u64| format!("line {number} of `{}`", path.display());
        let expected = ["a", "", "b", "c"].map(|data| Ok(data.into()));
        let expected: Vec<_> = (1..=4).map(place).zip(expected).collect();
        assert_eq!(all(lines).await, [expected.clone(), expected].concat());
        let arguments = vec!["x".to_owned(), format!("@{}", path.display())];
        let whole = Source::new(arguments, Vec::new(), SavedAs::Marked, None).await.unwrap();
        let expected = [("argument 1", "x"), ("argument 2", "\u{feff}a\n\nb\r\nc")];
        assert_eq!(all(whole).await, expected.map(|(place, data)| (place.to_owned(), Ok(data.into()))));
    }

    #[tokio::test]
    async fn what_is_larger_than_any_record_is_not_read_into_memory() {
        let zeros = Source::new(vec!["@/dev/zero".to_owned()], Vec::new(), SavedAs::Marked, None).await.unwrap();
        let [(_, Err(error))] = &all(zeros).await[..] else { panic!("it was taken") };
        assert!(error.contains("maximum record size"), "{error}");
    }

    #[tokio::test]
    async fn a_file_that_is_not_there_is_told_before_anything_is_read() {
        let missing = vec![PathBuf::from("-"), PathBuf::from("/nonexistent/file")];
        assert!(Source::new(Vec::new(), missing, SavedAs::Marked, None).await.is_err());
    }

    #[tokio::test]
    async fn a_file_without_lines_is_refused_with_the_cause_unless_its_split_is_given() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (content, cause) in [
            (&b"\x1f\x8b\x08abc\ndef"[..], Some("gzip")),
            (b"P*M\x18\x04", Some("Zstandard")),
            (b"x\x9c\xab\xae\x05\0", Some("zlib")),
            (b"x\x01\xab\xae\x05\0", Some("zlib")),
            (b"x\xda\xab\xae\x05\0", Some("zlib")),
            (b"x^2 caf\xe9\n", None),
            (b"x\x01y\n", None),
            (b"PAR1\x15\x04", Some("Parquet")),
            (b"{}\r{}\r", Some("CR alone")),
            (b"\xff\xfea\0\r\0b\0", Some("CR alone")),
            (b"a\r\nb\r\n", None),
            (b"a\rb\nc\n", None),
            (b"[\r1,\r2\r]", None),
        ] {
            std::fs::write(&file, content).unwrap();
            for (split, cause) in [(None, cause), (Some(Split::Lines), None)] {
                let error = OpenFile::new(file.path(), SavedAs::Marked, split).await.err().map(|it| it.to_string());
                assert_eq!(error.is_some(), cause.is_some(), "{content:?}: {error:?}");
                assert!(error.unwrap_or_default().contains(cause.unwrap_or_default()));
            }
        }
    }
}
