//! Gives the objects of a plan the columns that their delivery keeps.

use std::collections::BTreeMap;

use thalweg_formats::Inference;
use thalweg_sink::compute;

use super::{Contents, Filling};
use crate::columns::{ColumnStore, ColumnsError};
use crate::layout::{Layout, TableColumns};

impl Contents {
    /// Widens the kept columns for all records, if they make tables whose columns are not given.
    pub(crate) async fn with_kept_columns(self, store: &ColumnStore, delivery: &str) -> Result<Contents, ColumnsError> {
        if self.definition.format != Layout::Parquet || !matches!(self.columns, TableColumns::Own) {
            return Ok(self);
        }
        let (records, contents) = compute(move || (self.inference(), self)).await;
        let schema = store.widen(delivery, records, contents.definition.table.record_columns()).await?;
        Ok(Contents { columns: TableColumns::inferred(schema, contents.fillings().count()), ..contents })
    }

    fn inference(&self) -> Inference {
        let mut inference =
            Inference::of(self.fillings().flat_map(|filling| &filling.kept).map(|record| record.data.as_ref()));
        self.declared.iter().for_each(|columns| inference.declare(columns));
        inference
    }

    fn fillings(&self) -> impl Iterator<Item = &Filling> {
        self.folders.iter().flat_map(|folders| folders.objects.values()).flat_map(BTreeMap::values)
    }
}
