//! The steps of a write, a retry and a check.
//!
//! Holds: refused records are in the error output before a data file is stored, so a delivery that they hold leaves no files.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use thalweg_formats::{Inference, ParquetCompression, ParquetWriter, TableFile};
use thalweg_sink::{
    Batch, ErrorOutput, Record, Refusal, Retried, Retry, Settings, Sink, SinkError, WriterState, compute,
};

use crate::catalog::{Catalog, CommitError};
use crate::commit::{Committer, Staged};
use crate::layout::{Encoded, Layout, Partition};
use crate::manifest::entries::DataFile;
use crate::metadata::Metadata;
use crate::progress::{Progress, Receipt, Step};
use crate::store::{Call, Store};
use crate::{Result, advice, creation, failed};

/// How often a call begins again because the table has changed under it.
const ROUNDS_MAX: usize = 4;
const CALL_TIMEOUT: Duration = Duration::from_secs(900);

pub(crate) struct Table {
    committer: Committer,
    settings: Arc<Settings>,
}

/// Some of the records of a call.
#[derive(Clone)]
struct Selection {
    records: Arc<[Record]>,
    indexes: Arc<[usize]>,
}

#[async_trait]
impl Sink for Table {
    async fn write(&self, batch: &Batch, errors: &dyn ErrorOutput) -> Result<()> {
        in_time(self.write_pending(batch, errors)).await
    }

    async fn retry(&self, retry: &Retry) -> Result<Retried> {
        in_time(self.retry_once(retry)).await
    }

    async fn state(&self, writer: &str) -> Result<WriterState> {
        let table = self.committer.catalog.load().await?;
        let reading = Call::new(writer, None, Default::default(), 0);
        Ok(self.progress(&reading, table.as_deref()).await?.into_state())
    }

