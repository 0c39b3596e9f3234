//! Judges what the agents of a play have reported: the checker compares what was written with what was handled first,
//! and this file has the rules that only consumer groups have.
//!
//! Events of two processes may arrive in another order than they happened. The tokens tell the right one: they rise with
//! each owner of a shard, and from parent to child.

use std::collections::{BTreeMap, HashMap, HashSet};

use thalweg_checker::{Hash, Outcome, Place, Producer, Write};
use thalweg_client::{ConsumedRecord, Record, SequenceNumber, ShardDescription, ShardId, UnixMillis};
use thalweg_test_cluster::ReadBack;
use thalweg_test_cluster::history::{check_writes, now};

use crate::expiry::Expiries;
use crate::log::{Event, Noted};

/// Maximum number of complaints of one kind.
pub(crate) const COMPLAINTS_MAX: usize = 5;

/// A `produce` command.
#[derive(Clone, Debug)]
pub(crate) struct Produced {
    pub(crate) id: String,
    pub(crate) keys: u64,
    pub(crate) records: u64,
    /// When the agent got it.
    pub(crate) at: u64,
}

/// Whether the records of a play may differ from what it should show.
#[derive(Debug, Default)]
pub(crate) struct Leeway {
    /// Records may be delivered more than once.
    pub(crate) may_repeat: bool,
    /// Otherwise, only the records of these leases may.
    pub(crate) expiries: Expiries,
    /// Only the records of each partition key are in order, and not all of a shard.
    pub(crate) is_by_key: bool,
}

/// A record in the hands of a worker.
#[derive(Clone, Copy)]
struct Handled<'e> {
    process: usize,
    token: u64,
    key: &'e str,
    data: &'e str,
    shard: ShardId,
    sequence_number: &'e str,
}

/// The complaints about a play.
pub(crate) fn judge(
    events: &[Noted],
    produced: &[Produced],
    shards: &[ShardDescription],
    leeway: &Leeway,
) -> Vec<String> {
    let handled: Vec<Handled<'_>> = events.iter().filter_map(handled).collect();
    let mut complaints = failures(events);
    complaints.extend(falling_tokens(&handled));
    if !leeway.may_repeat {
        complaints.extend(repeated(handled.clone(), &leeway.expiries));
    }
    let mut handled = first_deliveries(handled);
    if leeway.is_by_key {
        complaints.extend(reordered_keys(&handled));
        sort_within_shards(&mut handled);
    }
    match handled.into_iter().map(consumed).collect::<Result<Vec<_>, _>>() {
        Ok(records) => {
            complaints.extend(check_writes(writes(events, produced), &ReadBack::told(records, shards)));
        }
        Err(error) => complaints.push(error),
    }
    complaints
}

/// The numbers of events, in a line.
pub(crate) fn figures(events: &[Noted]) -> String {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    events.iter().for_each(|noted| *counts.entry(noted.event.name().0).or_default() += 1);
    counts.into_iter().map(|(name, count)| format!("{count} {name}")).collect::<Vec<_>>().join(", ")
}

fn handled(noted: &Noted) -> Option<Handled<'_>> {
    let Event::Handled { shard, sequence_number, token, key, data, .. } = &noted.event else { return None };
    let (process, token, shard) = (noted.process, *token, ShardId(*shard));
    Some(Handled { process, token, key, data, shard, sequence_number })
}

/// The deadline of a record is longer than any fault, so none may fail.
pub(crate) fn failures(events: &[Noted]) -> Vec<String> {
    let failed = events.iter().filter(|noted| matches!(noted.event, Event::Failed { .. }));
    failed.take(COMPLAINTS_MAX).map(|noted| format!("a record was not written: {:?}", noted.event)).collect()
}

