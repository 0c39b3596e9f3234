//! The fields that were only null or an empty list in the first records of an inferred table. Pure.
//!
//! The type of a column cannot change, so such a field gets its column when its first value arrives.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use thalweg_formats::{Inference, Json, Matching, Picked, Picker};
use thalweg_sink::Record;

use super::growth::Growth;
use super::{Schema, SchemaField, Type};

/// Bounds the table property that lists the fields. The values of further fields go to `_rest`.
const FIELDS_MAX: usize = 256;

/// Paths in lower case. The step into a list is called `element`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct UntypedFields(BTreeSet<Vec<String>>);

impl UntypedFields {
    /// The fields of these records that have no column in the schema.
    pub(crate) fn of(schema: &Schema, records: &Inference) -> UntypedFields {
        let matching = Matching::default();
        let mut growth = Growth::new(0, &matching);
        // Unlike a table, a query has a column for every field.
        growth.add_given(&mut schema.clone(), &records.columns());
        UntypedFields(added_paths(&growth).take(FIELDS_MAX).collect())
    }

    /// The fields that still wait after a growth, including the `lacking` ones within new structs.
    pub(crate) fn after(mut self, growth: &Growth<'_>, lacking: UntypedFields) -> UntypedFields {
        for added in added_paths(growth) {
            self.0.remove(&added);
            let free = FIELDS_MAX.saturating_sub(self.0.len());
            self.0.extend(lacking.0.iter().filter(|path| path.starts_with(&added)).take(free).cloned());
        }
        self
    }

    /// Forgets the fields that already have a column, which another engine may have added.
    pub(crate) fn remove_columns_of(&mut self, schema: &Schema) {
        self.0.retain(|path| !has_column(&schema.fields, path));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn contains(&self, outer: &[String], name: &str) -> bool {
        self.0.contains(&path(outer, name))
    }

    /// The records with a value for one of the fields. A field may stay null for years, and inference costs far more.
    pub(crate) fn records_with_values<'r>(&self, records: impl Iterator<Item = &'r Record>) -> Vec<&'r Record> {
        let paths: Vec<_> = self.0.iter().filter_map(|path| path.split_first()).collect();
        let by_name: Vec<_> = paths.chunk_by(|one, other| one.0 == other.0).collect();
        let picker = Picker::new(by_name.iter().map(|paths| paths[0].0.clone()).collect());
        let mut picked = Picked::default();
        let has_any = |record: &&Record| {
            picked.clear();
            let values = picker.pick(&record.data, &mut picked).unwrap_or(0) * by_name.len();
            (0..values).any(|at| by_name[at % by_name.len()].iter().any(|(_, rest)| has_value(picked.get(at), rest)))
        };
        records.filter(has_any).collect()
    }
}

fn added_paths(growth: &Growth<'_>) -> impl Iterator<Item = Vec<String>> {
    growth.added.iter().map(|(outer, column)| path(outer, &column.name))
}

fn path(outer: &[String], name: &str) -> Vec<String> {
    outer.iter().map(String::as_str).chain([name]).map(str::to_lowercase).collect()
}

fn has_column(fields: &[SchemaField], path: &[String]) -> bool {
    let Some((name, mut rest)) = path.split_first() else { return true };
    let Some(field) = fields.iter().find(|field| field.name.to_lowercase() == *name) else { return false };
    let mut kind = &field.kind;
    while let (Type::List { element, .. }, [_, inner @ ..]) = (kind, rest) {
        kind = element.as_ref();
        rest = inner;
    }
    has_column(kind.struct_fields(), rest)
}

fn has_value(value: Json<'_>, path: &[String]) -> bool {
    match (path.split_first(), value.elements()) {
        (None, elements) => !value.is_null() && elements.is_none_or(|elements| !elements.is_empty()),
        (Some((_, rest)), Some(elements)) => elements.into_iter().any(|element| has_value(element, rest)),
        (Some((name, rest)), None) => value.get_in_any_case(name).is_some_and(|inner| has_value(inner, rest)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::growth::NewColumns;

    #[test]
    fn only_the_null_fields_of_the_first_records_get_columns_later() {
        let matching = Matching::default();
        let mut schema = Schema::default();
        let first = Inference::of([&br#"{"A":null,"b":[{"c":null,"d":1}],"e":[],"f":null,"never":null}"#[..]]);
        Growth::new(0, &matching).add_inferred(&mut schema, &first, NewColumns::OwnAndRest).unwrap();
        let untyped = UntypedFields::of(&schema, &first);

        let later = Inference::of([&br#"{"A":1,"b":[{"c":true,"new":1}],"e":[1],"f":{"g":1,"h":null},"new":1}"#[..]]);
        let mut growth = Growth::new(100, &matching);
        growth.only = Some(untyped.clone());
        growth.add_inferred(&mut schema, &later, NewColumns::OwnAndRest).unwrap();
        assert_eq!(Vec::from_iter(added_paths(&growth).map(|path| path.join("."))), ["b.element.c", "a", "e", "f"]);
        let mut without_column = untyped.clone();
        without_column.remove_columns_of(&schema);
        assert_eq!(serde_json::to_string(&without_column).unwrap(), r#"[["never"]]"#);
        let left = untyped.after(&growth, UntypedFields::of(&schema, &later));
        assert_eq!(serde_json::to_string(&left).unwrap(), r#"[["f","h"],["never"]]"#);
    }
}
