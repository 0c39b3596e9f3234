//! Consumers of Kafka: they fetch, ask for ends and commit, at any node.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::Rng;
use thalweg_client::{Client, ListShards, Position, ReadOptions, StreamName};
use tokio::time::sleep;

use super::ledger::Mark;
use super::wire::{Connection, Failure, GROUP, Partition};
use super::{Actor, HEADER, PAUSE_MS_MAX};
use crate::logs::was_refused;

/// Follows a partition until the load ends. Now and then it goes on at another offset that exists.
pub(super) async fn follow(mut actor: Actor, partition: Partition) {
    let mut offset = 0;
    while actor.is_loading() {
        actor.pause().await;
        let known = actor.shared.topic().end(partition.index);
        match actor.random.random_range(0..10) {
            0 => offset = actor.random.random_range(0..=known),
            1 | 2 => offset = known,
            3 => drop(end(&mut actor, partition).await),
            _ => {}
        }
        fetch(&mut actor, partition, &mut offset).await;
    }
}

/// Commits until the load ends, also backwards, and asks for what it has committed.
pub(super) async fn commit(mut actor: Actor, partition: Partition) {
    // A commit without an acknowledgement may take effect at any later time.
    let (mut last, mut in_doubt) = (-1, BTreeSet::new());
    while actor.is_loading() {
        actor.pause().await;
        let known = actor.shared.topic().end(partition.index);
        let offset = if actor.random.random_bool(0.7) { known } else { actor.random.random_range(0..=known) };
        if actor.random.random_bool(0.3) {
            match actor.call("commit", async |it: &mut Connection| it.commit(GROUP, partition, offset).await).await {
                Ok(()) => last = offset,
                Err(_) => drop(in_doubt.insert(offset)),
            }
        } else if let Ok(found) = actor.call("committed", async |it: &mut Connection| it.committed(partition).await).await
            // Before its first commit in a partition, a group may be sent to the start of the records.
            && last >= 0
            && found != last
            && !in_doubt.contains(&found)
            && !actor.shared.topic().may_have_moved(partition.index, last, found)
        {
            return actor.shared.violated(format!("{last} was committed in {partition:?}, and {found} is returned"));
        }
    }
}

/// All records of a partition. Those that may be deleted come from the ledger.
pub(super) async fn read_partition(actor: &mut Actor, partition: Partition) -> Vec<Mark> {
    let mut marks = actor.shared.topic().deleted_records(partition.index);
    let mut offset = actor.shared.topic().deletion(partition.index).requested;
    loop {
        match fetch(actor, partition, &mut offset).await {
            Some(fetched) if !fetched.is_empty() => marks.extend(fetched),
            Some(_) => {
                let is_reached = |end| (offset..end).all(|unused| was_refused(partition.index, unused));
                if end(actor, partition).await.is_some_and(is_reached) {
                    return marks;
                }
            }
            None => {}
        }
    }
}

/// All records of a stream by the native API, those of parents before those of their children.
pub(super) async fn read_stream(client: &Client, stream: &StreamName) -> Vec<Mark> {
    loop {
        match try_read_stream(client, stream).await {
            Ok(marks) => return marks,
            Err(_) => sleep(Duration::from_millis(PAUSE_MS_MAX)).await,
        }
    }
}

async fn try_read_stream(client: &Client, stream: &StreamName) -> anyhow::Result<Vec<Mark>> {
    let mut shards = client.streams().list_shards(stream, ListShards::default()).await?;
    shards.sort_by_key(|shard| shard.id);
    let mut marks = Vec::new();
    for shard in shards {
        let mut position = Position::TrimHorizon;
        loop {
            let page = client.read_page(stream, shard.id, position, ReadOptions::default()).await?;
            marks.extend(page.records.iter().filter_map(|record| Mark::of(&record.data)));
            if page.end.is_some() || (page.records.is_empty() && page.millis_behind_latest == 0) {
                break;
            }
            position = Position::Index(page.next_index);
        }
    }
    Ok(marks)
}

/// The end of a partition, which must be after every record that a client has seen.
async fn end(actor: &mut Actor, partition: Partition) -> Option<i64> {
    let known = actor.shared.topic().end(partition.index);
    let end = actor.call("end", async |it: &mut Connection| it.end(partition).await).await.ok()?;
    if end < known {
        actor.shared.violated(format!("{partition:?} has reached offset {known}, and its end is called {end}"));
    }
    Some(end)
}

/// The next records, with rising offsets. Moves `offset` behind them, or behind records that are gone.
pub(super) async fn fetch(actor: &mut Actor, partition: Partition, offset: &mut i64) -> Option<Vec<Mark>> {
    let from = *offset;
    let fetched = actor.call("fetch", async |it: &mut Connection| it.fetch(partition, from).await).await;
    let shared = actor.shared.clone();
    if fetched == Err(Failure::OUT_OF_RANGE) {
        // A consumer would skip or repeat records after this.
        if from >= shared.topic().start_max(partition.index) {
            shared.violated(format!("offset {offset} of {partition:?} exists, and is called out of range"));
        }
        let start = actor.call("start", async |it: &mut Connection| it.start(partition).await).await.ok()?;
        shared.world.trace(format_args!("kafka: offset {from} of {partition:?} is out of range, the start is {start}"));
        shared.check(shared.topic().note_start(partition.index, start, 0));
        *offset = from.max(start);
    }
    let mut marks = Vec::new();
    for record in fetched.ok()? {
        let header = record.headers.iter().find(|(name, _)| name.as_str() == HEADER).map(|(_, value)| value);
        if record.offset > *offset {
            shared.world.cover("kafka unused offsets fetched");
        }
        match record.value.as_deref().and_then(Mark::of) {
            Some(mark) if record.offset >= *offset && header == Some(&record.value) => {
                let mut ledger = shared.topic();
                shared.check((*offset..record.offset).try_for_each(|unused| ledger.pass_over(partition.index, unused)));
                shared.check(ledger.place(partition.index, record.offset, mark));
                marks.push(mark);
            }
            _ => shared.violated(format!("offset {offset} of {partition:?} is fetched as {record:?}")),
        }
        *offset = record.offset + 1;
    }
    Some(marks)
}
