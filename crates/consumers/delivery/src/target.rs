//! The destination of a delivery: storage, a service, or a table.

use std::sync::Arc;

use thalweg_catalog::{Catalog, OutgoingSettings};
use thalweg_egress::Outgoing;
use thalweg_formats::Unmapped;
use thalweg_memory::{Loan, Recalled};
use thalweg_sink::{Sink, compute};

use crate::columns::ColumnStore;
use crate::connections::Connections;
use crate::contents::Contents;
use crate::counts::Written;
use crate::definition::Parsed;
use crate::error::TargetError;
use crate::failed::Failed;
use crate::mapping::Mapping;
use crate::meaning::Meaning;
use crate::naming::Naming;
use crate::outside::{Outside, PlacelessBuckets};
use crate::record_id::record_id;
use crate::sending::ledger::GiveUp;
use crate::sending::{Attempt, Service};
use crate::silence::Silence;
use crate::storage::{Existing, Object, Storage};
use crate::table::{self, Table};
use crate::unfinished::Unfinished;
use crate::uploads::Uploaded;

/// An open destination. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Target {
    meanings: (Meaning, Option<Meaning>),
    /// For the records themselves; `None` if they go to a service.
    pub(crate) storage: Option<Arc<dyn Storage>>,
    service: Option<Arc<Service>>,
    sink: Option<Arc<dyn Sink>>,
    mapping: Option<Arc<Mapping>>,
    attempt: table::Attempt,
    refused: Arc<Unfinished<table::Refused>>,
    committed: Arc<table::Committed>,
    /// For records that cannot be delivered.
    pub(crate) errors: Option<Arc<dyn Storage>>,
    uploaded: Arc<Unfinished<Uploaded>>,
    silence: Silence,
    /// Without it, each object has the columns of its own records.
    columns: Option<ColumnStore>,
}

impl Target {
    /// Whether a node with these settings may reach the destination, the error output and the registry. It opens none.
    pub(crate) fn is_allowed(parsed: &Parsed, catalog: &Catalog, settings: &OutgoingSettings) -> bool {
        let outside = Outside { placeless: PlacelessBuckets::Folders, ..Outside::default() };
        let registry = catalog.place(&parsed.definition.mapping.registry).and_then(|place| place.endpoint.as_ref());
        if registry.is_some_and(|url| !Outgoing::lists(&settings.hosts, url)) {
            return false;
        }
        Meaning::of_both(parsed, catalog, &outside).is_ok_and(|(records, errors)| {
            records.is_allowed(settings) && errors.is_none_or(|errors| errors.is_allowed(settings))
        })
    }

    /// The destination of a delivery. `open` is the one that was used before.
    pub(crate) fn of(
        parsed: &Parsed,
        connections: &dyn Connections,
        outside: &Outside,
        open: Option<Target>,
    ) -> Result<Target, TargetError> {
        let meanings = Meaning::of_both(parsed, connections, outside)?;
        let mapping = open.as_ref().and_then(|open| open.mapping.clone());
        let mapping = Mapping::of(&parsed.definition, connections, &outside.outgoing, mapping)?;
        if let Some(open) = open.filter(|open| open.meanings == meanings) {
            return Ok(Target { mapping, ..open });
        }
        let (storage, service) = (meanings.0.storage(outside)?, meanings.0.service(outside)?);
        let errors = match &meanings.1 {
            Some(errors) if *errors == meanings.0 => storage.clone(),
            Some(errors) => errors.storage(outside)?,
            None => None,
        };
        Ok(Target {
            sink: meanings.0.sink(outside)?,
            attempt: table::Attempt::default(),
            committed: Arc::default(),
            refused: Arc::default(),
            mapping,
            meanings,
            storage,
            service,
            errors,
            uploaded: Arc::default(),
            silence: Silence::default(),
            columns: None,
        })
    }

    /// Empty contents that map their records for this destination.
    pub(crate) fn contents(&self, parsed: &Parsed) -> Contents {
        Contents::new(parsed).mapped_by(self.mapping.clone())
    }

    /// Lets `silence` count its overdue calls.
    pub(crate) fn watched_by(self, silence: &Silence) -> Target {
        Target { silence: silence.clone(), ..self }
    }

    /// Lets its tables have the columns that their delivery keeps.
    pub(crate) fn with_columns_of(self, store: ColumnStore) -> Target {
        Target { columns: Some(store), ..self }
    }

    /// Says which delivery writes to its table.
    pub(crate) fn for_attempt(self, attempt: table::Attempt) -> Target {
        Target { attempt, ..self }
    }

