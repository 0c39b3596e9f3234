//! The file with this node's copy of the catalog: `catalog` in its data directory.
//!
//! Each line is one record: its CRC-32C in eight hexadecimal digits, a space, and JSON. The catalog contains secrets, so the
//! JSON is [sealed](super::sealing) if the node has a key.
//!
//! Holds: a crash during an append damages only the last line. Lines after a damaged one are ignored.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use thalweg_controller::{CatalogStore, beside_other_tasks};
use thalweg_storage::Sealing;
use thalweg_types::crc32c;
use thalweg_wal::{Disk, OpenMode};

use super::identity::replace_file;

const FILE: &str = "catalog";

/// Keeps a copy of the catalog in a data directory.
pub struct CatalogFile {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    sealing: Sealing,
    /// Held while the file is written.
    writing: Mutex<()>,
}

impl CatalogFile {
    pub(crate) fn new(disk: Arc<dyn Disk>, dir: &Path, sealing: Sealing) -> CatalogFile {
        CatalogFile { disk, dir: dir.to_owned(), sealing, writing: Mutex::new(()) }
    }

    /// Writes the records again, after the node has begun to seal its secrets.
    pub(crate) fn seal(&self) -> io::Result<()> {
        beside_other_tasks(|| {
            let _writing = self.writing.lock();
            let lines: String = self.load()?.iter().map(|record| self.line(record)).collect();
            replace_file(&*self.disk, &self.dir, FILE, lines.as_bytes())
        })
    }

    fn line(&self, record: &[u8]) -> String {
        let text = match self.sealing.key() {
            Some(key) => thalweg_sealing::seal(&key, FILE, record),
            None => String::from_utf8_lossy(record).into_owned(),
        };
        format!("{:08x} {text}\n", crc32c(text.as_bytes()))
    }

    fn record(&self, text: &str) -> io::Result<Vec<u8>> {
        if !thalweg_sealing::is_sealed(text) {
            return Ok(text.into());
        }
        let opened = self.sealing.key().and_then(|key| thalweg_sealing::open(&key, FILE, text));
        opened.ok_or_else(|| io::Error::other(format!("the file `{FILE}` is sealed, and its sealing key is missing")))
    }
}

/// The text of a line, unless the line is incomplete or damaged.
fn checked(line: &[u8]) -> Option<&str> {
    let (checksum, text) = std::str::from_utf8(line).ok()?.strip_suffix('\n')?.split_once(' ')?;
    (checksum == format!("{:08x}", crc32c(text.as_bytes()))).then_some(text)
}

impl CatalogStore for CatalogFile {
    fn load(&self) -> io::Result<Vec<Vec<u8>>> {
        let file = match self.disk.open(&self.dir.join(FILE), OpenMode::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            file => file?,
        };
        let bytes = file.read_to_vec(file.len()? as usize, 0)?;
        bytes.split_inclusive(|byte| *byte == b'\n').map_while(checked).map(|text| self.record(text)).collect()
    }

    fn replace(&self, record: &[u8]) -> io::Result<()> {
        beside_other_tasks(|| {
            let _writing = self.writing.lock();
            replace_file(&*self.disk, &self.dir, FILE, self.line(record).as_bytes())
        })
    }

    fn append(&self, record: &[u8]) -> io::Result<()> {
        beside_other_tasks(|| {
            let _writing = self.writing.lock();
            let file = self.disk.open(&self.dir.join(FILE), OpenMode::ReadWrite)?;
            file.write_vectored_at(&[IoSlice::new(self.line(record).as_bytes())], file.len()?)?;
            file.sync_data()
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use thalweg_storage::SealingKey;
    use thalweg_wal::RealDisk;

    use super::*;

    const RECORDS: [&[u8]; 3] = [br#"{"secret":"open sesame"}"#, b"{}", br#"{"third":3}"#];

    fn filled(dir: &Path, sealing: Sealing) -> CatalogFile {
        let file = CatalogFile::new(Arc::new(RealDisk), dir, sealing);
        file.replace(RECORDS[0]).unwrap();
        RECORDS[1..].iter().for_each(|record| file.append(record).unwrap());
        file
    }

    #[test]
    fn a_node_that_begins_to_seal_leaves_no_secret_in_the_file() {
        let (dir, sealing) = (tempfile::tempdir().unwrap(), Sealing::default());
        let file = filled(dir.path(), sealing.clone());
        sealing.begin(SealingKey::new(b"one"));
        file.seal().unwrap();
        file.append(RECORDS[0]).unwrap();
        assert!(!std::fs::read_to_string(dir.path().join(FILE)).unwrap().contains("sesame"));
        assert_eq!(file.load().unwrap(), [&RECORDS[..], &RECORDS[..1]].concat());
        assert!(CatalogFile::new(Arc::new(RealDisk), dir.path(), Sealing::default()).load().is_err());
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]

        #[test]
        fn a_damaged_file_yields_only_the_records_before_the_damage(at: prop::sample::Index, bit in 0..8u8, is_cut: bool) {
            let dir = tempfile::tempdir().unwrap();
            let file = filled(dir.path(), Sealing::default());
            let mut bytes = std::fs::read(dir.path().join(FILE)).unwrap();
            let at = at.index(bytes.len());
            let intact = bytes[..at].iter().filter(|byte| **byte == b'\n').count();
            if is_cut { bytes.truncate(at) } else { bytes[at] ^= 1 << bit }
            std::fs::write(dir.path().join(FILE), bytes).unwrap();
            prop_assert_eq!(file.load().unwrap(), &RECORDS[..intact]);
        }
    }
}
