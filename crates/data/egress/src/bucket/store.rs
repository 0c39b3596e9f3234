//! An open bucket: the library's store for its API, with [plain deletes](super::delete) and
//! [listings that end](super::listing).
//!
//! Holds: when a copy returns, its destination is complete, so the caller may delete the source.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use object_store::list::PaginatedListStore;
use object_store::path::Path;
use object_store::{
    CopyOptions, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore, PutMultipartOptions,
    PutOptions, PutPayload, PutResult, Result,
};
use thalweg_types::Backoff;
use tokio::time::Instant;

use super::TRANSFER_TIMEOUT;
use super::delete::{Deleter, Signer};
use super::listing::Pages;
use super::transport::Recorder;

/// The pauses between two checks of a pending copy.
const COPY_PAUSES: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));

/// An open bucket.
pub struct Bucket {
    objects: Arc<dyn ObjectStore>,
    pages: Pages,
    deleter: Arc<Deleter>,
}

impl Bucket {
    pub(super) fn new(store: impl ObjectStore + PaginatedListStore, deleter: Deleter) -> Bucket {
        let store = Arc::new(store);
        Bucket { objects: store.clone(), pages: Pages(store), deleter: Arc::new(deleter) }
    }

    /// Lists its objects page by page.
    pub fn pages(&self) -> Pages {
        self.pages.clone()
    }

    /// Azure acknowledges a copy when it begins. The properties of the destination show how it has ended.
    async fn wait_for_copy(&self, to: &Path) -> Result<()> {
        let deadline = Instant::now() + TRANSFER_TIMEOUT;
        let mut checks = 0;
        loop {
            let recorder = Recorder::default();
            let mut options = GetOptions { head: true, ..GetOptions::default() };
            options.extensions.insert(recorder.clone());
            let status = match self.objects.get_opts(to, options).await {
                // For the caller of a copy, this error would mean that the source does not exist.
                Err(object_store::Error::NotFound { .. }) => Some("deleted".to_owned()),
                found => found.map(|_| recorder.header("x-ms-copy-status"))?,
            };
            match status.as_deref() {
                None | Some("success") => return Ok(()),
                Some("pending") if Instant::now() < deadline => tokio::time::sleep(COPY_PAUSES.pause(checks)).await,
                Some(status) => {
                    let source = format!("the copy to `{to}` did not complete: its status is `{status}`").into();
                    return Err(object_store::Error::Generic { store: "Azure", source });
                }
            }
            checks += 1;
        }
    }
}

impl fmt::Display for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.objects, f)
    }
}

/// That of the library would show keys.
impl fmt::Debug for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[async_trait]
impl ObjectStore for Bucket {
    async fn put_opts(&self, name: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        self.objects.put_opts(name, payload, options).await
    }

    async fn put_multipart_opts(&self, name: &Path, options: PutMultipartOptions) -> Result<Box<dyn MultipartUpload>> {
        self.objects.put_multipart_opts(name, options).await
    }

    async fn get_opts(&self, name: &Path, options: GetOptions) -> Result<GetResult> {
        self.objects.get_opts(name, options).await
    }

    fn delete_stream(&self, names: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        let deleter = self.deleter.clone();
        let delete = move |name: Path| {
            let deleter = deleter.clone();
            async move { deleter.delete(&name).await.map(|()| name) }
        };
        names.and_then(delete).boxed()
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.pages.all(prefix).boxed()
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.objects.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.objects.copy_opts(from, to, options).await?;
        match self.deleter.signer {
            Signer::Azure { .. } => self.wait_for_copy(to).await,
            Signer::S3 { .. } => Ok(()),
        }
    }
}
