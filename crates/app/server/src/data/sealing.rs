//! Seals the secrets in a data directory with keys that are not part of it.
//!
//! ```text
//!   sealing_key_file ───┬─ seals ──► `sealed-key`: the data key ── seals ──► the controller's log, `catalog`, and the
//!   one key a line,     │                                                    catalog of a recovery in `identity.json`
//!   the newest is last  └─ seals ──► the secret in `operator-credentials`
//! ```
//! The data key is drawn when a node begins to seal, and stays. So another key costs one start, and whether a key fits
//! is known without reading the log. A new node begins at its first start. A node that has run without a
//! `sealing_key_file` begins when no version can return that does not understand sealed data.
//!
//! Holds: the data key is on disk before anything is sealed with it. What is in a data directory with a data key is
//! never written in clear, because the node does not start without the key that opens it.

mod begin;
mod key_watch;

use std::io;
use std::path::{Path, PathBuf};

use thalweg_input::access_key::SEALED;
use thalweg_sealing::{KeyFileError, OPERATOR_FILE, Opened, SealingKey, SealingKeys};
use thalweg_types::trim_invisible;
use thalweg_wal::Disk;

use crate::Config;
use crate::data::identity::replace_file;
pub(crate) use begin::{at_start, begin_when_understood, then_seal_catalog};
pub(crate) use key_watch::watch_key;

/// The data key's file in the data directory.
const DATA_KEY_FILE: &str = "sealed-key";
/// Random bytes that can become a data key.
pub(crate) type DataKey = [u8; 32];

/// Why the secrets of a node cannot be sealed or opened.
#[derive(Debug, thiserror::Error)]
pub enum SealingError {
    /// The file with the keys cannot be used.
    #[error(transparent)]
    KeyFile(#[from] KeyFileError),
    /// The data needs a key, and none is given.
    #[error(
        "the secrets in {} are sealed (encrypted): set `sealing_key_file` to the file that contains their sealing key",
        dir.display()
    )]
    Missing {
        /// The data directory.
        dir: PathBuf,
    },
    /// The data needs another key.
    #[error(
        "the secrets in {} are sealed with a key that is not in `sealing_key_file` {}: add that key to the file, on a \
         line above the newest key",
        dir.display(), path.display()
    )]
    Wrong {
        /// The data directory.
        dir: PathBuf,
        /// The file with the keys.
        path: PathBuf,
    },
    /// The file with the data key is gone, and only it opens the data.
    #[error(
        "{} is missing, but it contains the key that seals the secrets in this directory: restore the file from a copy \
         of the directory, or start the node with an empty directory to rebuild its data from the other nodes",
        path.display()
    )]
    Lost {
        /// The file.
        path: PathBuf,
    },
    /// The data key cannot be read or saved.
    #[error("cannot use {}, the key file for the sealed secrets: {error}", path.display())]
    DataKey {
        /// The file.
        path: PathBuf,
        /// The error of the operating system.
        error: io::Error,
    },
}

/// How the secrets in a data directory are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sealed {
    /// In clear, and they stay so.
    Never,
    /// In clear. A node with this configuration begins to seal them.
    FromNextStart,
    /// Sealed with the newest key.
    WithNewestKey,
    /// Sealed with an older key. The next start seals them with the newest.
    WithOlderKey,
}

/// The keys of this configuration, if it has any.
pub(crate) fn keys_of(config: &Config) -> Result<Option<SealingKeys>, SealingError> {
    Ok(config.sealing_key_file.as_deref().map(SealingKeys::read).transpose()?)
}

/// How the secrets in the data directory of this configuration are kept. Fails if a node could not start with it.
pub fn check_sealing(config: &Config) -> Result<Sealed, SealingError> {
    let keys = keys_of(config)?;
    Ok(match (kept(&config.data_dir, keys.as_ref())?, keys) {
        (None, None) => Sealed::Never,
        (None, Some(_)) => Sealed::FromNextStart,
        (Some(Opened { by_newest: true, .. }), _) => Sealed::WithNewestKey,
        (Some(_), _) => Sealed::WithOlderKey,
    })
}

