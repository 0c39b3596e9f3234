//! Writes one stream of Matroska into a video stream, one fragment at a time.
//!
//! Holds: a fragment is acknowledged as persisted only when all its records are committed. Input is held only within the
//! share of the memory, and an upload never waits for memory, because uploads could wait for each other.

use std::sync::Arc;
use std::time::Duration;

use md5::{Digest, Md5};
use thalweg_client::internal::index_video;
use thalweg_client::{Client, ProduceError, Producer, Routing};
use thalweg_media::{Cutting, Fragmenter, Header, MatroskaError, NewFragment, Step, TICKS_PER_SECOND};
use thalweg_memory::{Reservation, Share};
use thalweg_types::{Record, SequenceNumber, StreamId, StreamName, UnixMillis};

use crate::Reader;
use crate::dating::{Dating, Timecodes, Timing};
use crate::index::UPDATE_ENTRIES;
use crate::record::{Ending, Entry, Fragment, Marks, PRODUCER_MS_MAX};

const PARTITION_KEY: &str = "video";
const RECORDS_IN_FLIGHT: usize = 4;
/// Memory is reserved in such steps, as input arrives.
const STEP_BYTES: usize = 16 * 1024;
/// A frame is copied into its fragment, and a part into its record.
const COPIES: usize = 2;
/// Input has its declared length if at most this much is missing.
const LENGTH_TOLERANCE_MS: u64 = 1_000;
/// ffmpeg's `-ss` with `-c copy` adds the frames since the preceding key frame to the declared length.
const EXCESS_MS_MAX: u64 = 20_000;
/// How long an upload waits for an update of the index. A longer pause would look like an outage of the camera.
const INDEX_WAIT: Duration = Duration::from_secs(2);

/// The settings of an upload.
#[derive(Clone, Debug)]
pub struct UploadOptions {
    /// Where fragments end.
    pub cutting: Cutting,
    /// What their timestamps mean.
    pub timecodes: Timecodes,
    /// How long a record is tried.
    pub deadline: Duration,
    /// Tells the fragments of this upload from all others.
    pub random: u128,
    /// The memory of all uploads.
    pub memory: Share,
}

/// How far the fragment of [`Upload::timecode`] has come.
#[derive(Clone, Debug)]
pub enum Ack {
    /// It has begun.
    Buffering,
    /// It is whole.
    Received(NewFragment),
    /// It is committed. Its server time is exact to a second.
    Persisted(Fragment),
}

/// Why an upload has ended.
#[derive(Debug, thiserror::Error)]
pub enum UploadError {
    /// The producer is at fault.
    #[error(transparent)]
    Input(#[from] MatroskaError),
    /// The fragment is not written, and may be sent again.
    #[error(
        "this client's uploads exceed its part of the {limit_bytes} bytes of memory for video uploads: send shorter \
         fragments, or give the node more memory"
    )]
    Memory {
        /// The share.
        limit_bytes: usize,
    },
    /// The error says whether it is perhaps written.
    #[error(transparent)]
    Write(#[from] ProduceError),
}

/// One upload. After each other call, call [`next_ack`](Self::next_ack) until it has none. An error is final.
pub struct Upload {
    client: Client,
    producer: Producer,
    routing: Routing,
    stream: StreamId,
    options: UploadOptions,
    fragmenter: Fragmenter,
    reserved: Reservation,
    received: Option<NewFragment>,
    timecode: Option<u64>,
    is_between_fragments: bool,
    dating: Dating,
    last: Option<Fragment>,
    /// The log index at which it last requested an update of the stream's index.
    indexed_at: u64,
    /// The latest header, and the milliseconds of video written since. The input may consist of several files.
    file: Option<(Arc<Header>, u64)>,
}

impl Upload {
    /// An upload into this incarnation of a stream. The caller has checked that it is a video stream.
    pub fn new(client: &Client, name: &StreamName, stream: StreamId, options: UploadOptions) -> Upload {
        let reserved = options.memory.empty();
        // With one record a batch, a reader can jump from `begin` to `end`.
        let producer = client.producer(name).since(stream).batch_records(1).compressed(false);
        let producer = producer.delivery_deadline(options.deadline).build();
        let fragmenter = Fragmenter::new(options.cutting);
        Upload {
            dating: Dating::new(options.timecodes),
            client: client.clone(),
            producer,
            routing: client.routing(name),
            stream,
            options,
            fragmenter,
            reserved,
            received: None,
            timecode: None,
            is_between_fragments: true,
            last: None,
            indexed_at: 0,
            file: None,
        }
    }

