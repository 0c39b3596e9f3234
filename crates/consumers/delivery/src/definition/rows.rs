//! The rules of a definition whose destination is a table.

use thalweg_catalog::DestinationKind;
use thalweg_formats::{Compression, ParquetCompression};
use thalweg_sink::Settings;
use thalweg_types::UnixMillis;

use super::{Definition, DefinitionError, Destination, Parsed};
use crate::table::epoch::TableHistory;

impl Definition {
    /// Refuses settings of rows that this destination would ignore.
    pub(super) fn check_rows(&self) -> Result<(), DefinitionError> {
        let rows = &self.rows;
        let kind = DestinationKind::of(&self.to);
        let postgres = (kind == DestinationKind::Postgres, "unless the destination is postgres://");
        let iceberg = (kind == DestinationKind::Iceberg, "unless the destination is iceberg+https://");
        let key = (!rows.key.is_empty(), "without `key`: name the columns that identify a row");
        let given = [
            (!rows.key.is_empty(), "key", postgres),
            (!rows.fill.is_empty(), "fill", postgres),
            (!rows.delete_where.is_empty(), "delete_where", key),
            (!rows.newer.is_empty(), "newer", key),
            (rows.cut_times, "cut_times", (kind.is_table(), "unless the destination is a table")),
            (rows.evolve, "evolve", iceberg),
            (rows.must_exist, "must_exist", iceberg),
            (!rows.partitions.is_empty(), "partitions", iceberg),
            (!rows.storage_place.is_empty(), "storage_connection", iceberg),
            (!rows.location.is_empty(), "location", iceberg),
            (!rows.warehouse.is_empty(), "warehouse", iceberg),
        ];
        match given.into_iter().find(|(is_given, _, (has_effect, _))| *is_given && !has_effect) {
            Some((_, setting, (_, unless))) => Err(DefinitionError::NoEffect { setting, unless }),
            None => Ok(()),
        }
    }

    /// Names its table whatever the host is, because a pooler or a standby leads to the same one.
    fn table_name(&self) -> Option<String> {
        match Destination::parse(&self.to).ok()? {
            Destination::Postgres(address) => Some(format!("postgres {}", address.table())),
            Destination::Iceberg(address) => Some(format!("iceberg {} {}", self.rows.warehouse, address.table())),
            _ => None,
        }
    }

    /// `NAMESPACE.TABLE`, if the destination is Iceberg.
    pub(crate) fn iceberg_table(&self) -> Option<String> {
        let Ok(Destination::Iceberg(address)) = Destination::parse(&self.to) else { return None };
        Some(address.table())
    }

    /// Whether a plan that was begun with the `other` settings may take these: the table's positions keep its records out.
    pub(crate) fn has_table_of(&self, other: &Definition) -> bool {
        self.table_name().is_some_and(|table| Some(table) == other.table_name())
    }

    /// Its history, as a change of the settings `before`.
    pub(crate) fn history_after(&self, before: &Definition, now: UnixMillis) -> TableHistory {
        if self.table_name().is_some() && !self.has_table_of(before) {
            before.history.with_new_table(now)
        } else {
            before.history
        }
    }
}

impl Parsed {
    pub(crate) fn table_settings(&self) -> Settings {
        let Definition { rows, table, .. } = &*self.definition;
        Settings {
            rows: rows.clone(),
            matching: table.matching.clone(),
            columns: self.columns.clone(),
            only_columns: table.only_columns,
            compression: match self.definition.compression {
                Compression::Zstd => Some(ParquetCompression::Zstd),
                Compression::Snappy => Some(ParquetCompression::Snappy),
                _ => table.uncompressed.then_some(ParquetCompression::None),
            },
        }
    }
}
