//! The positions of the groups and jobs of a stream, as a standby keeps them in its catalog until it seals its shards.
//!
//! Holds: a queue that does not fit is moved back to its oldest open record. It then repeats records, and loses none.
//! Commits of Kafka's groups cannot be moved back. If they do not fit, their texts are left out, and then whole groups.
//! Start offsets are always kept, because deleted records would otherwise return.
//!
//! The positions of a backup apply only once the whole backup is loaded, because their output may be in any stream.

mod deleted;
mod rewind;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use thalweg_client::backup::{GroupCommits, GroupPosition, JobPosition};
use thalweg_client::{ShardId, UnixMillis};

use crate::agreement::Retirement;
use crate::manifest::{FIRST_INDEX, ShardContent, StreamContent};
use crate::shard_writer::{ShardTarget, ShardWriter};
use crate::{BackupError, jobs};
pub(crate) use deleted::Deleted;

/// Bytes of one stream from which on its positions are cut down. Every node gets them with each backup.
const BYTES_MAX: usize = 256 * 1024;

/// The positions in all shards of a stream.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Positions {
    shards: BTreeMap<ShardId, InShard>,
    /// Whether queues were moved back, or commits or their texts were left out, so that the backup has better positions.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_rewound: bool,
    /// The groups of Kafka whose commits were left out. Without them, their clients may skip records.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lacks_groups: Vec<String>,
    /// In a fallback: whether records that its readers have to process again may have been deleted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_input: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    fallback: Option<Box<Fallback>>,
}

/// The positions that apply until the backup of this time is loaded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Fallback {
    until: UnixMillis,
    positions: Positions,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct InShard {
    first_index: u64,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    groups: Vec<GroupPosition>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    commits: Vec<GroupCommits>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    jobs: Vec<JobPosition>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    start_offsets: BTreeMap<u32, u64>,
    /// In a compacted topic: the cut of a base without which the shard lacks keys or has outdated ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    required_cut: Option<u64>,
    #[serde(default, skip_serializing_if = "Retirement::is_none")]
    retired: Retirement,
    /// Set if the standby may have loaded records below this index from objects that the source has retired since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    outdated_until: Option<u64>,
}

impl InShard {
    fn of(shard: &ShardContent) -> InShard {
        InShard {
            first_index: shard.first_readable(),
            groups: shard.positions.clone(),
            commits: shard.commits.clone(),
            jobs: shard.jobs.clone(),
            start_offsets: shard.start_offsets.clone(),
            required_cut: None,
            retired: shard.retired,
            outdated_until: None,
        }
    }
}

impl Positions {
    pub(crate) fn of(content: &StreamContent) -> Positions {
        let shards = content.shards.iter().map(|shard| (shard.shard, InShard::of(shard)));
        Positions { shards: shards.collect(), ..Positions::default() }
    }

    /// The reverse of [`Positions::of`].
    pub(crate) fn write_into(mut self, content: &mut StreamContent) {
        for entry in &mut content.shards {
            let shard = self.shards.remove(&entry.shard).unwrap_or_default();
            entry.positions = shard.groups;
            entry.commits = shard.commits;
            entry.jobs = shard.jobs;
        }
    }

    /// Keeps the readers at the `current` positions until the backup of the time `until` is loaded.
    pub fn with_fallback(mut self, current: &Positions, until: UnixMillis) -> Positions {
        let positions = self.clone().not_beyond(current);
        self.fallback = (positions.shards != self.shards).then(|| Box::new(Fallback { until, positions }));
        self
    }

    /// The positions that apply instead of these, given the time of the last backup that was `loaded` as a whole.
    pub fn fallback(&self, loaded: Option<UnixMillis>) -> Option<&Positions> {
        self.fallback.as_ref().filter(|fallback| loaded < Some(fallback.until)).map(|fallback| &fallback.positions)
    }

