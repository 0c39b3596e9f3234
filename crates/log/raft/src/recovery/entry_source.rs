//! Gives other nodes the entries that are damaged there.

use thalweg_types::GroupId;

use super::repair::damaged_index;
use crate::adapter::codec::{LogId, Snapshot};
use crate::groups::Registry;
use crate::log_io::read_entries;
use crate::transport::Reply;

/// Answers a node that asks for an entry. The group must be open here only if a snapshot is to cover an
/// entry that was trimmed.
pub(crate) async fn answer_fetch(
    registry: &Registry,
    group: GroupId,
    index: u64,
    term: u64,
    or_snapshot: bool,
) -> Reply {
    let log = registry.node.log.known_group(group);
    let trimmed = log.as_ref().and_then(|log| log.state().trimmed).is_some_and(|(trimmed, _)| trimmed >= index);
    if trimmed && or_snapshot {
        return covering_snapshot(registry, group, index);
    }
    let Some(log) = log.filter(|log| !trimmed && log.read_term(index) == Some(term)) else { return Reply::No };
    match read_entries(&log, index, index + 1, 1).await {
        Ok(entries) => entries.into_iter().find(|entry| entry.term == term).map_or(Reply::No, Reply::Entry),
        Err(error) if damaged_index(&error).is_some() => Reply::Refused("has a damaged copy as well".to_owned()),
        Err(error) => Reply::Refused(format!("cannot read it: {error}")),
    }
}

/// The snapshot that covers an entry which this node has trimmed, if the group is open here.
fn covering_snapshot(registry: &Registry, group: GroupId, index: u64) -> Reply {
    let snapshot = registry.get(group).and_then(|group| group.replica().applier.current_snapshot().ok().flatten());
    let covers = |last: &LogId| last.index >= index;
    match snapshot.filter(|snapshot| snapshot.meta.last_log_id.as_ref().is_some_and(covers)) {
        Some(Snapshot { meta, snapshot }) => Reply::Trimmed(meta, snapshot),
        None => Reply::No,
    }
}
