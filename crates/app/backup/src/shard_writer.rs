//! Writes batches into a shard that is loading, and seals it. Restores and standbys share this.
//!
//! Holds: each call can be repeated, and writes nothing twice.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_client::backup::{
    GroupCommits, GroupPosition, JobPosition, LOAD_BYTES_MAX, LoadBatches, LoadingShard, RestoringStream, StoredBatch,
};
use thalweg_client::{Client, UnixMillis};
use thalweg_types::compression::uncompressed_len;

use crate::{BackupError, jobs};

/// Most indexes without a batch before a batch of a page. All gaps of a page must stay below what a node accepts.
const GAP_MAX: u64 = 1 << 10;
/// More than a message needs for a batch beside its bytes.
const BATCH_FRAME_BYTES: usize = 64;

/// A loading shard, and the way to it.
#[derive(Clone, Copy)]
pub struct ShardTarget<'a> {
    /// The client of its cluster.
    pub client: &'a Client,
    /// Its stream.
    pub stream: &'a RestoringStream,
    /// The generations of the jobs that the stream gets, by group.
    pub jobs: &'a BTreeMap<String, u64>,
    /// The shard and its node.
    pub to: &'a LoadingShard,
}

/// Writes the log of one shard.
pub(crate) struct ShardWriter<'a> {
    pub(crate) target: ShardTarget<'a>,
    /// Where the log begins, if it has no beginning yet.
    pub(crate) first_index: u64,
}

impl ShardWriter<'_> {
    /// The index from which on the shard lacks batches.
    pub(crate) async fn next_index(&self) -> Result<u64, BackupError> {
        self.load(LoadBatches::default()).await
    }

    /// As [`next_index`](Self::next_index). If the source has deleted records, the shard also drops its batches below the
    /// first index, because retention may never remove them.
    pub(crate) async fn follow_deletions(&self, start_offsets: &BTreeMap<u32, u64>) -> Result<u64, BackupError> {
        let ShardTarget { client, stream, to, .. } = self.target;
        let load = LoadBatches { first_index: self.first_index, ..LoadBatches::default() };
        Ok(client.backups().load_with_start_offsets(stream, to, load, Vec::new(), Vec::new(), start_offsets).await?)
    }

    /// Whether the shard has completely loaded the base with this cut, or a later one.
    pub(crate) async fn has_base(&self, cut_index: u64) -> Result<bool, BackupError> {
        let ShardTarget { client, stream, to, .. } = self.target;
        Ok(client.backups().loaded_cut(stream, to, self.first_index).await? >= cut_index)
    }

    /// Writes those of the batches that are not below `next`, and returns the new next index.
    pub(crate) async fn write(&self, mut next: u64, batches: Vec<(StoredBatch, usize)>) -> Result<u64, BackupError> {
        let new: Vec<StoredBatch> =
            batches.into_iter().map(|(stored, _)| stored).filter(|stored| stored.index >= next).collect();
        for batches in pages(new) {
            if let Some(first) = batches.first() {
                self.pass_over(next, first.index).await?;
            }
            next = self.load(LoadBatches { batches, ..LoadBatches::default() }).await?;
        }
        Ok(next)
    }

    /// Ends the log with its start offsets and the positions of its readers. It lacks the batches at the indexes `lacking`.
    pub(crate) async fn seal(
        &self,
        closed: UnixMillis,
        groups: &[GroupPosition],
        commits: &[GroupCommits],
        start_offsets: &BTreeMap<u32, u64>,
        jobs: &[JobPosition],
        lacking: &BTreeSet<u64>,
    ) -> Result<(), BackupError> {
        let ShardTarget { client, stream, to, jobs: generations } = self.target;
        let (first_index, positions) = (self.first_index, groups.to_vec());
        let last = LoadBatches { first_index, closed: Some(closed), positions, ..LoadBatches::default() };
        let restored = |job: &JobPosition| {
            Some((*generations.get(&job.cursor.group)?, jobs::without_batches(job.clone(), lacking)))
        };
        let jobs = jobs.iter().filter_map(restored).collect();
        client.backups().load_with_start_offsets(stream, to, last, jobs, commits.to_vec(), start_offsets).await?;
        Ok(())
    }

    async fn load(&self, load: LoadBatches) -> Result<u64, BackupError> {
        let ShardTarget { client, stream, to, .. } = self.target;
        Ok(client.backups().load(stream, to, LoadBatches { first_index: self.first_index, ..load }).await?)
    }

    /// Continues at `index`, however many batches are missing before it.
    async fn pass_over(&self, mut next: u64, index: u64) -> Result<(), BackupError> {
        while index.saturating_sub(next) > GAP_MAX {
            let passed = self.load(LoadBatches { continue_at: Some(index), ..LoadBatches::default() }).await?;
            if passed <= next {
                break;
            }
            next = passed;
        }
        Ok(())
    }
}

/// Divides batches into pages that fit into a message, with at least one batch each. Their length without compression
/// counts, because the node decompresses a page to check it. A large gap between indexes ends a page.
fn pages(batches: Vec<StoredBatch>) -> Vec<Vec<StoredBatch>> {
    let (mut pages, mut bytes, mut next): (Vec<Vec<StoredBatch>>, usize, u64) = (Vec::new(), 0, 0);
    for batch in batches {
        // An envelope can be longer than the batch in it.
        let batch_bytes = uncompressed_len(&batch.batch).max(batch.batch.len()) + BATCH_FRAME_BYTES;
        bytes += batch_bytes;
        let follows = batch.index - next <= GAP_MAX;
        next = batch.index + 1;
        match pages.last_mut() {
            Some(page) if bytes <= LOAD_BYTES_MAX && follows => page.push(batch),
            _ => {
                bytes = batch_bytes;
                pages.push(vec![batch]);
            }
        }
    }
    pages
}
