//! Stores the data files of a part, one group at a time.
//!
//! Each group but the last gets its own manifest at once, so that its column metrics need not stay in memory until the
//! commit. The last group joins the manifest of the commit, which other batches may share.

use std::sync::Arc;

use bytes::Bytes;
use thalweg_formats::{ParquetWriter, TableFile, Unmapped};
use thalweg_sink::compute;

use crate::layout::{Layout, Partition};
use crate::manifest::entries::{self, DataFile};
use crate::manifest::list::Manifest;
use crate::metadata::Metadata;
use crate::part::Part;
use crate::store::{Call, Store};
use crate::{Result, in_time};

/// Files in storage that no snapshot refers to yet.
#[derive(Default)]
pub(crate) struct Uploaded {
    /// The data files that are not in one of the `manifests`.
    pub(crate) files: Vec<Arc<DataFile>>,
    pub(crate) manifests: Vec<Manifest>,
    /// The size of all data files.
    pub(crate) bytes: i64,
    /// All data files and manifests.
    pub(crate) locations: Vec<String>,
}

pub(crate) struct Upload<'a> {
    store: &'a Store,
    call: &'a Call,
    data_folder: String,
    metadata_folder: String,
    uploaded: Uploaded,
}

impl<'a> Upload<'a> {
    pub(crate) fn new(store: &'a Store, call: &'a Call, table: &Metadata) -> Upload<'a> {
        Upload {
            store,
            call,
            data_folder: table.data_folder(),
            metadata_folder: table.metadata_folder(),
            uploaded: Uploaded::default(),
        }
    }

    /// Calls `progressed` for each stored file. After an error, deletes the files again.
    pub(crate) async fn run(mut self, part: Part, progressed: &(dyn Fn() + Sync)) -> Result<(Uploaded, Unmapped)> {
        match self.put_groups(part, progressed).await {
            Ok(unmapped) => Ok((self.uploaded, unmapped)),
            Err(error) => {
                self.store.discard(self.uploaded.locations).await;
                Err(error)
            }
        }
    }

    async fn put_groups(&mut self, mut part: Part, progressed: &(dyn Fn() + Sync)) -> Result<Unmapped> {
        while part.has_files() {
            let files;
            (files, part) = compute(move || (part.next_files(), part)).await;
            in_time(self.put_data(files?, progressed)).await?;
            if part.has_files() {
                in_time(self.put_manifest(part.layout.clone())).await?;
            }
        }
        Ok(part.unmapped)
    }

    async fn put_data(&mut self, files: Vec<(Partition, TableFile)>, progressed: &(dyn Fn() + Sync)) -> Result<()> {
        let mut contents = Vec::new();
        for (partition, TableFile { content, rows, columns }) in files {
            let path = self.store.new_location(self.call, &self.data_folder, ParquetWriter::EXTENSION);
            let bytes = content.iter().map(Bytes::len).sum::<usize>() as i64;
            contents.push((path.clone(), content));
            self.uploaded.bytes += bytes;
            self.uploaded.files.push(Arc::new(DataFile { path, partition, rows, bytes, columns }));
        }
        self.uploaded.locations.extend(self.store.put(contents, progressed).await?);
        Ok(())
    }

    async fn put_manifest(&mut self, layout: Arc<Layout>) -> Result<()> {
        let files = std::mem::take(&mut self.uploaded.files);
        let path = self.store.new_staged_manifest(self.call, &self.metadata_folder);
        let (manifest, content) = compute(move || entries::write(path, &layout, None, &files, &[])).await?;
        self.uploaded.locations.extend(self.store.put(vec![(manifest.path.clone(), vec![content])], &|| ()).await?);
        self.uploaded.manifests.push(manifest);
        Ok(())
    }
}
