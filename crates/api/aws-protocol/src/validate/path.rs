//! The place of a value in a request: `records.1.member.partitionKey`.
//!
//! A path is a chain of borrowed steps on the stack. It is formatted only for an error.

use std::fmt;

/// A place in a request.
pub(super) enum ValuePath<'a> {
    /// The request itself.
    Root,
    /// A member of a structure.
    Member(&'a ValuePath<'a>, &'static str),
    /// An element of a list, counted from 0; printed from 1.
    Element(&'a ValuePath<'a>, usize),
}

impl fmt::Display for ValuePath<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ValuePath::Root => Ok(()),
            ValuePath::Member(parent, name) => {
                write!(f, "{parent}")?;
                if !matches!(parent, ValuePath::Root) {
                    f.write_str(".")?;
                }
                let (first, rest) = name.split_at(1);
                write!(f, "{}{rest}", first.to_ascii_lowercase())
            }
            ValuePath::Element(parent, at) => write!(f, "{parent}.{}.member", at + 1),
        }
    }
}