/// A store that keeps the highest token of a key would refuse the writes of the rightful owner.
fn falling_tokens(handled: &[Handled<'_>]) -> Vec<String> {
    let mut highest: HashMap<(usize, &str), u64> = HashMap::new();
    let mut complaints = Vec::new();
    for record in handled {
        let highest = highest.entry((record.process, record.key)).or_default();
        if record.token < *highest {
            complaints.push(format!("the token of {} fell from {highest} to {}", record.key, record.token));
        }
        *highest = record.token.max(*highest);
    }
    complaints.truncate(COMPLAINTS_MAX);
    complaints
}

fn repeated(mut handled: Vec<Handled<'_>>, expiries: &Expiries) -> Vec<String> {
    handled.sort_by_key(|record| record.token);
    let mut seen = HashMap::new();
    let again = handled.iter().filter_map(|record| {
        let before = seen.insert((record.shard, record.sequence_number), record)?;
        if before.token < record.token && expiries.may_redeliver(before.shard, before.token, before.sequence_number) {
            return None;
        }
        Some(format!(
            "delivered twice without a fault: {} {}, to process {} with token {}, then to {} with {}",
            record.shard, record.data, before.process, before.token, record.process, record.token
        ))
    });
    again.take(COMPLAINTS_MAX).collect()
}

/// Each record as it was delivered first, in the order of the deliveries.
fn first_deliveries(mut handled: Vec<Handled<'_>>) -> Vec<Handled<'_>> {
    handled.sort_by_key(|record| record.token);
    let mut seen = HashSet::new();
    handled.retain(|record| seen.insert((record.shard, record.sequence_number)));
    handled
}

fn consumed(record: Handled<'_>) -> Result<ConsumedRecord, String> {
    let number = record.sequence_number;
    Ok(ConsumedRecord {
        shard: record.shard,
        sequence_number: number.parse().map_err(|_| format!("`{number}` is no sequence number"))?,
        arrived: UnixMillis(0),
        partition_key: record.key.to_owned(),
        explicit_hash_key: None,
        data: record.data.as_bytes().to_vec().into(),
    })
}

/// Sequence numbers are decimal, and may differ in length.
fn place_in_shard<'e>(record: &Handled<'e>) -> (usize, &'e str) {
    (record.sequence_number.len(), record.sequence_number)
}

fn reordered_keys(first_deliveries: &[Handled<'_>]) -> Vec<String> {
    let (mut newest, mut complaints) = (HashMap::new(), Vec::new());
    for record in first_deliveries {
        let (place, newest) = (place_in_shard(record), newest.entry((record.shard, record.key)).or_default());
        if place < *newest {
            complaints.push(format!("{} was handled after a later record of its key", record.data));
        }
        *newest = place.max(*newest);
    }
    complaints.truncate(COMPLAINTS_MAX);
    complaints
}

/// Puts the records of each shard in order, in the places that they have among all.
fn sort_within_shards(handled: &mut [Handled<'_>]) {
    let mut by_shard: BTreeMap<ShardId, Vec<usize>> = BTreeMap::new();
    handled.iter().enumerate().for_each(|(place, record)| by_shard.entry(record.shard).or_default().push(place));
    for places in by_shard.into_values() {
        let mut records: Vec<Handled<'_>> = places.iter().map(|place| handled[*place]).collect();
        records.sort_by(|a, b| place_in_shard(a).cmp(&place_in_shard(b)));
        places.into_iter().zip(records).for_each(|(place, record)| handled[place] = record);
    }
}

/// All records that agents were told to write. The outcome of those without an event is unknown.
fn writes(events: &[Noted], produced: &[Produced]) -> Vec<Write> {
    let mut outcomes: HashMap<(&str, u64), (u64, Outcome<Place>)> = HashMap::new();
    for noted in events {
        let (id, n, outcome) = match &noted.event {
            Event::Written { id, n, shard, sequence_number } => (id, n, place(*shard, sequence_number)),
            Event::Failed { id, n, perhaps_applied: true, .. } => (id, n, Outcome::Indefinite),
            Event::Failed { id, n, .. } => (id, n, Outcome::Definite),
            _ => continue,
        };
        outcomes.insert((id, *n), (noted.at, outcome));
    }
    let write = |client: usize, command: &Produced, n: u64| {
        let partition_key = format!("{}-{}", command.id, n % command.keys);
        let (done, outcome) = outcomes.get(&(&*command.id, n)).copied().unwrap_or((now(), Outcome::Indefinite));
        Write {
            client: client as u32,
            key: n % command.keys,
            serial: n,
            hash: Hash::of(&partition_key, format!("{} {n}", command.id).as_bytes()),
            hash_key: Some(Record::new(partition_key, "").hash_key()),
            producer: Producer::Idempotent,
            attempts: 1,
            call: command.at,
            done,
            outcome,
        }
    };
    let commands = produced.iter().enumerate();
    commands.flat_map(|(client, command)| (0..command.records).map(move |n| write(client, command, n))).collect()
}

fn place(shard: u32, sequence_number: &str) -> Outcome<Place> {
    // A number that cannot be read is at no position at which a record can be found.
    let position = sequence_number.parse::<SequenceNumber>().map(Into::into).unwrap_or_default();
    Outcome::Ok(Place { shard: ShardId(shard), position, arrived_ms: 0 })
}

#[cfg(test)]
#[path = "verdict_test.rs"]
mod verdict_test;
