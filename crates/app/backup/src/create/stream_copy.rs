//! Copies one stream into a backup: the records of its shards up to the ends of its [`Plan`], with the planned positions.
//!
//! Holds: a shard that cannot be read fails alone. Its entry is [carried over](super::carry), and the stream is stale.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, TryStreamExt};
use thalweg_client::{ShardId, StreamDefinition};

use super::carry::{self, Earlier};
use super::plan::Plan;
use super::shard_copy::{Listed, ShardCopy};
use super::{How, POSITIONS_MAX};
use crate::agreement::Findings;
use crate::location::Store;
use crate::manifest::{ShardContent, StreamContent};
use crate::source::{ShardEnd, StreamSource};
use crate::store::Found;
use crate::tiered::Coverage;
use crate::{BackupError, Progress, Stale, layout, set_back};

/// A stream whose record objects are written.
pub(super) struct Copied {
    pub(super) content: StreamContent,
    pub(super) missing_shards: Vec<ShardId>,
    pub(super) stale: Option<Stale>,
    /// Whether it may lack the newest records of a shard.
    pub(super) is_behind: bool,
    /// Whether it lacks older records, because a tiered object is lost.
    pub(super) has_hole: bool,
}

/// Copies one stream.
pub(super) struct StreamCopy<'a> {
    pub(super) source: &'a StreamSource<'a>,
    pub(super) plan: &'a Plan<'a>,
    pub(super) store: &'a Store,
    pub(super) how: How<'a>,
    pub(super) earlier: Option<Earlier<'a>>,
    pub(super) findings: &'a Findings,
    pub(super) progress: &'a Progress,
}

