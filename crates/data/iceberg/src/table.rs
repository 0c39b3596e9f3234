//! The steps of a write, a retry and a check.
//!
//! Holds: refused records are in the error output before a data file is stored, so a delivery that they hold leaves no files.

use std::sync::Arc;

use async_trait::async_trait;
use thalweg_formats::Unmapped;
use thalweg_sink::{
    Batch, ErrorOutput, KnownWriter, Record, Refusal, Report, Retried, Retry, Settings, Sink, SinkError, Survey,
    WriterState, compute,
};
use thalweg_types::visible;

use crate::catalog::{Catalog, CommitError};
use crate::commit::{Committer, Staged};
use crate::layout::Layout;
use crate::metadata::Metadata;
use crate::part::{Part, Selection};
use crate::progress::{self, Progress, Receipt, Step};
use crate::store::{Call, Store};
use crate::upload::Upload;
use crate::{Result, advice, creation, failed, in_time, warnings};

/// How often a call begins again because the table has changed under it.
const ROUNDS_MAX: usize = 4;
/// A batch with more partitions is split into several commits, which bounds the work that a failure undoes. A lower limit
/// would give unordered records more and smaller files.
const COMMIT_PARTITIONS_MAX: usize = 10_000;

pub(crate) struct Table {
    committer: Committer,
    settings: Arc<Settings>,
}

#[async_trait]
impl Sink for Table {
    async fn write(&self, batch: &Batch, errors: &dyn ErrorOutput) -> Result<Report> {
        let call = Call::new(&batch.writer, (!batch.only_missing).then_some(batch.epoch), batch.now, batch.random);
        let mut report = Report::default();
        let mut conflicts = 0;
        while conflicts < ROUNDS_MAX {
            let table = self.load().await?;
            let progress = match &table {
                Some(table) => in_time(self.committer.corrected_progress(table, &call)).await?,
                None => Progress::default(),
            };
            let pending = progress.pending(batch)?;
            if let Some(table) = table.as_ref().filter(|_| batch.records.is_empty()) {
                report.warnings = in_time(self.warnings(table)).await?;
            }
            if pending.shards.is_empty() {
                return Ok(report);
            }
            let indexes =
                (0..batch.records.len()).filter(|index| pending.has(batch.records[*index].sequence_number)).collect();
            let selection = Selection { records: batch.records.clone(), indexes };
            let table = self.with_columns(&call, table, &selection).await?;
            let part = self.part(table.clone(), selection, COMMIT_PARTITIONS_MAX).await?;
            let stops = part.stops();
            let (prefix, pending) = progress.write_before(batch, &stops)?;
            in_time(errors.keep(&pending, part.refused())).await?;
            let step = Step::Write(prefix, pending);
            let Some(unmapped) = self.append(&call, table, part, step, &|| errors.progressed()).await? else {
                conflicts += 1;
                continue;
            };
            report.unmapped.merge(&unmapped);
            if stops.is_empty() {
                return Ok(report);
            }
            errors.progressed();
        }
        Err(keeps_changing())
    }

    async fn retry(&self, retry: &Retry) -> Result<Retried> {
        let call = Call::new(&retry.writer, None, retry.now, retry.random);
        let selection = Selection::all(retry.records.clone());
        for _ in 0..ROUNDS_MAX {
            let table = self.load().await?;
            let progress = self.progress(&call, table.as_deref()).await?;
            if let (Some(table), Some(receipt)) = (&table, progress.receipt(retry.id)) {
                let refused = self.refused_before(table, receipt, retry.records.clone()).await?;
                return Ok(Retried { receipt: Some(receipt.number), refused, outdated: 0 });
            }
            let table = self.with_columns(&call, table, &selection).await?;
            // One receipt covers all records, so they need one commit.
            let part = self.part(table.clone(), selection.clone(), usize::MAX).await?;
            let refused = part.refused();
            let receipt = Receipt {
                id: retry.id,
                number: progress.receipts() + 1,
                schema: part.layout.schema.schema_id,
                spec: part.layout.spec.spec_id,
                refused: refused.len(),
            };
            if !part.has_files() {
                return Ok(Retried { receipt: None, refused, outdated: 0 });
            }
            if self.append(&call, table, part, Step::Retry(receipt), &|| ()).await?.is_some() {
                return Ok(Retried { receipt: Some(receipt.number), refused, outdated: 0 });
            }
        }
        Err(keeps_changing())
    }

    async fn state(&self, writer: &str) -> Result<WriterState> {
        let table = self.committer.catalog.load().await?;
        Ok(self.progress(&Call::reading(writer), table.as_deref()).await?.into_state())
    }

    async fn survey(&self) -> Result<Survey> {
        let Committer { catalog, store, rollbacks, .. } = &self.committer;
        let Some(table) = catalog.load().await? else { return Ok(Survey::default()) };
        let mut writers = Vec::new();
        for name in progress::writers(&table) {
            let found = in_time(rollbacks.find(store, &table, name)).await?;
            if !found.is_lost() {
                let positions = found.into_progress(&table, &Call::reading(name))?.positions();
                writers.push(KnownWriter { name: name.to_owned(), positions, is_detached: false });
            }
        }
        Ok(Survey { has_rows: table.has_rows(), writers })
    }

