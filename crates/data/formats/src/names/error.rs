//! Why a prefix is refused, in the words of Amazon Data Firehose where they are known.

use thalweg_types::visible;

use super::PrefixKind;
use super::pattern::LETTERS;

/// Why a prefix is refused. The texts are those that clients of Amazon Data Firehose know; [`PrefixError::remedy`] says
/// what to write instead.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PrefixError {
    /// An expression is not closed, has no colon, or nothing after it.
    #[error(
        "The supplied prefix(es) do not satisfy the following constraint: Invalid expression usage: {}.Must be of the \
         form !{{<namespace>:<value>}}", visible(.prefix)
    )]
    Form {
        /// The whole prefix.
        prefix: String,
    },
    /// Nothing is known by the word before the colon.
    #[error(
        "The supplied prefix(es) do not satisfy the following constraint: Namespace to the left of colon ({}) is an \
         invalid keyword!", visible(.namespace)
    )]
    Namespace {
        /// The word.
        namespace: String,
    },
    /// The namespace is known, and has no such value in this prefix.
    #[error(
        "The supplied prefix(es) do not satisfy the following constraint: Invalid conversion character used in the \
         value of the expression in {kind}"
    )]
    Value {
        /// Which prefix it is.
        kind: PrefixKind,
        /// The text after the colon.
        value: String,
    },
    /// Java knows this pattern for times, but it has no meaning in names, or Thalweg lacks it.
    #[error(
        "The supplied prefix(es) do not satisfy the following constraint: Invalid input to timestamp evaluation: {}",
        visible(.pattern)
    )]
    Pattern {
        /// The pattern.
        pattern: String,
    },
    /// There are expressions for records, and no prefix for errors.
    #[error(
        "The supplied prefix(es) do not satisfy the following constraint: ErrorOutputPrefix cannot be null or empty \
         when Prefix contains expressions"
    )]
    ErrorsMissing,
    /// The prefix for errors has a partition key, which a record with an error may lack.
    #[error("ErrorOutputPrefix cannot contain the partition key `{}`", visible(.key))]
    KeyOfErrors {
        /// The name of the key.
        key: String,
    },
    /// The prefix is too long.
    #[error("the prefix exceeds the maximum of {chars_max} characters")]
    TooLong {
        /// The bound.
        chars_max: usize,
    },
}

impl PrefixError {
    /// What to write instead.
    pub fn remedy(&self) -> String {
        match self {
            PrefixError::Form { .. } => "write expressions like `!{timestamp:yyyy/MM/dd}`".to_owned(),
            PrefixError::Namespace { .. } => {
                "use `timestamp`, `firehose`, `partitionKeyFromQuery` or `partitionKeyFromLambda`".to_owned()
            }
            PrefixError::Value { kind: PrefixKind::Errors, .. } => {
                "use `!{firehose:error-output-type}`, `!{firehose:random-string}`, or a pattern such as \
                 `!{timestamp:yyyy/MM/dd}`"
                    .to_owned()
            }
            PrefixError::Value { kind: PrefixKind::Records, .. } => {
                "use `!{firehose:random-string}`, or a pattern such as `!{timestamp:yyyy/MM/dd}`; \
                 `!{firehose:error-output-type}` is only valid in the error prefix"
                    .to_owned()
            }
            PrefixError::Pattern { .. } => format!(
                "a pattern supports the letters {LETTERS}, as in `yyyy-MM-dd'T'HH`; put other letters in single quotes"
            ),
            PrefixError::ErrorsMissing => {
                "add an error prefix, such as `errors/!{firehose:error-output-type}/`".to_owned()
            }
            PrefixError::KeyOfErrors { .. } => {
                "remove it: a failed record might not have that partition key".to_owned()
            }
            PrefixError::TooLong { .. } => "shorten it".to_owned(),
        }
    }
}
