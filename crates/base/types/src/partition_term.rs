//! A partition of an Iceberg table as users write it: `region`, `day(at)` or `bucket(16, id)`.

/// The parts of such a term. The Iceberg sink validates them, and the catalog derives a feature level from them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionTerm<'a> {
    /// The name of the transform in Iceberg's specification.
    pub transform: String,
    /// `None` if the closing parenthesis is missing.
    pub arguments: Option<&'a str>,
}

impl PartitionTerm<'_> {
    /// Also accepts Spark's plurals, such as `days`.
    pub fn of(text: &str) -> PartitionTerm<'_> {
        let (name, arguments) = match text.trim().split_once('(') {
            Some((name, rest)) => (name.trim(), rest.strip_suffix(')')),
            None => ("identity", Some(text)),
        };
        PartitionTerm { transform: name.to_lowercase().trim_end_matches('s').to_owned(), arguments }
    }
}
