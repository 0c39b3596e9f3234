//! The access key that the operator gives to the cluster with `access_key_file`.
//!
//! With it, programs can have their key before the cluster exists, for example from a secret of Kubernetes. Each node
//! rereads its file and reports the content to the catalog, which decides when an old secret is retired.
//!
//! Holds: a file that becomes unreadable changes no key, and is reported as a problem.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use thalweg_catalog::{Catalog, CatalogOperation, FeatureLevel, KeyChange, KeyFile, Secret};
use thalweg_controller::{Problems, Topic};
use thalweg_input::access_key;
use thalweg_node_handles::ChangeCatalog;
use thalweg_proto::errors::Reason;
use thalweg_types::{Backoff, NodeId, UnixMillis};
use tokio::sync::watch;

use crate::core::Core;
use crate::{Config, StartError, reread};

/// The pauses between attempts to change the catalog.
const PAUSES: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(10));

/// The file, and the key that it contained at the start.
#[derive(Debug)]
pub(crate) struct GivenKey {
    path: PathBuf,
    key: KeyFile,
}

fn read_file(path: &Path) -> Result<KeyFile, String> {
    let bytes = std::fs::read(path).map_err(|error| error.to_string())?;
    let text = access_key::decode(&bytes).map_err(|error| error.to_string())?;
    let (id, secret) = access_key::parse(&text).ok_or_else(|| access_key::FORM.to_owned())?;
    Ok(KeyFile { id, secret: Secret::new(secret) })
}

impl GivenKey {
    /// Reads the key of `access_key_file`, if that is set.
    pub(crate) fn read(config: &Config) -> Result<Option<GivenKey>, StartError> {
        let Some(path) = &config.access_key_file else { return Ok(None) };
        let key = read_file(path).map_err(|why| StartError::AccessKey { path: path.display().to_string(), why })?;
        Ok(Some(GivenKey { path: path.clone(), key }))
    }

    /// Publishes each new content of the file.
    async fn reread(self, current: watch::Sender<Option<KeyFile>>, problems: Problems) {
        reread::follow(&self.path, read_file, |read| {
            let problem = read.as_ref().err().map(|why| {
                format!(
                    "cannot read `access_key_file` {}: {why}. The previous access key stays valid; restore the \
                     file before the node restarts",
                    self.path.display()
                )
            });
            problems.set(Topic::AccessKeyFile, problem);
            if let Ok(key) = read {
                current.send_if_modified(|current| current.replace(key.clone()).as_ref() != Some(key));
            }
        })
        .await;
    }
}

/// Keeps the catalog in step with the node's file. A node that has one is not ready before the key exists.
pub(crate) fn keep(core: &mut Core, given: Option<GivenKey>) {
    let (current, file) = watch::channel(given.as_ref().map(|given| given.key.clone()));
    let (created, is_created) = watch::channel(false);
    let problems = core.controller().problems();
    if given.is_some() {
        core.checks().wait_for_key(is_created);
    }
    // A pipe can be read only once.
    if let Some(given) = given.filter(|given| given.path.is_file()) {
        core.add_task(tokio::spawn(given.reread(current, problems.clone())));
    }
    let reporter = Reporter { node: core.id(), change: Arc::new(core.controller().changer()), problems, created };
    let catalog = core.controller().catalog();
    core.add_task(tokio::spawn(reporter.run(catalog, file)));
}

struct Reporter {
    node: NodeId,
    change: ChangeCatalog,
    problems: Problems,
    created: watch::Sender<bool>,
}

impl Reporter {
    async fn run(self, mut catalogs: watch::Receiver<Arc<Catalog>>, mut files: watch::Receiver<Option<KeyFile>>) {
        if catalogs.wait_for(|catalog| catalog.node(self.node).is_some()).await.is_err() {
            return;
        }
        let mut reported = None;
        let mut failures = 0;
        loop {
            let catalog = catalogs.borrow_and_update().clone();
            let file = files.borrow_and_update().clone();
            if let Some(operation) = self.next_operation(&catalog, file.as_ref(), reported != file)
                && let Err(error) = (self.change)(operation).await
            {
                let text = format!("cannot apply the access key from `access_key_file`: {}", error.message);
                match error.reason {
                    Reason::InvalidArgument | Reason::LimitExceeded => self.problems.set(Topic::AccessKey, Some(text)),
                    _ => tracing::warn!("{text}; trying again"),
                }
                tokio::time::sleep(PAUSES.pause(failures)).await;
                failures += 1;
                continue;
            }
            self.problems.set(Topic::AccessKey, file.as_ref().and_then(|file| postponed_rotation(&catalog, file)));
            self.created.send_if_modified(|created| !std::mem::replace(created, true));
            reported = file;
            failures = 0;
            tokio::select! {
                Ok(()) = catalogs.changed() => {}
                Ok(()) = files.changed() => {}
                else => return,
            }
        }
    }

    /// A key that an administrator has deleted is created again only if the file `is_new` to this process.
    fn next_operation(&self, catalog: &Catalog, file: Option<&KeyFile>, is_new: bool) -> Option<CatalogOperation> {
        let missing = file.filter(|file| catalog.access_key(&file.id).is_none());
        if catalog.feature_level() < FeatureLevel::OWNERSHIP {
            return missing.filter(|_| is_new).map(|file| CatalogOperation::create_key(file.new_key(UnixMillis(0))));
        }
        let is_due = if missing.is_some() { is_new } else { catalog.awaits_key_file(self.node, file) };
        let change = Box::new(KeyChange::NoteFile { node: self.node, file: file.cloned() });
        is_due.then_some(CatalogOperation::ChangeKeys { change })
    }
}

fn postponed_rotation(catalog: &Catalog, file: &KeyFile) -> Option<String> {
    let is_postponed =
        catalog.feature_level() < FeatureLevel::OWNERSHIP && catalog.access_key(&file.id)?.secret != file.secret;
    is_postponed.then(|| {
        format!(
            "`access_key_file` has a new secret for access key `{}`, which replaces the current one when the upgrade \
             is final: finish the upgrade, or restore the previous file",
            file.id
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_without_a_key_is_refused_by_its_setting() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let config = Config { access_key_file: Some(file.path().to_owned()), ..Config::default() };
        let refused = GivenKey::read(&config).unwrap_err().to_string();
        assert!(refused.contains("`access_key_file`") && refused.contains("aws_access_key_id = ID"), "{refused}");
    }
}
