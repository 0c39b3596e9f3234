//! Keeps the inferred columns of deliveries in the catalog, where all nodes and backups have them.
//!
//! ```text
//!   records of a plan ──► widen the kept columns ──► if they differ: compare and set ──► write the objects
//! ```
//! Holds: columns are in the catalog before an object has them, and each version widens the one before. So readers can
//! unify the types of all objects. A plan notes no columns, because [they do not decide](Inference) which records an
//! object has.

use std::sync::Arc;

use thalweg_catalog::{Catalog, CatalogOperation, FeatureLevel, JobChange, JobKind, Learned};
use thalweg_formats::{Inference, KeptColumns, RecordColumn, Schema};
use thalweg_node_handles::{ChangeCatalog, catalog_with};
use thalweg_proto::errors::WireError;
use thalweg_sink::compute;
use tokio::sync::watch;

/// How often other plans may come first before this one waits for the next round.
const ATTEMPTS_MAX: usize = 8;

/// Why the columns for an object are not known.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ColumnsError {
    #[error("cannot store the new columns that the records need: {0}; alternatively, set `columns`")]
    Refused(#[from] WireError),
    #[error("the columns were changed concurrently; the delivery will retry")]
    Contended,
    #[error("this version cannot read the columns of the delivery: {0}; upgrade the node")]
    Unreadable(#[from] serde_json::Error),
}

/// The kept columns of all deliveries. Cheap to clone.
#[derive(Clone)]
pub(crate) struct ColumnStore {
    pub(crate) catalog: watch::Receiver<Arc<Catalog>>,
    pub(crate) change: ChangeCatalog,
}

impl ColumnStore {
    /// Widens the columns of a delivery for some records, and returns the schema of their objects.
    pub(crate) async fn widen(
        &self,
        delivery: &str,
        records: Inference,
        record_columns: &'static [RecordColumn],
    ) -> Result<Schema, ColumnsError> {
        let records = Arc::new(records);
        for _ in 0..ATTEMPTS_MAX {
            let catalog = self.catalog.borrow().clone();
            let known = learned(&catalog, delivery).cloned();
            let records = records.clone();
            let (schema, next) = compute(move || widened(known, &records, record_columns)).await?;
            // During an upgrade, and for a delivery that was just deleted, the columns are those of this plan alone.
            let can_keep = catalog.feature_level() >= FeatureLevel::MANAGED_JOBS;
            let job = catalog.find_job(JobKind::Deliver, delivery).filter(|_| can_keep);
            let (Some(next), Some((stream, group))) = (next, job) else { return Ok(schema) };
            let change = Box::new(JobChange::Learn(next.clone()));
            (self.change)(CatalogOperation::ChangeJob {
                stream: stream.name.clone(),
                group: group.name.clone(),
                change,
            })
            .await?;
            let is_decided =
                |catalog: &Catalog| learned(catalog, delivery).is_some_and(|now| now.version >= next.version);
            if learned(&*catalog_with(&self.catalog, is_decided).await, delivery) == Some(&next) {
                return Ok(schema);
            }
        }
        Err(ColumnsError::Contended)
    }
}

fn learned<'c>(catalog: &'c Catalog, delivery: &str) -> Option<&'c Learned> {
    catalog.find_job(JobKind::Deliver, delivery)?.1.job.as_ref()?.learned.as_ref()
}

/// The schema for the records, and the next version if they need one.
fn widened(
    known: Option<Learned>,
    records: &Inference,
    record_columns: &[RecordColumn],
) -> serde_json::Result<(Schema, Option<Learned>)> {
    let (version, kept) = match known {
        Some(Learned { version, text }) => (version, serde_json::from_str(&text)?),
        None => (0, KeptColumns::default()),
    };
    let wider = records.widen(&kept, record_columns);
    let text = (wider != kept).then(|| serde_json::to_string(&wider)).transpose()?;
    Ok((wider.schema(record_columns), text.map(|text| Learned { version: version + 1, text })))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_catalog_changes_only_when_a_column_does() {
        let next = |known, record: &str| widened(known, &Inference::of([record.as_bytes()]), &[]).unwrap().1;
        let first = next(None, r#"{"total": 10}"#);
        assert_eq!(next(first.clone(), r#"{"Total": 12345, "coupon": null}"#), None);
        assert_eq!(next(first, r#"{"total": 0.25}"#).unwrap().version, 2);
    }
}
