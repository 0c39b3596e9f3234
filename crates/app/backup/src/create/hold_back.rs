//! Keeps a backup [consistent](crate::consistency) when it lacks records, or states that it is not. Pure.
//!
//! Any reader may write to any stream. While a schedule carries a stream over, it therefore keeps all positions of its
//! previous backup, which has their output.
//!
//! Holds: positions that are carried over keep the doubts of the backup that they come from.

use thalweg_client::UnixMillis;

use super::carry::Earlier;
use super::stream_copy::Copied;
use super::{Run, Saved};
use crate::Stale;
use crate::consistency::{Consistency, Rank};
use crate::follow::Positions;
use crate::manifest::StreamContent;
use crate::scheduled::previous::Previous;

const OVERTAKEN: &str = "records were deleted, or readers were moved, after the positions were read";
const NO_EARLIER_POSITIONS: &str =
    "a stream is stale, and no earlier backup has all lease tables and topics of positions";

impl Run<'_> {
    /// Holds the positions back if necessary. `set_back_ms` is the time of the last rollback of the cluster.
    pub(super) fn settle_positions(&mut self, set_back_ms: Option<u64>) -> Consistency {
        let mut consistency = Consistency::default();
        if self.how.schedule.is_some() {
            // Positions from before a rollback stand for output that is gone.
            let previous = self.previous.as_ref().filter(|previous| previous.backup.set_back_ms == set_back_ms);
            consistency = self.saved.hold_back(previous);
        }
        let doubts = consistency.lacks_output.take().into_iter().chain(self.missing_output());
        Consistency { lacks_output: doubts.min_by_key(|doubt| doubt.complete_until_ms), ..consistency }
    }

    /// The output that is missing although no position was held back for it.
    fn missing_output(&self) -> Option<Stale> {
        let Saved { streams, tables, .. } = &self.saved;
        let copies = || streams.copied.values();
        if tables.is_empty() && !copies().any(|copied| has_positions(&copied.content)) {
            return None;
        }
        let oldest = copies().map(|copied| copied.content.definition.created_at).fold(self.how.now, Ord::min);
        let unprotected = copies().filter(|copied| self.how.schedule.is_none() || copied.has_hole);
        let stale_since = unprotected.filter_map(|copied| Some(copied.stale.as_ref()?.complete_until_ms)).min();
        let lacks_shards = copies().any(|copied| copied.stale.is_none() && !copied.missing_shards.is_empty());
        let (since, why) = match stale_since {
            _ if lacks_shards || !streams.missing.is_empty() => (oldest, "whole streams or shards could not be read"),
            Some(since_ms) => (UnixMillis(since_ms), "a stream could not be copied completely"),
            None if self.how.without_majority => (self.how.now, "no majority has confirmed the newest records"),
            None if streams.are_positions_outdated => (self.how.now, OVERTAKEN),
            None if !self.is_of_all() => (oldest, "they may write to streams that were not selected"),
            None => return None,
        };
        Some(Stale { complete_until_ms: since.0, why: why.to_owned() })
    }
}

impl Saved {
    fn hold_back(&mut self, previous: Option<&Previous>) -> Consistency {
        let behind = self.streams.copied.iter().filter(|(_, copied)| copied.is_behind);
        let behind = behind.filter_map(|(name, copied)| Some((copied.stale.as_ref()?.complete_until_ms, name)));
        let Some((complete_until_ms, name)) = behind.min() else { return Consistency::default() };
        let why = format!("positions are held back until stream {name} can be copied again");
        let mut doubt = None;
        for copied in self.streams.copied.values_mut() {
            let earlier = Earlier::in_previous(previous, &copied.content.definition);
            if earlier.is_some_and(|earlier| earlier.has_purged_input(&copied.content)) {
                doubt = Some(OVERTAKEN);
            }
            let limits = earlier.map(|earlier| Positions::of(earlier.content)).unwrap_or_default();
            Positions::of(&copied.content).not_beyond(&limits).write_into(&mut copied.content);
            match (Rank::of(&copied.content.definition), earlier) {
                (Rank::Positions, Some(earlier)) => carry_whole(copied, earlier, &why),
                (Rank::Positions, None) => doubt = Some(NO_EARLIER_POSITIONS),
                _ => {}
            }
        }
        let backup = previous.map(|previous| &previous.backup);
        for table in &mut self.tables {
            match backup.and_then(|backup| backup.tables.iter().find(|old| old.name == table.name)) {
                Some(old) if *old == *table => {}
                Some(old) => {
                    table.clone_from(old);
                    self.tables_failure.get_or_insert_with(|| why.clone());
                }
                None => doubt = Some(NO_EARLIER_POSITIONS),
            }
        }
        let already_held = backup.and_then(|backup| backup.consistency.as_ref()?.held_since_ms);
        let doubt = doubt.map(|why| Stale { complete_until_ms, why: why.to_owned() });
        Consistency {
            held_since_ms: Some(already_held.unwrap_or(complete_until_ms)),
            lacks_output: backup.and_then(|backup| backup.lacks_output()).or(doubt),
        }
    }
}

/// Replaces the copy of a stream by the earlier one, and marks it as stale.
fn carry_whole(copied: &mut Copied, earlier: Earlier<'_>, why: &str) {
    copied.content = StreamContent { scheduled: true, ..earlier.content.clone() };
    let shards = &mut copied.content.shards;
    let times = shards.iter_mut().map(|shard| *shard.complete_until_ms.get_or_insert(earlier.began_ms));
    let complete_until_ms = times.fold(earlier.began_ms, Ord::min);
    copied.missing_shards = shards.iter().map(|shard| shard.shard).collect();
    let why = copied.stale.take().map_or_else(|| why.to_owned(), |own| own.why);
    copied.stale = Some(Stale { complete_until_ms, why });
}

fn has_positions(content: &StreamContent) -> bool {
    let has_jobs = content.jobs.as_ref().is_some_and(|jobs| !jobs.is_empty());
    has_jobs || !content.definition.groups.is_empty() || Rank::of(&content.definition) != Rank::Output
}