    /// Notes the shards whose objects `content` has replaced since the standby stored the `known` positions. The note stays
    /// until the source has deleted all records that the standby may have loaded by then.
    pub(super) fn note_outdated(&mut self, content: &StreamContent, known: &Positions) {
        for entry in &content.shards {
            let Some((new, old)) = self.shards.get_mut(&entry.shard).zip(known.shards.get(&entry.shard)) else {
                continue;
            };
            let is_replaced = new.retired.supersedes(old.retired);
            if !is_replaced {
                new.retired = old.retired;
            }
            // A copy that has failed halfway ends before the retired objects.
            let until = is_replaced.then(|| entry.next_index.max(new.retired.next_index)).max(old.outdated_until);
            new.outdated_until = until.filter(|until| new.first_index < *until);
        }
    }

    /// Whether the standby with these [encoded](Positions::encode) positions may lack records that a repair has restored.
    pub fn is_outdated(json: &str) -> bool {
        // Status reports check every stream, so decoding must be the exception.
        json.contains("outdated_until")
            && Positions::decode(json).is_ok_and(|it| it.shards.values().any(|shard| shard.outdated_until.is_some()))
    }

    pub(super) fn require_base(&mut self, shard: ShardId, cut_index: u64) {
        self.shards.entry(shard).or_default().required_cut = Some(cut_index);
    }

    /// Whether a shard of a compacted topic must not open before it has loaded a certain base.
    pub fn requires_base(&self, shard: ShardId) -> bool {
        self.shards.get(&shard).is_some_and(|shard| shard.required_cut.is_some())
    }

    /// Whether the shard has the base that it [requires](Self::requires_base).
    pub async fn has_base(&self, target: ShardTarget<'_>) -> Result<bool, BackupError> {
        match self.shards.get(&target.to.shard) {
            Some(&InShard { first_index, required_cut: Some(cut), .. }) => {
                ShardWriter { target, first_index }.has_base(cut).await
            }
            _ => Ok(true),
        }
    }

    /// The positions as JSON.
    pub fn encode(mut self) -> String {
        let mut fallback = self.fallback.take();
        fallback.iter_mut().for_each(|fallback| fallback.positions.cut_down());
        self.cut_down();
        json(&Positions { fallback, ..self })
    }

    fn cut_down(&mut self) {
        for cut_down in [Positions::rewind_queues, Positions::drop_texts, Positions::drop_largest_groups] {
            if json(&*self).len() <= BYTES_MAX {
                return;
            }
            cut_down(self);
        }
    }

    fn rewind_queues(&mut self) {
        for queue in self.shards.values_mut().flat_map(|shard| &mut shard.jobs).flat_map(|job| &mut job.queue) {
            self.is_rewound |= !queue.open.is_empty();
            queue.next = queue.open.drain(..).map(|record| record.at).fold(queue.next, Ord::min);
        }
    }

    fn drop_texts(&mut self) {
        for commits in self.shards.values_mut().flat_map(|shard| &mut shard.commits) {
            self.is_rewound |= !commits.texts.is_empty();
            commits.texts.clear();
        }
    }

    /// Leaves out groups of Kafka until the commits of the others fit.
    fn drop_largest_groups(&mut self) {
        let mut sizes = BTreeMap::<String, usize>::new();
        for commits in self.shards.values().flat_map(|shard| &shard.commits) {
            *sizes.entry(commits.group.clone()).or_default() += json(commits).len();
        }
        let mut sizes = Vec::from_iter(sizes);
        sizes.sort_by_key(|(_, bytes)| *bytes);
        let mut left: usize = sizes.iter().map(|(_, bytes)| bytes).sum();
        while left > BYTES_MAX
            && let Some((group, bytes)) = sizes.pop()
        {
            self.shards.values_mut().for_each(|shard| shard.commits.retain(|commits| commits.group != group));
            self.is_rewound = true;
            self.lacks_groups.push(group);
            left -= bytes;
        }
    }

