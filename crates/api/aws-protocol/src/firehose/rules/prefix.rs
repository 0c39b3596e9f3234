//! The expressions in the prefixes of object names: `!{timestamp:yyyy/MM}`.

use super::time_pattern::{self, BadPattern};
use crate::firehose::texts::invalid;
use crate::{ApiError, Struct};

/// Most characters of a prefix once its expressions are evaluated.
const CHARS_MAX: usize = 512;
/// The namespace and value that stand for the kind of a failure.
const ERROR_TYPE: (&str, &str) = ("firehose", "error-output-type");
/// How the namespaces of partition keys begin.
const PARTITION_KEY: &str = "partitionKeyFrom";

/// A piece of a prefix.
#[derive(Debug, PartialEq, Eq)]
enum Piece<'a> {
    /// Text that stays as it is.
    Text(&'a str),
    /// `!{namespace:value}`.
    Expression { namespace: &'a str, value: &'a str },
    /// A `!{` that does not begin an expression.
    Malformed,
}

/// Checks both prefixes of an S3 configuration.
pub(super) fn check(s3: &Struct) -> Result<(), ApiError> {
    let (prefix, errors) = (s3.text("Prefix").unwrap_or_default(), s3.text("ErrorOutputPrefix").unwrap_or_default());
    if prefix.contains("!{") && errors.is_empty() {
        return Err(broken("ErrorOutputPrefix cannot be null or empty when Prefix contains expressions"));
    }
    check_one("Prefix", prefix)?;
    check_one("ErrorOutputPrefix", errors)
}

/// Whether the prefix of an S3 configuration names partition keys.
pub(super) fn has_partition_keys(s3: &Struct) -> bool {
    let is_key = |piece| matches!(piece, Piece::Expression { namespace, .. } if namespace.starts_with(PARTITION_KEY));
    pieces(s3.text("Prefix").unwrap_or_default()).any(is_key)
}

fn broken(constraint: &str) -> ApiError {
    invalid(format!("The supplied prefix(es) do not satisfy the following constraint: {constraint}"))
}

fn check_one(member: &str, prefix: &str) -> Result<(), ApiError> {
    let mut chars_min = 0;
    for piece in pieces(prefix) {
        chars_min += match piece {
            Piece::Text(text) => text.chars().count(),
            Piece::Malformed => {
                let form = "Must be of the form !{<namespace>:<value>}";
                return Err(broken(&format!("Invalid expression usage: {prefix}.{form}")));
            }
            Piece::Expression { namespace, value } => {
                check_expression(member, namespace, value)?;
                1
            }
        };
    }
    let shown = if member == "Prefix" { "prefix" } else { member };
    if chars_min > CHARS_MAX {
        return Err(broken(&format!("Length of evaluated {shown} cannot be greater than {CHARS_MAX}")));
    }
    Ok(())
}

fn check_expression(member: &str, namespace: &str, value: &str) -> Result<(), ApiError> {
    let bad_value = || broken(&format!("Invalid conversion character used in the value of the expression in {member}"));
    match (namespace, value) {
        ("timestamp", pattern) => time_pattern::check(pattern).map_err(|fault| match fault {
            BadPattern::Letter => bad_value(),
            BadPattern::Form => broken(&format!("Invalid input to timestamp evaluation: {pattern}")),
        }),
        ERROR_TYPE if member == "Prefix" => {
            Err(broken("Prefix must not contain any occurrence of !{firehose:error-output-type}"))
        }
        ERROR_TYPE | ("firehose", "random-string") => Ok(()),
        ("firehose", _) => Err(bad_value()),
        ("partitionKeyFromQuery" | "partitionKeyFromLambda", _) if member == "Prefix" => Ok(()),
        ("partitionKeyFromQuery" | "partitionKeyFromLambda", _) => {
            Err(broken("ErrorOutputPrefix cannot contain Dynamic Partitioning Namespaces"))
        }
        _ => Err(broken(&format!("Namespace to the left of colon ({namespace}) is an invalid keyword!"))),
    }
}

fn pieces(prefix: &str) -> impl Iterator<Item = Piece<'_>> {
    let mut rest = prefix;
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let Some(inner) = rest.strip_prefix("!{") else {
            let (text, after) = rest.split_at(rest.find("!{").unwrap_or(rest.len()));
            rest = after;
            return Some(Piece::Text(text));
        };
        let Some((expression, after)) = inner.split_once('}') else {
            rest = "";
            return Some(Piece::Malformed);
        };
        rest = after;
        Some(match expression.split_once(':') {
            Some((namespace, value)) if !namespace.is_empty() && !value.is_empty() => {
                Piece::Expression { namespace, value }
            }
            _ => Piece::Malformed,
        })
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_prefix_is_cut_at_its_expressions() {
        let cut: Vec<_> = pieces("a/!{timestamp:HH}/!{x}!{y").collect();
        let hour = Piece::Expression { namespace: "timestamp", value: "HH" };
        assert_eq!(cut, [Piece::Text("a/"), hour, Piece::Text("/"), Piece::Malformed, Piece::Malformed]);
        assert_eq!(pieces("").next(), None);
    }

    proptest! {
        #[test]
        fn any_text_is_accepted_or_refused(prefix in "([a-z/]|!\\{|timestamp:|[yMdH'ä]|\\}|:){0,20}") {
            let s3 = Struct::new().with("Prefix", prefix.as_str()).with("ErrorOutputPrefix", "errors/");
            let has_expressions = prefix.contains("!{");
            prop_assert!(check(&s3).is_ok() || has_expressions);
        }
    }
}
