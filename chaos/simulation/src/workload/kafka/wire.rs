//! A connection that speaks Kafka's protocol. Each request is about one partition or topic.
//!
//! The messages are written by hand, so that they do not share a mistake with the node's.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::records::{Compression, Record, RecordBatchDecoder, RecordBatchEncoder, RecordEncodeOptions};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use crate::network::{Dialler, KAFKA_PORT, Wire};

/// Shorter than the node tries, so that it still works on requests that the client has sent to another node.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(4);
const REQUEST_TIMEOUT_MS: i32 = 10_000;
const REBALANCE_TIMEOUT_MS: i32 = 300_000;
const FETCH_WAIT_MS: i32 = 500;
const FETCH_BYTES: i32 = 16 * 1024;
pub(super) const GROUP: &str = "billing";

/// The key and the version of each request.
const PRODUCE: [i16; 2] = [0, 3];
const FETCH: [i16; 2] = [1, 4];
const LIST_OFFSETS: [i16; 2] = [2, 1];
const OFFSET_COMMIT: [i16; 2] = [8, 2];
const OFFSET_FETCH: [i16; 2] = [9, 2];
const DELETE_RECORDS: [i16; 2] = [21, 0];
const CREATE_PARTITIONS: [i16; 2] = [37, 0];
const CONSUMER_HEARTBEAT: [i16; 2] = [68, 1];

/// The times that stand for the ends of a partition.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

/// Why a request has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Failure {
    /// The connection has failed, or the answer is late.
    Lost,
    /// An error code of the protocol.
    Code(i16),
}

impl Failure {
    pub(super) const OUT_OF_RANGE: Failure = Failure::Code(1);
    pub(super) const UNKNOWN_MEMBER: Failure = Failure::Code(25);
    pub(super) const INVALID_PARTITIONS: Failure = Failure::Code(37);
    pub(super) const POLICY_VIOLATION: Failure = Failure::Code(44);
    pub(super) const OUT_OF_ORDER: Failure = Failure::Code(45);
    pub(super) const FENCED_EPOCH: Failure = Failure::Code(110);
}

impl From<io::Error> for Failure {
    fn from(_: io::Error) -> Failure {
        Failure::Lost
    }
}

/// A partition of a stream.
#[derive(Clone, Copy, Debug)]
pub(super) struct Partition {
    pub(super) stream: &'static str,
    pub(super) index: i32,
}

/// The partitions of each topic ID.
pub(super) type Assignment = BTreeMap<u128, Vec<i32>>;

/// What a member of the consumer protocol tells its coordinator.
#[derive(Default)]
pub(super) struct Heartbeat<'m> {
    pub(super) group: &'m str,
    pub(super) member: &'m str,
    pub(super) topic: &'m str,
    pub(super) epoch: i32,
    pub(super) owned: Assignment,
    /// Whether it leaves out the subscription and the partitions, because they have not changed.
    pub(super) is_partial: bool,
}

pub(super) struct Connection(Wire);

impl Connection {
    pub(super) async fn open(dialler: &Dialler, host: &str) -> Result<Connection, Failure> {
        let wire = timeout(ANSWER_TIMEOUT, dialler.wire(host, KAFKA_PORT)).await;
        Ok(Connection(wire.map_err(|_| Failure::Lost)??))
    }

    /// Sends a batch. [`Connection::produced`] reads the answer, so that several can be on their way.
    pub(super) async fn produce(&mut self, partition: Partition, records: &[Record]) -> Result<(), Failure> {
        let mut batch = BytesMut::new();
        let options = RecordEncodeOptions { version: 2, compression: Compression::None };
        RecordBatchEncoder::encode(&mut batch, records, &options).expect("the records are valid");
        let mut body = BytesMut::new();
        // No transaction, and `acks=all`.
        body.put_i16(-1);
        body.put_i16(-1);
        body.put_i32(REQUEST_TIMEOUT_MS);
        put_partition(&mut body, partition);
        body.put_i32(batch.len() as i32);
        body.put(batch);
        self.send(PRODUCE, &body).await
    }

