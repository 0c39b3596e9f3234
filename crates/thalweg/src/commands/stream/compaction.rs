//! What `stream describe` shows about a compacted topic.

use serde_json::{Value, json};
use thalweg_client::sizes::{CompactionState, StreamSize};
use thalweg_client::{StreamDescription, UnixMillis};

use crate::human;

const READERS: &str = "Kinesis clients, native readers and SQL see only the uncompacted tail; Kafka consumers and \
    `thalweg tail` see every key";

/// The rows of the table; none unless the stream is a compacted topic.
pub(super) fn facts(stream: &StreamDescription, size: Option<&StreamSize>) -> Vec<(&'static str, String)> {
    let Some(policy) = stream.settings.compaction() else { return Vec::new() };
    let state = state(size);
    let progress = state.map(|state| match instant(state.last_round_ms) {
        Some(at) => format!("last round at {at}; {} of compacted records", human::bytes(state.compacted_bytes)),
        None => "no round has finished yet".to_owned(),
    });
    let tail =
        state.map(|state| instant(state.tail_start_ms).map_or("all records".to_owned(), |at| format!("since {at}")));
    let facts = [
        ("compaction", progress),
        ("compaction window", state.map(|state| human::seconds(state.window_ms / 1_000))),
        ("tombstones kept", Some(human::seconds(policy.tombstone_retention_ms / 1_000))),
        ("uncompacted tail", tail),
        ("readers", Some(READERS.to_owned())),
    ];
    // The shards of a topic that has just been created were not asked for their state.
    let is_new = size.is_some_and(|size| size.compaction.is_none());
    let shown = facts.into_iter().filter(|(_, value)| value.is_some() || !is_new);
    shown.map(|(name, value)| (name, value.unwrap_or_else(|| "unknown".to_owned()))).collect()
}

/// The JSON field; null unless the stream is a compacted topic.
pub(super) fn object(stream: &StreamDescription, size: Option<&StreamSize>) -> Value {
    let Some(policy) = stream.settings.compaction() else { return Value::Null };
    let state = state(size);
    json!({
        "window_ms": state.map(|state| state.window_ms),
        "tombstone_retention_ms": policy.tombstone_retention_ms,
        "last_round": state.and_then(|state| instant(state.last_round_ms)),
        "compacted_bytes": state.map(|state| state.compacted_bytes),
        "tail_since": state.map(|state| human::instant(UnixMillis(state.tail_start_ms).max(stream.created))),
        "readers": READERS,
    })
}

/// The state, if all shards have reported it.
fn state(size: Option<&StreamSize>) -> Option<CompactionState> {
    size?.compaction.filter(|state| state.unknown_shards == 0)
}

fn instant(ms: u64) -> Option<String> {
    (ms > 0).then(|| human::instant(UnixMillis(ms)))
}
