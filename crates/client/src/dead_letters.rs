//! Dead letters: records that a handler could not take, kept in an ordinary stream.
//!
//! ```text
//!   stream ──► worker ── given up ──► write ──► dead-letter stream ──► waiting ──► plan ──► put_back ──► a stream
//! ```
//! The positions of the consumer group [`PUT_BACK_GROUP`] of a dead-letter stream say which letters were put back.
//!
//! Holds: a letter counts as put back only after its record is durable. So after a failure a record may be put back
//! twice, and none is passed over.

mod for_trigger;
mod letter;
mod plan;

use std::collections::{BTreeMap, VecDeque};

pub use thalweg_lanes::Cause;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_types::limits::RECORD_BYTES_MAX;
use thalweg_types::{Attributes, HashRange, Record, SequenceNumber, ShardId, StreamName};

pub use self::letter::DeadLetter;
pub use self::plan::{PutBackOptions, PutBackPlan, UnknownOrigin};
use crate::routing::Routing;
use crate::{
    AppendError, CallError, Client, ConsumeError, CreateStream, EndPosition, GroupStart, Position, ProduceError,
    ReadError, ReadOptions, ShardStart, StartPosition, StreamSettings, UserRecord, UserRecordConsumer,
};

/// The consumer group of a dead-letter stream whose positions are behind the letters that were put back.
pub const PUT_BACK_GROUP: &str = "put-back";
/// The retention of a stream that [`DeadLetters::create`] makes.
const RETENTION_HOURS: u32 = 14 * 24;
/// Most letters, and about the most bytes, that are put back before the position is saved.
const STEP_LETTERS: usize = 1_000;
const STEP_BYTES: usize = 8 * 1024 * 1024;

/// A stream of dead letters. Made by [`Client::dead_letters`].
#[derive(Clone, Debug)]
pub struct DeadLetters {
    client: Client,
    stream: StreamName,
}

