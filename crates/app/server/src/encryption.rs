//! Fills the node's keyring from `encryption_key_file`, and reports the keys that the node lacks.
//!
//! Holds: a file that becomes unreadable or invalid changes no key, and is reported as a problem. Removing a line
//! destroys its key on this node as soon as no stream needs the key. Until then, the key stays in memory and is reported.

mod problems;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use thalweg_catalog::Catalog;
use thalweg_controller::{Problems, Topic};
use thalweg_encryption::{FailureKind, Key, KeyFileError, Keyring, read_key_file};
use thalweg_types::KeyVersion;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::{Config, StartError, reread};
use problems::{HOW_TO_SAVE, KeyProblems, Need};

const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The keyring with which a node starts.
pub(crate) fn load_keyring(config: &Config) -> Result<Keyring, StartError> {
    let keyring = Keyring::default();
    if let Some(path) = &config.encryption_key_file {
        let keys = read_regular_file(path);
        keyring
            .set_file_keys(keys.map_err(|why| StartError::EncryptionKeys { path: path.display().to_string(), why })?);
    }
    Ok(keyring)
}

/// A pipe is refused, because its second read would be empty and would therefore drop all keys.
fn read_regular_file(path: &Path) -> Result<Vec<Key>, KeyFileError> {
    let why = match std::fs::metadata(path) {
        Ok(metadata) if metadata.is_file() => return read_key_file(path),
        Ok(_) => "it is not a regular file; specify a file with lines of the form `NAME KEY`".to_owned(),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            "the file does not exist; copy it from another node or from your saved copy".to_owned()
        }
        Err(error) => error.to_string(),
    };
    Err(KeyFileError::Unreadable(why))
}

/// The background work for a keyring. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct KeyMonitor {
    pub(crate) keyring: Keyring,
    /// The number of current problems of each kind.
    pub(crate) counts: watch::Sender<BTreeMap<FailureKind, usize>>,
    pub(crate) problems: Problems,
}

impl KeyMonitor {
    pub(crate) fn new(keyring: Keyring, problems: Problems) -> KeyMonitor {
        KeyMonitor { keyring, counts: watch::Sender::default(), problems }
    }

    /// Applies each change of the key file.
    pub(crate) async fn follow_file(self, path: PathBuf) {
        reread::follow(&path, read_regular_file, |read| {
            if let Ok(keys) = read {
                self.replace_keys(keys.clone());
            }
            let problem = read.as_ref().err().map(|why| {
                format!(
                    "cannot read `encryption_key_file` {}: {why}. The node keeps its previous keys, but only in memory. \
                     {HOW_TO_SAVE}",
                    path.display()
                )
            });
            self.problems.set(Topic::EncryptionKeyFile, problem);
        })
        .await;
    }

    fn replace_keys(&self, keys: Vec<Key>) {
        let before = self.file_keys();
        self.keyring.update_file_keys(keys);
        let after = self.file_keys();
        for key in after.difference(&before) {
            tracing::info!("encryption key {key} was added to `encryption_key_file`");
        }
        for key in before.difference(&after) {
            tracing::info!("encryption key {key} was removed from `encryption_key_file`");
        }
    }

    fn file_keys(&self) -> BTreeSet<KeyVersion> {
        let names = self.keyring.fingerprints().into_iter();
        names
            .flat_map(|(name, lines)| lines.into_iter().map(move |line| KeyVersion::file(name.clone(), line)))
            .collect()
    }

    /// Compares the keyring with the catalog, so that a missing key is reported even if no client uses its stream.
    pub(crate) async fn check_keys(self, mut catalogs: watch::Receiver<Arc<Catalog>>) {
        // Until the node has received a catalog, any key may be needed.
        if catalogs.wait_for(|catalog| catalog.cluster().is_some()).await.is_err() {
            return;
        }
        let mut catalog = catalogs.borrow_and_update().clone();
        let mut needs = problems::needs(&catalog);
        while let Ok(has_changed) = catalogs.has_changed() {
            if has_changed {
                catalog = catalogs.borrow_and_update().clone();
                needs = problems::needs(&catalog);
            }
            let kept = self.keyring.retain_unlisted(|key| needs.contains_key(key));
            let current = kept.iter().filter(|key| needs[key] == Need::Writing).filter_map(|key| key.fingerprint);
            self.problems.set_keys_in_memory(problems::only_in_memory(&kept), current);
            let is_present = |key: &KeyVersion| match key.fingerprint {
                Some(_) => self.keyring.has(key),
                None => catalog.kms_key(&key.name).is_some(),
            };
            let now = Instant::now().into_std();
            let failures = self.keyring.failures(now, |stream, _| catalog.stream_by_id(stream).is_some());
            let found = KeyProblems::find(&needs, is_present, failures);
            self.counts.send_replace(found.counts());
            self.problems.set(Topic::EncryptionKeys, found.texts());
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}