/// The data key of a node with a `sealing_key_file`. If it has none yet, `drawn` becomes its data key. Only the process
/// that has locked the data directory may call this.
pub(super) fn data_key(
    config: &Config,
    disk: &dyn Disk,
    drawn: Option<&DataKey>,
) -> Result<Option<SealingKey>, SealingError> {
    let (dir, keys) = (&config.data_dir, keys_of(config)?);
    let kept = kept(dir, keys.as_ref())?;
    let Some(keys) = keys else { return Ok(None) };
    let (is_current, data_key) = match (kept, drawn) {
        (Some(opened), _) => (opened.by_newest, opened.plain),
        (None, Some(drawn)) => (false, drawn.to_vec()),
        (None, None) => return Ok(None),
    };
    if !is_current {
        let sealed = keys.seal(DATA_KEY_FILE, &data_key);
        let failed = |error| SealingError::DataKey { path: dir.join(DATA_KEY_FILE), error };
        replace_file(disk, dir, DATA_KEY_FILE, sealed.as_bytes()).map_err(failed)?;
        tracing::info!("the cluster's secrets on this disk are sealed with the newest key in `sealing_key_file`");
    }
    Ok(Some(SealingKey::new(&data_key)))
}

/// The data key of a directory; `None` if it has none.
fn kept(dir: &Path, keys: Option<&SealingKeys>) -> Result<Option<Opened>, SealingError> {
    let path = dir.join(DATA_KEY_FILE);
    let text = match std::fs::read_to_string(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            // A node that has sealed anything has sealed this file too.
            let was_sealed = std::fs::read_to_string(dir.join(OPERATOR_FILE)).is_ok_and(|text| text.contains(SEALED));
            return if was_sealed { Err(SealingError::Lost { path }) } else { Ok(None) };
        }
        text => text.map_err(|error| SealingError::DataKey { path, error })?,
    };
    let keys = keys.ok_or_else(|| SealingError::Missing { dir: dir.to_owned() })?;
    let opened = keys.open(DATA_KEY_FILE, trim_invisible(&text));
    opened.map(Some).ok_or_else(|| SealingError::Wrong { dir: dir.to_owned(), path: keys.path().to_owned() })
}

#[cfg(test)]
mod tests {
    use thalweg_wal::RealDisk;

    use super::*;

    const DRAWN: DataKey = [7; 32];

    fn config(dir: &Path, keys: &str) -> Config {
        std::fs::write(dir.join("keys"), keys).unwrap();
        Config { data_dir: dir.to_owned(), sealing_key_file: Some(dir.join("keys")), ..Config::default() }
    }

    /// A new data key would make the controller's log unreadable, and the node would try to open it for ever.
    #[test]
    fn a_node_that_has_lost_its_data_key_does_not_start_with_another() {
        let dir = tempfile::tempdir().unwrap();
        let config = config(dir.path(), &"k".repeat(32));
        data_key(&config, &RealDisk, Some(&DRAWN)).unwrap();
        let secret = keys_of(&config).unwrap().unwrap().seal(OPERATOR_FILE, b"secret");
        std::fs::write(dir.path().join(OPERATOR_FILE), format!("aws_secret_access_key = {secret}\n")).unwrap();
        std::fs::remove_file(dir.path().join(DATA_KEY_FILE)).unwrap();
        assert!(matches!(data_key(&config, &RealDisk, Some(&DRAWN)), Err(SealingError::Lost { .. })));
        assert!(matches!(check_sealing(&config), Err(SealingError::Lost { .. })));
    }

    #[test]
    fn a_new_key_takes_over_at_the_next_start_and_the_old_one_can_go() {
        let dir = tempfile::tempdir().unwrap();
        let (old, new) = ("o".repeat(32), "n".repeat(32));
        let start = |keys: &str| {
            let key = data_key(&config(dir.path(), keys), &RealDisk, Some(&DRAWN))?.unwrap();
            Ok::<_, SealingError>(key.seal(b"", b"plain"))
        };
        let state = |keys: &str| check_sealing(&config(dir.path(), keys));
        let plain = Config { sealing_key_file: None, ..config(dir.path(), "") };
        assert_eq!(check_sealing(&plain).unwrap(), Sealed::Never);
        assert_eq!(state(&old).unwrap(), Sealed::FromNextStart);
        let sealed = start(&old).unwrap();
        assert_eq!(state(&old).unwrap(), Sealed::WithNewestKey);
        assert!(matches!(check_sealing(&plain), Err(SealingError::Missing { .. })));
        assert!(matches!(state(&new), Err(SealingError::Wrong { .. })));
        assert!(matches!(start(&new), Err(SealingError::Wrong { .. })));
        let both = format!("{old}\n{new}");
        assert_eq!(state(&both).unwrap(), Sealed::WithOlderKey);
        assert_eq!(start(&both).unwrap(), sealed, "the data key stays");
        assert_eq!(start(&new).unwrap(), sealed);
    }
}
