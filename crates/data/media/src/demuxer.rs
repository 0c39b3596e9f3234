//! Reads Matroska as it arrives, one element of a segment or of a cluster at a time.
//!
//! Holds: the events do not depend on how the input is divided. An element is refused by its head if it is too large, and one
//! that is skipped takes no memory. Input that continues without frames is refused.

use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};

use crate::MatroskaError::{self, Invalid};
use crate::ebml::{self, Head, id};
use crate::{FRAGMENT_BYTES_MAX, HEADER_BYTES_MAX, Header};

/// After a larger element, the buffer is allocated anew.
const KEPT_BUFFER_BYTES: usize = 64 * 1024;
/// Limits on the input between two frames. The bytes allow for attachments, and for the index at the end of a file.
const FRAMELESS_CLUSTERS_MAX: u32 = 16;
const FRAMELESS_ELEMENTS_MAX: u32 = 1_000;
const FRAMELESS_BYTES_MAX: u64 = 128 << 20;

pub(crate) enum Event {
    /// The body of an element of tags.
    Tags(Bytes),
    ClusterBegan(Cluster),
    /// A whole element of this cluster.
    Block(Cluster, Bytes),
    ClusterEnded,
}

#[derive(Clone)]
pub(crate) struct Cluster {
    pub(crate) header: Arc<Header>,
    pub(crate) timestamp: i64,
}

struct OpenCluster {
    /// `None` if its size is unknown.
    left_bytes: Option<u64>,
    /// `None` before its timestamp.
    known: Option<Cluster>,
}

/// The bodies from which a header is made.
#[derive(Default)]
struct Heading {
    ebml: Vec<u8>,
    info: Vec<u8>,
    tracks: Vec<u8>,
}

/// The input since the last frame.
#[derive(Default)]
struct Frameless {
    clusters: u32,
    elements: u32,
    bytes: u64,
}

#[derive(Default)]
pub(crate) struct Demuxer {
    buffer: BytesMut,
    skipped_bytes: u64,
    pub(crate) has_ended: bool,
    has_begun: bool,
    heading: Heading,
    header: Option<Arc<Header>>,
    cluster: Option<OpenCluster>,
    frameless: Frameless,
}

/// What one element has led to.
enum Progress {
    Event(Event),
    Silent,
    NeedsInput,
}

