//! Probes of the Kafka protocol: `kcat` with the defaults of librdkafka, as producer, consumer and member of a group.
//!
//! A delivery report contains an offset instead of a sequence number. The history therefore lists these records with
//! an unknown outcome, and [`Offsets`] checks that the acknowledged ones are read.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Stdio;
use std::sync::Arc;

use anyhow::Context;
use thalweg_checker::Write;
use thalweg_client::{NodeId, Record, ShardId};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, Command};

use super::{Api, Operation, Pace, Probe, Probes, Shared};
use crate::node::public_address;

/// `kcat` reads its input in blocks of this size, so a shorter line would wait for the next ones.
const LINE_BYTES: usize = 1_024;
/// The beginning of the keys of these producers.
const KEY_PREFIX: &str = "kafka-";
const READS: [Operation; 2] = [Operation::Read, Operation::GroupRead];

/// The records of the Kafka producers, by partition and offset.
#[derive(Debug, Default)]
pub(super) struct Offsets {
    acknowledged: Vec<(ShardId, u64)>,
    /// The keys that each consumer has received. Every record has a different key.
    received: BTreeMap<(Operation, ShardId, u64), String>,
}

impl Offsets {
    /// Describes an acknowledgement for which a consumer has not received a record of its own.
    pub(super) fn missing(&self) -> Option<String> {
        READS.into_iter().find_map(|read| {
            let mut keys = BTreeSet::new();
            let mut has_own =
                |shard, offset| self.received.get(&(read, shard, offset)).is_some_and(|key| keys.insert(key));
            let (shard, offset) = self.acknowledged.iter().find(|(shard, offset)| !has_own(*shard, *offset))?;
            Some(format!("Kafka {read:?} lacks the acknowledged record at offset {offset} of partition {}", shard.0))
        })
    }
}

fn probe(operation: Operation, shard: ShardId) -> Probe {
    Probe { api: Api::Kafka, operation, via: None, shard }
}

/// A `kcat` command that knows these brokers.
pub(super) fn command(nodes: &[NodeId]) -> Command {
    let brokers = nodes.iter().map(|node| public_address(*node)).collect::<Vec<_>>().join(",");
    let mut kcat = Command::new("kcat");
    // `-E` continues while no node answers, and `-F` keeps a personal configuration out.
    kcat.args(["-F", "/dev/null", "-E", "-u", "-b", &brokers]).kill_on_drop(true);
    kcat
}

pub(super) fn start(Probes { shared, writers, readers }: &mut Probes, nodes: &[NodeId]) -> anyhow::Result<()> {
    let topic = shared.stream.to_string();
    let kcat = |arguments: &[&str], stderr: Stdio| {
        let mut kcat = command(nodes);
        kcat.args(arguments);
        kcat.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(stderr).spawn().context("cannot start kcat")
    };
    for shard in &shared.shards {
        let producer = kcat(&["-P", "-vv", "-K:", "-t", &topic, "-p", &shard.id.0.to_string()], Stdio::piped())?;
        writers.spawn(produce(shared.clone(), producer, shard.id));
    }
    let modes: [&[&str]; 2] = [&["-C", "-t", &topic], &["-X", "auto.offset.reset=earliest", "-G", "probes", &topic]];
    for (read, mode) in READS.into_iter().zip(modes) {
        let consumer = kcat(&[&["-q", "-f", "%p %o %k\n"], mode].concat(), Stdio::inherit())?;
        readers.spawn(consume(shared.clone(), consumer, read));
    }
    Ok(())
}

async fn produce(shared: Arc<Shared>, mut kcat: Child, shard: ShardId) {
    let probe = probe(Operation::Write, shard);
    let mut input = kcat.stdin.take().expect("it is piped");
    let mut reports = BufReader::new(kcat.stderr.take().expect("it is piped")).lines();
    shared.begin(probe);
    let feed = async {
        let client = shared.next_client();
        let mut ticks = Pace::ALONE.ticks();
        for serial in shared.serials() {
            ticks.tick().await;
            let key = format!("{KEY_PREFIX}{client}-{serial}");
            let data = ".".repeat(LINE_BYTES - key.len() - ":\n".len());
            let line = format!("{key}:{data}\n");
            // By default librdkafka is not idempotent, so each of its retries may store the record again.
            let sent = Write { attempts: u32::MAX, ..shared.sent(client, serial, &Record::new(key, data)) };
            shared.recorder.write(sent, LINE_BYTES);
            if input.write_all(line.as_bytes()).await.is_err() {
                return shared.recorder.violation(format!("{probe}: kcat has exited"));
            }
        }
    };
    let report = async {
        while let Ok(Some(line)) = reports.next_line().await {
            match delivered_offset(&line) {
                Some(offset) => {
                    shared.offsets.lock().acknowledged.push((shard, offset));
                    shared.advance(probe);
                }
                None => shared.waits.lock().fail(probe, line),
            }
        }
    };
    tokio::select! {
        () = feed => {}
        () = report => shared.recorder.violation(format!("{probe}: kcat has exited")),
    }
}

fn delivered_offset(report: &str) -> Option<u64> {
    report.strip_prefix("% Message delivered")?.split_once("(offset ")?.1.split_once(')')?.0.parse().ok()
}

async fn consume(shared: Arc<Shared>, mut kcat: Child, read: Operation) {
    let parse = |line: &str| {
        let mut fields = line.splitn(3, ' ');
        Some((ShardId(fields.next()?.parse().ok()?), fields.next()?.parse().ok()?, fields.next()?.to_owned()))
    };
    shared.shards.iter().for_each(|shard| shared.begin(probe(read, shard.id)));
    let mut lines = BufReader::new(kcat.stdout.take().expect("it is piped")).lines();
    while let Some((shard, offset, key)) = lines.next_line().await.ok().flatten().as_deref().and_then(parse) {
        shared.advance(probe(read, shard));
        if key.starts_with(KEY_PREFIX) {
            shared.offsets.lock().received.insert((read, shard, offset), key);
        }
    }
    shared.recorder.violation(format!("Kafka {read:?}: kcat has exited, or has printed an invalid line"));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_that_is_unread_or_acknowledged_twice_means_a_lost_record() {
        let mut offsets = Offsets { acknowledged: vec![(ShardId(0), 7)], ..Offsets::default() };
        for read in READS {
            assert!(offsets.missing().is_some());
            offsets.received.insert((read, ShardId(0), 7), "kafka-1-1".to_owned());
        }
        assert_eq!(offsets.missing(), None);
        offsets.acknowledged.push((ShardId(0), 7));
        assert!(offsets.missing().is_some());
    }
}