    async fn check(&self, sample: &[Record]) -> Result<Vec<String>> {
        let table = self.load().await?;
        let folder = table.as_ref().map_or_else(|| self.settings.rows.location.clone(), |table| table.folder("data"));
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

    async fn write_pending(&self, batch: &Batch, errors: &dyn ErrorOutput) -> Result<()> {
        let call = Call::new(&batch.writer, (!batch.only_missing).then_some(batch.epoch), batch.now, batch.random);
        for _ in 0..ROUNDS_MAX {
            let table = self.load().await?;
            let pending = self.progress(&call, table.as_deref()).await?.pending(batch)?;
            if pending.shards.is_empty() {
                return Ok(());
            }
            let indexes =
                (0..batch.records.len()).filter(|index| pending.has(batch.records[*index].sequence_number)).collect();
            let selection = Selection { records: batch.records.clone(), indexes };
            let table = self.with_columns(&call, table, &selection).await?;
            let (layout, Encoded { files, refused }) = self.encode(table.clone(), selection).await?;
            errors.keep(&pending, refused).await?;
            let step = Step::Write(Batch { records: Arc::default(), failed: Arc::default(), ..batch.clone() }, pending);
            if self.append(&call, table, layout, files, step).await? {
                return Ok(());
            }
        }
        Err(keeps_changing())
    }

    async fn retry_once(&self, retry: &Retry) -> Result<Retried> {
        let call = Call::new(&retry.writer, None, retry.now, retry.random);
        let selection = Selection { records: retry.records.clone(), indexes: (0..retry.records.len()).collect() };
        for _ in 0..ROUNDS_MAX {
            let table = self.load().await?;
            let progress = self.progress(&call, table.as_deref()).await?;
            if let (Some(table), Some(receipt)) = (&table, progress.receipt(retry.id)) {
                let refused = self.refused_before(table, receipt, retry.records.clone()).await?;
                return Ok(Retried { receipt: Some(receipt.number), refused });
            }
            let table = self.with_columns(&call, table, &selection).await?;
            let (layout, Encoded { files, refused }) = self.encode(table.clone(), selection.clone()).await?;
            let receipt = Receipt {
                id: retry.id,
                number: progress.receipts() + 1,
                schema: layout.schema.schema_id,
                spec: layout.spec.spec_id,
                refused: refused.len(),
            };
            if files.is_empty() {
                return Ok(Retried { receipt: None, refused });
            }
            if self.append(&call, table, layout, files, Step::Retry(receipt)).await? {
                return Ok(Retried { receipt: Some(receipt.number), refused });
            }
        }
        Err(keeps_changing())
    }

    /// The records that the retry with this receipt has refused.
    async fn refused_before(&self, table: &Metadata, receipt: Receipt, records: Arc<[Record]>) -> Result<Vec<Refusal>> {
        if receipt.refused == 0 {
            return Ok(Vec::new());
        }
        let layout = Layout::new(
            table.schema(receipt.schema)?,
            table.spec(receipt.spec)?,
            &self.settings,
            ParquetCompression::Snappy,
        )?;
        let refused = compute(move || layout.encode(&records, 0..records.len()).refused).await;
        if refused.len() != receipt.refused {
            return Err(failed(
                "an interrupted retry has written some of these records with other settings: complete it with those",
            ));
        }
        Ok(refused)
    }

    /// `None` if the table is yet to be created.
    async fn load(&self) -> Result<Option<Arc<Metadata>>> {
        let catalog = &self.committer.catalog;
        match catalog.load().await? {
            None if self.settings.rows.must_exist => Err(failed(format!(
                "the table `{}` does not exist: create it, or switch `must_exist` off",
                catalog.address.table()
            ))),
            table => Ok(table),
        }
    }

    async fn progress(&self, call: &Call, table: Option<&Metadata>) -> Result<Progress> {
        match table {
            Some(table) => self.committer.store.progress(table, call).await,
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
        let Selection { records, indexes } = selection.clone();
        let inference =
            Arc::new(compute(move || Inference::of(indexes.iter().map(|index| &records[*index].data[..]))).await);
        let grown = |table: Arc<Metadata>| {
            let settings = self.settings.clone();
            let inference = inference.clone();
            compute(move || creation::grown(&table, &settings, &inference))
        };
        if let Some(table) = table
            && grown(table.clone()).await?.is_none()
        {
            return Ok(table);
        }
        let _turn = self.committer.turn.lock().await;
        let catalog = &self.committer.catalog;
        let mut last_error =
            failed("the catalog neither has the table nor creates it: see whether a view has its name");
        for _ in 0..ROUNDS_MAX {
            let Some(table) = self.load().await? else {
                catalog.create(creation::request(&self.settings, &inference, &call.writer)?).await?;
                continue;
            };
            let Some((schema, last_id)) = grown(table.clone()).await?.filter(|_| may_grow(&table)) else {
                return Ok(table);
            };
            match catalog.commit(&table, creation::evolution(&table, &schema, last_id)).await {
                Ok(table) => return Ok(table),
                Err(CommitError::Refused(error)) => return Err(error),
                Err(CommitError::InDoubt(error)) => last_error = error,
            }
        }
        Err(last_error)
    }

    async fn encode(&self, table: Arc<Metadata>, selection: Selection) -> Result<(Layout, Encoded)> {
        let settings = self.settings.clone();
        compute(move || {
            let layout = Layout::current(&table, &settings)?;
            let encoded = layout.encode(&selection.records, selection.indexes.iter().copied());
            Ok((layout, encoded))
        })
        .await
    }

    /// Stores the files, and [commits](Committer::commit) them.
    async fn append(
        &self,
        call: &Call,
        table: Arc<Metadata>,
        layout: Layout,
        files: Vec<(Partition, TableFile)>,
        step: Step,
    ) -> Result<bool> {
        let store = &self.committer.store;
        let folder = table.folder("data");
        let mut staged = Staged {
            table_uuid: table.table_uuid.clone(),
            writer: call.writer.clone(),
            layout: Arc::new(layout),
            files: Vec::new(),
            step,
            state: Default::default(),
        };
        drop(table);
        let mut contents = Vec::new();
        for (partition, TableFile { content, rows, columns }) in files {
            let path = store.new_location(call, &folder, ParquetWriter::EXTENSION);
            let bytes = content.iter().map(Bytes::len).sum::<usize>() as i64;
            contents.push((path.clone(), content));
            staged.files.push(Arc::new(DataFile { path, partition, rows, bytes, columns }));
        }
        store.put(contents).await?;
        self.committer.commit(call, staged).await
    }
}

async fn in_time<T>(call: impl Future<Output = Result<T>>) -> Result<T> {
    let ended = tokio::time::timeout(CALL_TIMEOUT, call).await;
    ended.map_err(|_| {
        failed(format!("the table has not taken a batch within {CALL_TIMEOUT:?}: lower the delivery's size"))
    })?
}

fn keeps_changing() -> SinkError {
    failed(
        "another writer keeps moving the delivery's positions in the table: see whether a restored cluster runs it too",
    )
}
