//! The commits that a group has made beyond the end of an ancestor, which cover records of this shard.
//!
//! Holds: they affect only lag and counts of lost records. They are not replicated, because a copy would hide a later commit
//! that was still sent to the ancestor. While an ancestor is unavailable, the last result applies.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use thalweg_catalog::{ConsumerGroup, Stream};
use thalweg_proto::v1::OffsetCommit;
use thalweg_types::{Partition, ShardId};
use tokio::time::{Instant, timeout};

use super::seek::TopicView;
use crate::cursor::commits::Commits;
use crate::cursor::{Commit, ReaderKey};
use crate::host::ShardHost;

/// Shorter than the time that the callers of a lag measurement wait.
const SEARCH_TIMEOUT: Duration = Duration::from_millis(500);
/// The pause after a failed search. Commits that were found are checked as often, because they expire with their shard.
const SEARCH_INTERVAL: Duration = Duration::from_secs(10);

/// Finds the commits of a group in a shard and its ancestors; `None` if one of the shards is unavailable.
pub type FindCommits = Box<
    dyn Fn(Arc<Stream>, ConsumerGroup, ShardId) -> BoxFuture<'static, Option<BTreeMap<Partition, OffsetCommit>>>
        + Send
        + Sync,
>;

/// The results of a replica's searches.
#[derive(Debug, Default)]
pub(super) struct InheritedCommits {
    found: BTreeMap<ReaderKey, (Instant, Vec<(Partition, u64)>)>,
    failed_at: Option<Instant>,
}

impl InheritedCommits {
    /// An empty result is final, because later commits are stored in this shard.
    fn is_search_due(&self, reader: &ReaderKey) -> bool {
        self.failed_at.is_none_or(|at| at.elapsed() >= SEARCH_INTERVAL)
            && self.found.get(reader).is_none_or(|(at, offsets)| !offsets.is_empty() && at.elapsed() >= SEARCH_INTERVAL)
    }
}

impl ShardHost {
    /// Lets the replicas of this node learn the commits in their ancestors. Only the first call counts.
    pub fn find_commits_with(&self, find: FindCommits) {
        let _ = self.host().node.find_commits.set(find);
    }
}

impl TopicView<'_> {
    /// The commits of a group in this shard, completed by those of ancestors that reach into its records.
    pub(super) async fn effective_commits(&self, reader: &ReaderKey) -> Commits {
        let mut commits = self.replica.commits(reader);
        let lacks_commit = self
            .shard
            .own
            .clone()
            .zip(self.end_offsets())
            .any(|(partition, end)| commits.get(partition).is_none() && end > self.first_own_offset(partition));
        if lacks_commit {
            for (partition, offset) in self.inherited_commits(reader).await.unwrap_or_default() {
                if commits.get(partition).is_none() {
                    commits.insert(partition, Commit { offset, metadata: String::new(), leader_epoch: None });
                }
            }
        }
        commits
    }

    async fn inherited_commits(&self, reader: &ReaderKey) -> Option<Vec<(Partition, u64)>> {
        let node = self.replica.node();
        let spec = self.replica.spec();
        let catalog = node.catalog()?;
        let stream = catalog.stream_by_id(spec.stream_id).filter(|stream| !stream.parents_of(spec.shard).is_empty())?;
        let group_of = |key: &ReaderKey| {
            stream.groups.get(&key.group).filter(|group| group.generation_in(spec.shard) == key.generation)
        };
        let known = &self.replica.state().topic_readers().inherited;
        let is_due = known.lock().is_search_due(reader);
        if is_due {
            let search = node.find_commits.get()?(stream.clone(), group_of(reader)?.clone(), spec.shard);
            let found = timeout(SEARCH_TIMEOUT, search).await.ok().flatten();
            let own = self.replica.commits(reader);
            let mut known = known.lock();
            known.failed_at = found.is_none().then(Instant::now);
            if let Some(found) = found {
                let offsets = found.into_iter().map(|(partition, commit)| (partition, commit.offset));
                let ahead = offsets.filter(|(partition, offset)| {
                    own.get(*partition).is_none()
                        && offset.cast_signed() > self.first_own_offset(*partition).cast_signed()
                });
                known.found.insert(reader.clone(), (Instant::now(), ahead.collect()));
            }
            if known.found.len() > stream.groups.len() {
                known.found.retain(|key, _| group_of(key).is_some());
            }
        }
        known.lock().found.get(reader).map(|(_, offsets)| offsets.clone())
    }
}
