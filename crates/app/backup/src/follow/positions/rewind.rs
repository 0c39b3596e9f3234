//! Moves the readers of a stream back to earlier positions, when their newer output is missing. Pure.
//!
//! Holds: no reader moves forward, even if an operator has rewound it since. Deliveries stay where they are, because their
//! output is outside the cluster.

use std::collections::BTreeMap;

use thalweg_client::ShardId;
use thalweg_client::backup::{GroupCommits, JobKind, JobPosition};

use super::{InShard, Positions};

/// The newest commit and its text, by group and partition.
type Commits<'a> = BTreeMap<(&'a str, u32), (u64, Option<&'a String>)>;

impl Positions {
    /// Each reader at the earlier of its two positions. A reader that `limits` lacks starts from its beginning.
    pub(crate) fn not_beyond(mut self, limits: &Positions) -> Positions {
        let none = InShard::default();
        let mut old_shards = limits.shards.iter().peekable();
        let mut old_commits = Commits::new();
        for (id, shard) in &mut self.shards {
            // The commit of a partition may be in an ancestor, even in one that has been deleted since.
            while let Some((_, old)) = old_shards.next_if(|(old, _): &(&ShardId, _)| **old <= *id) {
                for GroupCommits { group, offsets, texts, .. } in &old.commits {
                    old_commits
                        .extend(offsets.iter().map(|(at, offset)| ((group.as_str(), *at), (*offset, texts.get(at)))));
                }
            }
            shard.commits.retain(|commits| !limits.lacks_groups.contains(&commits.group));
            shard.commits.iter_mut().for_each(|commits| limit_commits(commits, &old_commits));
            shard.limit_cursors(limits.shards.get(id).unwrap_or(&none));
        }
        Positions { is_rewound: limits.is_rewound, lacks_groups: limits.lacks_groups.clone(), ..self }
    }
}

impl InShard {
    fn limit_cursors(&mut self, limits: &InShard) {
        let groups = self.groups.iter().filter_map(|new| {
            let old = limits.groups.iter().find(|old| old.group == new.group)?;
            Some(std::cmp::min_by_key(old, new, |position| (position.finished, position.done)).clone())
        });
        self.groups = groups.collect();
        let progress =
            |job: &&JobPosition| (job.queue.as_ref().map(|it| it.next), job.cursor.finished, job.cursor.done);
        let jobs = self.jobs.iter().filter_map(|new| {
            if new.cursor.group.starts_with(&JobKind::Deliver.group_name("")) {
                return Some(new.clone());
            }
            let old = limits.jobs.iter().find(|old| old.cursor.group == new.cursor.group)?;
            Some(std::cmp::min_by_key(old, new, progress).clone())
        });
        self.jobs = jobs.collect();
    }
}

/// A partition without an earlier commit returns to offset 0, because a consumer without a commit may start at the end.
fn limit_commits(commits: &mut GroupCommits, limits: &Commits<'_>) {
    for (partition, offset) in &mut commits.offsets {
        let (limit, text) = limits.get(&(commits.group.as_str(), *partition)).copied().unwrap_or_default();
        if limit <= *offset {
            *offset = limit;
            commits.texts.remove(partition);
            commits.texts.extend(text.map(|text| (*partition, text.clone())));
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use proptest::prelude::*;
    use thalweg_client::backup::{GroupPosition, QueuePosition};
    use thalweg_types::{SequenceNumber, UnixMillis};

    use super::*;

    /// A reader of each kind at `index` of one shard, and a delivery at `delivered`.
    pub(crate) fn readers(shard: u32, index: u64, delivered: u64) -> Positions {
        let cursor = |group: &str, index| {
            let done = Some(SequenceNumber::new(UnixMillis(0), ShardId(shard), index, 0, UnixMillis(0)));
            GroupPosition { group: group.to_owned(), token: 1, done, finished: false }
        };
        let job = |cursor, queue| JobPosition { cursor, note: String::new(), is_note_masked: false, queue };
        let mut commits = GroupCommits::default();
        commits.offsets.insert(3, index);
        commits.texts.insert(3, index.to_string());
        let jobs = vec![
            job(cursor("deliver:lake", delivered), None),
            job(cursor("trigger:mail", index), None),
            job(cursor("queue:crm", 2), Some(QueuePosition { next: (index, 0), open: Vec::new() })),
        ];
        let readers =
            InShard { groups: vec![cursor("billing", index)], commits: vec![commits], jobs, ..InShard::default() };
        Positions { shards: [(ShardId(shard), readers)].into(), ..Positions::default() }
    }

    proptest! {
        #[test]
        fn every_reader_but_a_delivery_gets_the_earlier_position(old in 2..9u64, new in 2..9u64) {
            prop_assert_eq!(readers(0, new, new).not_beyond(&readers(0, old, old)), readers(0, old.min(new), new));
        }
    }

    #[test]
    fn in_a_new_shard_cursors_start_over_and_commits_continue_those_of_the_parent() {
        for (limits, offset) in [(readers(0, 5, 5), 5), (Positions::default(), 0)] {
            let child = &readers(1, 9, 9).not_beyond(&limits).shards[&ShardId(1)];
            assert_eq!((child.groups.len(), child.jobs.len(), child.commits[0].offsets[&3]), (0, 1, offset));
        }
    }
}
