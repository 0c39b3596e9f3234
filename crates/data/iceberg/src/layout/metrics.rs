//! Limits the column metrics in manifests to what `write.metadata.metrics.*` allows. Pure.
//!
//! Bounds are copies of real values, so owners switch them off for sensitive columns.
//!
//! Holds: truncated bounds still enclose every value of the file.

use std::collections::BTreeMap;
use std::str::FromStr;

use thalweg_formats::{ColumnFacts, ColumnType, Field, FieldType, RecordColumn};

use crate::metadata::Metadata;

/// How many columns get metrics if the table sets no default mode. This is Iceberg's default.
const DEFAULT_COLUMNS: usize = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    None,
    Counts,
    Truncate(usize),
    Full,
}

/// The mode and the type of each column outside lists and maps, by field id.
pub(crate) struct Metrics(BTreeMap<i32, (Mode, ColumnType)>);

impl FromStr for Mode {
    type Err = ();

    fn from_str(text: &str) -> Result<Mode, ()> {
        let length = || text.strip_prefix("truncate(")?.strip_suffix(')')?.parse().ok().filter(|length| *length > 0);
        match text {
            "none" => Ok(Mode::None),
            "counts" => Ok(Mode::Counts),
            "full" => Ok(Mode::Full),
            _ => length().map(Mode::Truncate).ok_or(()),
        }
    }
}

impl Metrics {
    pub(super) fn new(table: &Metadata, fields: &[Field]) -> Metrics {
        let default = table.setting("write.metadata.metrics.default");
        let limit: Option<usize> = table.setting("write.metadata.metrics.max-inferred-column-defaults");
        let mut modes = BTreeMap::new();
        for (index, (path, field)) in leaves(fields, "").into_iter().enumerate() {
            let is_within_limit = match limit {
                Some(limit) => index < limit,
                None => index < DEFAULT_COLUMNS || RecordColumn::named(&path).is_some(),
            };
            let implied = if is_within_limit { Mode::Full } else { Mode::None };
            let mode = table.setting(&format!("write.metadata.metrics.column.{path}")).or(default).unwrap_or(implied);
            modes.insert(field.id, (mode, field.column().kind));
        }
        Metrics(modes)
    }

    /// The part of a column's metrics that a manifest may contain.
    pub(super) fn allowed(&self, column: ColumnFacts) -> Option<ColumnFacts> {
        let bounds = match self.0.get(&column.id)? {
            (Mode::None, _) => return None,
            (Mode::Counts, _) => None,
            (Mode::Truncate(length), ColumnType::String) => column.bounds.and_then(|it| truncate_text(it, *length)),
            (Mode::Truncate(length), ColumnType::Binary) => {
                column.bounds.and_then(|it| truncate(it, *length, |byte| byte.checked_add(1)))
            }
            (Mode::Truncate(_) | Mode::Full, _) => column.bounds,
        };
        Some(ColumnFacts { bounds, ..column })
    }
}

/// The primitive columns outside lists and maps, with their dotted paths.
fn leaves<'f>(fields: &'f [Field], prefix: &str) -> Vec<(String, &'f Field)> {
    let within = |field: &'f Field| match &field.kind {
        FieldType::Struct(inner) => leaves(inner, &format!("{prefix}{}.", field.name)),
        FieldType::List(_) | FieldType::Map(_) => Vec::new(),
        _ => vec![(format!("{prefix}{}", field.name), field)],
    };
    fields.iter().flat_map(within).collect()
}

fn truncate_text(bounds: [Vec<u8>; 2], length: usize) -> Option<[Vec<u8>; 2]> {
    let [lower, upper] = bounds.map(|bytes| String::from_utf8(bytes).ok().map(|text| text.chars().collect()));
    let bounds = truncate([lower?, upper?], length, |last: char| (last..=char::MAX).nth(1))?;
    Some(bounds.map(|chars| String::from_iter(chars).into_bytes()))
}

/// Rounds the lower bound down and the upper bound up. `None` if no upper bound is short enough.
fn truncate<T>(bounds: [Vec<T>; 2], length: usize, successor: impl Fn(T) -> Option<T>) -> Option<[Vec<T>; 2]> {
    let [mut lower, mut upper] = bounds;
    lower.truncate(length);
    if upper.len() > length {
        upper.truncate(length);
        let last = std::iter::from_fn(|| upper.pop()).find_map(successor)?;
        upper.push(last);
    }
    Some([lower, upper])
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn truncated_bounds_enclose_the_value(text in "[a\u{7f}\u{d7ff}\u{ffff}\u{10ffff}]{0,6}", length in 1..5_usize) {
            match truncate_text([text.clone().into(), text.clone().into()], length) {
                Some(bounds) => {
                    let [lower, upper] = bounds.map(|bytes| String::from_utf8(bytes).unwrap());
                    prop_assert!(lower <= text && text <= upper);
                    prop_assert!(lower.chars().count() <= length && upper.chars().count() <= length);
                }
                None => prop_assert!(text.chars().take(length).all(|it| it == char::MAX)),
            }
        }
    }
}
