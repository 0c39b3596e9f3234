//! The declared types of a row's fields, which follow from its schemas and the rules.

use std::sync::{Arc, Weak};

use thalweg_formats::{Column, ColumnType};

use super::row::{EVENT, OP, SOURCE_SCHEMA, SOURCE_TABLE, SOURCE_TIME, UNCHANGED};
use super::rule::{Rule, Source, is_same_name};
use super::{Feed, Stage};
use crate::value::types::TypeId;
use crate::{Decoder, Encoding, RowFacts};

/// Identifies the decoders of a record's value and key without keeping them in memory.
pub(super) type SchemaPair = [Weak<Decoder>; 2];

/// A type in a file and in PostgreSQL.
type Declared = (ColumnType, String);

impl Stage {
    /// The facts that all records with these schemas share.
    pub(super) fn facts(&self, value: Option<&Arc<Decoder>>, key: Option<&Arc<Decoder>>) -> RowFacts {
        let pair = [value, key].map(|decoder| decoder.map_or_else(Weak::new, Arc::downgrade));
        let known = self.facts.find(|known| known[0].ptr_eq(&pair[0]) && known[1].ptr_eq(&pair[1]));
        Arc::unwrap_or_clone(known.unwrap_or_else(|| {
            let (value, key) = (value.map(Arc::as_ref), key.map(Arc::as_ref));
            let split = |(name, (kind, postgres))| (Column { name, kind }, postgres);
            let (columns, postgres_types): (Vec<_>, Vec<_>) = self.declared(value, key).into_iter().map(split).unzip();
            let bytes = columns.iter().map(|it| size_of::<Column>() + it.name.len() + it.kind.to_string().len()).sum();
            let facts = RowFacts {
                encoding: self.encoding(value),
                columns: (!columns.is_empty()).then(|| columns.into()),
                postgres_types: Some(postgres_types.into()),
                ..RowFacts::default()
            };
            self.facts.insert(pair, facts, bytes)
        }))
    }

    fn encoding(&self, value: Option<&Decoder>) -> Encoding {
        match (self.feed, value) {
            (Some(Feed::Dms), _) => Encoding::Dms,
            (_, Some(decoder)) if decoder.is_from_connect => Encoding::Connect,
            (Some(Feed::Debezium), _) => Encoding::Schemaless { has_time_unit: self.has_time_unit },
            (None, _) => Encoding::Mapped,
        }
    }

    fn declared(&self, value: Option<&Decoder>, key: Option<&Decoder>) -> Vec<(String, Declared)> {
        let image = Vec::from_iter(self.feed.map(|_| "after".to_owned()));
        let row = value.and_then(|value| Some((value, value.types.at(value.root, &image)?)));
        let mut fields = row.map_or_else(Vec::new, |(decoder, id)| fields_of(decoder, id));
        let content = fields.len();
        fields.extend(self.metadata());
        let position = |name: &str| {
            let similar = || fields.iter().position(|(known, _)| is_same_name(known, name));
            fields.iter().position(|(known, _)| known == name).or_else(similar)
        };
        let of_source = |source: &Source| match source {
            Source::Field(name, path) if path.is_empty() => Some(fields[position(name)?].1.clone()),
            Source::Field(name, path) if name == EVENT && self.feed.is_some() => type_at(value?, value?.root, path),
            Source::Field(name, path) => type_at(row?.0, row?.1, &[std::slice::from_ref(name), path].concat()),
            Source::Key(path) => type_at(key?, key?.root, path),
            Source::Header(_) => Some(text()),
            Source::ArrivalTime | Source::ProducerTime => Some(timestamp()),
            Source::Nothing | Source::RawKey => None,
        };
        let of_rule = |rule: &Rule| {
            let namesake =
                || position(&rule.column).filter(|_| rule.renamed().is_some()).map(|at| fields[at].1.clone());
            let declared = rule.conversion.map_or_else(|| of_source(&rule.source).or_else(namesake), |it| it.types());
            Some((rule.column.clone(), declared?))
        };
        let names = self.rules.iter().flat_map(|rule| rule.renamed().into_iter().chain([rule.column.as_str()]));
        let replaced: Vec<_> = names.filter_map(position).collect();
        let kept = (0..if self.key.is_empty() { fields.len() } else { content }).filter(|at| !replaced.contains(at));
        kept.map(|at| fields[at].clone()).chain(self.rules.iter().filter_map(of_rule)).collect()
    }

    /// The columns that a change log adds.
    fn metadata(&self) -> Vec<(String, Declared)> {
        let names = (ColumnType::Array(ColumnType::String.into()), "text[]".to_owned());
        let columns = [
            (OP, text(), self.has_deletes()),
            (SOURCE_SCHEMA, text(), self.feed.is_some()),
            (SOURCE_TABLE, text(), self.feed.is_some()),
            (SOURCE_TIME, timestamp(), self.feed.is_some()),
            (UNCHANGED, names, self.feed == Some(Feed::Debezium)),
        ];
        columns.into_iter().filter(|(.., exists)| *exists).map(|(name, declared, _)| (name.into(), declared)).collect()
    }
}

fn fields_of(Decoder { types, .. }: &Decoder, record: TypeId) -> Vec<(String, Declared)> {
    let columns = types.columns(record).into_iter().zip(types.fields(record));
    columns.map(|(column, (_, id))| (column.name, (column.kind, types.postgres_type(*id)))).collect()
}

fn type_at(Decoder { types, .. }: &Decoder, record: TypeId, path: &[String]) -> Option<Declared> {
    types.at(record, path).map(|id| (types.column_type(id), types.postgres_type(id)))
}

fn text() -> Declared {
    (ColumnType::String, "text".to_owned())
}

fn timestamp() -> Declared {
    (ColumnType::Timestamp, "timestamptz".to_owned())
}
