//! The commits that the coordinator has recently refused for a lasting reason. It reads no clock.
//!
//! Clients commit in the background and only log a failure, so `thalweg status` reports it.
//!
//! Holds: there is one entry for each group and topic, until a commit succeeds or the group stops trying.

use thalweg_types::{StreamName, UnixMillis};

use crate::fair_table::FairTable;

const ENTRIES_MAX: usize = 1_000;
/// Clients repeat a failed automatic commit every few seconds.
const KEPT_MS: u64 = 5 * 60_000;

/// The last commit of a group in a topic, which was refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedCommit {
    /// The topic.
    pub stream: StreamName,
    /// The group. The catalog does not contain it if no commit has succeeded yet.
    pub group: String,
    /// The cause and the remedy. For a missing right, it names the access key and the action.
    pub reason: String,
    /// When the commit was refused.
    pub last: UnixMillis,
}

pub(super) struct RefusedCommits(FairTable<(StreamName, String), RefusedCommit>);

impl Default for RefusedCommits {
    fn default() -> RefusedCommits {
        RefusedCommits(FairTable::new(ENTRIES_MAX))
    }
}

impl RefusedCommits {
    /// Records a refusal. If the list is full, it replaces the oldest one of the topic that has the most.
    pub(super) fn insert(&mut self, refused: RefusedCommit) {
        let stream = refused.stream.clone();
        self.0.insert(stream.as_str(), (stream.clone(), refused.group.clone()), refused);
    }

    pub(super) fn remove(&mut self, stream: &StreamName, group: &str) {
        self.0.remove(&(stream.clone(), group.to_owned()));
    }

    pub(super) fn recent(&self, now: UnixMillis) -> impl Iterator<Item = &RefusedCommit> {
        self.0.values().filter(move |refused| refused.last >= now.minus_ms(KEPT_MS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(group: &str, at_ms: u64) -> RefusedCommit {
        let stream = "orders".parse().unwrap();
        RefusedCommit { stream, group: group.to_owned(), reason: "denied".to_owned(), last: UnixMillis(at_ms) }
    }

    fn groups(refused: &RefusedCommits, now_ms: u64) -> Vec<&str> {
        refused.recent(UnixMillis(now_ms)).map(|refused| refused.group.as_str()).collect()
    }

    #[test]
    fn a_refusal_is_reported_until_a_commit_succeeds_or_the_group_stops_trying() {
        let mut refused = RefusedCommits::default();
        for (group, at_ms) in [("stopped", 0), ("trying", 0), ("fixed", 0), ("trying", 5_000)] {
            refused.insert(refusal(group, at_ms));
        }
        refused.remove(&"orders".parse().unwrap(), "fixed");
        assert_eq!(groups(&refused, KEPT_MS), ["stopped", "trying"]);
        assert_eq!(groups(&refused, KEPT_MS + 1), ["trying"]);
    }

    #[test]
    fn a_full_list_keeps_the_newest_refusals() {
        let mut refused = RefusedCommits::default();
        for nth in 0..=ENTRIES_MAX as u64 {
            refused.insert(refusal(&nth.to_string(), nth));
        }
        let kept = groups(&refused, KEPT_MS);
        assert_eq!((kept.len(), kept.contains(&"0")), (ENTRIES_MAX, false));
    }
}