    /// Decodes the result of [`Positions::encode`].
    pub fn decode(json: &str) -> Result<Positions, BackupError> {
        let damaged =
            |error: serde_json::Error| BackupError::Damaged { object: "positions".to_owned(), what: error.to_string() };
        serde_json::from_str(json).map_err(damaged)
    }

    /// Ends the log of a shard with its positions. Returns the index from which on it lacks batches of the source.
    pub async fn seal(&self, target: ShardTarget<'_>, closed: UnixMillis) -> Result<u64, BackupError> {
        let none = InShard { first_index: FIRST_INDEX, ..InShard::default() };
        let InShard { first_index, groups, commits, jobs, start_offsets, .. } =
            self.shards.get(&target.to.shard).unwrap_or(&none);
        let writer = ShardWriter { target, first_index: *first_index };
        let loaded = *first_index..writer.next_index().await?;
        let lacking: BTreeSet<u64> =
            jobs::open_batches(jobs).into_iter().filter(|index| !loaded.contains(index)).collect();
        writer.seal(closed, groups, commits, start_offsets, jobs, &lacking).await?;
        // Only now can no other node add batches.
        writer.next_index().await
    }
}

fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("its keys are numbers")
}

#[cfg(test)]
mod tests {
    use thalweg_client::backup::{OpenRecord, QueuePosition};

    use super::*;

    fn with_open(records: u64) -> Positions {
        let open = (0..records).map(|number| OpenRecord { at: (7 + number, 1), ..OpenRecord::default() }).collect();
        let cursor = GroupPosition { group: "queue:crm".to_owned(), token: 0, done: None, finished: false };
        let queue = Some(QueuePosition { next: (1 << 20, 0), open });
        let jobs = vec![JobPosition { cursor, note: String::new(), is_note_masked: false, queue }];
        in_one_shard(InShard { first_index: 2, jobs, ..InShard::default() })
    }

    fn in_one_shard(shard: InShard) -> Positions {
        Positions { shards: [(ShardId(3), shard)].into(), ..Positions::default() }
    }

    fn committed(group: &str, partitions: u32, text: &str) -> GroupCommits {
        let mut commits = GroupCommits::default();
        commits.group.push_str(group);
        commits.offsets.extend((0..partitions).map(|partition| (partition, 1 << 52)));
        commits.texts.extend((0..partitions).filter(|_| !text.is_empty()).map(|partition| (partition, text.into())));
        commits
    }

    #[test]
    fn commits_that_do_not_fit_lose_their_texts_first_and_then_the_largest_group() {
        let kept = |commits| {
            let mut kept =
                Positions::decode(&in_one_shard(InShard { commits, ..InShard::default() }).encode()).unwrap();
            (kept.shards.remove(&ShardId(3)).unwrap().commits, kept.is_rewound, kept.lacks_groups)
        };
        assert_eq!(kept(vec![committed("a", 1_000, "x")]), (vec![committed("a", 1_000, "x")], false, vec![]));
        let long = "x".repeat(300);
        assert_eq!(kept(vec![committed("a", 1_000, &long)]), (vec![committed("a", 1_000, "")], true, vec![]));
        let two = vec![committed("a", 10_000, ""), committed("b", 5_000, "")];
        assert_eq!(kept(two), (vec![committed("b", 5_000, "")], true, vec!["a".to_owned()]));
    }

    #[test]
    fn a_queue_with_too_many_open_records_goes_back_to_the_oldest() {
        assert_eq!(Positions::decode(&with_open(100).encode()).unwrap(), with_open(100));
        let rewound = Positions::decode(&with_open(20_000).encode()).unwrap();
        assert!(rewound.is_rewound);
        assert_eq!(rewound.shards[&ShardId(3)].jobs[0].queue, Some(QueuePosition { next: (7, 1), open: Vec::new() }));
    }
}
