//! Detects the format of a file from its name and its beginning.
//!
//! Holds: JSON Lines and logs are split into lines, even if their lines start with a bracket or are malformed.

use std::path::Path;

use serde::de::IgnoredAny;
use thalweg_input::lines::{SavedAs, Transcoder};

use super::csv::SEPARATORS;
use super::{Split, Splitter};

/// Why a file that begins with `head` cannot be split as detected, with the remedy.
pub(crate) fn obstacle(head: &[u8], split: Split, saved_as: SavedAs) -> Option<String> {
    if saved_as == SavedAs::Bytes {
        return None;
    }
    let convert = |what: &str, command: &str| Some(format!("{what}: convert it first, for example with `{command}`"));
    let export = |what: &str| Some(format!("is {what}: export its records as JSON Lines or CSV"));
    match head {
        [0x1f, 0x8b, ..] => convert("is compressed with gzip", "gunzip --keep FILE"),
        // Text can begin with these bytes too.
        [0x78, 0x01 | 0x5e | 0x9c | 0xda, ..] if is_binary(head) => {
            convert("is compressed with zlib", "pigz -dz < FILE")
        }
        [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => {
            convert("is compressed with Zstandard", "unzstd FILE")
        }
        [b'B', b'Z', b'h', _, b'1', b'A', b'Y', ..] => convert("is compressed with bzip2", "bunzip2 --keep FILE"),
        [0xfd, b'7', b'z', b'X', b'Z', ..] => convert("is compressed with xz", "unxz --keep FILE"),
        [0x04, 0x22, 0x4d, 0x18, ..] => convert("is compressed with LZ4", "unlz4 FILE"),
        [0x82, b'S', b'N', b'A', b'P', ..] | [0xff, 6, 0, 0, b's', ..] => export("compressed with Snappy"),
        [b'P', b'K', 3, 4, ..] | [b'7', b'z', 0xbc, 0xaf, ..] | [0xd0, 0xcf, 0x11, 0xe0, ..] => {
            export("an archive or a spreadsheet")
        }
        [b'P', b'A', b'R', b'1', 0x15, ..] => export("a Parquet file"),
        [b'O', b'b', b'j', 1, ..] => export("an Avro container file"),
        _ if head.starts_with(b"SQLite format 3\0") => export("a SQLite database"),
        _ if head.get(256..262) == Some(b"\0ustar") => convert("is a tar archive", "tar -xf FILE"),
        _ if split == Split::Lines && has_cr_line_ends(head, saved_as) => Some(
            "has lines that end with CR alone: use --split csv or --split json, or convert it with `mac2unix FILE`"
                .to_owned(),
        ),
        _ => None,
    }
}

/// Whether the bytes contain both a control character and invalid UTF-8.
fn is_binary(head: &[u8]) -> bool {
    head.iter().any(|byte| byte.is_ascii_control() && !byte.is_ascii_whitespace())
        && str::from_utf8(head).is_err_and(|error| error.error_len().is_some())
}

/// Whether the first line ends with CR alone, and most others do. A spreadsheet still writes LF within a cell.
fn has_cr_line_ends(head: &[u8], saved_as: SavedAs) -> bool {
    let mut text = Vec::<u8>::new();
    let _ = Transcoder::new(saved_as).feed(head, true, &mut |piece| text.extend(piece.unwrap_or_default()));
    let text = text.trim_ascii_end();
    let bare = text.windows(2).filter(|pair| pair[0] == b'\r' && pair[1] != b'\n').count();
    first_line(text).trim_ascii_end().contains(&b'\r') && bare >= text.split(|byte| *byte == b'\n').count()
}

/// `head` is the whole file if it `is_whole`, and otherwise longer than any record.
pub(crate) fn detect(path: &Path, head: &[u8], is_whole: bool, saved_as: SavedAs) -> Split {
    let mut text = Vec::new();
    let decoded = Transcoder::new(saved_as).feed(head, is_whole, &mut |piece| text.extend(piece.unwrap_or_default()));
    let extension = path.extension().unwrap_or_default().to_string_lossy().to_lowercase();
    match extension.as_str() {
        _ if decoded.is_err() || saved_as == SavedAs::Bytes => Split::Lines,
        "jsonl" | "ndjson" if starts_with_long_value(text.trim_ascii(), is_whole) => Split::Json,
        "jsonl" | "ndjson" => Split::Lines,
        "csv" => Split::Csv,
        _ if is_json_document(text.trim_ascii(), is_whole, extension.ends_with("json")) => Split::Json,
        "tsv" | "txt" | "" if !is_rectangular(&text, is_whole) && has_quoted_line_break(&text, is_whole) => Split::Csv,
        _ => Split::Lines,
    }
}

/// Why the lines of an input that begins with `head` may not be the records that its user expects, with the remedy.
pub(crate) fn doubt(head: &[u8], is_whole: bool, saved_as: SavedAs) -> Option<&'static str> {
    let mut text = Vec::new();
    Transcoder::new(saved_as).feed(head, is_whole, &mut |piece| text.extend(piece.unwrap_or_default())).ok()?;
    let text = text.trim_ascii();
    let has_objects = text.strip_prefix(b"[").is_some_and(|rest| rest.trim_ascii_start().starts_with(b"{"));
    if saved_as == SavedAs::Bytes {
        None
    } else if starts_with_long_value(text, is_whole) {
        Some("is JSON that spans lines, but each line is written as a record: use --split json for its values")
    } else if is_whole && has_objects && serde_json::from_slice::<IgnoredAny>(text).is_ok() {
        Some("is a single JSON array, which is written as one record: use --split json for its elements")
    } else {
        None
    }
}