    /// The offset of the oldest batch that has no answer yet.
    pub(super) async fn produced(&mut self) -> Result<i64, Failure> {
        let mut answer = at_partition(self.receive().await?);
        check(&mut answer)?;
        Ok(answer.get_i64())
    }

    /// The records from an offset on.
    pub(super) async fn fetch(&mut self, partition: Partition, offset: i64) -> Result<Vec<Record>, Failure> {
        let mut body = BytesMut::new();
        // No replica, the wait, and the least and the most bytes; then the isolation level.
        [-1, FETCH_WAIT_MS, 1, FETCH_BYTES].into_iter().for_each(|number| body.put_i32(number));
        body.put_i8(0);
        put_partition(&mut body, partition);
        body.put_i64(offset);
        body.put_i32(FETCH_BYTES);
        self.send(FETCH, &body).await?;
        let mut answer = at_partition(self.receive().await?.split_off(4));
        check(&mut answer)?;
        // Two ends, an empty list of transactions, and the length of the rest.
        answer.advance(8 + 8 + 4 + 4);
        let batches = RecordBatchDecoder::decode_all(&mut answer).expect("a node sends whole and valid batches");
        Ok(batches.into_iter().flat_map(|batch| batch.records).collect())
    }

    /// The offset after the newest record.
    pub(super) async fn end(&mut self, partition: Partition) -> Result<i64, Failure> {
        self.offset_at(partition, LATEST).await
    }

    /// The offset of the oldest record.
    pub(super) async fn start(&mut self, partition: Partition) -> Result<i64, Failure> {
        self.offset_at(partition, EARLIEST).await
    }

    async fn offset_at(&mut self, partition: Partition, time: i64) -> Result<i64, Failure> {
        let mut body = BytesMut::new();
        // No replica.
        body.put_i32(-1);
        put_partition(&mut body, partition);
        body.put_i64(time);
        self.send(LIST_OFFSETS, &body).await?;
        let mut answer = at_partition(self.receive().await?);
        check(&mut answer)?;
        Ok(answer.split_off(8).get_i64())
    }

    /// Commits as a consumer that is no member of the group.
    pub(super) async fn commit(&mut self, group: &str, partition: Partition, offset: i64) -> Result<(), Failure> {
        let mut body = BytesMut::new();
        put_text(&mut body, group);
        // No generation, no member, and no retention.
        body.put_i32(-1);
        put_text(&mut body, "");
        body.put_i64(-1);
        put_partition(&mut body, partition);
        body.put_i64(offset);
        put_text(&mut body, "");
        self.send(OFFSET_COMMIT, &body).await?;
        check(&mut at_partition(self.receive().await?))
    }

    /// The offset that the group has committed, or -1.
    pub(super) async fn committed(&mut self, partition: Partition) -> Result<i64, Failure> {
        let mut body = BytesMut::new();
        put_text(&mut body, GROUP);
        put_partition(&mut body, partition);
        self.send(OFFSET_FETCH, &body).await?;
        let mut answer = at_partition(self.receive().await?);
        let offset = answer.get_i64();
        skip_text(&mut answer);
        // The code of the partition, and that of the whole answer.
        check(&mut answer).and(check(&mut answer)).map(|()| offset)
    }

    /// The member's new epoch, and its assignment if the answer has one. Each length fits into one byte, in which 0 is null.
    pub(super) async fn heartbeat(&mut self, beat: &Heartbeat<'_>) -> Result<(i32, Option<Assignment>), Failure> {
        let compact = |text: &str| [&[text.len() as u8 + 1], text.as_bytes()].concat();
        // No tagged fields in the header.
        let mut body = [vec![0], compact(beat.group), compact(beat.member)].concat();
        body.put_i32(beat.epoch);
        // No instance and no rack.
        body.put_bytes(0, 2);
        if beat.is_partial {
            body.put_i32(-1);
            body.put_bytes(0, 4);
        } else {
            body.put_i32(REBALANCE_TIMEOUT_MS);
            // One topic, no pattern and no assignor.
            body.extend([vec![2], compact(beat.topic), vec![0, 0, beat.owned.len() as u8 + 1]].concat());
            for (topic, partitions) in &beat.owned {
                body.put_u128(*topic);
                body.put_u8(partitions.len() as u8 + 1);
                partitions.iter().for_each(|partition| body.put_i32(*partition));
                body.put_u8(0);
            }
        }
        body.put_u8(0);
        self.send(CONSUMER_HEARTBEAT, &body).await?;
        // The tagged fields of the header, and the throttle time.
        let mut answer = self.receive().await?.split_off(1 + 4);
        check(&mut answer)?;
        // No message, and no member id.
        answer.advance(2);
        let epoch = answer.get_i32();
        // The interval.
        answer.advance(4);
        if answer.get_i8() < 0 {
            return Ok((epoch, None));
        }
        let mut assignment = Assignment::new();
        for _ in 1..answer.get_u8() {
            let topic = answer.get_u128();
            assignment.insert(topic, (1..answer.get_u8()).map(|_| answer.get_i32()).collect());
            answer.advance(1);
        }
        Ok((epoch, Some(assignment)))
    }

