//! The patterns of `LIKE`: `%` for any text, `_` for one character, and a backslash before one that stands for itself.

use regex::{Regex, RegexBuilder};

/// Bounds the memory of a pattern. Matching takes time in proportion to the text.
const COMPILED_BYTES_MAX: usize = 256 * 1024;

#[derive(Clone, Debug)]
pub(crate) struct Pattern(Regex);

impl Pattern {
    /// `None` if the pattern is too large.
    pub(crate) fn new(pattern: &str) -> Option<Pattern> {
        let (mut expression, mut letters) = (String::from("^"), pattern.chars());
        while let Some(letter) = letters.next() {
            match letter {
                '%' => expression.push_str(".*"),
                '_' => expression.push('.'),
                '\\' => expression.push_str(&regex::escape(&letters.next().unwrap_or('\\').to_string())),
                other => expression.push_str(&regex::escape(&other.to_string())),
            }
        }
        expression.push('$');
        let mut builder = RegexBuilder::new(&expression);
        builder.dot_matches_new_line(true).size_limit(COMPILED_BYTES_MAX).dfa_size_limit(COMPILED_BYTES_MAX);
        builder.build().ok().map(Pattern)
    }

    pub(crate) fn matches(&self, text: &str) -> bool {
        self.0.is_match(text)
    }
}
