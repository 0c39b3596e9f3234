//! Names, reads and deletes the files of a table.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use thalweg_sink::{Files, compute};
use thalweg_types::UnixMillis;
use tokio::time::Instant;

use crate::manifest::FILE_BYTES_MAX;
use crate::manifest::list::{self, Manifest};
use crate::metadata::{Metadata, Snapshot};
use crate::progress::{Progress, Standing, standing};
use crate::{Result, failed};

const NAME_PREFIX: &str = "thalweg-";
/// Requests to the storage that one call has under way.
const REQUESTS_MAX: usize = 8;

/// One call of the sink.
pub(crate) struct Call {
    pub(crate) writer: String,
    /// `None` if the call relies on what earlier epochs have written.
    epoch: Option<u64>,
    random: u64,
    began: (UnixMillis, Instant),
}

pub(crate) struct Store {
    files: Arc<dyn Files>,
    ids: AtomicU64,
}

impl Call {
    pub(crate) fn new(writer: &str, epoch: Option<u64>, now: UnixMillis, random: u64) -> Call {
        Call { writer: writer.to_owned(), epoch, random, began: (now, Instant::now()) }
    }

    pub(crate) fn now_ms(&self) -> u64 {
        let (time, instant) = self.began;
        time.0 + instant.elapsed().as_millis() as u64
    }
}

/// Whether a delivery has written this file.
pub(crate) fn is_own(location: &str) -> bool {
    location.rsplit('/').next().is_some_and(|name| name.starts_with(NAME_PREFIX))
}

impl Store {
    pub(crate) fn new(files: Arc<dyn Files>) -> Store {
        Store { files, ids: AtomicU64::new(0) }
    }

    /// A random number that is not negative, and differs each time.
    pub(crate) fn new_id(&self, call: &Call) -> i64 {
        call.random.wrapping_add(self.ids.fetch_add(1, Ordering::Relaxed)).cast_signed() & i64::MAX
    }

    pub(crate) fn new_location(&self, call: &Call, folder: &str, ending: &str) -> String {
        format!("{folder}/{NAME_PREFIX}{}-{:016x}{ending}", call.now_ms(), self.new_id(call))
    }

    /// Writes new files. After an error, it deletes those that it has written.
    pub(crate) async fn put(&self, files: Vec<(String, Vec<Bytes>)>) -> Result<()> {
        let put = |(location, content): (String, Vec<Bytes>)| async move {
            self.files.put(&location, content).await.map(|()| location)
        };
        let mut puts = stream::iter(files).map(put).buffer_unordered(REQUESTS_MAX);
        let mut written = Vec::new();
        let error = loop {
            match puts.next().await {
                Some(Ok(location)) => written.push(location),
                Some(Err(error)) => break error,
                None => return Ok(()),
            }
        };
        drop(puts);
        self.discard(written).await;
        Err(error)
    }

    /// Deletes files that no snapshot names. A failure only leaves orphans.
    pub(crate) async fn discard(&self, locations: Vec<String>) {
        let delete = |location: String| async move { self.files.delete(&location).await };
        let deleted: Result<()> =
            stream::iter(locations).map(delete).buffer_unordered(REQUESTS_MAX).try_collect().await;
        if let Err(error) = deleted {
            tracing::warn!(%error, "cannot delete unused files of an Iceberg table");
        }
    }

    /// Fails if the delivery cannot reach a folder.
    pub(crate) async fn probe(&self, folder: &str) -> Result<()> {
        self.files.get(&format!("{folder}/{NAME_PREFIX}probe"), FILE_BYTES_MAX as u64).await.map(drop)
    }

    pub(crate) async fn manifests(&self, snapshot: &Snapshot) -> Result<Vec<Manifest>> {
        let content = self.get(&snapshot.manifest_list).await?;
        compute(move || list::read(&content)).await
    }

    pub(crate) async fn with_contents(&self, manifests: Vec<Manifest>) -> Result<Vec<(Manifest, Bytes)>> {
        let read =
            |manifest: Manifest| async move { self.get(&manifest.path).await.map(|content| (manifest, content)) };
        stream::iter(manifests).map(read).buffered(REQUESTS_MAX).try_collect().await
    }

    /// What the current snapshot has of the delivery.
    pub(crate) async fn progress(&self, table: &Metadata, call: &Call) -> Result<Progress> {
        let progress = match standing(table, &call.writer)? {
            Standing::Known(progress) => progress,
            Standing::CopyIn(location) => Progress::parse(&list::progress(&self.get(location).await?)?)?,
            Standing::Lost { epoch } if call.epoch > Some(epoch) => Progress::default(),
            Standing::Lost { .. } => {
                return Err(failed(
                    "the table was rolled back to a snapshot whose positions have expired: set the resume position with \
                     `thalweg deliver seek`, without `--only-missing`",
                ));
            }
        };
        Ok(progress.dated(table, &call.writer))
    }

    async fn get(&self, location: &str) -> Result<Bytes> {
        let content = self.files.get(location, FILE_BYTES_MAX as u64).await?;
        content.ok_or_else(|| {
            failed(format!(
                "the table names the file `{location}`, which its storage lacks: check `storage_connection`"
            ))
        })
    }
}
