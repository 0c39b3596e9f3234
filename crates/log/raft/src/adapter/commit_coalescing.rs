//! Takes the appends that only carry a new commit index out of a group's stream.
//!
//! If there are no entries to carry a new commit index, openraft sends it to each follower in an append of its own, and
//! handles the reply. That costs both nodes as much as entries do. So the transport sends such an append later, if no other
//! one follows, and drops its reply. If it is lost, a heartbeat has the same news. The first append without entries stays in
//! the stream: it may be a heartbeat or a probe, and a new leader must inform its followers at once.
//!
//! Holds: no reply is invented. The follower's reply to a later append also covers the one that was taken out, which refers
//! to the same position in the log or an earlier one.

use futures::{Stream, StreamExt};
use openraft::raft::AppendEntriesRequest;

use crate::adapter::codec::TypeConfig;

type Append = AppendEntriesRequest<TypeConfig>;

/// Passes on the appends of `input` whose replies openraft needs, and gives the others to `send_later`.
pub(crate) fn divert_commits(
    input: impl Stream<Item = Append> + Send,
    mut send_later: impl FnMut(Append) + Send,
) -> impl Stream<Item = Append> + Send {
    let mut is_first = true;
    input.filter_map(move |append| {
        if append.entries.is_empty() && !std::mem::take(&mut is_first) {
            send_later(append);
            return std::future::ready(None);
        }
        std::future::ready(Some(append))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::append;

    #[tokio::test]
    async fn entries_and_the_first_commit_of_a_stream_do_not_wait() {
        let input = futures::stream::iter([append(1, [2]), append(2, []), append(2, [3]), append(3, [])]);
        let shape = |append: Append| (append.leader_commit.unwrap().index, append.entries.len());
        let mut later = Vec::new();
        let sent: Vec<_> = divert_commits(input, |append| later.push(shape(append))).map(shape).collect().await;
        assert_eq!((sent, later), (vec![(1, 1), (2, 0), (2, 1)], vec![(3, 0)]));
    }
}
