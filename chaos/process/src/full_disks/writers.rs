//! Writes numbered records to a stream in rounds, and reads back those that were acknowledged.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, ensure};
use clap::ValueEnum;
use futures::future::join_all;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use thalweg_client::{Client, Position, Producer, ReadOptions, Record, SequenceNumber, ShardId, StreamName};
use thalweg_types::{Clock, SystemClock, UnixMillis};

use crate::cluster::Cluster;

pub(super) const SHARDS: u32 = 3;
const PRODUCERS: usize = 16;
const TIMEOUT: Duration = Duration::from_secs(10);
/// The data of a record is a part of these random bytes, so that storage cannot compress it.
const NOISE_BYTES: usize = 4 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Shape {
    /// Records of 900 bytes, each in a log entry of its own
    Singles,
    /// Batches of records of 32 KiB
    Batches,
    /// A few records, which share their files with the others
    #[value(skip)]
    Trickle,
}

pub(super) struct Writers {
    client: Client,
    stream: StreamName,
    producers: Vec<Producer>,
    noise: Vec<u8>,
    record_bytes: usize,
    round_records: usize,
    /// When each round began.
    rounds: Vec<UnixMillis>,
    acknowledged: BTreeMap<usize, SequenceNumber>,
}

impl Writers {
    pub(super) async fn create(cluster: &Cluster, name: &str, shape: Shape) -> anyhow::Result<Writers> {
        let stream = name.parse()?;
        cluster.create_stream(&stream).await?;
        let (record_bytes, batch_records, round_records) = match shape {
            Shape::Singles => (900, 1, 2_048),
            Shape::Batches => (32 << 10, 16, 256),
            Shape::Trickle => (2_000, 1, 24),
        };
        let client = cluster.client(TIMEOUT);
        let producer = |_| {
            client.producer(&stream).compressed(false).batch_records(batch_records).delivery_deadline(TIMEOUT).build()
        };
        let producers = (0..PRODUCERS).map(producer).collect();
        let mut noise = vec![0; NOISE_BYTES + record_bytes];
        StdRng::seed_from_u64(0).fill(&mut noise[..]);
        let acknowledged = BTreeMap::new();
        Ok(Writers { client, stream, producers, noise, record_bytes, round_records, rounds: Vec::new(), acknowledged })
    }

    fn data(&self, number: usize) -> &[u8] {
        &self.noise[number * (self.record_bytes + 1) % NOISE_BYTES..][..self.record_bytes]
    }

    pub(super) fn bytes(&self) -> usize {
        self.acknowledged.len() * self.record_bytes
    }

    /// Writes one round. Fails with the first error, unless all of its records are acknowledged.
    pub(super) async fn write(&mut self) -> anyhow::Result<()> {
        let first = self.rounds.len() * self.round_records;
        self.rounds.push(SystemClock.now());
        let mut deliveries = Vec::new();
        for number in first..first + self.round_records {
            let record = Record::new(number.to_string(), self.data(number).to_vec());
            deliveries.push(self.producers[number % PRODUCERS].send(record).await?);
        }
        let mut outcome = Ok(());
        for (number, delivery) in (first..).zip(join_all(deliveries).await) {
            self.acknowledged.extend(delivery.as_ref().ok().map(|position| (number, position.sequence_number)));
            outcome = outcome.and(delivery.map(drop));
        }
        Ok(outcome?)
    }

    /// Stops expecting the oldest `bytes`, and returns the time before which the stream may be trimmed.
    pub(super) fn forget(&mut self, bytes: usize) -> anyhow::Result<jiff::Timestamp> {
        let round =
            self.acknowledged.keys().nth(bytes / self.record_bytes).context("too few records")? / self.round_records;
        self.acknowledged = self.acknowledged.split_off(&(round * self.round_records));
        Ok(jiff::Timestamp::from_millisecond(self.rounds[round].0 as i64)?)
    }

    /// Checks that leaders and followers return each acknowledged record at its position. Returns the number of records.
    pub(super) async fn verify(&self) -> anyhow::Result<usize> {
        for from_follower in [false, true] {
            let mut missing = self.acknowledged.clone();
            for shard in (0..SHARDS).map(ShardId) {
                let mut at = Position::TrimHorizon;
                loop {
                    let options = ReadOptions { wait: Duration::from_secs(1), ..ReadOptions::default() };
                    let page = match from_follower {
                        true => self.client.browse_page_with_headers(&self.stream, shard, at, options).await?.0,
                        false => self.client.read_page_with_headers(&self.stream, shard, at, options).await?,
                    };
                    if page.records.is_empty() {
                        break;
                    }
                    at = Position::Index(page.next_index);
                    for record in page.records {
                        let number = record.partition_key.parse()?;
                        let is_in_place = missing.remove(&number).is_none_or(|at| at == record.sequence_number);
                        ensure!(is_in_place && record.data == self.data(number), "record {number} has changed");
                    }
                }
            }
            ensure!(missing.is_empty(), "`{}` has lost {} acknowledged records", self.stream, missing.len());
        }
        Ok(self.acknowledged.len())
    }
}
