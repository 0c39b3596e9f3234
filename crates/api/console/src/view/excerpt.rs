//! The data of a record in a list: one line, which unfolds in place.
//!
//! Holds: colours and highlights change no character, wherever the line begins and ends.

use std::ops::Range;

use maud::{Html, html};

use super::data::{Form, coloured, tokens};
use super::{text, units};
use crate::query::Link;

const LINE_BYTES: usize = 240;
/// Bytes of a record that a list contains for unfolding, if it has no page to fetch them from.
const UNFOLDED_BYTES: usize = 2 * 1024;

/// A piece of data. It may begin and end within a character.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Excerpt {
    /// A copy, because a slice would keep a whole page of records in memory.
    bytes: Vec<u8>,
    is_tombstone: bool,
    is_cut_before: bool,
    is_cut_after: bool,
    /// If the data begins like JSON: the quote and the backslash that are open where the piece begins.
    json_opening: Option<&'static str>,
}

fn opening_after(json: &[u8]) -> &'static str {
    json.iter().fold("", |open, byte| match (open, byte) {
        ("", b'"') | ("\"\\", _) => "\"",
        ("\"", b'"') => "",
        ("\"", b'\\') => "\"\\",
        _ => open,
    })
}

impl Excerpt {
    pub(crate) fn of(data: &[u8], at: usize) -> Excerpt {
        let end = data.len().min(at + LINE_BYTES);
        let is_json = match data.trim_ascii_start() {
            [b'{', ..] => true,
            // Lines of logs begin with a bracket too.
            [b'[', ..] => data.trim_ascii_end().ends_with(b"]"),
            _ => false,
        };
        let json_opening = is_json.then(|| opening_after(&data[..at]));
        Excerpt {
            bytes: data[at..end].to_vec(),
            is_tombstone: false,
            is_cut_before: at > 0,
            is_cut_after: end < data.len(),
            json_opening,
        }
    }

    /// Kafka's null, which differs from an empty value: it deletes its key.
    pub(crate) fn tombstone() -> Excerpt {
        Excerpt { is_tombstone: true, ..Excerpt::of(&[], 0) }
    }

    pub(crate) fn starts_with(&self, start: &[u8]) -> bool {
        self.bytes.starts_with(start)
    }

    /// If the line is not the whole record, the script fetches that from its page. `wanted` is highlighted.
    pub(crate) fn unfolding_from(&self, page: &Link, wanted: Option<&str>) -> Html {
        html! {
            details {
                summary { (self.line(wanted)) }
                @if self.is_cut_before || self.is_cut_after { p.rest { a href=(page) { "Open the record" } } }
                @else if self.is_tombstone { (tombstone_note()) }
                @else { (Form::all_of(&self.bytes)[0].show(&self.bytes)) }
            }
        }
    }

    /// `None` if it is no text.
    fn as_text(&self) -> Option<String> {
        let lossy = String::from_utf8_lossy(&self.bytes);
        let whole = if self.is_cut_before { lossy.trim_start_matches(char::REPLACEMENT_CHARACTER) } else { &lossy };
        let whole = if self.is_cut_after { whole.trim_end_matches(char::REPLACEMENT_CHARACTER) } else { whole };
        (std::str::from_utf8(&self.bytes).is_ok() || !whole.contains(char::REPLACEMENT_CHARACTER))
            .then(|| whole.to_owned())
    }

    fn line(&self, wanted: Option<&str>) -> Html {
        html! {
            @if self.is_cut_before { "…" }
            @if self.is_tombstone { span.faint { "tombstone" } }
            @else if self.bytes.is_empty() { span.faint { "empty" } }
            @else if let Some(whole) = self.as_text() {
                @let found = wanted.and_then(|wanted| whole.to_ascii_lowercase().find(&wanted.to_ascii_lowercase()).map(|at| at..at + wanted.len())).unwrap_or_default();
                @if let Some(opening) = self.json_opening { (json_line(opening, &whole, &found)) }
                @else { bdi { (highlighted(&whole, 0..whole.len(), &found)) } }
            }
            @else { span.faint { @for byte in self.bytes.iter().take(32) { (format!("{byte:02x} ")) } } }
            @if self.is_cut_after { "…" }
        }
    }
}

