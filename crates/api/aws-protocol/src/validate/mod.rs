//! Checks the constraints of a request: required members, lengths, ranges, patterns, enums.
//!
//! All members are checked, and the first ten violations are reported, in the texts of the service. A
//! required member that is absent is a violation too ("Member must not be null").
//!
//! Holds: a request that passes satisfies every constraint of its shape; checking a valid request
//! allocates nothing. [`path`] has the paths in errors, [`shown`] the way in which values are printed.

mod path;
mod shown;

use std::fmt;

use crate::model::{Bounds, ListShape, MapShape, Pattern, Shape, StructShape, TextShape};
use crate::{ApiError, ErrorKind, ServiceOperation, Struct, Value};

use path::ValuePath;
use shown::Shown;

/// Maximum number of violations in an error.
const VIOLATIONS_MAX: usize = 10;

/// Checks a decoded request against the constraints of its operation.
pub fn validate(operation: impl Into<ServiceOperation>, request: &Struct) -> Result<(), ApiError> {
    let operation = operation.into();
    let mut found = Violations { shows_values: operation.service().shows_values(), texts: Vec::new() };
    found.structure(&ValuePath::Root, operation.input(), request);
    found.outcome()
}

/// One violation of a request to Kinesis at a member's path, for constraints that no shape can express, because they depend on
/// more than the request. `None` is a missing member.
pub fn broken(path: &str, value: Option<&Value>, constraint: &str) -> ApiError {
    let shown = value.map_or(Shown::Null, Shown::Plain);
    ApiError::new(
        ErrorKind::Validation,
        format!("1 validation error detected: {}", violation_text(path, Some(shown), constraint)),
    )
}

fn violation_text(path: impl fmt::Display, value: Option<Shown<'_>>, constraint: &str) -> String {
    let value = fmt::from_fn(|f| value.map_or(Ok(()), |value| write!(f, "{value} ")));
    format!("Value {value}at '{path}' failed to satisfy constraint: {constraint}")
}

struct Violations {
    /// Whether the texts repeat the values.
    shows_values: bool,
    texts: Vec<String>,
}

impl Violations {
    fn outcome(self) -> Result<(), ApiError> {
        let texts = self.texts.join("; ");
        match self.texts.len() {
            0 => Ok(()),
            1 => Err(ApiError::new(ErrorKind::Validation, format!("1 validation error detected: {texts}"))),
            count => Err(ApiError::new(ErrorKind::Validation, format!("{count} validation errors detected: {texts}"))),
        }
    }

    fn full(&self) -> bool {
        self.texts.len() >= VIOLATIONS_MAX
    }

    fn report(&mut self, at: &ValuePath<'_>, value: Shown<'_>, constraint: impl FnOnce() -> String) {
        if !self.full() {
            self.texts.push(violation_text(at, self.shows_values.then_some(value), &constraint()));
        }
    }

    fn structure(&mut self, at: &ValuePath<'_>, shape: &StructShape, structure: &Struct) {
        for member in shape.members {
            let path = ValuePath::Member(at, member.name);
            match structure.get(member.name) {
                Some(value) => self.value(&path, &member.shape, value),
                None if member.required => self.report(&path, Shown::Null, || "Member must not be null".to_owned()),
                None => {}
            }
        }
    }

    fn value(&mut self, at: &ValuePath<'_>, shape: &Shape, value: &Value) {
        match (shape, value) {
            (Shape::Text(shape), Value::Text(text)) => self.text(at, shape, text, value),
            (Shape::Int(shape), Value::Int(number)) => self.number(at, shape.bounds, *number, value),
            (Shape::Blob(bounds), Value::Blob(bytes)) => self.length(at, *bounds, bytes.len(), Shown::Plain(value)),
            (Shape::List(shape), Value::List(items)) => self.list(at, shape, items, value),
            (Shape::Map(shape), Value::Map(pairs)) => self.map(at, shape, pairs, value),
            (Shape::Struct(shape), Value::Struct(inner)) => self.structure(at, shape, inner),
            _ => {}
        }
    }

    fn text(&mut self, at: &ValuePath<'_>, shape: &TextShape, text: &str, value: &Value) {
        for broken in broken_looks(shape, text) {
            self.report(at, Shown::Plain(value), || broken);
        }
        self.length(at, shape.length, length_of(text), Shown::Plain(value));
    }

    fn number(&mut self, at: &ValuePath<'_>, bounds: Bounds, number: i64, value: &Value) {
        for (kept, limit, word) in sides(bounds, number) {
            if !kept {
                self.report(at, Shown::Plain(value), || {
                    format!("Member must have value {word} than or equal to {limit}")
                });
            }
        }
    }

