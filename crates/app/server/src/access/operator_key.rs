//! The operator's access key, in a file of the data directory.
//!
//! A cluster that requires access keys needs a first one to create others. The operator's key is derived from the
//! cluster's secret, so that every node accepts it, and changes with it. The data directory contains that secret and all
//! other keys as well, so the file gives no further access to its readers. If the secrets in the directory are sealed,
//! so is this one.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use thalweg_access::Auth;
use thalweg_catalog::{Catalog, Secret};
use thalweg_proto::credentials::{OPERATOR_KEY, derived_secret};
use thalweg_sealing::{OPERATOR_FILE, SealingKeys};
use thalweg_storage::Sealing;
use thalweg_tls::private_file;
use tokio::sync::watch;

use crate::Config;

/// The pause after the file could not be written.
const RETRY_PAUSE: Duration = Duration::from_secs(30);

/// Id and secret of the operator's key; `None` if the catalog has no cluster yet.
pub(crate) fn of(catalog: &Catalog) -> Option<(String, Secret)> {
    Some((OPERATOR_KEY.to_owned(), Secret::new(derived_secret(&catalog.cluster()?.token_secret, OPERATOR_KEY)?)))
}

/// The file of the node with this data directory.
pub(crate) fn path(data_dir: &Path) -> PathBuf {
    data_dir.join(OPERATOR_FILE)
}

/// The file, which a task writes as soon as the node knows its cluster, and whenever the key changes.
pub(crate) struct OperatorKeyFile(watch::Receiver<bool>);

impl OperatorKeyFile {
    /// Starts the task. It writes the file once the node checks access keys. `keys` seal the secret once the node seals
    /// its secrets.
    pub(crate) fn keep(
        config: &Config,
        (sealing, keys): (Sealing, Option<SealingKeys>),
        catalog: watch::Receiver<Arc<Catalog>>,
    ) -> OperatorKeyFile {
        let (written, is_written) = watch::channel(config.auth == Auth::Off);
        tokio::spawn(follow(path(&config.data_dir), config.auth, (sealing, keys), catalog, written));
        OperatorKeyFile(is_written)
    }

    /// Returns when the file is written, or cannot be.
    pub(crate) async fn written(&self) {
        let _ = self.0.clone().wait_for(|written| *written).await.is_ok();
    }
}

/// Writes the file when the key, or how it is kept, has changed.
async fn follow(
    path: PathBuf,
    auth: Auth,
    (sealing, keys): (Sealing, Option<SealingKeys>),
    mut catalog: watch::Receiver<Arc<Catalog>>,
    written: watch::Sender<bool>,
) {
    let (mut sealing, mut kept) = (sealing.subscribe(), None);
    loop {
        let newest = catalog.borrow_and_update().clone();
        let key = of(&newest).filter(|_| auth.within(&newest) != Auth::Off);
        let keys = keys.as_ref().filter(|_| sealing.borrow_and_update().is_some());
        let wanted = key.map(|key| (key, keys.is_some()));
        if let Some(((id, secret), _)) = &wanted
            && wanted != kept
        {
            let outcome = thalweg_controller::beside_other_tasks(|| write(&path, id, secret, keys));
            written.send_replace(true);
            if let Err(error) = outcome {
                tracing::warn!(%error, path = %path.display(), "cannot write the operator's access key");
                tokio::time::sleep(RETRY_PAUSE).await;
                continue;
            }
            kept = wanted;
        }
        tokio::select! {
            changed = catalog.changed() => if changed.is_err() { return },
            Ok(()) = sealing.changed() => {}
        }
    }
}

/// Writes the file in the form that AWS SDKs read too, for its owner only, and replaces an older one in one step.
fn write(path: &Path, id: &str, secret: &Secret, sealing: Option<&SealingKeys>) -> io::Result<()> {
    let (note, secret) = match sealing {
        None => ("", secret.reveal().to_owned()),
        Some(keys) => (
            "# The secret is sealed (encrypted). To decrypt it, `thalweg` needs THALWEG_SEALING_KEY_FILE set to the \
             node's `sealing_key_file`.\n",
            keys.seal(OPERATOR_FILE, secret.reveal().as_bytes()),
        ),
    };
    let partial = path.with_extension("partial");
    let _ = fs::remove_file(&partial).is_ok();
    let content = format!(
        "# The operator's access key. It may do everything in this cluster: keep it secret.\n{note}\
         [default]\naws_access_key_id = {id}\naws_secret_access_key = {secret}\n",
    );
    private_file::write_new(&partial, &content)?;
    fs::rename(&partial, path)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use thalweg_sealing::open_secret;

    use super::*;

    #[test]
    fn only_the_owner_can_read_the_operators_key() {
        let dir = tempfile::tempdir().unwrap();
        let path = path(dir.path());
        for secret in ["first", "second"] {
            write(&path, OPERATOR_KEY, &Secret::new(secret), None).unwrap();
            assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
            assert!(fs::read_to_string(&path).unwrap().ends_with(&format!("aws_secret_access_key = {secret}\n")));
        }
    }

    #[test]
    fn a_sealed_operators_key_opens_with_the_keys_of_its_node() {
        let dir = tempfile::tempdir().unwrap();
        let (path, keys, other) = (path(dir.path()), dir.path().join("keys"), dir.path().join("other"));
        fs::write(&keys, "k".repeat(32)).unwrap();
        fs::write(&other, "o".repeat(32)).unwrap();
        let sealing = SealingKeys::read(&keys).unwrap();
        write(&path, OPERATOR_KEY, &Secret::new("open-sesame"), Some(&sealing)).unwrap();
        let saved = fs::read_to_string(&path).unwrap();
        assert!(!saved.contains("sesame"), "{saved}");
        let (_, secret) = thalweg_input::access_key::parse(&saved).unwrap();
        assert_eq!(open_secret(secret.clone(), Some(&keys)).unwrap(), "open-sesame");
        assert!(open_secret(secret.clone(), None).unwrap_err().contains("THALWEG_SEALING_KEY_FILE"));
        assert!(open_secret(secret, Some(&other)).unwrap_err().contains("a key that is not in"));
        assert_eq!(open_secret("plain".to_owned(), None).unwrap(), "plain");
    }
}
