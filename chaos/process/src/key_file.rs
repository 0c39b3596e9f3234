//! A file with encryption keys. Files with the same number of lines contain the same keys.

use std::io::Write;
use std::path::{Path, PathBuf};

/// The name of the key of the encrypted streams.
pub(crate) const KEY_NAME: &str = "drill";

/// A key file.
#[derive(Clone, Debug)]
pub(crate) struct KeyFile {
    dir: PathBuf,
    lines: u64,
}

impl KeyFile {
    /// Writes a file with one key into this directory.
    pub(crate) fn create(dir: &Path) -> anyhow::Result<KeyFile> {
        std::fs::create_dir_all(dir)?;
        let mut file = KeyFile { dir: dir.to_owned(), lines: 0 };
        file.rotate()?;
        Ok(file)
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.dir.join("encryption-keys")
    }

    /// Adds a line.
    pub(crate) fn rotate(&mut self) -> anyhow::Result<()> {
        self.lines += 1;
        self.write()
    }

    /// Restores the file from before the last rotation.
    pub(crate) fn roll_back(&mut self) -> anyhow::Result<()> {
        self.lines -= 1;
        self.write()
    }

    /// The file is replaced atomically, because running nodes reread it.
    fn write(&self) -> anyhow::Result<()> {
        let mut draft = tempfile::NamedTempFile::new_in(&self.dir)?;
        for line in 1..=self.lines {
            writeln!(draft, "{KEY_NAME} {line:064x}")?;
        }
        draft.persist(self.path())?;
        Ok(())
    }
}
