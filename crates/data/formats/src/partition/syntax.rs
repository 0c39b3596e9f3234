//! Reads queries.
//!
//! ```text
//! keys   = "{" key { "," key } "}"
//! key    = name [ ":" query ]
//! query  = either { "|" either }
//! either = term { "//" term }
//! term   = path | text | function | "(" query ")"
//! ```

use jiff::Timestamp;
use serde_json::StreamDeserializer;
use serde_json::de::StrRead;

use super::SelectorError;
use super::query::{Query, format_time};

/// Brackets within brackets.
const DEPTH_MAX: usize = 20;
/// Characters of a refused query that an error repeats.
const SHOWN_CHARS: usize = 40;

/// Reads one query.
pub(super) fn query(text: &str) -> Result<Query, SelectorError> {
    let mut reader = Reader { text, rest: text };
    let query = reader.query(0)?;
    reader.end()?;
    Ok(query)
}

/// Reads queries with their names, as `{customer: .customer_id, country}`.
pub(super) fn keys(text: &str) -> Result<Vec<(String, Query)>, SelectorError> {
    let mut reader = Reader { text, rest: text };
    let mut keys = Vec::new();
    reader.expect("{")?;
    while !reader.skip("}") {
        if !keys.is_empty() {
            reader.expect(",")?;
        }
        let name = reader.name()?;
        let query = if reader.skip(":") { reader.query(0)? } else { Query::Member(name.clone()) };
        keys.push((name, query));
    }
    reader.end()?;
    Ok(keys)
}

struct Reader<'t> {
    text: &'t str,
    rest: &'t str,
}

impl<'t> Reader<'t> {
    fn query(&mut self, depth: usize) -> Result<Query, SelectorError> {
        let mut query = self.either(depth)?;
        while self.skip("|") {
            query = Query::Pipe(query.into(), self.either(depth)?.into());
        }
        Ok(query)
    }

    fn either(&mut self, depth: usize) -> Result<Query, SelectorError> {
        let mut query = self.term(depth)?;
        while self.skip("//") {
            query = Query::Or(query.into(), self.term(depth)?.into());
        }
        Ok(query)
    }

    fn term(&mut self, depth: usize) -> Result<Query, SelectorError> {
        self.skip_space();
        let begin = self.rest;
        match self.rest.chars().next() {
            Some('.') => self.path(),
            Some('"') => self.string().map(Query::Text),
            Some('(') if depth < DEPTH_MAX => {
                self.expect("(")?;
                let query = self.query(depth + 1)?;
                self.expect(")").map(|()| query)
            }
            Some('a'..='z') => {
                let function = self.word();
                self.function(function, begin)
            }
            _ => Err(self.unsupported(begin)),
        }
    }

    fn function(&mut self, function: &str, begin: &str) -> Result<Query, SelectorError> {
        match function {
            "tostring" => Ok(Query::ToText),
            "ascii_downcase" => Ok(Query::LowerCase),
            "ascii_upcase" => Ok(Query::UpperCase),
            "strftime" => {
                self.expect("(")?;
                let pattern = self.string()?;
                self.expect(")")?;
                match format_time(&pattern, Timestamp::UNIX_EPOCH) {
                    Ok(_) => Ok(Query::Time(pattern)),
                    Err(error) => Err(SelectorError::TimePattern { pattern, reason: error.to_string() }),
                }
            }
            _ => Err(self.unsupported(begin)),
        }
    }

    /// A path: `.`, or steps such as `.a`, `."a"`, `["a"]` and `[0]`. A dot may stand before a bracket.
    fn path(&mut self) -> Result<Query, SelectorError> {
        let mut path = None;
        loop {
            let begin = self.rest;
            let has_dot = self.rest.starts_with('.');
            self.rest = self.rest.strip_prefix('.').unwrap_or(self.rest);
            let step = match self.rest.chars().next() {
                Some('[') => self.bracket()?,
                Some('a'..='z' | 'A'..='Z' | '_' | '"') if has_dot => Query::Member(self.name()?),
                None if has_dot && path.is_some() => return Err(self.incomplete()),
                _ if has_dot && path.is_some() => return Err(self.unsupported(begin)),
                _ => return Ok(path.unwrap_or(Query::Itself)),
            };
            path = Some(match path {
                Some(before) => Query::Pipe(Box::new(before), step.into()),
                None => step,
            });
        }
    }

    fn bracket(&mut self) -> Result<Query, SelectorError> {
        let begin = self.rest;
        self.expect("[")?;
        self.skip_space();
        let step = if self.rest.starts_with('"') {
            Query::Member(self.string()?)
        } else {
            let length = self.rest.find(|next: char| !next.is_ascii_digit() && next != '-').unwrap_or(self.rest.len());
            let (number, rest) = self.rest.split_at(length);
            self.rest = rest;
            Query::Element(number.parse().map_err(|_| self.unsupported(begin))?)
        };
        self.skip_space();
        // Neither a slice nor an iteration gives one value.
        if !self.rest.is_empty() && !self.rest.starts_with(']') {
            return Err(self.unsupported(begin));
        }
        self.expect("]").map(|()| step)
    }

    /// A name, in quotes or without.
    fn name(&mut self) -> Result<String, SelectorError> {
        self.skip_space();
        if self.rest.starts_with('"') {
            return self.string();
        }
        let begin = self.rest;
        match self.word() {
            "" => Err(self.unsupported(begin)),
            name => Ok(name.to_owned()),
        }
    }

    fn string(&mut self) -> Result<String, SelectorError> {
        self.skip_space();
        let begin = self.rest;
        let mut values: StreamDeserializer<'_, StrRead<'_>, String> = StreamDeserializer::new(StrRead::new(begin));
        match values.next() {
            Some(Ok(text)) => {
                self.rest = &begin[values.byte_offset()..];
                Ok(text)
            }
            Some(Err(error)) if !error.is_eof() => Err(self.unsupported(begin)),
            _ => Err(self.incomplete()),
        }
    }

    fn word(&mut self) -> &'t str {
        let is_end = |next: char| !next.is_ascii_alphanumeric() && next != '_';
        let (word, rest) = self.rest.split_at(self.rest.find(is_end).unwrap_or(self.rest.len()));
        self.rest = rest;
        word
    }

    fn skip_space(&mut self) {
        self.rest = self.rest.trim_start();
    }

    fn skip(&mut self, mark: &str) -> bool {
        self.skip_space();
        let after = self.rest.strip_prefix(mark);
        self.rest = after.unwrap_or(self.rest);
        after.is_some()
    }

    fn expect(&mut self, mark: &str) -> Result<(), SelectorError> {
        if self.skip(mark) { Ok(()) } else { Err(self.unsupported(self.rest)) }
    }

    fn end(&mut self) -> Result<(), SelectorError> {
        self.skip_space();
        if self.rest.is_empty() { Ok(()) } else { Err(self.unsupported(self.rest)) }
    }

    fn unsupported(&self, part: &str) -> SelectorError {
        if part.trim().is_empty() {
            return self.incomplete();
        }
        SelectorError::Unsupported { part: part.chars().take(SHOWN_CHARS).collect() }
    }

    fn incomplete(&self) -> SelectorError {
        SelectorError::Incomplete { query: self.text.chars().take(SHOWN_CHARS).collect() }
    }
}