    /// `None` unless records become rows.
    pub(crate) fn table(&self) -> Option<Table<'_>> {
        Some(Table {
            sink: self.sink.as_deref()?,
            errors: self.errors.as_deref(),
            attempt: &self.attempt,
            committed: &self.committed,
            refused: &self.refused,
            silence: &self.silence,
        })
    }

    /// Awaits a write to the storage. A write to a folder goes on after a recall, because its thread keeps the memory anyway.
    pub(crate) async fn lending<T>(&self, loan: &Loan, write: impl Future<Output = T>) -> Result<T, Recalled> {
        let mut write = std::pin::pin!(write);
        let is_bucket = |meaning: &Meaning| matches!(meaning, Meaning::Bucket { .. });
        match loan.during(&mut write).await {
            Err(_) if !is_bucket(&self.meanings.0) && !self.meanings.1.iter().any(is_bucket) => Ok(write.await),
            written => written,
        }
    }

    /// Delivers the records of a plan, and writes those that are refused to the error output.
    pub(crate) async fn put(
        &self,
        naming: Arc<Naming>,
        contents: Contents,
        existing: Existing,
    ) -> Result<Written, TargetError> {
        let loan = contents.loan();
        let records = contents.records();
        let kept = contents.kept();
        let give_up = if self.errors.is_some() { GiveUp::ByEvidence } else { GiveUp::Never };
        let (failed, unmapped) = self.send(naming.clone(), contents, existing, give_up).await?;
        let reason = failed.first().map(|first| first.message.clone());
        let refused = failed.len() as u64;
        let written =
            Written { records, refused, reason, rows: kept.saturating_sub(refused), unmapped, destination: 0 };
        if let Some(reason) = &written.reason {
            let errors = self.errors.as_deref().ok_or_else(|| TargetError::NoErrors(reason.clone()))?;
            let names = naming.clone();
            let objects = compute(move || names.errors(failed, None)).await;
            self.upload(errors, objects, existing, &naming, &loan).await?;
        }
        self.forget(&naming);
        Ok(written)
    }

    /// Delivers records of the error output to storage or a service, and returns those that are refused again.
    pub(crate) async fn send_again(&self, naming: Arc<Naming>, contents: Contents) -> Result<Vec<Failed>, TargetError> {
        let sent = self.send(naming.clone(), contents, Existing::Replace, GiveUp::AtOnce).await;
        self.forget(&naming);
        sent.map(|(failed, _)| failed)
    }

    fn forget(&self, plan: &Naming) {
        self.uploaded.take(plan);
        if let Some(service) = &self.service {
            service.forget(plan);
        }
    }

    /// Delivers records. Returns those that cannot be delivered, and the fields that have no column.
    async fn send(
        &self,
        naming: Arc<Naming>,
        mut contents: Contents,
        existing: Existing,
        give_up: GiveUp,
    ) -> Result<(Vec<Failed>, Unmapped), TargetError> {
        let originals = contents.take_originals();
        let (mut failed, unmapped) = self.send_changed(naming, contents, existing, give_up).await?;
        // The error output has records as they came, so that a retry passes them through the function once.
        for failed in failed.iter_mut().filter(|_| !originals.is_empty()) {
            if let Some(original) = originals.get(&record_id(&failed.record)) {
                failed.record.data = original.clone();
            }
        }
        Ok((failed, unmapped))
    }

    async fn send_changed(
        &self,
        naming: Arc<Naming>,
        mut contents: Contents,
        existing: Existing,
        give_up: GiveUp,
    ) -> Result<(Vec<Failed>, Unmapped), TargetError> {
        let loan = contents.loan();
        let Some(service) = &self.service else {
            if let Some(store) = &self.columns {
                contents = contents.with_kept_columns(store, &naming.delivery).await?;
            }
            let names = naming.clone();
            let (objects, failed, unmapped) = compute(move || contents.into_objects(&names)).await;
            let storage = self.storage.as_deref().ok_or(TargetError::NoFolder)?;
            self.upload(storage, objects, existing, &naming, &loan).await?;
            return Ok((failed, unmapped));
        };
        let attempt = Attempt { naming: &naming, give_up, loan: &loan, silence: &self.silence };
        let mut failed = service.send(contents.take_records().unwrap_or_default(), attempt).await?;
        failed.extend(contents.into_failed());
        Ok((failed, Unmapped::default()))
    }

    async fn upload(
        &self,
        storage: &dyn Storage,
        objects: Vec<Object>,
        existing: Existing,
        plan: &Naming,
        loan: &Loan,
    ) -> Result<(), TargetError> {
        let mut uploaded = self.uploaded.take(plan).unwrap_or_default();
        let result = self.lending(loan, uploaded.put_all(storage, objects, existing, &self.silence)).await;
        self.uploaded.keep(plan, uploaded);
        Ok(result??)
    }
}
