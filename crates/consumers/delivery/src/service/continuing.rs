//! Lets a delivery continue from positions that its table already stores: those of a deleted delivery, or its own after the
//! table was replaced by a copy. [`predecessor`] has the rules.

use std::collections::BTreeSet;

use thalweg_catalog::{DestinationKind, FeatureLevel, GroupStart, JobKind};
use thalweg_jobs::FoundJob;
use thalweg_proto::errors::{Reason, WireError, not_upgraded};
use thalweg_sink::{SinkError, Survey};

use super::{DeliveryApi, invalid, stored};
use crate::definition::Definition;
use crate::epoch::TableHistory;
use crate::predecessor;

const NOT_A_TABLE: &str = "`continue_from` requires a PostgreSQL or Iceberg table";

/// Checks whether a delivery to this address can have a predecessor, as far as that needs no cluster.
pub fn check_continuation(to: &str, starts_at_latest: bool) -> Result<(), String> {
    if starts_at_latest {
        return Err("`continue_from` cannot start at the newest record: omit `from`".to_owned());
    }
    if DestinationKind::of(to).is_table() { Ok(()) } else { Err(NOT_A_TABLE.to_owned()) }
}

fn unreadable(error: SinkError) -> WireError {
    WireError::new(Reason::Unavailable, format!("cannot read the positions in the table: {error}"))
}

impl DeliveryApi {
    /// The writer of the delivery with this name, if it exists, and the writers of all other deliveries.
    fn writers(&self, name: &str) -> (Option<String>, BTreeSet<String>) {
        let catalog = self.catalog.borrow().clone();
        let (mut own, mut others) = (None, BTreeSet::new());
        for (_, group, job) in catalog.jobs().filter(|(_, _, job)| job.kind == JobKind::Deliver) {
            let writer = stored(job).writer_of(group);
            if group.job_name() == Some(name) {
                own = Some(writer);
            } else {
                others.insert(writer);
            }
        }
        (own, others)
    }

    /// The definition of a new delivery that continues where the deleted delivery `from` stopped.
    pub(super) async fn continuing(
        &self,
        name: &str,
        definition: Definition,
        from: &str,
        start: GroupStart,
    ) -> Result<Definition, WireError> {
        check_continuation(&definition.to, start == GroupStart::Latest).map_err(invalid)?;
        if !self.node.has_level(FeatureLevel::OWNERSHIP).await {
            return Err(not_upgraded(Reason::InUse, "deliveries that continue from earlier positions"));
        }
        // A repeated call must yield the same definition, and must not touch the table.
        let existing = self.catalog.borrow().find_job(JobKind::Deliver, name).and_then(|(_, group)| group.job.clone());
        if let Some(Definition { writer, history, .. }) = existing.as_deref().map(stored) {
            return Ok(Definition { writer, history, ..definition });
        }
        self.jobs.must_not_be_held()?;
        let target = self.target(&definition.parse(name).map_err(|error| invalid(error.to_string()))?)?;
        let sink = target.table().ok_or_else(|| invalid(NOT_A_TABLE.to_owned()))?.sink;
        let survey = sink.survey().await.map_err(unreadable)?;
        let Some(writer) = predecessor::find(&survey, from, &self.writers(name).1)? else {
            return Ok(definition);
        };
        if writer.is_detached {
            sink.attach(&writer.name).await.map_err(unreadable)?;
        }
        let epoch = writer.positions.values().map(|position| position.epoch).max().unwrap_or_default();
        let receipts = sink.state(&writer.name).await.map_err(unreadable)?.receipts;
        Ok(Definition { writer: writer.name.clone(), history: TableHistory::continuing(epoch, receipts), ..definition })
    }

    /// Makes the positions of a delivery count for the copy that has replaced its table.
    pub(super) async fn keep_positions(&self, found: &FoundJob) -> Result<(), WireError> {
        let (parsed, target) = self.open(found)?;
        let Some(table) = target.table() else { return Ok(()) };
        let writer = parsed.definition.writer_of(&found.group);
        let survey = table.sink.survey().await.map_err(unreadable)?;
        if !survey.has_rows {
            return Err(invalid("the table is empty, so it needs all records: omit --keep-positions".to_owned()));
        }
        if !survey.writers.iter().any(|known| known.name == writer && !known.positions.is_empty()) {
            return Err(invalid(format!(
                "the table has no positions of this delivery: set the resume position with `thalweg deliver seek {} --to TIME`",
                found.name()
            )));
        }
        table.sink.attach(&writer).await.map_err(unreadable)
    }

    /// A warning if the delivery with this name, which need not exist yet, may duplicate the rows of its table. Also
    /// returns whether the delivery is new although the table has rows. Fails if a new delivery cannot continue `from`
    /// that predecessor.
    pub(super) fn existing_rows(
        &self,
        name: &str,
        from: &str,
        survey: &Survey,
    ) -> Result<(Option<String>, bool), WireError> {
        let (own, others) = self.writers(name);
        if own.is_none() && !from.is_empty() {
            let chosen = predecessor::find(survey, from, &others)?;
            return Ok((chosen.and_then(|chosen| predecessor::outdated(survey, chosen, &others)), survey.has_rows));
        }
        Ok((predecessor::warning(survey, own.as_deref(), &others), own.is_none() && survey.has_rows))
    }
}
