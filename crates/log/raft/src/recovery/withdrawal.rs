//! Keeps copies of committed entries that a replica has to withdraw.
//!
//! Raft withdraws no committed entry. But if one disk is replaced by an older copy and another one is away, a leader
//! may be elected that lacks acknowledged entries. The replica that has them must follow that leader, and gives them
//! up. So before that it copies them to a file, from which an operator can write the records again.
//!
//! Holds: a replica knows of its entries that they are committed if it has applied them, or if an earlier run of the node
//! has noted it. Such notes are up to a second old, so everything that is withdrawn together with a committed entry is
//! copied.

use std::io;
use std::path::PathBuf;

use thalweg_storage::{GroupLog, WITHDRAWN_FILE_BYTES_MAX};
use thalweg_types::GroupId;

use crate::adapter::applier::Applier;
use crate::adapter::codec::command_of;
use crate::log_io::{blocking, read_entries};

/// Bytes of entries in one file. As text they take up to twice as many.
const PAGE_BYTES: usize = WITHDRAWN_FILE_BYTES_MAX / 2;

/// Copies the entries from index `from` on, if the replica knows that the first of them is committed.
pub(crate) async fn keep_committed(log: &GroupLog, applier: &Applier, from: u64) {
    let state = log.state();
    let end = state.last.map_or(0, |(last, _)| last + 1);
    if from >= state.committed_end.min(end) {
        return;
    }
    let (group, last) = (log.id(), end - 1);
    match copy(log, applier, from, end).await {
        Ok(files) => tracing::error!(
            %group, first = from, last, ?files,
            "this replica has to withdraw entries that were committed, because the leader of its group does not have \
             them; their records are in these files"
        ),
        Err(error) => tracing::error!(
            %group, first = from, last, %error,
            "this replica has to withdraw entries that were committed, and cannot save their records to a file"
        ),
    }
}

async fn copy(log: &GroupLog, applier: &Applier, from: u64, end: u64) -> io::Result<Vec<PathBuf>> {
    let (mut next, mut files) = (from, Vec::new());
    while next < end {
        let page = read_entries(log, next, end, PAGE_BYTES).await?;
        let Some(last) = page.last().cloned() else { break };
        let commands = page.into_iter().filter_map(|entry| Some((entry.index, command_of(entry)?)));
        // The commands of the controller may contain secrets, which its log keeps sealed.
        let is_secret = log.id() == GroupId::CONTROLLER;
        let describe = |(index, command)| match is_secret {
            true => format!("{{\"index\":{index}}}\n"),
            false => applier.describe(index, &command),
        };
        let content: String = commands.map(describe).collect();
        let (log, name) = (log.clone(), file_name(log.id(), next, last.index, last.term));
        let saved = blocking(log.driver(), move || log.save_withdrawn(&name, content.as_bytes()));
        files.push(saved.await??);
        next = last.index + 1;
    }
    Ok(files)
}

fn file_name(group: GroupId, first: u64, last: u64, term: u64) -> String {
    format!("group-{group}-entries-{first}-{last}-term-{term}.jsonl")
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::sync::Arc;

    use openraft::EntryPayload;
    use openraft::entry::RaftEntry;
    use openraft::raft::AppendEntriesRequest;
    use thalweg_storage::{Driver, MemoryStore, NodeLog, Options};
    use thalweg_wal::{Disk, OpenMode, SimDisk};

    use super::*;
    use crate::Payload;
    use crate::adapter::codec::{Entry, Members, Vote, log_id, to_log_entry};
    use crate::testing::{OTHERS, first_member_of};
    use crate::transport::{AppendResult, Reply, Request};

    /// After a power cut, the node has to learn again what is committed. Only its notes tell what was.
    #[tokio::test(start_paused = true)]
    async fn committed_entries_are_copied_before_they_are_withdrawn() {
        let (disk, store) = (SimDisk::new(1), MemoryStore::new());
        let open = || {
            let (disk, store) = (Arc::new(disk.clone()), Arc::new(store.clone()));
            NodeLog::open(Options::new("node/wal"), disk, store, Driver::Manual).unwrap().0
        };
        let nodes: BTreeMap<u64, ()> = (1..=3).map(|node| (node, ())).collect();
        let members = Members::new(vec![BTreeSet::from([1, 2, 3])], nodes).unwrap();
        let command = |index| Entry::new(log_id(1, index), EntryPayload::Normal(Payload::default()));
        let first = Entry::new(log_id(0, 0), EntryPayload::Membership(members));
        let entries = [first].into_iter().chain((1..=5).map(command)).map(to_log_entry).collect();
        let before = open();
        before.group(GroupId(1)).append(entries, true, Box::new(|_| {}));
        before.run_writer_once();
        before.group(GroupId(1)).set_applied(4);
        (0..=10).for_each(|_| before.tick_writer());
        drop(before);
        disk.crash();
        store.crash();

        let (groups, group) = first_member_of(open()).await;
        assert_eq!((*group.applied().borrow(), group.log().state().committed_end), (0, 5));
        let append = AppendEntriesRequest {
            vote: Vote::new_committed(9, 2),
            prev_log_id: Some(log_id(1, 2)),
            entries: vec![Entry::new(log_id(9, 3), EntryPayload::Blank)],
            leader_commit: None,
        };
        let appended = group.replica().handle_request(OTHERS[0], Request::Append(group.id(), append)).await;
        assert!(matches!(appended, Reply::Append(AppendResult::Matched(Some(_)))), "{appended:?}");
        let files = groups.withdrawn().await;
        assert_eq!(files, [PathBuf::from("node/withdrawn/group-1-entries-3-5-term-1.jsonl")]);
        let (file, mut content) = (disk.open(&files[0], OpenMode::Read).unwrap(), vec![0; 1000]);
        let length = file.read_at(&mut content, 0).unwrap();
        assert_eq!(std::str::from_utf8(&content[..length]).unwrap().lines().count(), 3);
    }
}
