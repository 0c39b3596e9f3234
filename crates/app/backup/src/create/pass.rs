//! Copies the streams once, in the order that keeps the backup [consistent](crate::consistency).
//!
//! Holds: a stream is copied at least up to an end that was read after all positions, and after every record that the
//! backup has of a stream of a lower rank.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, TryStreamExt};
use thalweg_client::{ReadError, Reason, RoutingError, StreamDefinition, StreamName};

use super::carry::Earlier;
use super::plan::Plan;
use super::stream_copy::{Copied, StreamCopy};
use super::{Run, Streams};
use crate::agreement::{self, Findings, ReplicaWarning};
use crate::consistency::Rank;
use crate::source::StreamSource;
use crate::{BackupError, compacted, layout};

/// Streams whose positions or ends are read at the same time.
const PLANS_MAX: usize = 16;

type Plans<'a> = BTreeMap<StreamName, Plan<'a>>;

impl Run<'_> {
    /// Reads the positions, fixes the ends, and copies the records that no earlier pass has copied.
    pub(super) async fn pass(&self) -> Result<Streams, BackupError> {
        let mut saved = Streams::default();
        let mut plans = self.plan(self.names().await?, true, &mut saved).await?;
        let mut are_ends_due = true;
        for rank in Rank::ALL {
            if are_ends_due {
                self.fix_ends(&mut plans, rank, &mut saved).await?;
            }
            are_ends_due = self.copy_rank(&plans, rank, &mut saved).await?;
        }
        let copies = saved.copied.iter().map(|(name, copied)| (plans[name].positions(), &copied.content));
        saved.are_positions_outdated |= self.is_overtaken(copies.collect(), &self.saved.tables).await?;
        Ok(saved)
    }

    /// Updates the findings, and returns whether they have changed for a shard since the last pass began to copy it.
    pub(super) async fn refresh_findings(&mut self) -> Result<bool, BackupError> {
        self.findings = Findings::query(&self.outage.impatient(self.client), None).await;
        let mut has_changed = false;
        for Copied { content, .. } in self.saved.streams.copied.values() {
            // The other shards were deleted or have failed, so a further pass would not copy them either.
            for entry in content.shards.iter().filter(|it| it.horizon.is_some() && it.complete_until_ms.is_none()) {
                let replicas = self.findings.of(&content.definition, entry.shard);
                has_changed |= replicas.warning != Some(ReplicaWarning::Unchecked) && !replicas.matches(entry);
                if let Some(index) = replicas.repaired_since(entry) {
                    // Another backup may have retired the objects for this repair before this one wrote its own.
                    let folder = layout::shard_folder(&content.cluster, content.stream_id, entry.shard);
                    agreement::note_suspect(self.store, &folder, index).await?;
                }
            }
        }
        Ok(has_changed)
    }

    async fn names(&self) -> Result<BTreeSet<StreamName>, BackupError> {
        let mut names = BTreeSet::from_iter(self.named.iter().chain(self.how.known).cloned());
        if self.is_of_all() {
            // A node lists streams from its own copy of the catalog, which this call brings up to date.
            self.client.backups().job_resources(self.how.without_majority).await?;
            names.extend(self.client.streams().list().await?.into_iter().map(|stream| stream.name));
        }
        Ok(names)
    }

    async fn plan(
        &self,
        names: BTreeSet<StreamName>,
        with_positions: bool,
        saved: &mut Streams,
    ) -> Result<Plans<'_>, BackupError> {
        let reads = Vec::from_iter(names.into_iter().map(|name| async move {
            let read = async {
                let mut plan = Plan::without_positions(self.open(&name).await?);
                if with_positions {
                    plan.read_positions().await?;
                    plan.read_horizons(!self.saved.tables.is_empty()).await?;
                }
                Ok(plan)
            };
            let plan = self.if_open(read.await);
            plan.map(|plan| (name, plan))
        }));
        let read: Vec<_> = futures::stream::iter(reads).buffer_unordered(PLANS_MAX).try_collect().await?;
        let mut plans = Plans::new();
        for (name, plan) in read {
            match plan {
                Some(plan) => drop(plans.insert(name, plan)),
                None => drop(saved.left_out.insert(name)),
            }
        }
        Ok(plans)
    }

    /// Fixes the ends of the streams from the rank `lowest` on, and adds the streams that have been opened meanwhile.
    async fn fix_ends<'r>(
        &'r self,
        plans: &mut Plans<'r>,
        lowest: Rank,
        saved: &mut Streams,
    ) -> Result<(), BackupError> {
        for rank in Rank::ALL {
            let due = plans.values_mut().filter(|plan| rank >= lowest && plan.rank() == rank);
            let fixes = Vec::from_iter(due.map(|plan| plan.fix_ends()));
            futures::stream::iter(fixes).buffer_unordered(PLANS_MAX).try_collect::<()>().await?;
        }
        // A position may stand for output in a new stream. No position stands for one of a rank that is already copied.
        let mut new = self.names().await?;
        new.retain(|name| !plans.contains_key(name));
        plans.extend(self.plan(new, false, saved).await?);
        Ok(())
    }

    /// Returns whether a copy has passed its fixed end, as it must after a compaction or a reshard.
    async fn copy_rank(&self, plans: &Plans<'_>, rank: Rank, saved: &mut Streams) -> Result<bool, BackupError> {
        let mut due = Vec::from_iter(plans.iter().filter(|(_, plan)| plan.rank() == rank));
        due.sort_by_key(|(_, plan)| !plan.is_purged());
        let copies = Vec::from_iter(due.into_iter().map(|(name, plan)| async move {
            self.if_open(self.copy(name, plan).await).map(|copied| (name.clone(), copied))
        }));
        let copies: Vec<_> =
            futures::stream::iter(copies).buffer_unordered(self.how.memory.streams_max).try_collect().await?;
        let mut is_exceeded = false;
        for (name, copied) in copies {
            saved.left_out.remove(&name);
            match copied {
                Some(Ok(copied)) => {
                    is_exceeded |= plans[&name].is_exceeded_by(&copied.content);
                    saved.are_positions_outdated |= plans[&name].is_outdated_by(&copied.content);
                    saved.copied.insert(name, copied);
                }
                Some(Err(why)) => drop(saved.missing.insert(name, why)),
                None => drop(saved.left_out.insert(name)),
            }
        }
        Ok(is_exceeded)
    }

    async fn copy(&self, name: &StreamName, plan: &Plan<'_>) -> Result<Result<Copied, String>, BackupError> {
        let Run { store, how, progress, .. } = *self;
        for _ in 0..compacted::ATTEMPTS_MAX {
            let source = self.open(name).await?;
            let definition = source.definition();
            let earlier = self.earlier(definition);
            let findings = &self.findings;
            let copied = StreamCopy { source: &source, plan, store, how, earlier, findings, progress }.run().await?;
            // A topic may become compacted during its copy.
            let has_base = copied.iter().flat_map(|copied| &copied.content.shards).any(|it| it.compacted.is_some());
            let is_compacted = has_base || definition.settings.kafka.is_compacted();
            if !is_compacted || !compacted::is_outdated(definition, self.open(name).await?.definition()) {
                return Ok(copied);
            }
        }
        Err(compacted::overtaken(format!("stream {name}")))
    }

    /// An error fails the whole backup, because without the controller no other stream can be saved either.
    pub(super) async fn open(&self, name: &StreamName) -> Result<StreamSource<'_>, BackupError> {
        Ok(StreamSource::open(self.client, name, self.how.without_majority).await?.tolerating(&self.outage))
    }

    /// The newest copy of a stream: from an earlier pass, or else in the previous backup.
    fn earlier(&self, stream: &StreamDefinition) -> Option<Earlier<'_>> {
        let own = self.saved.streams.copied.get(&stream.name);
        let own = own.map(|copied| Earlier { content: &copied.content, began_ms: self.how.now.0, is_trusted: true });
        own.filter(|own| own.is_of(stream)).or_else(|| Earlier::in_previous(self.previous.as_ref(), stream))
    }

    /// `None` if the stream is not open, and the caller has not asked for it by name.
    pub(super) fn if_open<T>(&self, result: Result<T, BackupError>) -> Result<Option<T>, BackupError> {
        match result {
            Err(error) if self.is_of_all() && is_not_open(&error) => Ok(None),
            result => result.map(Some),
        }
    }
}

fn is_not_open(error: &BackupError) -> bool {
    match error {
        BackupError::Call(error) => matches!(error.reason(), Some(Reason::StreamNotFound | Reason::InUse)),
        BackupError::Read(ReadError::Routing(RoutingError::StreamNotFound { .. })) => true,
        BackupError::Read(ReadError::Refused { error, .. }) => error.reason == Reason::StreamNotFound,
        _ => false,
    }
}
