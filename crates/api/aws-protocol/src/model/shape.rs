//! Shapes: types, constraints and required members, as constant data.
//!
//! Holds: a table of shapes costs nothing until it is used. A pattern is compiled at its first use, and
//! must match a whole value. Members and enum values are in the order in which the service names them in
//! its errors, where that is recorded.

use std::ops::RangeInclusive;
use std::sync::OnceLock;

use regex::bytes::{Regex, RegexBuilder};

/// A structure: an operation's request or answer, or a part of one.
#[derive(Debug)]
pub struct StructShape {
    /// Its name in the service's model.
    pub name: &'static str,
    /// Its members.
    pub members: &'static [Member],
}

impl StructShape {
    /// The member of this name.
    pub fn member(&self, name: &str) -> Option<&'static Member> {
        self.members.iter().find(|member| member.name == name)
    }
}

/// A member of a structure.
#[derive(Debug)]
pub struct Member {
    /// Its name on the wire.
    pub name: &'static str,
    /// Whether a request without it is refused.
    pub required: bool,
    /// Its type and constraints.
    pub shape: Shape,
}

/// The type of a member, of a list's elements or of a map's values, with its constraints.
#[derive(Clone, Copy, Debug)]
pub enum Shape {
    /// True or false.
    Bool,
    /// A whole number.
    Int(IntShape),
    /// A string.
    Text(TextShape),
    /// Bytes, with bounds of their count.
    Blob(Bounds),
    /// A time.
    Time,
    /// A list.
    List(ListShape),
    /// A map from strings to strings.
    Map(&'static MapShape),
    /// A structure.
    Struct(&'static StructShape),
}

impl Shape {
    /// Any string.
    pub(crate) const FREE_TEXT: Shape = free_text();
}

/// A whole number.
#[derive(Clone, Copy, Debug)]
pub struct IntShape {
    /// Whether it has 64 bits; 32 otherwise.
    pub long: bool,
    /// Its smallest and greatest value.
    pub bounds: Bounds,
}

/// A string.
#[derive(Clone, Copy, Debug)]
pub struct TextShape {
    /// Its shortest and longest length in UTF-16 code units, which the service counts because it is
    /// written in Java.
    pub length: Bounds,
    /// The pattern that it must match.
    pub pattern: Option<&'static Pattern>,
    /// The only values that it may have; empty if any value is allowed.
    pub values: &'static [&'static str],
}

/// A list.
#[derive(Clone, Copy, Debug)]
pub struct ListShape {
    /// The shape of its elements: structures or strings.
    pub member: &'static Shape,
    /// The number of elements.
    pub size: Bounds,
}

/// A map from strings to strings.
#[derive(Debug)]
pub struct MapShape {
    /// The length of a key.
    pub key: Bounds,
    /// The pattern that every key must match.
    pub key_pattern: Option<&'static Pattern>,
    /// The length of a value.
    pub value: Bounds,
    /// The pattern that every value must match.
    pub value_pattern: Option<&'static Pattern>,
    /// The number of pairs.
    pub size: Bounds,
}

/// Inclusive bounds; an absent bound is not checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// The smallest allowed.
    pub min: Option<i64>,
    /// The greatest allowed.
    pub max: Option<i64>,
}

impl Bounds {
    /// No bounds.
    pub const NONE: Bounds = Bounds { min: None, max: None };

    /// Whether `value` lies within.
    pub fn contain(self, value: i64) -> bool {
        self.min.is_none_or(|min| value >= min) && self.max.is_none_or(|max| value <= max)
    }
}

/// A regular expression that a whole string must match.
#[derive(Debug)]
pub struct Pattern {
    text: &'static str,
    shown: Option<&'static str>,
    check: PatternCheck,
}

#[derive(Debug)]
enum PatternCheck {
    Expression(OnceLock<Regex>),
    Function(fn(&str) -> bool),
}

impl Pattern {
    pub(super) const fn new(text: &'static str) -> Pattern {
        Pattern { text, shown: None, check: PatternCheck::Expression(OnceLock::new()) }
    }

    /// An expression that the regular expressions of this crate cannot say, or that Thalweg reads more widely than the
    /// service. `is_match` decides instead of it.
    pub(super) const fn checked_by(text: &'static str, is_match: fn(&str) -> bool) -> Pattern {
        Pattern { text, shown: None, check: PatternCheck::Function(is_match) }
    }

    /// An expression that the service prints in another way than its model has it.
    pub(super) const fn shown_as(text: &'static str, shown: &'static str) -> Pattern {
        Pattern { text, shown: Some(shown), check: PatternCheck::Expression(OnceLock::new()) }
    }

