//! Shows the data of a record: as JSON, as text, or as bytes.
//!
//! Holds: JSON is indented as it is written and never printed anew, so that numbers of any length stay whole.

use std::fmt::Write;

use maud::{Html, html};
use serde::de::IgnoredAny;

use super::text;

/// Bytes of a record that a page shows as text, and as numbers.
const TEXT_BYTES_MAX: usize = 64 * 1024;
const HEX_BYTES_MAX: usize = 4 * 1024;
/// Deeper levels of JSON are not indented further.
const INDENT_MAX: usize = 16;

/// How data is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    Json,
    Text,
    Bytes,
}

impl Form {
    /// The forms in which this data can be shown, the best first.
    pub(crate) fn all_of(data: &[u8]) -> &'static [Form] {
        const ALL: [Form; 3] = [Form::Json, Form::Text, Form::Bytes];
        match std::str::from_utf8(data) {
            Ok(text)
                if text.trim_start().starts_with(['{', '[']) && serde_json::from_str::<IgnoredAny>(text).is_ok() =>
            {
                &ALL
            }
            Ok(_) => &ALL[1..],
            Err(_) => &ALL[2..],
        }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Form::Json => "JSON",
            Form::Text => "Text",
            Form::Bytes => "Bytes",
        }
    }

    pub(crate) fn bytes_max(self) -> usize {
        if self == Form::Bytes { HEX_BYTES_MAX } else { TEXT_BYTES_MAX }
    }

    /// The beginning of data that has this form.
    pub(crate) fn show(self, data: &[u8]) -> Html {
        let shown = &data[..data.len().min(self.bytes_max())];
        let as_text = || shown.utf8_chunks().next().map_or("", |chunk| chunk.valid());
        html! {
            pre.data tabindex="0" {
                // Parsers drop a line feed that follows the tag directly.
                code {
                    @match self {
                        Form::Json => { (indented(as_text())) }
                        Form::Text => { (text::lines(as_text())) }
                        Form::Bytes => { (hex_dump(shown)) }
                    }
                }
            }
        }
    }
}

/// A token of JSON in its colour. The style isolates each, so that right-to-left text stays beside its name.
pub(super) fn coloured(token: &str, next: Option<&str>, content: Html) -> Html {
    html! {
        @if next == Some(":") { b { (content) } }
        @else if token.starts_with('"') { i { (content) } }
        @else if matches!(token, "{" | "}" | "[" | "]" | "," | ":") { (content) }
        @else { var { (content) } }
    }
}

/// The tokens of JSON, which may be cut off, without the blanks between them.
pub(super) fn tokens(json: &str) -> impl Iterator<Item = &str> {
    let mut rest = json;
    std::iter::from_fn(move || {
        rest = rest.trim_start();
        let mut is_escaped = false;
        let mut ends_string = |byte: &u8| {
            let was_escaped = std::mem::take(&mut is_escaped);
            is_escaped = *byte == b'\\' && !was_escaped;
            *byte == b'"' && !was_escaped
        };
        let length = match rest.bytes().next()? {
            b'"' => rest.as_bytes()[1..].iter().position(&mut ends_string).map(|end| end + 2),
            b'{' | b'}' | b'[' | b']' | b',' | b':' => Some(1),
            _ => rest.find(|character: char| character.is_whitespace() || ",]}".contains(character)),
        };
        let (token, after) = rest.split_at(length.unwrap_or(rest.len()));
        rest = after;
        Some(token)
    })
}

fn indented(json: &str) -> Html {
    let (all, mut depth): (Vec<&str>, usize) = (tokens(json).collect(), 0);
    let mut blanks_before = |at: usize| {
        let before = at.checked_sub(1).map_or("", |before| all[before]);
        let (opens, closes) = (matches!(before, "{" | "["), matches!(all[at], "}" | "]"));
        depth = (depth + usize::from(opens)).saturating_sub(usize::from(closes));
        match before {
            ":" => " ".to_owned(),
            _ if opens != closes || before == "," => format!("\n{}", "  ".repeat(depth.min(INDENT_MAX))),
            _ => String::new(),
        }
    };
    html! {
        @for (at, token) in all.iter().enumerate() {
            (blanks_before(at))
            (coloured(token, all.get(at + 1).copied(), text::lines(token)))
        }
    }
}

fn hex_dump(data: &[u8]) -> String {
    let mut dump = String::new();
    for (number, line) in data.chunks(16).enumerate() {
        let hex: Vec<_> = line.iter().map(|byte| format!("{byte:02x}")).collect();
        let ascii: String =
            line.iter().map(|byte| if (b' '..=b'~').contains(byte) { char::from(*byte) } else { '.' }).collect();
        writeln!(dump, "{:04x}  {:47}  {ascii}", number * 16, hex.join(" ")).expect("a string takes everything");
    }
    dump
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn read(shown: Html) -> String {
        let tags = ["<b>", "</b>", "<i>", "</i>", "<var>", "</var>"]
            .iter()
            .fold(shown.into_string(), |text, tag| text.replace(tag, ""));
        tags.replace("&quot;", "\"")
    }

    #[test]
    fn json_is_indented_and_its_numbers_stay_as_they_are() {
        let json = r#"{"n":123456789012345678901234567890, "a" : [1.10,{}],"s":"x\\","t":"\":{"}"#;
        let wanted = "{\n  \"n\": 123456789012345678901234567890,\n  \"a\": [\n    1.10,\n    {}\n  ],\n  \
                      \"s\": \"x\\\\\",\n  \"t\": \"\\\":{\"\n}";
        assert_eq!(Form::all_of(json.as_bytes())[0], Form::Json);
        assert_eq!(read(indented(json)), wanted);
    }

    #[test]
    fn what_is_no_utf_8_is_shown_as_bytes() {
        assert_eq!(Form::all_of(b"a\xff"), [Form::Bytes]);
        assert_eq!(hex_dump(b"a\xff"), format!("0000  {:47}  a.\n", "61 ff"));
    }

    proptest! {
        #[test]
        fn indenting_any_text_changes_only_its_blanks(text in r#"[{}\[\],:"\\ a1é]{0,60}"#) {
            let solid = |text: &str| text.replace([' ', '\n'], "");
            prop_assert_eq!(solid(&read(indented(&text))), solid(&text));
        }
    }
}