    /// Takes input with the time of its arrival, which a file does not have.
    pub fn push(&mut self, bytes: &[u8], arrived: Option<UnixMillis>) -> Result<(), UploadError> {
        let needed = self.needed_bytes(bytes.len());
        if !try_hold(&mut self.reserved, needed) {
            return Err(UploadError::Memory { limit_bytes: self.options.memory.limit_bytes() });
        }
        self.fragmenter.push_at(bytes, arrived.map(|time| time.0));
        Ok(())
    }

    /// What the normal end of the input means now: the recording is complete if it has the length that its header declares.
    pub fn ending(&self) -> Ending {
        let is_whole = self.file.as_ref().is_some_and(|(header, written_ms)| {
            header.duration_ms.is_some_and(|declared_ms| has_declared_length(*written_ms, declared_ms))
        });
        if is_whole { Ending::OnPurpose } else { Ending::Unexplained }
    }

    /// Records that the upload of a live source has ended without an error. Call it after the last acknowledgement.
    pub async fn finish(&self, ending: Ending) -> Result<(), ProduceError> {
        if self.dating.is_live() {
            self.append(vec![Entry::Finish(ending)]).await?;
        }
        Ok(())
    }

    /// The input has ended in order. After a broken connection, drop the upload instead.
    pub fn end(&mut self) {
        self.fragmenter.end();
    }

    /// See [`Fragmenter::flush`].
    pub fn flush(&mut self) {
        self.fragmenter.flush();
    }

    /// That of the fragment that the last acknowledgement or error is about.
    pub fn timecode(&self) -> Option<u64> {
        self.timecode
    }

    /// `None` if more input is needed, or all is written. It must not be cancelled if the upload goes on.
    pub async fn next_ack(&mut self) -> Result<Option<Ack>, UploadError> {
        if let Some(new) = self.received.take() {
            let fragment = self.write(&new).await?;
            self.last = Some(fragment);
            let file = self.file.take().filter(|(header, _)| Arc::ptr_eq(header, &new.header));
            self.file = Some((new.header, file.map_or(0, |(_, written_ms)| written_ms) + fragment.duration_ms()));
            self.reserved.resize(self.needed_bytes(0));
            return Ok(Some(Ack::Persisted(fragment)));
        }
        self.request_index().await;
        if self.is_between_fragments {
            self.timecode = None;
        }
        let Some(step) = self.fragmenter.next_step()? else { return Ok(None) };
        self.is_between_fragments = matches!(step, Step::Whole(_));
        Ok(Some(match step {
            Step::Began(timecode) => {
                self.timecode = Some(timecode);
                Ack::Buffering
            }
            Step::Whole(new) => Ack::Received(self.received.insert(new).clone()),
        }))
    }

    /// A failure must not stop the recording. Readers scan the fragments that the index lacks, and the next update adds them.
    async fn request_index(&mut self) {
        let written = self.last.map_or(0, |last| last.number.raft_index());
        if written.abs_diff(self.indexed_at) >= UPDATE_ENTRIES {
            self.indexed_at = written;
            let _ = tokio::time::timeout(INDEX_WAIT, index_video(&self.client, self.routing.stream())).await;
        }
    }

    fn needed_bytes(&self, further: usize) -> usize {
        (COPIES * (self.fragmenter.buffered_bytes() + further)).next_multiple_of(STEP_BYTES)
    }

    /// The fragment with the key frame that the next fragment of this configuration may depend on.
    fn key_frame(&self, configuration: u64) -> Option<SequenceNumber> {
        let last = self.last.filter(|last| last.configuration == configuration)?;
        if last.facts.starts_with_key_frame { Some(last.number) } else { last.marks?.key_frame }
    }

    async fn write(&mut self, new: &NewFragment) -> Result<Fragment, UploadError> {
        let dated = self.dating.date(Timing {
            timecode: new.timecode_ms.cast_signed(),
            duration: (new.facts.duration_ticks / (TICKS_PER_SECOND / 1_000)).into(),
            arrived: new.arrived_ms.map(u64::cast_signed),
            follows_jump: new.follows_jump,
            precedes_jump: new.precedes_jump,
        });
        let producer_ms = u64::try_from(dated.producer_ms).ok().filter(|millis| *millis <= PRODUCER_MS_MAX);
        let producer_time = UnixMillis(producer_ms.ok_or(MatroskaError::Timestamp)?);
        let id = self.last.map_or(self.options.random, |last| last.id.wrapping_add(1));
        let configuration = u128::from_be_bytes(Md5::digest(new.header.configuration()).into()) as u64;
        let continued = self.last.and_then(|last| last.marks).filter(|_| !dated.starts_recording);
        let marks = Some(Marks {
            recording: continued.map_or(id as u64, |marks| marks.recording),
            key_frame: self.key_frame(configuration).filter(|_| !new.facts.starts_with_key_frame),
            is_live: dated.is_live,
            pause: new.pause,
        });
        let begin = self.append(Entry::before_end(id, &new.content, marks)).await?;
        let fragment = Fragment {
            number: begin,
            server_time: UnixMillis(0),
            producer_time,
            bytes: new.content.len() as u32,
            configuration,
            marks,
            facts: new.facts,
            id,
            begin,
        };
        let number = self.append(vec![Entry::End(fragment)]).await?;
        Ok(Fragment { number, server_time: UnixMillis(number.record_secs() * 1_000), ..fragment })
    }

