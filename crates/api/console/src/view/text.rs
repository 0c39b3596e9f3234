//! Shows the text of users.
//!
//! Holds: such text cannot become markup, turn its surroundings around, or hide a character. The templates escape it; each
//! value is isolated from the direction of its neighbours; and a character that has no shape is shown as a mark.

use maud::{Html, html};

/// The mark of a character that has no shape of its own, or changes the shape of others.
fn mark(character: char) -> Option<String> {
    match character {
        '\0'..='\x1f' => char::from_u32(0x2400 + u32::from(character)).map(String::from),
        '\x7f' => Some("␡".to_owned()),
        '\u{80}'..='\u{9f}'
        | '\u{ad}'
        | '\u{61c}'
        | '\u{200b}'
        | '\u{200e}'..='\u{200f}'
        | '\u{2028}'..='\u{202e}'
        | '\u{2060}'..='\u{2069}'
        | '\u{feff}' => Some(format!("U+{:04X}", u32::from(character))),
        _ => None,
    }
}

pub(super) fn has_no_shape(character: char) -> bool {
    mark(character).is_some()
}

fn marked(text: &str, is_kept: impl Fn(char) -> bool) -> Html {
    let is_marked = |character| has_no_shape(character) && !is_kept(character);
    html! {
        @for piece in text.split_inclusive(is_marked) {
            (piece.trim_end_matches(is_marked))
            @if let Some(mark) = piece.chars().next_back().filter(|last| is_marked(*last)).and_then(mark) { span.mark { (mark) } }
        }
    }
}

/// Text in one line.
pub(crate) fn line(text: &str) -> Html {
    html! { bdi { (piece(text)) } }
}

/// A part of a line, for an element that isolates its direction.
pub(super) fn piece(text: &str) -> Html {
    marked(text, |_| false)
}

/// Text with its line feeds and tabs, for an element that keeps them.
pub(super) fn lines(text: &str) -> Html {
    marked(text, |character| matches!(character, '\n' | '\t'))
}

/// Text for a place that takes no markup, such as the title.
pub(crate) fn plain(text: &str) -> String {
    text.chars().map(|character| mark(character).unwrap_or_else(|| character.to_string())).collect()
}

/// A message of the cluster, in which names and commands stand between backticks.
pub(crate) fn message(text: &str) -> Html {
    let is_paired = text.matches('`').count().is_multiple_of(2);
    let mut capital = text.to_owned();
    // An address or the id of a shard keeps its spelling.
    let first_word = text.split(' ').next().unwrap_or_default().trim_end_matches([':', ',']);
    if let Some(first) = capital.get_mut(..1).filter(|_| first_word.bytes().all(|byte| byte.is_ascii_lowercase())) {
        first.make_ascii_uppercase();
    }
    html! {
        @for (number, piece) in capital.split(|character| character == '`' && is_paired).enumerate() {
            @if number % 2 == 1 { code { (line(piece)) } } @else { (line(piece)) }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn what_has_no_shape_is_marked() {
        let shown =
            line("a\0\n\u{202e}<b>").into_string().replace("<span class=\"mark\">", "[").replace("</span>", "]");
        assert_eq!(shown, "<bdi>a[␀][␊][U+202E]&lt;b&gt;</bdi>");
    }

    proptest! {
        #[test]
        fn no_text_becomes_markup_or_keeps_a_character_without_shape(text in "(?s)(.|[<>`\"\u{202e}\0]){0,40}") {
            for shown in [line(&text), message(&text)] {
                let ours = ["<bdi>", "</bdi>", "<span class=\"mark\">", "</span>", "<code>", "</code>"];
                let rest = ours.iter().fold(shown.into_string(), |rest, tag| rest.replace(tag, ""));
                prop_assert!(!rest.contains(['<', '>', '"']) && !rest.contains(has_no_shape), "{rest}");
            }
        }
    }
}