    async fn check(&self, sample: &[Record]) -> Result<Vec<String>> {
        let table = self.load().await?;
        let folder = table.as_ref().map_or_else(|| self.settings.rows.location.clone(), |table| table.data_folder());
        let address = self.committer.catalog.address.clone();
        let settings = self.settings.clone();
        let sample = sample.to_vec();
        let mut findings = compute(move || advice::findings(&address, table.as_deref(), &settings, &sample)).await?;
        if !folder.is_empty() {
            findings.extend(
                self.committer.store.probe(folder.trim_end_matches('/')).await.err().map(|error| error.to_string()),
            );
        }
        Ok(findings)
    }
}

impl Table {
    pub(crate) fn new(catalog: Catalog, store: Store, settings: Settings) -> Table {
        Table { committer: Committer::new(catalog, store), settings: Arc::new(settings) }
    }

    async fn warnings(&self, table: &Arc<Metadata>) -> Result<Vec<String>> {
        let shared = table.clone();
        let mut warnings = compute(move || warnings::problems(&shared)).await;
        warnings.extend(self.committer.manifest_warning(table).await?);
        warnings.extend(self.committer.store.retry_deletions().await);
        Ok(warnings.iter().map(|warning| visible(warning).to_string()).collect())
    }

    /// The records that the retry with this receipt has refused.
    async fn refused_before(&self, table: &Metadata, receipt: Receipt, records: Arc<[Record]>) -> Result<Vec<Refusal>> {
        if receipt.refused == 0 {
            return Ok(Vec::new());
        }
        let layout = Layout::new(table.schema(receipt.schema)?, table.spec(receipt.spec)?, &self.settings, table)?;
        let refused = compute(move || Part::refusals(layout, records)).await;
        if refused.len() != receipt.refused {
            return Err(failed(
                "an interrupted retry wrote some of these records with different settings: restore those settings and \
                 retry",
            ));
        }
        Ok(refused)
    }

    /// `None` if the table is yet to be created.
    async fn load(&self) -> Result<Option<Arc<Metadata>>> {
        let catalog = &self.committer.catalog;
        match catalog.load().await? {
            None if self.settings.rows.must_exist => Err(failed(format!(
                "the table `{}` does not exist: create it, or turn off `must_exist`",
                catalog.address.table()
            ))),
            table => Ok(table),
        }
    }

    async fn progress(&self, call: &Call, table: Option<&Metadata>) -> Result<Progress> {
        match table {
            Some(table) => in_time(self.committer.progress(table, call)).await,
            None => Ok(Progress::default()),
        }
    }

    /// Creates the table, or adds columns for these records, as far as the settings allow.
    async fn with_columns(
        &self,
        call: &Call,
        table: Option<Arc<Metadata>>,
        selection: &Selection,
    ) -> Result<Arc<Metadata>> {
        let may_grow = |table: &Metadata| creation::may_grow(table, &self.settings, &call.writer);
        if let Some(table) = table.clone().filter(|table| !may_grow(table)) {
            return Ok(table);
        }
        let selection = selection.clone();
        let only = table.as_ref().and_then(|table| creation::only_fields(table, &self.settings));
        let observing = compute(move || match only {
            Some(fields) => creation::Observed::of(fields.records_with_values(selection.iter())),
            None => creation::Observed::of(selection.iter()),
        });
        let observed = Arc::new(observing.await);
        let grown = |table: Arc<Metadata>| {
            let settings = self.settings.clone();
            let observed = observed.clone();
            compute(move || creation::grown(&table, &settings, &observed))
        };
        if let Some(table) = table
            && grown(table.clone()).await?.is_none()
        {
            return Ok(table);
        }
        let _turn = self.committer.turn.lock().await;
        let catalog = &self.committer.catalog;
        let mut last_error =
            failed("the catalog cannot find or create the table: check whether a view has the same name");
        for _ in 0..ROUNDS_MAX {
            let Some(table) = self.load().await? else {
                catalog.create(creation::request(&self.settings, &observed.inference, &call.writer)?).await?;
                continue;
            };
            let Some(schema) = grown(table.clone()).await?.filter(|_| may_grow(&table)) else {
                return Ok(table);
            };
            match catalog.commit(&table, creation::evolution(&table, schema)).await {
                Ok(table) => return Ok(table),
                Err(CommitError::Refused(error)) => return Err(error),
                Err(CommitError::InDoubt(error)) => last_error = error,
            }
        }
        Err(last_error)
    }

    async fn part(&self, table: Arc<Metadata>, selection: Selection, partitions_max: usize) -> Result<Part> {
        let settings = self.settings.clone();
        compute(move || Ok(Part::new(Arc::new(Layout::current(&table, &settings)?), selection, partitions_max))).await
    }

    /// Stores the files of a part and [commits](Committer::commit) them. `None` if the table has changed too much for that.
    async fn append(
        &self,
        call: &Call,
        table: Arc<Metadata>,
        part: Part,
        step: Step,
        progressed: &(dyn Fn() + Sync),
    ) -> Result<Option<Unmapped>> {
        let upload = Upload::new(&self.committer.store, call, &table);
        let table_uuid = table.table_uuid.clone();
        let layout = part.layout.clone();
        drop(table);
        let (uploaded, unmapped) = upload.run(part, progressed).await?;
        let staged = Staged {
            table_uuid,
            writer: call.writer.clone(),
            layout,
            uploaded: Arc::new(uploaded),
            step,
            state: Default::default(),
        };
        Ok(in_time(self.committer.commit(call, staged)).await?.then_some(unmapped))
    }
}

fn keeps_changing() -> SinkError {
    failed(
        "another writer keeps changing the delivery's positions: check whether a restored cluster also runs this \
         delivery",
    )
}
