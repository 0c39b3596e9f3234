//! Finds the leases that expired during a play, from the logs of the nodes. On an overloaded machine that happens without an
//! injected fault, and it is the only reason for which a play without faults may repeat a record.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use thalweg_client::{SequenceNumber, ShardId};

/// What expired in the stream of one play.
#[derive(Debug, Default)]
pub(crate) struct Expiries {
    /// By shard and token: the position up to which the lease had to save its records nevertheless.
    leases: BTreeMap<(ShardId, u64), Option<SequenceNumber>>,
    /// Shards whose leader did not answer a call for the queue, so that a visibility timeout could expire.
    unresponsive_shards: BTreeSet<ShardId>,
}

#[derive(Deserialize)]
struct Line {
    fields: Fields,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Fields {
    message: String,
    /// The queue of a play has the name of its stream.
    #[serde(alias = "queue")]
    stream: String,
    member: String,
    shard: u32,
    token: u64,
    acknowledged: String,
    is_overdue: bool,
    call_ended: bool,
    is_refused: bool,
}

impl Expiries {
    /// Reads the concatenated logs of all nodes.
    pub(crate) fn of(stream: &str, logs: &str) -> Expiries {
        let parsed = logs.lines().filter_map(|line| serde_json::from_str::<Line>(line).ok());
        let lines: Vec<Fields> = parsed.map(|line| line.fields).filter(|line| line.stream == stream).collect();
        let with = |message: &'static str| lines.iter().filter(move |line| line.message == message);
        let mut leases = BTreeMap::new();
        for lease in with("a lease ended") {
            let key = (ShardId(lease.shard), lease.token);
            let timed_out =
                with("a lease timed out").any(|line| line.member == lease.member && line.shard == lease.shard);
            let reconnected = with("a worker joined").filter(|line| line.member == lease.member).count() > 1;
            if timed_out && lease.is_refused {
                leases.insert(key, None);
            } else if lease.is_overdue || (lease.call_ended && reconnected) {
                leases.insert(key, lease.acknowledged.parse().ok());
            }
        }
        let failed_calls = with("cannot receive records from a shard").chain(with("cannot settle records in a shard"));
        Expiries { leases, unresponsive_shards: failed_calls.map(|line| ShardId(line.shard)).collect() }
    }

    /// Whether a record that was delivered under this lease may be delivered again under a later one.
    pub(crate) fn may_redeliver(&self, shard: ShardId, token: u64, sequence_number: &str) -> bool {
        self.leases.get(&(shard, token)).is_some_and(|saved| sequence_number.parse().ok() > *saved)
    }

    /// Whether the records of the queue in this shard may have outlasted their visibility timeout.
    pub(crate) fn was_unresponsive(&self, shard: ShardId) -> bool {
        self.unresponsive_shards.contains(&shard)
    }
}