    fn length(&mut self, at: &ValuePath<'_>, bounds: Bounds, length: usize, shown: Shown<'_>) {
        for (kept, limit, word) in sides(bounds, length as i64) {
            if !kept {
                self.report(at, shown, || format!("Member must have length {word} than or equal to {limit}"));
            }
        }
    }

    fn list(&mut self, at: &ValuePath<'_>, shape: &ListShape, items: &[Value], value: &Value) {
        match shape.member {
            Shape::Struct(inner) => {
                self.length(at, shape.size, items.len(), Shown::Structures(inner, items.len()));
                for (at_index, item) in items.iter().enumerate() {
                    if self.full() {
                        return;
                    }
                    self.value(&ValuePath::Element(at, at_index), shape.member, item);
                }
            }
            Shape::Text(inner) => {
                self.length(at, shape.size, items.len(), Shown::Plain(value));
                let breaks = |item: &Value| matches!(item, Value::Text(text) if breaks(inner, text));
                if items.iter().any(breaks) {
                    let rules = rules_of_texts(inner);
                    self.report(at, Shown::Plain(value), || format!("Member must satisfy constraint: [{rules}]"));
                }
            }
            _ => {}
        }
    }

    fn map(&mut self, at: &ValuePath<'_>, shape: &MapShape, pairs: &[(String, String)], value: &Value) {
        self.length(at, shape.size, pairs.len(), Shown::Plain(value));
        if pairs.iter().any(|(key, _)| breaks_any(shape.key, shape.key_pattern, key)) {
            let rules = rules_of_length_and_pattern(shape.key, shape.key_pattern);
            self.report(at, Shown::Plain(value), || format!("Map keys must satisfy constraint: [{rules}]"));
        }
        if pairs.iter().any(|(_, text)| breaks_any(shape.value, shape.value_pattern, text)) {
            let rules = rules_of_length_and_pattern(shape.value, shape.value_pattern);
            self.report(at, Shown::Plain(value), || format!("Map value must satisfy constraint: [{rules}]"));
        }
    }
}

/// The length of a text as the service counts it: in UTF-16 code units, because the service is written
/// in Java. A character beyond the basic plane counts as two.
fn length_of(text: &str) -> usize {
    if text.is_ascii() { text.len() } else { text.encode_utf16().count() }
}

/// The two sides of a range: whether the value satisfies it, its limit, and the service's word for it.
fn sides(bounds: Bounds, value: i64) -> impl Iterator<Item = (bool, i64, &'static str)> {
    let least = bounds.min.map(|min| (value >= min, min, "greater"));
    let greatest = bounds.max.map(|max| (value <= max, max, "less"));
    least.into_iter().chain(greatest)
}

/// The texts for the pattern and the enum that a text violates.
fn broken_looks(shape: &TextShape, text: &str) -> impl Iterator<Item = String> {
    let pattern = shape.pattern.filter(|pattern| !pattern.matches(text));
    let outside = !shape.values.is_empty() && !shape.values.contains(&text);
    pattern.map(|pattern| rule_of_pattern(pattern.shown())).into_iter().chain(outside.then(|| rule_of_values(shape)))
}

fn breaks(shape: &TextShape, text: &str) -> bool {
    broken_looks(shape, text).next().is_some() || !shape.length.contain(length_of(text) as i64)
}

fn breaks_any(length: Bounds, pattern: Option<&Pattern>, text: &str) -> bool {
    !length.contain(length_of(text) as i64) || pattern.is_some_and(|pattern| !pattern.matches(text))
}

fn rule_of_pattern(shown: &str) -> String {
    format!("Member must satisfy regular expression pattern: {shown}")
}

fn rule_of_values(shape: &TextShape) -> String {
    format!("Member must satisfy enum value set: [{}]", shape.values.join(", "))
}

fn rules_of_length(bounds: Bounds) -> String {
    let most = bounds.max.map(|max| format!("Member must have length less than or equal to {max}"));
    let least = bounds.min.map(|min| format!("Member must have length greater than or equal to {min}"));
    most.into_iter().chain(least).collect::<Vec<_>>().join(", ")
}

fn rules_of_length_and_pattern(length: Bounds, pattern: Option<&Pattern>) -> String {
    let length = Some(rules_of_length(length)).filter(|rules| !rules.is_empty());
    let pattern = pattern.map(|pattern| rule_of_pattern(pattern.shown()));
    length.into_iter().chain(pattern).collect::<Vec<_>>().join(", ")
}

/// All rules for the strings of a list: the service names every rule, violated or not.
fn rules_of_texts(shape: &TextShape) -> String {
    let looks = Some(rules_of_length_and_pattern(shape.length, shape.pattern)).filter(|rules| !rules.is_empty());
    let values = (!shape.values.is_empty()).then(|| rule_of_values(shape));
    looks.into_iter().chain(values).collect::<Vec<_>>().join(", ")
}