    /// Deletes the records below an offset, and returns the new start of the partition.
    pub(super) async fn delete_records(&mut self, partition: Partition, offset: i64) -> Result<i64, Failure> {
        let mut body = BytesMut::new();
        put_partition(&mut body, partition);
        body.put_i64(offset);
        body.put_i32(REQUEST_TIMEOUT_MS);
        self.send(DELETE_RECORDS, &body).await?;
        let mut answer = at_partition(self.receive().await?.split_off(4));
        let start = answer.get_i64();
        check(&mut answer).map(|()| start)
    }

    /// Raises the number of partitions of a topic to `count`.
    pub(super) async fn add_partitions(&mut self, topic: &str, count: i32) -> Result<(), Failure> {
        let mut body = BytesMut::new();
        body.put_i32(1);
        put_text(&mut body, topic);
        body.put_i32(count);
        // No assignments, the timeout, and not only a validation.
        body.put_i32(-1);
        body.put_i32(REQUEST_TIMEOUT_MS);
        body.put_i8(0);
        self.send(CREATE_PARTITIONS, &body).await?;
        // The throttle time, and the length of the list.
        let mut answer = self.receive().await?.split_off(4 + 4);
        skip_text(&mut answer);
        check(&mut answer)
    }

    async fn send(&mut self, api: [i16; 2], body: &[u8]) -> Result<(), Failure> {
        let mut header = BytesMut::new();
        api.into_iter().for_each(|number| header.put_i16(number));
        // Answers come in order, so the correlation id is not needed.
        header.put_i32(0);
        put_text(&mut header, "simulation");
        let length = ((header.len() + body.len()) as u32).to_be_bytes();
        let frame = [&length[..], &header, body].concat();
        Ok(timeout(ANSWER_TIMEOUT, self.0.write_all(&frame)).await.map_err(|_| Failure::Lost)??)
    }

    /// The next answer, without its header.
    async fn receive(&mut self) -> Result<Bytes, Failure> {
        let reading = async {
            let mut frame = vec![0; self.0.read_u32().await? as usize];
            self.0.read_exact(&mut frame).await?;
            Ok(Bytes::from(frame).split_off(4))
        };
        timeout(ANSWER_TIMEOUT, reading).await.map_err(|_| Failure::Lost)?
    }
}

fn put_text(body: &mut BytesMut, text: &str) {
    body.put_i16(text.len() as i16);
    body.put(text.as_bytes());
}

fn skip_text(answer: &mut Bytes) {
    let length = answer.get_i16().max(0);
    answer.advance(length as usize);
}

/// Begins a list of one topic with a list of one partition.
fn put_partition(body: &mut BytesMut, partition: Partition) {
    body.put_i32(1);
    put_text(body, partition.stream);
    body.put_i32(1);
    body.put_i32(partition.index);
}

/// Passes what [`put_partition`] writes, which answers repeat.
fn at_partition(mut answer: Bytes) -> Bytes {
    answer.advance(4);
    skip_text(&mut answer);
    answer.split_off(4 + 4)
}

fn check(answer: &mut Bytes) -> Result<(), Failure> {
    match answer.get_i16() {
        0 => Ok(()),
        code => Err(Failure::Code(code)),
    }
}