impl StreamCopy<'_> {
    /// `Err` inside, with the reason, if a manual backup gets nothing of the stream.
    pub(super) async fn run(&self) -> Result<Result<Copied, String>, BackupError> {
        let unchecked = self.earlier.filter(|earlier| !earlier.is_trusted);
        if unchecked.is_some_and(|earlier| set_back::has_foreign_shard(earlier.content, self.source.definition())) {
            set_back::note(self.store, self.source.cluster(), self.how.now).await?;
        }
        let sources = self.source.shards().await.into_iter().zip(&self.source.definition().shards);
        let copies =
            Vec::from_iter(sources.map(|(source, shard)| ShardCopy::new(self, source, shard.closed.is_some())));
        let fixed = self.plan.ends(self.source.definition());
        let ends = Vec::from_iter(
            copies.iter().map(|copy| copy.end(fixed.and_then(|it| it.get(&copy.source.shard)).copied())),
        );
        let ends: Vec<_> = futures::stream::iter(ends).buffered(POSITIONS_MAX).try_collect().await?;
        let mut listed = self.list(&copies, &ends).await?;
        let runs = copies.iter().zip(ends).map(|(copy, end)| copy.run(end, listed.remove(&copy.source.shard)));
        let runs = Vec::from_iter(runs.enumerate().map(|(at, run)| async move { run.await.map(|shard| (at, shard)) }));
        let shards: BTreeMap<usize, ShardContent> =
            futures::stream::iter(runs).buffer_unordered(self.how.memory.shards_max).try_collect().await?;
        let content = self.with_positions(&copies, shards.into_values().collect()).await?;
        if let Some(schedule) = self.how.schedule {
            copies.iter().for_each(|copy| copy.source.watch_if_failed(&schedule.probes));
        }
        Ok(self.with_failures(&copies, content))
    }

    /// Lists the folders of all shards at once, unless the earlier copy already knows their objects.
    async fn list(
        &self,
        copies: &[ShardCopy<'_>],
        ends: &[Option<ShardEnd>],
    ) -> Result<BTreeMap<ShardId, Listed>, BackupError> {
        if self.earlier.is_some_and(|earlier| earlier.is_trusted) || ends.iter().all(Option::is_none) {
            return Ok(BTreeMap::new());
        }
        let (cluster, stream) = (self.source.cluster(), self.source.stream_id());
        let mut by_folder = BTreeMap::<String, Vec<Found>>::new();
        let mut found = self.store.found(&layout::stream_folder(cluster, stream));
        while let Some(found) = found.try_next().await? {
            let folder = found.name.as_ref().rsplit_once('/').map_or("", |(folder, _)| folder);
            by_folder.entry(folder.to_owned()).or_default().push(found);
        }
        let wanted =
            copies.iter().zip(ends).filter_map(|(copy, end)| Some((copy.source.shard, copy.coverage(end.as_ref()?)?)));
        let mut tiered = Coverage::of_stream(self.store, stream, BTreeMap::from_iter(wanted)).await?;
        let listed = |copy: &ShardCopy<'_>| {
            let id = copy.source.shard;
            let objects = by_folder.remove(layout::shard_folder(cluster, stream, id).as_ref()).unwrap_or_default();
            (id, Listed { objects, tiered: tiered.remove(&id) })
        };
        Ok(copies.iter().map(listed).collect())
    }

    async fn with_positions(
        &self,
        copies: &[ShardCopy<'_>],
        mut shards: Vec<ShardContent>,
    ) -> Result<StreamContent, BackupError> {
        let source = self.source;
        let mut definition = source.definition().clone();
        self.add_end_offsets(copies, &mut definition).await?;
        let current = source.current_definition().await?;
        // Encryption may have started, or the key may have changed, before the ends of the shards were found.
        if current.id == definition.id {
            definition.settings.encryption_key = current.settings.encryption_key;
            definition.encryption = current.encryption;
            definition.kms_keys = current.kms_keys;
            definition.keep_keys_of(source.definition());
        }
        let starts: Vec<_> = copies.iter().map(|copy| copy.source.start_offsets()).collect();
        let starts: Vec<_> = futures::stream::iter(starts).buffered(POSITIONS_MAX).try_collect().await?;
        shards.iter_mut().zip(starts).for_each(|(shard, starts)| shard.start_offsets = starts);
        let mut content = StreamContent::new(source.cluster().to_owned(), source.stream_id(), definition, shards);
        content.scheduled = self.how.schedule.is_some();
        content.jobs = source.jobs().await?;
        self.plan.add_positions(&mut content);
        Ok(content)
    }

    /// Saves where the partitions of a topic end, which their records no longer show once they have all expired.
    async fn add_end_offsets(
        &self,
        copies: &[ShardCopy<'_>],
        definition: &mut StreamDefinition,
    ) -> Result<(), BackupError> {
        let shards = definition.shards.iter_mut().zip(copies);
        let open = shards.filter(|(shard, _)| shard.closed.is_none() && self.source.definition().has_offsets(shard.id));
        let queries = Vec::from_iter(open.map(|(shard, copy)| async move {
            let ends = copy.source.end_offsets().await?.or_else(|| self.earlier?.end_offsets(shard.id));
            shard.offsets.saved_ends = ends.unwrap_or_default();
            Ok::<_, BackupError>(())
        }));
        futures::stream::iter(queries).buffer_unordered(POSITIONS_MAX).try_collect().await
    }

    /// Carries over the shards that have failed, and says how stale the stream is.
    fn with_failures(&self, copies: &[ShardCopy<'_>], mut content: StreamContent) -> Result<Copied, String> {
        let is_scheduled = self.how.schedule.is_some();
        let failed: BTreeSet<ShardId> =
            copies.iter().filter(|copy| copy.source.failure().is_some()).map(|copy| copy.source.shard).collect();
        let why = summary(copies.iter().filter_map(|copy| Some((copy.source.shard, copy.problem()?))).collect());
        let has_nothing = failed.len() == copies.len() && content.shards.iter().all(ShardContent::is_empty);
        if let Some(why) = why.clone().filter(|_| has_nothing && !is_scheduled && self.earlier.is_none()) {
            return Err(why);
        }
        let held =
            if is_scheduled { carry::held_back(&failed, self.earlier, &content.definition) } else { BTreeSet::new() };
        for at in 0..content.shards.len() {
            let id = content.shards[at].shard;
            if failed.contains(&id) || held.contains(&id) {
                let attempt = if held.contains(&id) { ShardContent::empty(id) } else { content.shards[at].clone() };
                content.shards[at] = carry::carried(attempt, self.earlier, &content);
            }
        }
        if !failed.is_empty() {
            // The notes of a delivery are only valid if all are from one moment.
            content.shards.iter_mut().flat_map(|shard| &mut shard.jobs).for_each(|job| job.note.clear());
            self.earlier.inspect(|earlier| content.definition.keep_keys_of(&earlier.content.definition));
        }
        content.set_format();
        let is_missing = |(copy, shard): &(&ShardCopy<'_>, &ShardContent)| {
            copy.source.is_lost() || shard.complete_until_ms.is_some()
        };
        let missing_shards =
            copies.iter().zip(&content.shards).filter(is_missing).map(|(_, shard)| shard.shard).collect();
        let complete_until_ms = content.shards.iter().filter_map(|shard| shard.complete_until_ms).min();
        let stale = complete_until_ms.zip(why).map(|(complete_until_ms, why)| Stale { complete_until_ms, why });
        let stream = &content.definition;
        let is_behind =
            stream.shards.iter().any(|it| failed.contains(&it.id) && !carry::has_all(self.earlier, stream, it));
        let has_hole = copies.iter().any(|copy| copy.problem().is_some() && copy.source.failure().is_none());
        Ok(Copied { content, missing_shards, stale, is_behind, has_hole })
    }
}

/// The problem of the first shard, and how many shards have one.
fn summary(problems: Vec<(ShardId, &str)>) -> Option<String> {
    let (shard, why) = problems.first()?;
    Some(match problems.len() {
        1 => format!("{shard}: {why}"),
        count => format!("{count} shards cannot be copied; {shard}: {why}"),
    })
}
