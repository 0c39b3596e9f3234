//! Cuts an expression into words, placeholders and symbols.

use crate::Refusal;
use crate::refusal::excerpt;

/// The rest of an expression.
#[derive(Clone, Copy)]
pub(super) struct Tokens<'a>(&'a str);

impl<'a> Tokens<'a> {
    pub(super) fn new(text: &'a str) -> Tokens<'a> {
        Tokens(text.trim_start())
    }

    /// The next token; empty at the end.
    pub(super) fn peek(&self) -> &'a str {
        let is_of_word = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
        let length = match self.0.chars().next() {
            None => 0,
            Some(first) if is_of_word(first) || first == '#' || first == ':' => {
                self.0[1..].find(|letter| !is_of_word(letter)).map_or(self.0.len(), |end| end + 1)
            }
            Some(_) if ["<>", "<=", ">="].iter().any(|symbol| self.0.starts_with(symbol)) => 2,
            Some(first) => first.len_utf8(),
        };
        &self.0[..length]
    }

    pub(super) fn advance(&mut self) -> &'a str {
        let token = self.peek();
        *self = Tokens::new(&self.0[token.len()..]);
        token
    }

    /// Passes a symbol or a keyword, if it is next.
    pub(super) fn take(&mut self, token: &str) -> bool {
        let is_next = self.peek().eq_ignore_ascii_case(token);
        if is_next {
            self.advance();
        }
        is_next
    }

    /// Passes the name of a function and its opening parenthesis, if they are next.
    pub(super) fn take_call(&mut self, function: &str) -> bool {
        let mut ahead = *self;
        let is_next = ahead.advance() == function && ahead.take("(");
        if is_next {
            *self = ahead;
        }
        is_next
    }

    /// Passes an opening parenthesis, unless it only encloses an operand, as in `(a) = :b`.
    pub(super) fn take_group(&mut self) -> bool {
        let mut ahead = *self;
        let opened = ahead.take_all("(");
        ahead.advance();
        ahead.take_all(")") < opened && self.take("(")
    }

    /// Passes a symbol as often as it is next. Returns how often.
    pub(super) fn take_all(&mut self, token: &str) -> usize {
        std::iter::from_fn(|| self.take(token).then_some(())).count()
    }

    pub(super) fn expect(&mut self, token: &str) -> Result<(), Refusal> {
        if self.take(token) { Ok(()) } else { Err(self.syntax_error()) }
    }

    pub(super) fn end(&self) -> Result<(), Refusal> {
        if self.0.is_empty() { Ok(()) } else { Err(self.syntax_error()) }
    }

    pub(super) fn syntax_error(&self) -> Refusal {
        let token = if self.0.is_empty() { "<EOF>" } else { excerpt(self.peek()) };
        Refusal::invalid(format!("Syntax error; token: \"{token}\""))
    }
}