/// Why letters could not be read or put back.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DeadLetterError {
    /// A call about the stream or its positions failed.
    #[error("cannot use the dead-letter stream")]
    Call(#[from] CallError),
    /// The letters cannot be read.
    #[error("cannot read the dead letters")]
    Consume(#[from] ConsumeError),
    /// The record of a letter without data cannot be read.
    #[error("cannot read an original record that was too large to be included in its dead letter")]
    Read(#[from] ReadError),
    /// The records cannot be written.
    #[error("cannot write records to `{0}`")]
    Append(StreamName, #[source] AppendError),
    /// Letters name streams that lack their group or trigger. Nothing was put back.
    #[error("nothing was put back: {}", Vec::from_iter(.0.iter().map(ToString::to_string)).join("; "))]
    UnknownOrigins(Vec<UnknownOrigin>),
    /// A stream that letters name does not exist, or the cluster did not answer. Nothing was put back.
    #[error("nothing was put back: cannot check the stream `{0}`, which the dead letters refer to")]
    Origin(StreamName, #[source] CallError),
    /// The letters name too many streams and groups to check them. Nothing was put back.
    #[error(
        "the dead letters come from more than {} consumer groups: put them into a separate stream",
        plan::ORIGINS_MAX
    )]
    TooManyOrigins,
    /// The receiver of a trigger is down, busy or set up wrongly.
    #[error("{reason}; the receiver accepted {taken} records, and the remaining dead letters are still pending")]
    ReceiverDown {
        /// Records that it has taken before.
        taken: u64,
        /// Its answer.
        reason: String,
    },
}

/// What [`DeadLetters::put_back`] has done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PutBack {
    /// Records that were written, or taken by the receiver of a trigger.
    pub records: u64,
    /// Letters without data whose records have expired.
    pub expired: u64,
    /// Records of the stream that are no dead letters, and were passed over.
    pub others: u64,
    /// Letters that were passed over because of [`PutBackOptions::skipped`].
    pub skipped: u64,
    /// Records at which the receiver of a trigger has failed again. Their letters go on waiting.
    pub failed: u64,
}

/// The letters that existed when reading began, and were not put back. Made by [`DeadLetters::waiting`].
#[derive(Debug)]
pub struct WaitingLetters {
    consumer: UserRecordConsumer,
    put_back: BTreeMap<ShardId, SequenceNumber>,
    records: VecDeque<UserRecord>,
    others: u64,
}

impl Client {
    /// The dead letters in a stream.
    pub fn dead_letters(&self, stream: &StreamName) -> DeadLetters {
        DeadLetters { client: self.clone(), stream: stream.clone() }
    }
}

impl DeadLetters {
    /// The name of the stream.
    pub fn stream(&self) -> &StreamName {
        &self.stream
    }

    /// Creates the stream unless it exists: with one shard, 14 days of retention, and room for the largest records.
    /// Returns whether it is new.
    pub async fn create(&self) -> Result<bool, CallError> {
        self.create_with_key(None).await
    }

    /// As [`DeadLetters::create`]. A new stream uses the encryption key of this name, which should be the key of the
    /// stream that the letters come from.
    pub async fn create_with_key(&self, encryption_key: Option<String>) -> Result<bool, CallError> {
        let streams = self.client.streams();
        if streams.exists(&self.stream).await? {
            self.check_not_compacted(&self.client.routing(&self.stream)).await.map_err(CallError::Refused)?;
            return Ok(false);
        }
        let settings = CreateStream {
            shard_count: Some(1),
            retention_hours: Some(RETENTION_HOURS),
            record_bytes_max: Some(RECORD_BYTES_MAX as u32),
            settings: StreamSettings { encryption_key, ..StreamSettings::default() },
            ..CreateStream::default()
        };
        match streams.create(&self.stream, settings).await {
            Err(error) if error.reason() == Some(Reason::AlreadyExists) => Ok(false),
            created => created.map(|_| true),
        }
    }

    /// Writes letters, and returns when all are durable. A letter that is too large for the stream is written without
    /// its data, and then without its headers. After an error some of the letters may be written.
    pub async fn write(&self, letters: Vec<DeadLetter>) -> Result<(), WireError> {
        // The appends share this watch of the stream.
        let routing = self.client.routing(&self.stream);
        self.check_not_compacted(&routing).await?;
        let mut letters = self.write_fitting(letters).await?;
        letters.iter_mut().for_each(|letter| letter.has_data = false);
        let letters = self.write_fitting(letters).await?;
        let written = self.client.append(&self.stream, letters.iter().map(DeadLetter::encode).collect()).await;
        written.map(drop).map_err(|error| self.not_written(error.first()))
    }

    /// A stream that is missing or unreachable passes, because the caller's next request reports that.
    async fn check_not_compacted(&self, routing: &Routing) -> Result<(), WireError> {
        let Ok(image) = routing.known(self.client.request_timeout()).await else { return Ok(()) };
        let checked = image.stream().settings.kafka.check_keeps_all(&self.stream, "dead letters");
        checked.map_err(|refusal| WireError::new(Reason::InvalidArgument, refusal.to_string()))
    }

    /// Returns the letters that are too large.
    async fn write_fitting(&self, letters: Vec<DeadLetter>) -> Result<Vec<DeadLetter>, WireError> {
        let records = letters.iter().map(DeadLetter::encode_with_attributes).collect();
        let Err(error) = self.client.append_with(&self.stream, records).await else { return Ok(Vec::new()) };
        let mut too_large = Vec::new();
        for (letter, outcome) in letters.into_iter().zip(error.outcomes) {
            match outcome {
                Ok(_) => {}
                Err(ProduceError::TooLarge { .. }) => too_large.push(letter),
                Err(error) => return Err(self.not_written(&error)),
            }
        }
        Ok(too_large)
    }

    fn not_written(&self, error: &ProduceError) -> WireError {
        WireError::new(error.reason(), format!("cannot write dead letters to `{}`: {error}", self.stream))
    }

    /// Reads the letters that were not put back, those of one key in order.
    pub async fn waiting(&self) -> Result<WaitingLetters, DeadLetterError> {
        let groups = self.client.groups();
        let has_group = groups.list(&self.stream).await?.iter().any(|group| group.name == PUT_BACK_GROUP);
        let put_back = match has_group {
            true => groups.describe(&self.stream, PUT_BACK_GROUP).await?.shards,
            false => Vec::new(),
        };
        if let Some(unknown) = put_back.iter().find(|shard| shard.state == crate::GroupShardState::Unknown) {
            let text = format!("the leader of {} is not responding; try again", unknown.shard);
            return Err(CallError::Refused(WireError::new(Reason::Unavailable, text)).into());
        }
        let put_back = put_back.into_iter().filter_map(|shard| Some((shard.shard, shard.position?))).collect();
        let routing = self.client.routing(&self.stream);
        self.check_not_compacted(&routing).await.map_err(CallError::Refused)?;
        let consumer = self.client.consumer(&self.stream).from(StartPosition::TrimHorizon).until(EndPosition::Now);
        let consumer = consumer.whole_records().start_user_records().await?;
        Ok(WaitingLetters { consumer, put_back, records: VecDeque::new(), others: 0 })
    }

    /// Writes the records of the waiting letters to the stream `to`, or else to the streams that they came from. They are
    /// new records there, which **every** reader of that stream gets. Fails as [`DeadLetters::plan`] does if a letter names a
    /// stream that lacks its group or trigger.
    pub async fn put_back(&self, to: Option<&StreamName>) -> Result<PutBack, DeadLetterError> {
        let plan = self.plan(PutBackOptions { to: to.cloned(), ..PutBackOptions::default() }).await?;
        self.put_back_planned(&plan).await
    }

    /// Puts back the letters that a plan for this stream has counted. Later ones go on waiting.
    pub async fn put_back_planned(&self, plan: &PutBackPlan) -> Result<PutBack, DeadLetterError> {
        let (mut waiting, mut report) = (self.waiting().await?, PutBack::default());
        loop {
            let mut records: BTreeMap<StreamName, Vec<(Record, Attributes)>> = BTreeMap::new();
            let (mut positions, mut letters, mut bytes) = (BTreeMap::new(), 0, 0);
            while letters < STEP_LETTERS
                && bytes < STEP_BYTES
                && let Some((number, letter)) = waiting.next().await.transpose()?
            {
                if !plan.covers(number) {
                    continue;
                }
                positions.insert(number.shard(), number);
                letters += 1;
                if plan.options.skipped.contains(&letter.stream) {
                    report.skipped += 1;
                    continue;
                }
                let stream = plan.options.to.as_ref().unwrap_or(&letter.stream).clone();
                let Some(UserRecord { partition_key, explicit_hash_key, data, attributes, .. }) =
                    self.record_of(letter).await?
                else {
                    report.expired += 1;
                    continue;
                };
                (bytes, report.records) = (bytes + data.len() + attributes.counted_bytes(), report.records + 1);
                records
                    .entry(stream)
                    .or_default()
                    .push((Record { partition_key, explicit_hash_key, data }, attributes));
            }
            if letters == 0 {
                return Ok(PutBack { others: waiting.others, ..report });
            }
            // Before the records, so that a caller without the right to keep positions writes nothing.
            self.client.groups().create(&self.stream, PUT_BACK_GROUP, GroupStart::TrimHorizon).await?;
            for (stream, records) in records {
                self.client
                    .append_with(&stream, records)
                    .await
                    .map_err(|error| DeadLetterError::Append(stream, error))?;
            }
            self.save(positions).await?;
        }
    }

    /// Notes that the letters up to these do not wait any more.
    async fn save(&self, positions: BTreeMap<ShardId, SequenceNumber>) -> Result<(), CallError> {
        for (shard, number) in positions {
            self.client.groups().seek_shard(&self.stream, PUT_BACK_GROUP, shard, ShardStart::After(number)).await?;
        }
        Ok(())
    }

    /// The record of a letter; `None` if the letter has no data and the record has expired.
    async fn record_of(&self, letter: DeadLetter) -> Result<Option<UserRecord>, ReadError> {
        if letter.has_data {
            return Ok(Some(letter.record));
        }
        let UserRecord { shard, sequence_number, sub_sequence_number, .. } = letter.record;
        let options = ReadOptions { max_bytes: 1, ..ReadOptions::default() };
        let page = match self
            .client
            .read_page_with_headers(&letter.stream, shard, Position::At(sequence_number), options)
            .await
        {
            Err(ReadError::Refused { error, .. }) if error.reason == Reason::ShardNotFound => return Ok(None),
            page => page?,
        };
        let found = page.records.into_iter().find(|record| record.sequence_number == sequence_number);
        Ok(found.and_then(|found| match sub_sequence_number {
            None => Some(found),
            Some(_) => {
                let mut packed = found.unpack(&HashRange::FULL).records.into_iter();
                packed.find(|record| record.sub_sequence_number == sub_sequence_number)
            }
        }))
    }
}

impl WaitingLetters {
    /// The next letter, with its sequence number in the dead-letter stream; `None` after the last one.
    pub async fn next(&mut self) -> Option<Result<(SequenceNumber, DeadLetter), ConsumeError>> {
        loop {
            while let Some(record) = self.records.pop_front() {
                let UserRecord { shard, sequence_number, .. } = record;
                if self.put_back.get(&shard).is_some_and(|last| sequence_number <= *last) {
                    continue;
                }
                match DeadLetter::of_record(&record) {
                    Some(letter) => return Some(Ok((sequence_number, letter))),
                    None => self.others += 1,
                }
            }
            match self.consumer.next().await? {
                Ok(batch) => self.records = batch.records.into(),
                Err(error) => return Some(Err(error)),
            }
        }
    }

    /// How many records were passed over so far, because they are no dead letters.
    pub fn others(&self) -> u64 {
        self.others
    }
}

/// Whether [`DeadLetters::write`] fails again with this error until an operator changes something.
pub fn is_permanent(error: &WireError) -> bool {
    matches!(
        error.reason,
        Reason::StreamNotFound | Reason::PermissionDenied | Reason::Unauthenticated | Reason::InvalidArgument
    )
}
