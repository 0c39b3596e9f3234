//! The rules of a definition whose destination is a table.

use thalweg_catalog::{ConsumerGroup, DestinationKind};
use thalweg_formats::{Column, Compression, ParquetCompression, ParquetOptions, parse_columns};
use thalweg_sink::Settings;
use thalweg_types::UnixMillis;

use super::{Definition, DefinitionError, Destination, Parsed};
use crate::epoch::TableHistory;

impl Definition {
    /// Refuses settings of rows that this destination would ignore.
    pub(super) fn check_rows(&self) -> Result<(), DefinitionError> {
        let rows = &self.rows;
        let kind = DestinationKind::of(&self.to);
        let postgres = (kind == DestinationKind::Postgres, "unless the destination is postgres://");
        let iceberg = (kind == DestinationKind::Iceberg, "unless the destination is iceberg+https://");
        let key = (!rows.key.is_empty(), "without `key`: name the columns that identify a row");
        DefinitionError::unless_effective([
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
        ])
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

    /// The name under which the table stores the positions. The creation time tells a delivery from others of its name, and
    /// survives a restore.
    pub(crate) fn writer_of(&self, group: &ConsumerGroup) -> String {
        match self.writer.as_str() {
            "" => format!("{}.{}", group.job_name().unwrap_or_default(), group.created_at.0),
            inherited => inherited.to_owned(),
        }
    }

    /// An unchanged `delete_where` keeps its meaning, because a delivery may rely on other types not matching.
    pub(crate) fn keep_delete_rule_of(&mut self, before: &Definition) {
        if self.rows.delete_where == before.rows.delete_where {
            self.typed_deletes = before.typed_deletes;
        }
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
    /// The declared columns, if any. A change log also gets those that tell a delete from an insert.
    pub(crate) fn declared_columns(&self) -> Vec<Column> {
        let mapping = &self.definition.mapping;
        let of_log = match mapping.change_events.as_str() {
            _ if self.columns.is_empty() || !self.definition.rows.key.is_empty() => "",
            "" if mapping.tombstones.is_empty() => "",
            "debezium" => "_op string, _unchanged array<string>",
            _ => "_op string",
        };
        let mut added = parse_columns(of_log).expect("these columns are valid");
        added.retain(|added| !self.columns.iter().any(|column| column.name.eq_ignore_ascii_case(&added.name)));
        [self.columns.clone(), added].concat()
    }

    pub(crate) fn parquet_options(&self) -> ParquetOptions {
        let Settings { time_unit, refuse_unmapped, ignored_fields, is_mapped, .. } = self.table_settings();
        let options = self.definition.table.parquet(self.definition.compression);
        ParquetOptions { time_unit, refuse_unmapped, ignored_fields, hex_bytes: is_mapped, ..options }
    }

    pub(crate) fn table_settings(&self) -> Settings {
        let Definition { rows, table, mapping, .. } = &*self.definition;
        Settings {
            rows: rows.clone(),
            matching: table.matching.clone(),
            columns: self.declared_columns(),
            only_columns: table.only_columns,
            time_unit: self.time_unit,
            refuse_unmapped: self.definition.refuses_unmapped(),
            ignored_fields: self.definition.ignored_fields(),
            is_mapped: !self.definition.stage_options().is_empty(),
            has_untyped_deletes: !self.definition.typed_deletes,
            has_deletes: !rows.key.is_empty() && (!mapping.change_events.is_empty() || !mapping.tombstones.is_empty()),
            foreign_key_wait_ms: mapping.foreign_key_wait_ms,
            compression: match self.definition.compression {
                Compression::Zstd => Some(ParquetCompression::Zstd),
                Compression::Snappy => Some(ParquetCompression::Snappy),
                _ => table.uncompressed.then_some(ParquetCompression::None),
            },
        }
    }
}
