//! Parses the `partitions` setting. Pure.

use thalweg_types::PartitionTerm;

use super::Transform;
use crate::{Result, failed};

/// A partition field for a new table.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Wanted {
    pub(crate) column: String,
    pub(crate) transform: Transform,
}

impl Wanted {
    pub(crate) fn parse_all(texts: &[String]) -> Result<Vec<Wanted>> {
        let mut all: Vec<Wanted> = Vec::new();
        for text in rejoined(texts) {
            let Some(wanted) = Wanted::parse(&text) else {
                return Err(failed(format!(
                    "`{text}` is not a valid partition: use COLUMN, year(COLUMN), month(COLUMN), day(COLUMN), \
                     hour(COLUMN), bucket(N, COLUMN) or truncate(N, COLUMN), where N is at least 1"
                )));
            };
            if all.iter().any(|known| known.is_of(&wanted.column)) {
                return Err(failed(format!("`partitions` names the column `{}` twice: remove one", wanted.column)));
            }
            all.push(wanted);
        }
        Ok(all)
    }

    fn parse(text: &str) -> Option<Wanted> {
        let term = PartitionTerm::of(text);
        let arguments = term.arguments?;
        let with = |number: Option<&str>, column: &str| {
            let transform =
                Transform::new(&term.transform, number.map(str::trim)).filter(|it| *it != Transform::Void)?;
            let column = column.trim().to_owned();
            (!column.is_empty() && !column.contains(['(', ')'])).then_some(Wanted { column, transform })
        };
        with(None, arguments).or_else(|| {
            // Spark puts the number first, and Trino puts it last.
            let (first, second) = arguments.split_once(',')?;
            with(Some(first), second).or_else(|| with(Some(second), first))
        })
    }

    pub(crate) fn is_of(&self, column: &str) -> bool {
        self.column.to_lowercase() == column.to_lowercase()
    }
}

/// The command line splits its list at every comma, including the one in `bucket(16, id)`.
fn rejoined(pieces: &[String]) -> Vec<String> {
    let mut texts: Vec<String> = Vec::new();
    for piece in pieces {
        match texts.last_mut() {
            Some(open) if open.contains('(') && !open.contains(')') => open.extend([",", piece]),
            _ => texts.push(piece.clone()),
        }
    }
    texts
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn parsed(list: &str) -> Result<Vec<Wanted>> {
        Wanted::parse_all(&list.split(',').map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn the_spellings_of_spark_and_trino_are_accepted() {
        let all = parsed("Months(at), bucket(16, id),truncate(name,3),sales region").unwrap();
        let shown: Vec<String> = all.iter().map(|wanted| format!("{} {}", wanted.transform, wanted.column)).collect();
        assert_eq!(shown, ["month at", "bucket[16] id", "truncate[3] name", "identity sales region"]);
    }

    #[test]
    fn malformed_partitions_are_refused() {
        for list in ["week(at)", "bucket(id)", "bucket(0,id)", "bucket(2147483648,id)", "bucket(4,", "day()", "void(a)"]
        {
            assert!(parsed(list).is_err(), "{list}");
        }
    }

    proptest! {
        #[test]
        fn whatever_is_accepted_can_be_read_back_from_a_spec(list in r"(bucket\(|truncate\(|year\(|[(), aü07-]){0,8}") {
            for Wanted { transform, .. } in parsed(&list).unwrap_or_default() {
                prop_assert_eq!(Transform::parse(&transform.to_string()), Some(transform));
            }
        }
    }
}
