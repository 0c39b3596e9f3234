//! The destination of a delivery: storage, a service, or a table.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use thalweg_catalog::{Catalog, OutgoingSettings};
use thalweg_egress::{CallerError, Outgoing, PlaceError};
use thalweg_memory::{Loan, Recalled};
use thalweg_sink::{Sink, compute};

use crate::columns::{ColumnStore, ColumnsError};
use crate::contents::Contents;
use crate::counts::Written;
use crate::definition::{DefinitionError, Parsed};
use crate::failed::Failed;
use crate::function::record_id;
use crate::meaning::Meaning;
use crate::naming::Naming;
use crate::place::NodeKeys;
use crate::sending::ledger::GiveUp;
use crate::sending::{Attempt, Service};
use crate::silence::Silence;
use crate::storage::{Existing, Object, Storage};
use crate::table::{self, Table};
use crate::unfinished::Unfinished;
use crate::uploads::Uploaded;

/// What a node may use outside the cluster.
#[derive(Clone, Debug, Default)]
pub struct Outside {
    /// The hosts that it may call.
    pub outgoing: Outgoing,
    /// The folder for deliveries to `file:///`.
    pub folder: Option<PathBuf>,
    /// What a bucket is as long as the cluster has no default place.
    pub placeless: PlacelessBuckets,
    /// Its keys for places that store none.
    pub keys: NodeKeys,
}

/// What a bucket is without a place.
#[derive(Clone, Debug, Default)]
pub enum PlacelessBuckets {
    /// An error. A delivery waits for the place.
    #[default]
    Refused,
    /// A folder of its name in the folder for deliveries.
    Folders,
    /// This storage, for all of them.
    Given(Arc<dyn Storage>),
}

/// Why a delivery does not reach its destination.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TargetError {
    #[error(transparent)]
    Definition(#[from] DefinitionError),
    #[error(transparent)]
    Place(#[from] PlaceError),
    #[error(transparent)]
    Recalled(#[from] Recalled),
    #[error(transparent)]
    Columns(#[from] ColumnsError),
    #[error("the cluster has no connection `{0}`: create it with `thalweg connection create {0}`")]
    NoPlace(String),
    #[error(
        "the role or the profile of the connection `{0}` is only for S3: give the service a connection with its own key"
    )]
    OnlyForStorage(String),
    #[error(
        "the connection `{place}` is not for {origin}, and its secret goes to no other address: create one with \
         `thalweg connection create NAME --url {origin}`"
    )]
    OtherAddress { place: String, origin: String },
    #[error("{0}")]
    Caller(#[from] CallerError),
    /// A service has not taken all records. It may have asked for a pause, and may have taken some in this attempt.
    #[error("{reason}")]
    Waits { reason: Arc<str>, pause: Duration, has_advanced: bool },
    #[error("{0}")]
    Service(String),
    #[error("records are refused, and there is no place for them: set `errors` to s3://BUCKET/PREFIX. {0}")]
    NoErrors(String),
    #[error("`{0}` in the error output cannot be read: {1}; mend it or delete it")]
    Damaged(String, String),
    #[error("this node has no folder for deliveries: set `outgoing_dir`")]
    NoFolder,
    #[error("this version cannot read the settings of the delivery: {0}; upgrade the node")]
    Unreadable(String),
    #[error("this version cannot read what another one has begun in {0}; upgrade the node")]
    UnknownNote(thalweg_types::ShardId),
}

/// An open destination. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Target {
    meanings: (Meaning, Option<Meaning>),
    /// For the records themselves; `None` if they go to a service.
    pub(crate) storage: Option<Arc<dyn Storage>>,
    service: Option<Arc<Service>>,
    sink: Option<Arc<dyn Sink>>,
    attempt: table::Attempt,
    committed: Arc<table::Committed>,
    /// For records that cannot be delivered.
    pub(crate) errors: Option<Arc<dyn Storage>>,
    uploaded: Arc<Unfinished<Uploaded>>,
    silence: Silence,
    /// Without it, each object has the columns of its own records.
    columns: Option<ColumnStore>,
}

impl Target {
    /// Whether a node with these settings may reach the destination and the error output. It opens neither.
    pub(crate) fn is_allowed(parsed: &Parsed, catalog: &Catalog, settings: &OutgoingSettings) -> bool {
        let outside = Outside { placeless: PlacelessBuckets::Folders, ..Outside::default() };
        Meaning::of_both(parsed, catalog, &outside).is_ok_and(|(records, errors)| {
            records.is_allowed(settings) && errors.is_none_or(|errors| errors.is_allowed(settings))
        })
    }

    /// The destination of a delivery. `open` is the one that was used before.
    pub(crate) fn of(
        parsed: &Parsed,
        catalog: &Catalog,
        outside: &Outside,
        open: Option<Target>,
    ) -> Result<Target, TargetError> {
        let meanings = Meaning::of_both(parsed, catalog, outside)?;
        if let Some(open) = open.filter(|open| open.meanings == meanings) {
            return Ok(open);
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
            meanings,
            storage,
            service,
            errors,
            uploaded: Arc::default(),
            silence: Silence::default(),
            columns: None,
        })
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
        let give_up = if self.errors.is_some() { GiveUp::ByEvidence } else { GiveUp::Never };
        let failed = self.send(naming.clone(), contents, existing, give_up).await?;
        let reason = failed.first().map(|first| first.message.clone());
        let written = Written { records, refused: failed.len() as u64, reason };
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
        let failed = self.send(naming.clone(), contents, Existing::Replace, GiveUp::AtOnce).await;
        self.forget(&naming);
        failed
    }

    fn forget(&self, plan: &Naming) {
        self.uploaded.take(plan);
        if let Some(service) = &self.service {
            service.forget(plan);
        }
    }

    /// Delivers records, and returns those that cannot be delivered.
    async fn send(
        &self,
        naming: Arc<Naming>,
        mut contents: Contents,
        existing: Existing,
        give_up: GiveUp,
    ) -> Result<Vec<Failed>, TargetError> {
        let originals = contents.take_originals();
        let mut failed = self.send_changed(naming, contents, existing, give_up).await?;
        // The error output has records as they came, so that a retry passes them through the function once.
        for failed in failed.iter_mut().filter(|_| !originals.is_empty()) {
            if let Some(original) = originals.get(&record_id(&failed.record)) {
                failed.record.data = original.clone();
            }
        }
        Ok(failed)
    }

    async fn send_changed(
        &self,
        naming: Arc<Naming>,
        mut contents: Contents,
        existing: Existing,
        give_up: GiveUp,
    ) -> Result<Vec<Failed>, TargetError> {
        let loan = contents.loan();
        let Some(service) = &self.service else {
            if let Some(store) = &self.columns {
                contents = contents.with_kept_columns(store, &naming.delivery).await?;
            }
            let names = naming.clone();
            let (objects, failed) = compute(move || contents.into_objects(&names)).await;
            let storage = self.storage.as_deref().ok_or(TargetError::NoFolder)?;
            self.upload(storage, objects, existing, &naming, &loan).await?;
            return Ok(failed);
        };
        let attempt = Attempt { naming: &naming, give_up, loan: &loan, silence: &self.silence };
        let mut failed = service.send(contents.take_records().unwrap_or_default(), attempt).await?;
        failed.extend(contents.into_failed());
        Ok(failed)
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
