//! Reads records by position, from any thread.
//!
//! Holds: a record is returned only if its frame verifies, so corrupt bytes are never returned.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::RwLock;

use crate::disk::DiskFile;
use crate::format::block::take_frame;
use crate::record::{WalPosition, WalRecord};
use crate::segments::Files;

/// Why a record could not be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The segment was released. The owner of the log does that only when the records are stored elsewhere.
    #[error("segment {segment} of the log was released")]
    Released {
        /// The requested segment.
        segment: u64,
    },
    /// The bytes at this position do not verify.
    #[error("log record at segment {} offset {} is corrupt", position.segment, position.offset)]
    Corrupt {
        /// The requested position.
        position: WalPosition,
    },
    /// The read failed.
    #[error("reading segment {} of the log at offset {} failed", position.segment, position.offset)]
    Io {
        /// The requested position.
        position: WalPosition,
        /// The error of the disk.
        source: io::Error,
    },
}

/// The files of the segments in use, shared between the log and its readers.
#[derive(Default)]
pub(crate) struct OpenSegments(RwLock<BTreeMap<u64, Arc<dyn DiskFile>>>);

impl OpenSegments {
    pub(crate) fn insert(&self, segment: u64, file: Arc<dyn DiskFile>) {
        self.0.write().insert(segment, file);
    }

    /// Removes a segment, so that readers no longer find it, and returns its file.
    pub(crate) fn remove(&self, segment: u64) -> Option<Arc<dyn DiskFile>> {
        self.0.write().remove(&segment)
    }

    fn get(&self, segment: u64) -> Option<Arc<dyn DiskFile>> {
        self.0.read().get(&segment).cloned()
    }
}

/// Reads records of a log. Cheap to clone.
#[derive(Clone)]
pub struct WalReader {
    pub(crate) segments: Arc<OpenSegments>,
    pub(crate) files: Files,
}

impl fmt::Debug for WalReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WalReader").finish_non_exhaustive()
    }
}

impl WalReader {
    /// Reads and verifies the record at `position`. Its head and body share one buffer.
    pub fn read(&self, position: WalPosition) -> Result<WalRecord, ReadError> {
        let segment = position.segment;
        let file = match self.open(segment) {
            Ok(Some(file)) => file,
            Ok(None) => return Err(ReadError::Released { segment }),
            Err(source) => return Err(ReadError::Io { position, source }),
        };
        if u64::from(position.len) > self.files.options.segment_bytes {
            return Err(ReadError::Corrupt { position });
        }
        let read = file.read_to_vec(position.len as usize, position.offset.into());
        let bytes = read.map_err(|source| ReadError::Io { position, source })?;
        match take_frame(&Bytes::from(bytes), segment) {
            Ok((record, len)) if len == position.len as usize => Ok(record),
            // The file may have been released and overwritten while it was being read.
            _ if matches!(self.open(segment), Ok(None)) => Err(ReadError::Released { segment }),
            _ => Err(ReadError::Corrupt { position }),
        }
    }

    /// A reader for one kept segment, which opens the file only once. The segment must not be given up while it is used.
    pub fn for_segment(&self, segment: u64) -> WalReader {
        let segments = Arc::new(OpenSegments::default());
        // After an error, each read tries again and reports it.
        if let Ok(Some(file)) = self.open(segment) {
            segments.insert(segment, file);
        }
        WalReader { segments, files: self.files.clone() }
    }

    /// Begins to read a segment into the system's page cache.
    pub fn prefetch(&self, segment: u64) -> io::Result<()> {
        self.open(segment)?.map_or(Ok(()), |file| file.prefetch())
    }

    /// Takes a segment out of the system's page cache. Its records are then read from the disk.
    pub fn drop_cache(&self, segment: u64) -> io::Result<()> {
        self.open(segment)?.map_or(Ok(()), |file| file.drop_cache())
    }

    /// The file of a segment, which is part of the log or kept; none if the segment was given up.
    fn open(&self, segment: u64) -> io::Result<Option<Arc<dyn DiskFile>>> {
        // A segment gets the name of a kept one before it leaves the log, so it is found at any time.
        if let Some(file) = self.segments.get(segment) {
            return Ok(Some(file));
        }
        match self.files.open_kept(segment) {
            Ok(file) => Ok(Some(file)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }
}
