//! Holds a recovery back while the nodes may still elect a leader. If they elected one during the recovery, the founder
//! and the others would continue as two clusters.
//!
//! Holds: a recovery is only delayed. Nodes that appear able to elect a leader, but do not, can be recovered after
//! [`ELECTION_WAIT`].

use std::time::Duration;

use thalweg_proto::peer::{LogEnd, SurveyRun};
use thalweg_raft::Fence;
use tokio::time::Instant;

use super::plan::{Disk, fence};

/// Long enough for many elections, even on a busy machine.
const ELECTION_WAIT: Duration = Duration::from_secs(60);

/// A node's process, and the end of its log of the controller. A restart changes the first, and an election the second.
type Progress = (Option<SurveyRun>, Option<LogEnd>);

/// Remembers since when the nodes have made no progress towards a leader.
#[derive(Debug, Default)]
pub(crate) struct ElectionWatch {
    seen: Option<(Vec<Progress>, Instant)>,
}

impl ElectionWatch {
    /// How long a recovery with these members still has to wait.
    pub(crate) fn wait(&mut self, members: &[&Disk], now: Instant) -> Duration {
        let progress = Vec::from_iter(members.iter().map(|disk| (disk.survey.run, disk.controller().cloned())));
        let unchanged = self.seen.take().filter(|(seen, _)| *seen == progress);
        let (_, since) = self.seen.insert(unchanged.unwrap_or((progress, now)));
        // Each log may name other voters, and the nodes may elect by any of them.
        let mut logs = members.iter().filter_map(|disk| disk.controller());
        if logs.any(|log| !log.voters.is_empty() && log.voters.iter().all(|set| may_elect(members, &set.nodes))) {
            ELECTION_WAIT.saturating_sub(now - *since)
        } else {
            Duration::ZERO
        }
    }
}

/// An election needs a majority without fences. Failing that, the voters can compare their logs if all of them respond,
/// and if at most one besides the candidate has a gap.
fn may_elect(members: &[&Disk], voters: &[u64]) -> bool {
    let logs = members.iter().filter(|disk| voters.contains(&disk.survey.node_id)).map(|disk| disk.controller());
    let fences = Vec::from_iter(logs.map(|log| log.map_or(Fence::Gap, fence)));
    let count = |wanted: Fence| fences.iter().filter(|fence| **fence == wanted).count();
    let can_compare = fences.len() == voters.len() && count(Fence::Gap) <= 2 && count(Fence::Gap) < voters.len();
    2 * count(Fence::None) > voters.len() || can_compare
}

#[cfg(test)]
mod tests {
    use thalweg_proto::peer::SurveyFence::{self, Gap, InDoubt, Unspecified as Sound};
    use thalweg_proto::peer::{SurveyResponse, Voters};

    use super::*;

    /// The wait for the first nodes of three voters.
    fn wait(watch: &mut ElectionWatch, fences: &[SurveyFence], term: u64, now: Instant) -> Duration {
        let disks = Vec::from_iter(fences.iter().zip(1..).map(|(fence, node_id)| {
            let voters = vec![Voters { nodes: vec![1, 2, 3] }];
            let logs = vec![LogEnd { group: 0, term, index: 9, fence: (*fence).into(), voters, trimmed_index: 0 }];
            Disk { survey: SurveyResponse { node_id, logs, ..SurveyResponse::default() }, ..Disk::default() }
        }));
        watch.wait(&Vec::from_iter(&disks), now)
    }

    #[test]
    fn only_nodes_that_may_elect_a_leader_have_to_wait() {
        let first_wait = |fences| wait(&mut ElectionWatch::default(), fences, 1, Instant::now());
        for able in [&[Sound, Sound][..], &[Sound, InDoubt, InDoubt], &[InDoubt, Gap, Gap]] {
            assert_eq!(first_wait(able), ELECTION_WAIT, "{able:?}");
        }
        for unable in [&[Sound][..], &[Sound, InDoubt], &[Gap, Gap, Gap], &[Gap, Gap, Gap, Sound, Sound]] {
            assert_eq!(first_wait(unable), Duration::ZERO, "{unable:?}");
        }
    }

    #[test]
    fn the_wait_ends_without_an_election_and_begins_again_after_one() {
        let (mut watch, start) = (ElectionWatch::default(), Instant::now());
        let mut after = |elapsed: Duration, term| wait(&mut watch, &[Sound, Sound], term, start + elapsed);
        assert_eq!(after(Duration::ZERO, 1), ELECTION_WAIT);
        assert_eq!(after(ELECTION_WAIT / 2, 1), ELECTION_WAIT / 2);
        assert_eq!(after(ELECTION_WAIT, 1), Duration::ZERO);
        assert_eq!(after(ELECTION_WAIT, 2), ELECTION_WAIT);
    }
}