pub(crate) fn tombstone_note() -> Html {
    html! { p.faint { "This record is a tombstone: its value is null, which marks its key as deleted." } }
}

/// A record of `data_bytes` that begins with `data`.
pub(crate) fn unfolding(data: &[u8], data_bytes: u64) -> Html {
    let excerpt = Excerpt::of(data, 0);
    let shown = &data[..data.len().min(UNFOLDED_BYTES)];
    let is_cut = (shown.len() as u64) < data_bytes;
    let is_cut_text = is_cut && std::str::from_utf8(shown).err().is_none_or(|error| error.error_len().is_none());
    let form = match excerpt.json_opening {
        Some(_) if is_cut_text => Form::Json,
        None if is_cut_text => Form::Text,
        _ => Form::all_of(shown)[0],
    };
    html! {
        details {
            summary { (excerpt.line(None)) }
            (form.show(shown))
            @if is_cut { p.caption { "The first " (units::bytes(shown.len() as u64)) " of " (units::bytes(data_bytes)) "." } }
        }
    }
}

fn highlighted(whole: &str, part: Range<usize>, found: &Range<usize>) -> Html {
    let [start, end] = [found.start, found.end].map(|at| at.clamp(part.start, part.end));
    html! {
        (text::piece(&whole[part.start..start]))
        @if start < end { mark { (text::piece(&whole[start..end])) } }
        (text::piece(&whole[end..part.end]))
    }
}

fn json_line(opening: &str, whole: &str, found: &Range<usize>) -> Html {
    let opened = format!("{opening}{whole}");
    let show = |start: usize, end: usize| {
        highlighted(whole, start.saturating_sub(opening.len())..end.saturating_sub(opening.len()), found)
    };
    let mut all = tokens(&opened).peekable();
    let mut pieces = Vec::new();
    let mut end = 0;
    while let Some(token) = all.next() {
        let start = opened.len() - opened[end..].trim_start().len();
        pieces.push(show(end, start));
        end = start + token.len();
        pieces.push(coloured(token, all.peek().copied(), show(start, end)));
    }
    html! { @for piece in pieces { (piece) } (show(end, opened.len())) }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn line(data: impl AsRef<[u8]>, at: usize, wanted: Option<&str>) -> String {
        Excerpt::of(data.as_ref(), at).line(wanted).into_string().replace("&quot;", "\"")
    }

    #[test]
    fn a_tombstone_is_not_an_empty_record() {
        assert!(Excerpt::tombstone().line(None).into_string().contains(">tombstone<"));
        assert!(Excerpt::of(b"", 0).line(None).into_string().contains(">empty<"));
    }

    #[test]
    fn a_line_that_begins_within_a_string_has_the_right_colours() {
        assert_eq!(line(r#"{"a":"x\"y","n":1}"#, 8, Some("N")), r#"…<i>"y"</i>,<b>"<mark>n</mark>"</b>:<var>1</var>}"#);
    }

    #[test]
    fn a_cut_character_is_left_out_and_what_is_no_utf_8_is_shown_as_bytes() {
        assert_eq!(line("ä".repeat(200), 1, None), format!("…<bdi>{}</bdi>…", "ä".repeat(119)));
        assert!(line(b"a\xffb", 0, None).contains("61 ff 62"));
    }

    proptest! {
        #[test]
        fn colours_change_no_character(before in r#"\{["\\a]{0,6}"#, rest in r#"[{}\[\],:"\\ a1é]{1,40}"#, wanted in "[a:é]{1,2}") {
            let shown = line(before.clone() + &rest, before.len(), Some(&wanted));
            let plain: String = shown.split(['<', '>']).step_by(2).collect();
            prop_assert_eq!(plain.strip_prefix('…'), Some(&*rest));
        }
    }
}
