//! The file with the encryption keys, which all sites of a seed share.
//!
//! Holds: no line is ever removed, so every backup and snapshot stays readable.

use std::io::Write;
use std::path::{Path, PathBuf};

/// The name of the key of the encrypted streams.
pub(super) const KEY_NAME: &str = "drill";

/// The key file of a seed.
#[derive(Debug)]
pub(super) struct KeyFile {
    dir: PathBuf,
    lines: u64,
}

impl KeyFile {
    /// Writes a file with one key into this directory.
    pub(super) fn create(dir: &Path) -> anyhow::Result<KeyFile> {
        let mut file = KeyFile { dir: dir.to_owned(), lines: 0 };
        file.rotate()?;
        Ok(file)
    }

    pub(super) fn path(&self) -> PathBuf {
        self.dir.join("encryption-keys")
    }

    /// Adds a line. The file is replaced atomically, because running nodes reread it.
    pub(super) fn rotate(&mut self) -> anyhow::Result<()> {
        self.lines += 1;
        let mut draft = tempfile::NamedTempFile::new_in(&self.dir)?;
        for line in 1..=self.lines {
            writeln!(draft, "{KEY_NAME} {line:064x}")?;
        }
        draft.persist(self.path())?;
        Ok(())
    }
}
