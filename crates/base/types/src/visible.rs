//! Displays text from users in error messages, with invisible characters escaped.
//!
//! A pasted name may end with a carriage return or contain a zero-width space. Without the escapes the
//! error would report that `orders` differs from `orders`.

use std::fmt::{self, Display, Write};

/// Displays `text` with its invisible characters escaped: `orders\r`, `or\u{200b}ders`.
pub fn visible(text: &str) -> impl Display + '_ {
    Visible(text)
}

/// Whether a character is invisible: control characters, zero-width characters, and all spaces except
/// the normal one.
fn is_invisible(character: char) -> bool {
    // The standard library also escapes quotes and backslashes, which are visible.
    !matches!(character, '\'' | '"' | '\\') && character.escape_debug().nth(1).is_some()
}

/// Removes the white space and invisible characters around a text, which often come with pasted text.
pub fn trim_invisible(text: &str) -> &str {
    text.trim_matches(|character: char| character.is_whitespace() || is_invisible(character))
}

struct Visible<'a>(&'a str);

impl Display for Visible<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.chars().try_for_each(|character| match is_invisible(character) {
            true => write!(f, "{}", character.escape_debug()),
            false => f.write_char(character),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_cannot_be_seen_is_escaped_and_the_rest_stays() {
        assert_eq!(visible("orders\r\n").to_string(), "orders\\r\\n");
        assert_eq!(visible("or\u{200b}ders\u{feff}\u{a0}").to_string(), "or\\u{200b}ders\\u{feff}\\u{a0}");
        assert_eq!(visible("\u{1b}[31m").to_string(), "\\u{1b}[31m");
        for plain in ["it's \"this\" \\ that", "größe 大きさ", ""] {
            assert_eq!(visible(plain).to_string(), plain);
        }
        assert_eq!(trim_invisible("\u{feff} or ders\r\n"), "or ders");
    }
}
