//! The positions of jobs: how a backup reads them from several shards, and what a restore keeps of them.
//!
//! A delivery notes an object in all shards that have records in it, and completes it only once. A backup reads the shards
//! at different times, so it may see the plan of an object and miss a note that belongs to it. That shard would then move
//! on by itself, and the object would count as written.
//!
//! Holds: a delivery has all its notes of one moment in a backup, or none. Without notes it loses no record, and may
//! deliver those of a begun object a second time.

use std::collections::BTreeSet;

use futures::{StreamExt, TryStreamExt};
use thalweg_client::StreamName;
use thalweg_client::backup::{JobPosition, JobResource, SavedJob};

use crate::BackupError;
use crate::create::POSITIONS_MAX;
use crate::source::ShardSource;

/// The positions of all jobs, for each shard.
type ByShard = Vec<Vec<JobPosition>>;

/// `None` if a node of an earlier version leads one of the shards.
pub(crate) async fn positions(shards: &[ShardSource<'_>], jobs: &[SavedJob]) -> Result<Option<ByShard>, BackupError> {
    let read = || async move {
        let calls: Vec<_> = shards.iter().map(|shard| shard.job_positions(jobs)).collect();
        let answers: Vec<_> = futures::stream::iter(calls).buffered(POSITIONS_MAX).try_collect().await?;
        Ok::<Option<ByShard>, BackupError>(answers.into_iter().collect())
    };
    let Some(first) = read().await? else { return Ok(None) };
    let is_whole = shards.iter().all(|shard| shard.is_confirmed() && !shard.is_lost());
    if !is_whole || notes(&first).is_empty() {
        return Ok(Some(with_steady_notes(&ByShard::new(), first)));
    }
    Ok(read().await?.map(|second| with_steady_notes(&first, second)))
}

/// The job, the shard and the text of each note.
fn notes(read: &ByShard) -> BTreeSet<(&str, usize, &str)> {
    let all = read.iter().enumerate().flat_map(|(shard, jobs)| jobs.iter().map(move |job| (shard, job)));
    let noted = all.filter(|(_, job)| !job.note.is_empty());
    noted.map(|(shard, job)| (job.cursor.group.as_str(), shard, job.note.as_str())).collect()
}

/// The second reading, without the notes of jobs for which any note differs from the first, or has a masked address.
fn with_steady_notes(first: &ByShard, mut second: ByShard) -> ByShard {
    let mut unusable: BTreeSet<String> =
        notes(first).symmetric_difference(&notes(&second)).map(|(job, ..)| (*job).to_owned()).collect();
    unusable.extend(second.iter().flatten().filter(|job| job.is_note_masked).map(|job| job.cursor.group.clone()));
    second.iter_mut().flatten().filter(|job| unusable.contains(&job.cursor.group)).for_each(|job| job.note.clear());
    second
}

/// The log indexes of the batches in which queues have open records.
pub(crate) fn open_batches(positions: &[JobPosition]) -> BTreeSet<u64> {
    positions.iter().flat_map(|job| &job.queue).flat_map(|queue| &queue.open).map(|record| record.at.0).collect()
}

/// The position without open records in batches that are not restored: the queue could never hand them out.
pub(crate) fn without_batches(mut position: JobPosition, lacking: &BTreeSet<u64>) -> JobPosition {
    if let Some(queue) = &mut position.queue {
        queue.open.retain(|record| !lacking.contains(&record.at.0));
    }
    position
}

/// The stream for the dead letters of a trigger.
pub fn dead_letters(saved: &SavedJob) -> Option<StreamName> {
    saved.group.job.as_ref()?.settings()["dead_letters"].as_str()?.parse().ok()
}

/// Those of the places, functions and schemas that these jobs use.
pub fn used_by<'j>(resources: &[JobResource], jobs: impl Iterator<Item = &'j SavedJob>) -> Vec<JobResource> {
    let used = jobs.flat_map(|saved| &saved.group.job).flat_map(|job| job.uses(resources));
    let used: BTreeSet<_> = used.map(|resource| (resource.noun(), resource.name())).collect();
    resources.iter().filter(|resource| used.contains(&(resource.noun(), resource.name()))).cloned().collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use thalweg_client::backup::{GroupPosition, OpenRecord, QueuePosition};

    use super::*;

    fn position(job: &str, note: &str) -> JobPosition {
        let cursor = GroupPosition { group: job.to_owned(), token: 1, done: None, finished: false };
        JobPosition { cursor, note: note.to_owned(), is_note_masked: note == "*", queue: None }
    }

    proptest! {
        #[test]
        fn a_delivery_keeps_all_its_notes_or_none(first in ["[a*]?"; 2], second in ["[a*]?"; 2]) {
            let read = |notes: &[String; 2]| -> ByShard {
                notes.iter().map(|note| vec![position("lake", note), position("other", "steady")]).collect()
            };
            let is_kept = first == second && !second.contains(&"*".to_owned());
            let expected = read(&if is_kept { second.clone() } else { Default::default() });
            let kept = with_steady_notes(&read(&first), read(&second));
            prop_assert_eq!(notes(&kept), notes(&expected));
        }
    }

    #[test]
    fn a_queue_forgets_open_records_that_are_not_restored() {
        let open = [3, 5, 9].map(|index| OpenRecord { at: (index, 0), ..OpenRecord::default() }).into();
        let saved = JobPosition { queue: Some(QueuePosition { next: (9, 1), open }), ..position("crm", "") };
        assert_eq!(open_batches(&[without_batches(saved, &[3, 9].into())]), [5].into());
    }
}
