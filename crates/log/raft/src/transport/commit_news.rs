//! The new commit indexes of all groups that wait to be sent to one node.
//!
//! Such news only moves a follower's applied position, and no acknowledgement waits for it. So it waits for the next
//! append of its group, which replaces it. What is not replaced leaves in rounds: quiet groups share one timer, one write
//! to the socket and one wake-up of the follower's node.
//!
//! Holds: a group has at most one append here, its newest. It is due after one or two [`ROUND`]s.

use std::collections::BTreeMap;
use std::time::Duration;

use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;
use thalweg_types::GroupId;
use tokio::sync::Notify;

use crate::adapter::codec::TypeConfig;

const ROUND: Duration = Duration::from_millis(20);

type Appends = BTreeMap<GroupId, AppendEntriesRequest<TypeConfig>>;

#[derive(Default)]
pub(super) struct CommitNews {
    waiting: Mutex<Waiting>,
    added: Notify,
}

#[derive(Default)]
struct Waiting {
    this_round: Appends,
    next_round: Appends,
}

impl CommitNews {
    /// Adds an append without entries. If it replaces one, it is due when that one was.
    pub(super) fn add(&self, group: GroupId, append: AppendEntriesRequest<TypeConfig>) {
        let Waiting { this_round, next_round } = &mut *self.waiting.lock();
        let round = if this_round.contains_key(&group) { this_round } else { next_round };
        round.insert(group, append);
        self.added.notify_one();
    }

    /// Drops the news of a group, because a later append is sent.
    pub(super) fn remove(&self, group: GroupId) {
        let mut waiting = self.waiting.lock();
        waiting.this_round.remove(&group);
        waiting.next_round.remove(&group);
    }

    /// Waits for news, and then for a round. Returns what was not removed meanwhile.
    pub(super) async fn due(&self) -> Appends {
        while !self.begin_round() {
            self.added.notified().await;
        }
        tokio::time::sleep(ROUND).await;
        std::mem::take(&mut self.waiting.lock().this_round)
    }

    /// Returns whether the round has any news.
    fn begin_round(&self) -> bool {
        let Waiting { this_round, next_round } = &mut *self.waiting.lock();
        this_round.append(next_round);
        !this_round.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

    use super::super::peer_stream::PeerStream;
    use super::super::{Callee, Request};
    use super::*;
    use crate::testing::append;

    /// Group, commit index and time of each append that arrives while `sender` runs, or soon afterwards.
    async fn arrivals(sender: impl AsyncFnOnce(&PeerStream)) -> Vec<(u64, u64, Duration)> {
        let (stream, began, mut arrived) = (PeerStream::new(10_000), Instant::now(), Vec::new());
        let mut callee = Callee::connect(&stream, 16);
        let receiver = async {
            while let Ok(Some((_, Request::Append(group, append)))) =
                tokio::time::timeout(9 * ROUND, callee.next()).await
            {
                arrived.push((group.0, append.leader_commit.unwrap().index, began.elapsed()));
            }
        };
        tokio::join!(sender(&stream), receiver);
        arrived
    }

    #[tokio::test(start_paused = true)]
    async fn a_commit_leaves_with_the_entries_that_follow() {
        let arrived = arrivals(async |stream| {
            stream.send_commit(GroupId(1), append(4, []));
            stream.send_commit(GroupId(2), append(7, []));
            sleep(ROUND / 2).await;
            drop(stream.call(Request::Append(GroupId(1), append(4, [5]))).await);
        });
        assert_eq!(arrived.await, [(1, 4, ROUND / 2), (2, 7, ROUND)]);
    }

    #[tokio::test(start_paused = true)]
    async fn the_commits_of_a_round_leave_together_after_the_next() {
        let arrived = arrivals(async |stream| {
            for group in 1..=3 {
                stream.send_commit(GroupId(group), append(4, []));
                sleep(ROUND / 4).await;
            }
        });
        assert_eq!(arrived.await, [(1, 4, ROUND), (2, 4, 2 * ROUND), (3, 4, 2 * ROUND)]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_newer_commit_does_not_extend_the_wait() {
        let arrived = arrivals(async |stream| {
            for commit in 1..=3 {
                stream.send_commit(GroupId(1), append(commit, []));
                sleep(ROUND / 4).await;
            }
        });
        assert_eq!(arrived.await, [(1, 3, ROUND)]);
    }
}
