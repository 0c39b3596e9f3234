//! Names, reads and deletes the files of a table.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use thalweg_formats::{Compression, decompress};
use thalweg_sink::{Files, compute};
use thalweg_types::{Backoff, UnixMillis};
use tokio::time::Instant;

use crate::manifest::FILE_BYTES_MAX;
use crate::manifest::list::{self, Manifest};
use crate::metadata::{METADATA_BYTES_MAX, Metadata, Snapshot};
use crate::progress::Progress;
use crate::{Result, failed};

const NAME_PREFIX: &str = "thalweg-";
/// For manifests that are written before their commit. Earlier releases cannot merge those, and skip them by this name.
const STAGED_PREFIX: &str = "staged-thalweg-";
/// Requests to the storage that one call has under way.
const REQUESTS_MAX: usize = 8;
/// How often one of many files is written again after an error.
const PUT_RETRIES: u32 = 4;
const PUT_PAUSES: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(2));
/// The maximum number of failed deletions that are remembered for another attempt.
const UNDELETED_MAX: usize = 10_000;

/// One call of the sink.
pub(crate) struct Call {
    pub(crate) writer: String,
    /// `None` if the call relies on what earlier epochs have written.
    pub(crate) epoch: Option<u64>,
    random: u64,
    began: (UnixMillis, Instant),
}

pub(crate) struct Store {
    files: Arc<dyn Files>,
    ids: AtomicU64,
    undeleted: Mutex<Vec<String>>,
}

impl Call {
    pub(crate) fn new(writer: &str, epoch: Option<u64>, now: UnixMillis, random: u64) -> Call {
        Call { writer: writer.to_owned(), epoch, random, began: (now, Instant::now()) }
    }

    /// A call that only reads positions.
    pub(crate) fn reading(writer: &str) -> Call {
        Call::new(writer, None, UnixMillis::default(), 0)
    }

    pub(crate) fn now_ms(&self) -> u64 {
        let (time, instant) = self.began;
        time.0 + instant.elapsed().as_millis() as u64
    }
}

/// Whether a delivery has written this file.
pub(crate) fn is_own(location: &str) -> bool {
    location.rsplit('/').next().is_some_and(|name| name.starts_with(NAME_PREFIX) || name.starts_with(STAGED_PREFIX))
}

impl Store {
    pub(crate) fn new(files: Arc<dyn Files>) -> Store {
        Store { files, ids: AtomicU64::new(0), undeleted: Mutex::default() }
    }

    /// A random number that is not negative, and differs each time.
    pub(crate) fn new_id(&self, call: &Call) -> i64 {
        call.random.wrapping_add(self.ids.fetch_add(1, Ordering::Relaxed)).cast_signed() & i64::MAX
    }

    pub(crate) fn new_location(&self, call: &Call, folder: &str, ending: &str) -> String {
        format!("{folder}/{NAME_PREFIX}{}-{:016x}{ending}", call.now_ms(), self.new_id(call))
    }

    pub(crate) fn new_staged_manifest(&self, call: &Call, folder: &str) -> String {
        format!("{folder}/{STAGED_PREFIX}{}-{:016x}-manifest.avro", call.now_ms(), self.new_id(call))
    }

    /// Writes new files and returns their locations. After an error, it deletes those that it has written.
    pub(crate) async fn put(
        &self,
        files: Vec<(String, Vec<Bytes>)>,
        progressed: &(dyn Fn() + Sync),
    ) -> Result<Vec<String>> {
        // Without retries, storage that throttles a few requests would fail every attempt to write thousands of files.
        let retries = if files.len() > REQUESTS_MAX { PUT_RETRIES } else { 0 };
        let put = |(location, content): (String, Vec<Bytes>)| async move {
            let mut failures = 0;
            while let Err(error) = self.files.put(&location, content.clone()).await {
                if failures == retries {
                    return Err(error);
                }
                tokio::time::sleep(PUT_PAUSES.pause(failures)).await;
                failures += 1;
            }
            progressed();
            Ok(location)
        };
        let mut puts = stream::iter(files).map(put).buffer_unordered(REQUESTS_MAX);
        let mut written = Vec::new();
        let error = loop {
            match puts.next().await {
                Some(Ok(location)) => written.push(location),
                Some(Err(error)) => break error,
                None => return Ok(written),
            }
        };
        drop(puts);
        self.discard(written).await;
        Err(error)
    }

    /// Deletes files that no snapshot can refer to. After an error, the rest waits for [`Store::retry_deletions`].
    pub(crate) async fn discard(&self, mut locations: Vec<String>) {
        while !locations.is_empty() {
            let start = locations.len().saturating_sub(REQUESTS_MAX);
            let deletions: Vec<_> = locations[start..].iter().map(|location| self.files.delete(location)).collect();
            if let Err(error) = futures::future::try_join_all(deletions).await {
                tracing::warn!(%error, "cannot delete unused files of an Iceberg table");
                let mut undeleted = self.undeleted.lock();
                undeleted.extend_from_slice(&locations);
                undeleted.truncate(UNDELETED_MAX);
                return;
            }
            locations.truncate(start);
        }
    }

    /// Returns a warning if deletions still fail.
    pub(crate) async fn retry_deletions(&self) -> Option<String> {
        let locations = std::mem::take(&mut *self.undeleted.lock());
        self.discard(locations).await;
        let warning =
            "the delivery cannot delete unused files of the table: allow the storage connection to delete objects";
        (!self.undeleted.lock().is_empty()).then(|| warning.to_owned())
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

    /// The copy of the positions in a snapshot that a delivery has committed.
    pub(crate) async fn progress_of(&self, snapshot: &Snapshot) -> Result<Progress> {
        Progress::parse(&list::progress(&self.get(&snapshot.manifest_list).await?)?)
    }

    /// `None` if the file is deleted, too large or private to the catalog. Only an outage of the storage is an error.
    pub(crate) async fn previous_metadata(&self, table: &Metadata, location: &str) -> Result<Option<Metadata>> {
        let mut content = self.files.get(location, METADATA_BYTES_MAX as u64).await;
        if let (Err(_), Some(head)) = (&content, table.head()) {
            self.get(&head.manifest_list).await?;
            content = self.files.get(location, METADATA_BYTES_MAX as u64).await;
        }
        let content =
            content.inspect_err(|error| tracing::warn!(%error, "cannot read previous Iceberg table metadata"));
        let Ok(Some(content)) = content else { return Ok(None) };
        let parse = move || match content[..] {
            [0x1f, 0x8b, ..] => {
                serde_json::from_slice(&decompress(&content, Compression::Gzip, METADATA_BYTES_MAX).ok()?).ok()
            }
            _ => serde_json::from_slice(&content).ok(),
        };
        Ok(compute(parse).await)
    }

    async fn get(&self, location: &str) -> Result<Bytes> {
        let content = self.files.get(location, FILE_BYTES_MAX as u64).await?;
        content.ok_or_else(|| {
            failed(format!(
                "the table refers to the file `{location}`, which does not exist: check `storage_connection`"
            ))
        })
    }
}