    /// Returns the number of the first entry when all are committed.
    async fn append(&self, entries: Vec<Entry>) -> Result<SequenceNumber, ProduceError> {
        // The producer would go on in a later stream of this name.
        if self.routing.image().is_some_and(|image| image.stream_id() > self.stream) {
            return Err(ProduceError::StreamNotFound { stream: self.routing.stream().clone() });
        }
        let mut positions = Vec::new();
        for some in entries.chunks(RECORDS_IN_FLIGHT) {
            let mut deliveries = Vec::new();
            for entry in some {
                deliveries.push(self.producer.send(Record::new(PARTITION_KEY, entry.encode())).await?);
            }
            positions.extend(futures::future::try_join_all(deliveries).await?);
        }
        Ok(positions[0].sequence_number)
    }
}

/// Much longer input has no planned end: ffmpeg declares the length of a file even if it repeats the file forever.
fn has_declared_length(written_ms: u64, declared_ms: u64) -> bool {
    let excess_ms_max = declared_ms.clamp(LENGTH_TOLERANCE_MS, EXCESS_MS_MAX);
    declared_ms <= written_ms + LENGTH_TOLERANCE_MS && written_ms.saturating_sub(declared_ms) <= excess_ms_max
}

/// Grows the memory of an upload. One large fragment may exceed its tenant's part up to the whole share, because a
/// camera cannot send it in any other way. Other tenants can still reserve from the share's headroom meanwhile.
fn try_hold(reserved: &mut Reservation, bytes: usize) -> bool {
    let limit = reserved.share().limit_bytes();
    let of_others = reserved.share().used_bytes() - reserved.bytes();
    if bytes > reserved.bytes().max(limit / 2) && of_others + bytes <= limit {
        reserved.resize(bytes);
    }
    reserved.grow_or_refuse(bytes)
}

/// Records that no further video is expected in a stream, until a live source writes to it again.
pub async fn finish_recording(
    client: &Client,
    name: &StreamName,
    stream: StreamId,
    deadline: Duration,
) -> Result<(), ProduceError> {
    append_one(client, name, stream, deadline, Entry::Finish(Ending::OnPurpose)).await
}

/// Adds the newest fragments to the index of producer times. The cluster must be at feature level 6.
pub async fn update_index(
    client: &Client,
    name: &StreamName,
    stream: StreamId,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    // A listing reserves no memory.
    let index = Reader::new(client, name, stream, Share::new(1)).index().await?;
    let Some(update) = index.update() else { return Ok(()) };
    Ok(append_one(client, name, stream, client.request_timeout(), update).await?)
}

async fn append_one(
    client: &Client,
    name: &StreamName,
    stream: StreamId,
    deadline: Duration,
    entry: Entry,
) -> Result<(), ProduceError> {
    let producer = client.producer(name).since(stream).delivery_deadline(deadline).build();
    producer.send(Record::new(PARTITION_KEY, entry.encode())).await?.await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn input_that_runs_far_beyond_its_declared_length_is_not_finished() {
        for (written_ms, is_whole) in [(4_000, false), (6_000, true), (8_000, true), (18_000, false)] {
            assert_eq!(has_declared_length(written_ms, 6_128), is_whole, "{written_ms}");
        }
        assert!(!has_declared_length(3_660_000, 3_600_000));
    }

    #[test]
    fn one_fragment_can_use_the_whole_share_without_locking_out_another_tenant() {
        let share = Share::new(1_000);
        let [mut large, mut other] = ["a", "b"].map(|tenant| share.for_tenant(tenant).empty());
        assert!((1..=1_000).all(|bytes| try_hold(&mut large, bytes)));
        assert!(!try_hold(&mut large, 1_001));
        assert!(try_hold(&mut other, 100));
        assert!(!try_hold(&mut other, 600));
    }
}
