//! The definitions of tiered streams. They are stored beside the objects, so that the records can be restored without the
//! cluster.
//!
//! ```text
//! tiered/<cluster>/definitions/<stream id>/<claim epoch>-<catalog revision>-<sha256>.json
//! ```
//! The content has the form of a [manifest]. Holds: a file is never overwritten with another definition,
//! and the one with the highest epoch and revision is valid. So a node whose catalog lags cannot replace a newer definition.

use bytes::Bytes;
use futures::TryStreamExt;
use object_store::path::Path;
use serde::{Deserialize, Serialize};
use thalweg_client::StreamDefinition;
use thalweg_types::StreamId;

use super::TierStore;
use crate::location::StoreError;
use crate::{BackupError, ManifestError, manifest};

const FOLDER: &str = "definitions";
const FORMAT: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Content {
    format: u32,
    definition: StreamDefinition,
}

/// The name of a file. The files of a stream sort from the oldest to the newest.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DefinitionFile {
    /// The stream.
    pub stream: StreamId,
    /// The epoch of the cluster's claim. It keeps rising when a cluster is rolled back and takes its objects over.
    pub epoch: u64,
    /// The revision of the catalog from which the definition was taken.
    pub revision: u64,
    /// The SHA-256 of the definition.
    pub sha256: String,
}

/// A definition that is ready to be written.
pub struct EncodedDefinition {
    /// Its name.
    pub file: DefinitionFile,
    content: Bytes,
}

impl EncodedDefinition {
    /// Encodes the definition that a stream has at this epoch and revision.
    pub fn new(definition: StreamDefinition, epoch: u64, revision: u64) -> EncodedDefinition {
        let stream = definition.id;
        let format = if definition.encryption.is_used() { manifest::ENCRYPTED_FORMAT } else { FORMAT };
        let (content, sha256) = manifest::encode(&Content { format, definition });
        EncodedDefinition { file: DefinitionFile { stream, epoch, revision, sha256 }, content }
    }
}

impl TierStore {
    fn definition_path(&self, file: &DefinitionFile) -> Path {
        let name = format!("{:020}-{:020}-{}.json", file.epoch, file.revision, file.sha256);
        self.root.clone().join(FOLDER).join(file.stream.0.to_string()).join(name)
    }

    pub(super) fn parse_definition(&self, path: &Path) -> Option<DefinitionFile> {
        let mut parts = path.as_ref().rsplit('/');
        let mut fields = parts.next()?.strip_suffix(".json")?.splitn(3, '-');
        let file = DefinitionFile {
            epoch: fields.next()?.parse().ok()?,
            revision: fields.next()?.parse().ok()?,
            sha256: fields.next()?.to_owned(),
            stream: StreamId(parts.next()?.parse().ok()?),
        };
        (self.definition_path(&file) == *path).then_some(file)
    }

    /// The files of one stream or of all streams, sorted.
    pub async fn definitions(&self, stream: Option<StreamId>) -> Result<Vec<DefinitionFile>, StoreError> {
        let folder = stream.into_iter().fold(self.root.clone().join(FOLDER), |all, id| all.join(id.0.to_string()));
        let found: Vec<_> = self.store.found(&folder).try_collect().await?;
        let mut files: Vec<_> = found.iter().filter_map(|found| self.parse_definition(&found.name)).collect();
        files.sort();
        Ok(files)
    }

    /// Writes a definition, unless the newest file of its stream is equal or newer. Deletes the files that are outdated.
    pub async fn save_definition(&self, encoded: &EncodedDefinition) -> Result<(), StoreError> {
        let mut files = self.definitions(Some(encoded.file.stream)).await?;
        if files.pop_if(|newest| newest.sha256 == encoded.file.sha256 || *newest > encoded.file).is_none() {
            self.store.put(&self.definition_path(&encoded.file), vec![encoded.content.clone()]).await?;
        }
        for outdated in &files {
            self.delete_definition(outdated).await?;
        }
        Ok(())
    }

    /// Deletes a file, if it exists.
    pub async fn delete_definition(&self, file: &DefinitionFile) -> Result<(), StoreError> {
        self.store.delete(&self.definition_path(file)).await
    }

    pub(super) async fn read_definition(&self, file: &DefinitionFile) -> Result<StreamDefinition, BackupError> {
        let path = self.definition_path(file);
        let missing = || ManifestError::Damaged { object: path.to_string(), what: "it is missing".to_owned() };
        let content = self.store.get(&path).await?.ok_or_else(missing)?;
        Ok(manifest::decode::<Content>(path.as_ref(), &content, Some(&file.sha256))?.definition)
    }
}