    /// The expression as the service's model has it.
    pub fn text(&self) -> &'static str {
        self.text
    }

    /// The expression as the service prints it in errors: without the anchors and the group that the
    /// model puts around numbers.
    pub fn shown(&self) -> &'static str {
        let inner = self.text.strip_prefix("^(").and_then(|rest| rest.strip_suffix(")$"));
        self.shown.or(inner).unwrap_or(self.text)
    }

    /// Whether the whole of `text` matches. As in Java, classes such as `\d` and `\S` are ASCII only,
    /// and `.` does not match the end of a line.
    pub fn matches(&self, text: &str) -> bool {
        let compiled = match &self.check {
            PatternCheck::Expression(compiled) => compiled,
            PatternCheck::Function(is_match) => return is_match(text),
        };
        let compile = || {
            let whole = format!(r"\A(?:{})\z", self.text);
            let built = RegexBuilder::new(&whole).unicode(false).crlf(true).build();
            built.expect("every pattern of the tables compiles: a test compiles them all")
        };
        compiled.get_or_init(compile).is_match(text.as_bytes())
    }
}

/// Any string.
pub(super) const TEXT: Shape = Shape::FREE_TEXT;
/// Any 32-bit number.
pub(super) const INT: Shape = Shape::Int(IntShape { long: false, bounds: Bounds::NONE });
/// A boolean.
pub(super) const BOOL: Shape = Shape::Bool;
/// A time.
pub(super) const TIME: Shape = Shape::Time;

pub(super) const fn bounds(range: RangeInclusive<i64>) -> Bounds {
    Bounds { min: Some(*range.start()), max: Some(*range.end()) }
}

const fn free_text() -> Shape {
    Shape::Text(TextShape { length: Bounds::NONE, pattern: None, values: &[] })
}

pub(super) const fn text(length: RangeInclusive<i64>) -> Shape {
    Shape::Text(TextShape { length: bounds(length), pattern: None, values: &[] })
}

pub(super) const fn text_from(min: i64) -> Shape {
    Shape::Text(TextShape { length: Bounds { min: Some(min), max: None }, pattern: None, values: &[] })
}

pub(super) const fn pattern(length: RangeInclusive<i64>, pattern: &'static Pattern) -> Shape {
    Shape::Text(TextShape { length: bounds(length), pattern: Some(pattern), values: &[] })
}

pub(super) const fn free_pattern(pattern: &'static Pattern) -> Shape {
    Shape::Text(TextShape { length: Bounds::NONE, pattern: Some(pattern), values: &[] })
}

pub(super) const fn choice(values: &'static [&'static str]) -> Shape {
    Shape::Text(TextShape { length: Bounds::NONE, pattern: None, values })
}

pub(super) const fn int(range: RangeInclusive<i64>) -> Shape {
    Shape::Int(IntShape { long: false, bounds: bounds(range) })
}

pub(super) const fn int_from(min: i64) -> Shape {
    Shape::Int(IntShape { long: false, bounds: Bounds { min: Some(min), max: None } })
}

pub(super) const fn long_from(min: i64) -> Shape {
    Shape::Int(IntShape { long: true, bounds: Bounds { min: Some(min), max: None } })
}

pub(super) const fn of(shape: &'static StructShape) -> Shape {
    Shape::Struct(shape)
}

/// A list of structures (`list!(of RECORD, 1..=500)`) or of strings (`list!(SHARD_ID)`).
macro_rules! list {
    (of $shape:ident) => { list!(@ $crate::model::shape::Shape::Struct(&$shape), $crate::model::shape::Bounds::NONE) };
    (of $shape:ident, $size:expr) => {
        list!(@ $crate::model::shape::Shape::Struct(&$shape), $crate::model::shape::bounds($size))
    };
    (@ $shape:expr, $size:expr) => {
        $crate::model::shape::Shape::List($crate::model::shape::ListShape { member: &$shape, size: $size })
    };
    ($shape:expr) => { list!(@ $shape, $crate::model::shape::Bounds::NONE) };
    ($shape:expr, $size:expr) => { list!(@ $shape, $crate::model::shape::bounds($size)) };
}

/// Structures as a table: `CONSTANT = NameInTheModel { Required!: SHAPE, Optional?: SHAPE }`.
macro_rules! shapes {
    ($($constant:ident = $name:ident { $($member:ident $mark:tt : $shape:expr),* $(,)? })*) => {
        $(pub(in $crate::model) static $constant: $crate::model::shape::StructShape = $crate::model::shape::StructShape {
            name: stringify!($name),
            members: &[$($crate::model::shape::Member {
                name: stringify!($member),
                required: shapes!(@required $mark),
                shape: $shape,
            }),*],
        };)*
    };
    (@required !) => { true };
    (@required ?) => { false };
}

pub(super) use {list, shapes};
