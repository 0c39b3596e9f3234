//! Keeps the positions of triggers consistent with their dead-letter streams when those are stale. Pure.
//!
//! Holds: in a scheduled backup, a trigger is never past a record whose dead letter the backup lacks. While the
//! dead-letter stream is stale, the trigger keeps the positions of the previous backup, for which the same was true.

use std::collections::BTreeSet;

use thalweg_client::StreamName;

use super::carry::Earlier;
use crate::jobs;
use crate::manifest::StreamContent;

/// Moves the triggers that write dead letters to one of the `stale` streams back to their positions in the `previous`
/// backup. A trigger without a position there restarts from the position at which it was created.
pub(super) fn hold_back_triggers(
    content: &mut StreamContent,
    previous: Option<Earlier<'_>>,
    stale: &BTreeSet<StreamName>,
) {
    let triggers = content.jobs.iter().flatten();
    for trigger in triggers.filter(|job| jobs::dead_letters(job).is_some_and(|stream| stale.contains(&stream))) {
        let name = &trigger.group.name;
        for at in 0..content.shards.len() {
            let id = content.shards[at].shard;
            let old = previous
                .filter(|previous| previous.has_same_reader(content, name, id))
                .and_then(|previous| previous.shard(id)?.jobs.iter().find(|job| job.cursor.group == *name));
            let positions = &mut content.shards[at].jobs;
            positions.retain(|job| job.cursor.group != *name);
            positions.extend(old.cloned());
        }
    }
}