impl Demuxer {
    pub(crate) fn push(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    pub(crate) fn buffered_bytes(&self) -> usize {
        let Heading { ebml, info, tracks } = &self.heading;
        self.buffer.len() + ebml.len() + info.len() + tracks.len()
    }

    /// Notes that the last block contained a frame.
    pub(crate) fn note_frame(&mut self) {
        self.frameless = Frameless::default();
    }

    /// `None` if it needs more input, or has read all.
    pub(crate) fn next_event(&mut self) -> Result<Option<Event>, MatroskaError> {
        loop {
            let Frameless { clusters, elements, bytes } = self.frameless;
            if clusters > FRAMELESS_CLUSTERS_MAX || elements > FRAMELESS_ELEMENTS_MAX || bytes > FRAMELESS_BYTES_MAX {
                return Err(MatroskaError::NoFrames);
            }
            match self.advance()? {
                Progress::Event(event) => {
                    self.frameless.elements += u32::from(matches!(event, Event::Tags(_)));
                    return Ok(Some(event));
                }
                Progress::Silent => self.frameless.elements += 1,
                Progress::NeedsInput if self.has_ended => return self.last_event(),
                Progress::NeedsInput => return Ok(None),
            }
        }
    }

    fn last_event(&mut self) -> Result<Option<Event>, MatroskaError> {
        let lacks_blocks = self.cluster.as_ref().is_some_and(|open| open.left_bytes.is_some() || open.known.is_none());
        if lacks_blocks || self.skipped_bytes > 0 || !self.buffer.is_empty() {
            return Err(MatroskaError::Cut);
        }
        Ok(self.cluster.take().map(|_| Event::ClusterEnded))
    }

    fn advance(&mut self) -> Result<Progress, MatroskaError> {
        let skipped = self.skipped_bytes.min(self.buffer.len() as u64);
        self.buffer.advance(skipped as usize);
        self.skipped_bytes -= skipped;
        if self.cluster.take_if(|open| open.left_bytes == Some(0)).is_some() {
            return Ok(Progress::Event(Event::ClusterEnded));
        }
        if !self.has_begun && self.buffer.iter().zip(id::EBML.to_be_bytes()).any(|(byte, magic)| *byte != magic) {
            return Err(MatroskaError::OtherFormat);
        }
        let Some(head) = Head::read(&self.buffer)? else { return Ok(Progress::NeedsInput) };
        self.has_begun = true;
        if self.cluster.take_if(|open| open.left_bytes.is_none() && is_beside_clusters(head.id)).is_some() {
            return Ok(Progress::Event(Event::ClusterEnded));
        }
        let Some(mut open) = self.cluster.take() else { return self.in_segment(head) };
        let progress = self.in_cluster(&mut open, head);
        self.cluster = Some(open);
        progress
    }

    fn in_segment(&mut self, head: Head) -> Result<Progress, MatroskaError> {
        match head.id {
            id::SEGMENT => self.buffer.advance(head.len),
            id::CLUSTER if head.size > Some(FRAGMENT_BYTES_MAX as u64) => return Err(MatroskaError::TooLarge),
            id::CLUSTER => {
                self.frameless.clusters += 1;
                self.buffer.advance(head.len);
                self.cluster = Some(OpenCluster { left_bytes: head.size, known: None });
            }
            id::EBML | id::INFO | id::TRACKS | id::TAGS => {
                if whole_bytes(head)? > HEADER_BYTES_MAX as u64 {
                    return Err(Invalid("a header or a Tags element exceeds the maximum of 64 KiB"));
                }
                let Some(whole) = self.take(whole_bytes(head)?) else { return Ok(Progress::NeedsInput) };
                let body = whole.slice(head.len..);
                match head.id {
                    id::EBML => self.heading = Heading { ebml: body.to_vec(), ..Heading::default() },
                    id::INFO => self.heading.info = body.to_vec(),
                    id::TRACKS => self.heading.tracks = body.to_vec(),
                    _ => return Ok(Progress::Event(Event::Tags(body))),
                }
                self.header = None;
            }
            other if is_beside_clusters(other) || matches!(other, id::VOID | id::CRC) => {
                self.skipped_bytes = whole_bytes(head)?;
                self.frameless.bytes += self.skipped_bytes;
            }
            _ => return Err(Invalid("a segment has an unknown element")),
        }
        Ok(Progress::Silent)
    }

    fn in_cluster(&mut self, open: &mut OpenCluster, head: Head) -> Result<Progress, MatroskaError> {
        let is_ignored = matches!(head.id, id::VOID | id::CRC | id::POSITION | id::PREVIOUS_SIZE | id::SILENT_TRACKS);
        if !is_ignored && !matches!(head.id, id::TIMESTAMP | id::SIMPLE_BLOCK | id::BLOCK_GROUP) {
            return Err(Invalid("a cluster has an unknown element"));
        }
        let bytes = whole_bytes(head)?;
        if open.left_bytes.is_some_and(|left| bytes > left) {
            return Err(Invalid("an element is larger than its cluster"));
        }
        if bytes > FRAGMENT_BYTES_MAX as u64 {
            return Err(MatroskaError::TooLarge);
        }
        let Some(whole) = self.take(bytes) else { return Ok(Progress::NeedsInput) };
        open.left_bytes = open.left_bytes.map(|left| left - bytes);
        Ok(match (&open.known, head.id == id::TIMESTAMP) {
            _ if is_ignored => Progress::Silent,
            (Some(cluster), false) => Progress::Event(Event::Block(cluster.clone(), whole)),
            (None, true) => {
                let timestamp = ebml::unsigned(&whole[head.len..])?.try_into().map_err(|_| MatroskaError::Timestamp)?;
                let cluster = open.known.insert(Cluster { header: self.header()?, timestamp });
                Progress::Event(Event::ClusterBegan(cluster.clone()))
            }
            _ => return Err(Invalid("a cluster must have exactly one timestamp, before its blocks")),
        })
    }

    fn header(&mut self) -> Result<Arc<Header>, MatroskaError> {
        let Heading { ebml, info, tracks } = &self.heading;
        let header = self.header.take().map_or_else(|| Header::new(ebml, info, tracks).map(Arc::new), Ok)?;
        Ok(self.header.insert(header).clone())
    }

    fn take(&mut self, bytes: u64) -> Option<Bytes> {
        let whole = (self.buffer.len() as u64 >= bytes).then(|| self.buffer.split_to(bytes as usize).freeze())?;
        self.frameless.bytes += bytes;
        if whole.len() > KEPT_BUFFER_BYTES.max(self.buffer.len()) {
            self.buffer = BytesMut::from(&self.buffer[..]);
        }
        Some(whole)
    }
}

fn whole_bytes(head: Head) -> Result<u64, MatroskaError> {
    Ok(head.size.ok_or(Invalid("only a segment or a cluster may have an unknown size"))? + head.len as u64)
}

fn is_beside_clusters(element: u32) -> bool {
    use id::{ATTACHMENTS, CHAPTERS, CLUSTER, CUES, EBML, INFO, SEEK_HEAD, SEGMENT, TAGS, TRACKS};
    matches!(element, EBML | SEGMENT | SEEK_HEAD | INFO | TRACKS | CLUSTER | CUES | ATTACHMENTS | CHAPTERS | TAGS)
}
