//! Non-breaking spaces, which SQL brings along from web pages and chats. The parser would take them for letters of a name.

use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::tokenizer::{Location, Token, Tokenizer};

/// The text with plain spaces in place of other ones, except within quotes.
pub fn with_plain_spaces(text: &str) -> String {
    let tokens = Tokenizer::new(&PostgreSqlDialect {}, text).tokenize_with_location().unwrap_or_default();
    let is_bare = |token: &Token| matches!(token, Token::Word(word) if word.quote_style.is_none());
    let mut words = tokens.iter().filter(|found| is_bare(&found.token)).map(|found| found.span).peekable();
    let mut place = Location::new(1, 1);
    let plain = |letter: char| {
        while words.next_if(|word| word.end <= place).is_some() {}
        let is_in_word = words.peek().is_some_and(|word| word.start <= place);
        place =
            if letter == '\n' { Location::new(place.line + 1, 1) } else { Location::new(place.line, place.column + 1) };
        if is_in_word && letter.is_whitespace() { ' ' } else { letter }
    };
    text.chars().map(plain).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_space_within_quotes_stays_as_it_is() {
        let typed = "-- it's\r\nä\u{a0}=\u{a0}'b\u{a0}c' OR\u{a0}\"d\u{a0}\"";
        assert_eq!(with_plain_spaces(typed), "-- it's\r\nä = 'b\u{a0}c' OR \"d\u{a0}\"");
    }
}
