//! Reads a backlog with GetRecords from its oldest record, with one caller for each shard.

use std::sync::Arc;
use std::time::{Duration, Instant};

use thalweg_aws_protocol::{Operation, Struct, Value};
use thalweg_client::{SequenceNumber, ShardId};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::connection::{Connection, RequestError};
use super::{ApiArgs, Target};
use crate::commands::bench::consume::ReadCounts;
use crate::commands::bench::session::Session;

/// Delay before a retry, and maximum number of retries.
const RETRY_AFTER: Duration = Duration::from_millis(100);
const RETRIES_MAX: u32 = 100;

/// Reads every shard up to its given end, `readers` times. Returns what was read and how long it took.
pub(crate) async fn catch_up(
    session: &Session,
    api: &ApiArgs,
    readers: u32,
    ends: &[(ShardId, u64)],
) -> anyhow::Result<(ReadCounts, Duration)> {
    let target = Arc::new(Target::of(session, api).await?);
    let stream = session.name().as_str();
    let begun = Instant::now();
    let mut shards = JoinSet::new();
    for (nth, (shard, end)) in (0..readers).flat_map(|_| ends.iter().copied()).enumerate() {
        let mut caller = Connection::new(target.clone(), nth);
        let stream = stream.to_owned();
        shards.spawn(async move { read_shard(&mut caller, &stream, shard, end).await });
    }
    let mut sum = ReadCounts::default();
    while let Some(read) = shards.join_next().await {
        let read = read??;
        sum = ReadCounts { records: sum.records + read.records, bytes: sum.bytes + read.bytes };
    }
    Ok((sum, begun.elapsed()))
}

/// Reads one shard up to the index where it ended.
async fn read_shard(caller: &mut Connection, stream: &str, shard: ShardId, end: u64) -> anyhow::Result<ReadCounts> {
    let from = Struct::new()
        .with("StreamName", stream)
        .with("ShardId", shard.to_string())
        .with("ShardIteratorType", "TRIM_HORIZON");
    let mut answer = ask(caller, Operation::GetShardIterator, &from).await?;
    let mut iterator = taken(&mut answer, "ShardIterator")?;
    let mut read = ReadCounts::default();
    loop {
        let input = Struct::new().with("ShardIterator", iterator);
        let mut page = ask(caller, Operation::GetRecords, &input).await?;
        let mut last = None;
        for record in page.list("Records") {
            let Value::Struct(record) = record else { continue };
            read.records += 1;
            read.bytes += record.blob("Data").map_or(0, |data| data.len() as u64);
            last = record.text("SequenceNumber");
        }
        let last = last.map(str::parse::<SequenceNumber>).transpose()?.map(SequenceNumber::raft_index);
        // The log may end with entries that are no records, such as a seal.
        let has_no_more = last.is_none() && page.int("MillisBehindLatest") == Some(0);
        if last.is_some_and(|at| at + 1 >= end) || has_no_more || page.text("NextShardIterator").is_none() {
            return Ok(read);
        }
        iterator = taken(&mut page, "NextShardIterator")?;
    }
}

fn taken(answer: &mut Struct, name: &'static str) -> anyhow::Result<String> {
    match answer.take(name) {
        Some(Value::Text(text)) => Ok(text),
        _ => anyhow::bail!("the response has no {name} field"),
    }
}

async fn ask(caller: &mut Connection, operation: Operation, input: &Struct) -> anyhow::Result<Struct> {
    let mut tries = 0;
    loop {
        match caller.ask(operation, input).await {
            Ok(answer) => return Ok(answer),
            Err(RequestError::Again(_)) if tries < RETRIES_MAX => tries += 1,
            Err(error) => return Err(error.into()),
        }
        sleep(RETRY_AFTER).await;
    }
}
