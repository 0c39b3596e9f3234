//! Writes one stream of Matroska into a video stream, one fragment at a time.
//!
//! Holds: a fragment is acknowledged as persisted only when all its records are committed. Input is held only within the
//! share of the memory, and an upload never waits for memory, because uploads could wait for each other.

use std::sync::Arc;
use std::time::Duration;

use md5::{Digest, Md5};
use thalweg_client::{Client, ProduceError, Producer, Routing};
use thalweg_media::{Cutting, Fragmenter, Header, MatroskaError, NewFragment, Step};
use thalweg_memory::{Reservation, Share};
use thalweg_types::{Record, SequenceNumber, StreamId, StreamName, UnixMillis};

use crate::record::{Entry, Fragment, PRODUCER_MS_MAX};

const PARTITION_KEY: &str = "video";
const RECORDS_IN_FLIGHT: usize = 4;
/// For headers and buffers. Memory is reserved in such steps too.
const UPLOAD_BYTES: usize = 256 * 1024;
/// A frame is copied into its fragment, and a part into its record.
const COPIES: usize = 2;

/// How the timestamps of clusters become producer times.
#[derive(Clone, Copy, Debug)]
pub enum Timecodes {
    /// They count from this time, which is 0 for absolute ones.
    Since(UnixMillis),
    /// The first fragment begins at this time. If they fall, time goes on after the last fragment.
    FirstAt(UnixMillis),
}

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
    /// It is whole, and has these tracks.
    Received(Arc<Header>),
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
        "video uploads exceed their memory budget of {limit_bytes} bytes: send shorter fragments, or give the node \
         more memory"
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
    producer: Producer,
    routing: Routing,
    stream: StreamId,
    options: UploadOptions,
    fragmenter: Fragmenter,
    reserved: Reservation,
    received: Option<NewFragment>,
    timecode: Option<u64>,
    is_between_fragments: bool,
    /// The last fragment, and its timecode in milliseconds.
    last: Option<(Fragment, u64)>,
}

impl Upload {
    /// An upload into this incarnation of a stream. The caller has checked that it is a video stream.
    pub fn new(
        client: &Client,
        name: &StreamName,
        stream: StreamId,
        options: UploadOptions,
    ) -> Result<Upload, UploadError> {
        let reserved = options.memory.try_reserve(UPLOAD_BYTES).ok_or_else(|| lacks(&options.memory))?;
        // With one record a batch, a reader can jump from `begin` to `end`.
        let producer = client.producer(name).since(stream).batch_records(1).compressed(false);
        let producer = producer.delivery_deadline(options.deadline).build();
        let fragmenter = Fragmenter::new(options.cutting);
        Ok(Upload {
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
        })
    }

    /// Takes input.
    pub fn push(&mut self, bytes: &[u8]) -> Result<(), UploadError> {
        let memory = &self.options.memory;
        let more = self.needed_bytes(bytes.len()).saturating_sub(self.reserved.bytes());
        self.reserved.merge(memory.try_reserve(more).ok_or_else(|| lacks(memory))?);
        self.fragmenter.push(bytes);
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
            self.last = Some((fragment, new.timecode_ms));
            self.reserved.resize(self.needed_bytes(0));
            return Ok(Some(Ack::Persisted(fragment)));
        }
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
            Step::Whole(new) => Ack::Received(self.received.insert(new).header.clone()),
        }))
    }

    fn needed_bytes(&self, further: usize) -> usize {
        UPLOAD_BYTES + (COPIES * (self.fragmenter.buffered_bytes() + further)).next_multiple_of(UPLOAD_BYTES)
    }

    fn producer_time(&self, timecode_ms: u64) -> Result<UnixMillis, MatroskaError> {
        let millis = match (self.options.timecodes, self.last) {
            (Timecodes::Since(start), _) => start.0.saturating_add(timecode_ms),
            (Timecodes::FirstAt(start), None) => start.0,
            (Timecodes::FirstAt(_), Some((last, before))) if timecode_ms > before => {
                last.producer_time.0 + timecode_ms - before
            }
            (Timecodes::FirstAt(_), Some((last, _))) => last.producer_time.0 + last.duration_ms(),
        };
        (millis <= PRODUCER_MS_MAX).then_some(UnixMillis(millis)).ok_or(MatroskaError::Timestamp)
    }

    async fn write(&self, new: &NewFragment) -> Result<Fragment, UploadError> {
        let producer_time = self.producer_time(new.timecode_ms)?;
        let id = self.last.map_or(self.options.random, |(last, _)| last.id.wrapping_add(1));
        let begin = self.append(Entry::before_end(id, &new.content)).await?;
        let fragment = Fragment {
            number: begin,
            server_time: UnixMillis(0),
            producer_time,
            bytes: new.content.len() as u32,
            configuration: u128::from_be_bytes(Md5::digest(new.header.configuration()).into()) as u64,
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

fn lacks(memory: &Share) -> UploadError {
    UploadError::Memory { limit_bytes: memory.limit_bytes() }
}
