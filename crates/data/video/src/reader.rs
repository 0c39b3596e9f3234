//! Reads single fragments.
//!
//! Holds: content is returned whole or not at all, and counts against the share of the memory until its last byte is dropped.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use thalweg_client::{Client, Position, ReadError, Reason};
use thalweg_media::{Audio, PlayError};
use thalweg_memory::{Reservation, Share};
use thalweg_types::{SequenceNumber, StreamId, StreamName};

use crate::cursor::ONE_BATCH;
use crate::log::{ClusterLog, Log, Records};
use crate::record::{Entry, Fragment, PART_BYTES};

const MEMORY_WAIT: Duration = Duration::from_secs(10);

/// Why video cannot be read.
#[derive(Clone, Debug, thiserror::Error)]
pub enum VideoError {
    /// The stream is gone, or the cluster refuses or does not answer.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// It has never existed, or has expired, perhaps since it was listed.
    #[error("the fragment {0} does not exist, or has expired")]
    NoFragment(SequenceNumber),
    /// Other readers hold the memory.
    #[error("the memory budget for video playback is exhausted: try again")]
    Busy,
    /// The index of a regular MP4 file does not fit into the memory.
    #[error("the clip has too many frames for a regular MP4 file: export a shorter period, or fragmented MP4")]
    TooLong,
    /// It cannot become MP4.
    #[error(transparent)]
    Play(#[from] PlayError),
}

/// Reads one incarnation of a video stream. Cheap to clone.
#[derive(Clone)]
pub struct Reader {
    pub(crate) log: Arc<dyn Log>,
    pub(crate) memory: Share,
    pub(crate) hls_audio: Option<Audio>,
}

/// Bytes with their reservation.
pub(crate) struct Counted {
    pub(crate) bytes: Vec<u8>,
    pub(crate) memory: Reservation,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl From<Counted> for Bytes {
    fn from(mut counted: Counted) -> Bytes {
        counted.memory.resize(counted.bytes.len());
        Bytes::from_owner(counted)
    }
}

impl Reader {
    /// It does nothing until it is asked.
    pub fn new(client: &Client, name: &StreamName, stream: StreamId, memory: Share) -> Reader {
        Reader {
            log: Arc::new(ClusterLog { client: client.clone(), routing: client.routing(name), stream }),
            memory,
            hls_audio: None,
        }
    }

    /// Its inits and segments are then [for HLS](thalweg_media::Movie::for_hls).
    #[must_use]
    pub fn for_hls(self, audio: Audio) -> Reader {
        Reader { hls_audio: Some(audio), ..self }
    }

    /// The fragment with this number.
    pub async fn fragment(&self, number: SequenceNumber) -> Result<Fragment, VideoError> {
        match self.entry(number).await? {
            Some(Entry::End(fragment)) => self.with_begin(fragment).await?.ok_or(VideoError::NoFragment(number)),
            _ => Err(VideoError::NoFragment(number)),
        }
    }

    /// A fragment as a file of Matroska.
    pub async fn content(&self, fragment: &Fragment) -> Result<Bytes, VideoError> {
        Ok(self.read_content(fragment).await?.into())
    }

    /// The reservation also covers one copy: first the pages, then the segment of a player.
    pub(crate) async fn read_content(&self, fragment: &Fragment) -> Result<Counted, VideoError> {
        let size = fragment.bytes as usize;
        let memory =
            tokio::time::timeout(MEMORY_WAIT, self.memory.reserve(2 * size)).await.map_err(|_| VideoError::Busy)?;
        let mut bytes = Vec::with_capacity(size);
        let mut records = Records::new(self.log.clone(), fragment.begin.shard(), Position::After(fragment.begin));
        let mut page_bytes = ONE_BATCH;
        while bytes.len() < size {
            let record = records.next(page_bytes, Duration::ZERO).await?;
            let record = record.filter(|record| record.sequence_number < fragment.number);
            match Entry::decode(&record.ok_or(VideoError::NoFragment(fragment.number))?) {
                Some(Entry::Part { id, ordinal, content })
                    if id == fragment.id
                        && ordinal as usize * PART_BYTES == bytes.len()
                        && content.len() <= size - bytes.len() =>
                {
                    bytes.extend_from_slice(&content);
                }
                _ => page_bytes = size.min(PART_BYTES) as u32,
            }
        }
        Ok(Counted { bytes, memory })
    }

    /// Adds the marks from the fragment's first record. Records expire in their order, so the fragment is whole while
    /// that record exists.
    pub(crate) async fn with_begin(&self, fragment: Fragment) -> Result<Option<Fragment>, VideoError> {
        Ok(match self.entry(fragment.begin).await? {
            Some(Entry::Begin { id, bytes, marks }) if id == fragment.id && bytes == fragment.bytes => {
                Some(Fragment { marks, ..fragment })
            }
            _ => None,
        })
    }

    pub(crate) async fn entry(&self, number: SequenceNumber) -> Result<Option<Entry>, VideoError> {
        if !self.log.shards().await?.contains(&number.shard()) {
            return Ok(None);
        }
        match self.log.page(number.shard(), Position::At(number), ONE_BATCH, Duration::ZERO).await {
            Ok(page) => {
                Ok(page.records.first().filter(|first| first.sequence_number == number).and_then(Entry::decode))
            }
            Err(ReadError::Refused { error, .. }) if error.reason == Reason::InvalidArgument => Ok(None),
            Err(error) => Err(error.into()),
        }
    }
}