/// Whether the text starts with an array or object that spans lines. It must be valid as far as it is known, unless its
/// bracket has a line of its own: a damaged document must be reported, not cut into lines.
fn starts_with_long_value(text: &[u8], is_whole: bool) -> bool {
    let mut values = serde_json::Deserializer::from_slice(text).into_iter::<IgnoredAny>();
    matches!(text.first(), Some(b'[' | b'{'))
        && match values.next() {
            Some(Err(_)) if first_line(text).trim_ascii().len() == 1 => true,
            Some(Err(error)) => error.is_eof() && !is_whole && text.contains(&b'\n'),
            _ => text[..values.byte_offset()].contains(&b'\n'),
        }
}

/// Whether the text is a single array, or starts with an array or object that spans lines.
fn is_json_document(text: &[u8], is_whole: bool, is_named_json: bool) -> bool {
    let Some((first @ (b'[' | b'{'), rest)) = text.split_first() else {
        // A document after a comment or a Markdown fence.
        return is_named_json && text.split(|byte| *byte == b'\n').any(|line| matches!(line.trim_ascii(), b"[" | b"{"));
    };
    let is_array = *first == b'[';
    let mut values = serde_json::Deserializer::from_slice(text).into_iter::<IgnoredAny>();
    match values.next() {
        Some(Err(error)) if error.is_eof() && !is_whole => is_array || text.contains(&b'\n'),
        // A damaged document must be reported, not cut into lines.
        Some(Err(_)) if is_array => is_named_json || rest.trim_ascii_start().starts_with(b"{"),
        Some(Err(_)) => is_named_json && first_line(rest).trim_ascii().is_empty(),
        _ => {
            let (value, after) = text.split_at(values.byte_offset());
            value.contains(&b'\n') || (is_array && after.is_empty())
        }
    }
}

/// Whether each line has as many separators as the first. The lines are then rows, and their quotes are ordinary text.
fn is_rectangular(text: &[u8], is_whole: bool) -> bool {
    let lines = text.split_inclusive(|byte| *byte == b'\n').filter(|line| is_whole || line.ends_with(b"\n"));
    SEPARATORS.iter().any(|separator| {
        let values = |line: &[u8]| line.split(|byte| byte == separator).count();
        let width = values(first_line(text));
        width > 1 && lines.clone().all(|line| values(line) == width || line.trim_ascii().is_empty())
    })
}

fn has_quoted_line_break(text: &[u8], is_whole: bool) -> bool {
    let has_separator = first_line(text).iter().any(|byte| SEPARATORS.contains(byte));
    if !has_separator || text.starts_with(b"{") || text.starts_with(b"[") || !text.contains(&b'"') {
        return false;
    }
    let mut splitter = Splitter::new(Split::Csv, SavedAs::Bytes, text.len());
    let lines = text.split_inclusive(|byte| *byte == b'\n').chain(is_whole.then_some(&[][..]));
    let mut rows = lines.flat_map(|line| splitter.feed(line).unwrap_or_default());
    rows.try_fold(false, |found, row| row.data.map(|data| found || data.contains(&b'\n'))).unwrap_or(false)
}

fn first_line(text: &[u8]) -> &[u8] {
    text.split(|byte| *byte == b'\n').next().unwrap_or_default()
}
