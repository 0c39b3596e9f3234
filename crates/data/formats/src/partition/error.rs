//! Why a selector is refused, and why a record has no partition keys.

use thalweg_types::visible;

/// Why a selector is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SelectorError {
    /// It has a part of jq that Thalweg lacks, or is no jq at all.
    #[error(
        "`{}` is not supported in a partition key query: use a path such as `.customer.id`, `.items[0]` or `.[\"a \
         b\"]`, optionally followed by `// \"other\"`, `| tostring`, `| ascii_downcase`, `| ascii_upcase` or `| \
         strftime(\"%Y\")`", visible(.part)
    )]
    Unsupported {
        /// What is not understood, and up to 40 characters after it.
        part: String,
    },
    /// The query ends in the middle.
    #[error(
        "the query `{}` ends too early: check for an unclosed bracket or quote, or a missing part at the end",
        visible(.query)
    )]
    Incomplete {
        /// The query.
        query: String,
    },
    /// The pattern of `strftime` has no meaning.
    #[error("invalid strftime pattern `{}`: {reason}", visible(.pattern))]
    TimePattern {
        /// The pattern.
        pattern: String,
        /// What is wrong with it.
        reason: String,
    },
    /// A name occurs twice.
    #[error("the partition key `{}` is selected twice: remove one", visible(.name))]
    Repeated {
        /// The name.
        name: String,
    },
    /// No key, or more than a delivery can have.
    #[error("a delivery supports 1 to {keys_max} partition keys, but {given} were given")]
    Count {
        /// How many were given.
        given: usize,
        /// The bound.
        keys_max: usize,
    },
    /// The text is too long.
    #[error("the partition key queries exceed the maximum of {chars_max} characters in total")]
    TooLong {
        /// The bound.
        chars_max: usize,
    },
}

/// Why a record has no partition keys.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SelectError {
    /// The record is not one JSON value.
    #[error("cannot extract partition keys because the record is not JSON: {reason}")]
    NotJson {
        /// Where reading it failed.
        reason: String,
    },
    /// The record has nothing that could be the key.
    #[error("the record has no partition key `{}`: {reason}", visible(.name))]
    NoKey {
        /// The name of the key.
        name: String,
        /// What was found instead.
        reason: &'static str,
    },
}
