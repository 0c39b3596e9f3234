//! Ends the logs of a standby with the positions of their readers, and opens its streams.
//!
//! Holds: it needs the storage only for shards that have lost their node since the last backup was loaded, and for commits
//! of Kafka's groups that did not fit into the catalog.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt};
use thalweg_backup::Stale;
use thalweg_backup::consistency::rewind_warning;
use thalweg_backup::follow::{Positions, SavedStream};
use thalweg_catalog::{Catalog, Shard, StandbyChange, StandbyStream, StreamStatus, TroubleCause};
use thalweg_types::{ShardId, StreamId, StreamName};

use super::stream::{LoadingStream, SHARDS_MAX};
use super::{Follower, in_opening_time, incomplete};
use crate::Failure;

/// Streams that are sealed at the same time.
const STREAMS_MAX: usize = 16;
/// After this time, streams whose shards have no leaders yet are reported.
const LEADERS_TIMEOUT: Duration = Duration::from_secs(15);

impl Follower<'_> {
    /// A partly loaded backup may have deleted records that the positions of the last whole backup still need.
    pub(super) async fn warn_of_deleted_input(&self) -> Result<(), Failure> {
        let standby = self.standby()?;
        let loaded_at = self.loaded_at()?;
        let lacks_input = self.site.catalog().standby_streams().any(|(_, followed)| {
            Positions::decode(&followed.positions)
                .is_ok_and(|newest| newest.fallback(loaded_at).is_some_and(|it| it.lacks_input))
        });
        let why = "a newer backup is partly loaded, and lacks records that they may have processed".to_owned();
        let added = rewind_warning(&Stale { complete_until_ms: standby.loaded_until().0, why });
        let warning = match &standby.position_warning {
            _ if !lacks_input => return Ok(()),
            Some(known) if known.ends_with(&added) => return Ok(()),
            Some(known) => Some(format!("{known}. In addition, {added}")),
            None => Some(added),
        };
        Ok(self.site.change_standby(StandbyChange::NotePositions { backup: standby.begun, warning }).await?)
    }

    pub(super) async fn seal(&self) -> Result<(), Failure> {
        let catalog = self.site.catalog();
        let loading = catalog.standby_streams().filter(|(source, _)| catalog.followed_stream(*source).is_some());
        let opens = Vec::from_iter(loading.map(|(source, followed)| self.open_stream(source, followed)));
        // Streams that can be opened do not wait for those that cannot.
        let opened: Vec<Result<(), Failure>> = futures::stream::iter(opens).buffered(STREAMS_MAX).collect().await;
        opened.into_iter().collect::<Result<(), Failure>>()?;
        let mut catalog = self.site.node.catalog.clone();
        let _ = tokio::time::timeout(LEADERS_TIMEOUT, catalog.wait_for(|catalog| not_serving(catalog).is_none())).await;
        if let Some(name) = not_serving(&self.site.catalog()) {
            return Err(Failure::new(TroubleCause::Cluster, format!("shards of stream {name} have no leader yet")));
        }
        Ok(self.site.change_standby(StandbyChange::Opened).await?)
    }

    async fn open_stream(&self, source: StreamId, followed: &Arc<StandbyStream>) -> Result<(), Failure> {
        match self.reload(source, followed).await {
            Err(failure) if failure.0.cause == TroubleCause::Cluster => return Err(failure),
            Err(failure) if !self.task.is_forced => return Err(incomplete(&failure)),
            Err(_) => drop(self.move_stranded(source).await?),
            Ok(()) => {}
        }
        let positions = self.positions(followed).await?;
        let loading = LoadingStream::of(self.site, source)?;
        let seals =
            Vec::from_iter(loading.stream.shards.iter().map(|shard| self.seal_shard(&loading, shard, &positions)));
        let ends = futures::stream::iter(seals).buffer_unordered(SHARDS_MAX).try_collect::<BTreeMap<_, _>>().await;
        let ends = ends.map_err(|failure| failure.of(format_args!("stream {}", followed.name)))?;
        Ok(self.site.change_standby(StandbyChange::OpenStream { source, ends }).await?)
    }

    /// Loads the shards again that have lost their node, from the backup that the others have.
    async fn reload(&self, source: StreamId, followed: &StandbyStream) -> Result<(), Failure> {
        let (catalog, first_group) = (self.site.catalog(), self.standby()?.reloading_from);
        let is_moved = |shard: &Shard| first_group.is_some_and(|first| shard.group >= first);
        let has_moved = catalog.followed_stream(source).is_some_and(|stream| stream.shards.iter().any(is_moved));
        if !has_moved && catalog.stranded_shards(source).next().is_none() {
            return Ok(());
        }
        let saved = self.read(followed).await?;
        self.move_stranded(source).await?;
        self.load_stream(&self.site.store(&self.task.from)?, source, &saved, self.standby()?.reloading_from).await
    }

    async fn read(&self, followed: &StandbyStream) -> Result<SavedStream, Failure> {
        let store = self.site.store(&self.task.from)?;
        in_opening_time(async { Ok(SavedStream::read(&store, &followed.name, &followed.sha256).await?) }).await
    }

    async fn positions(&self, followed: &StandbyStream) -> Result<Positions, Failure> {
        let newest = Positions::decode(&followed.positions)?;
        let fallback = newest.fallback(self.loaded_at()?).cloned();
        let is_loaded = fallback.is_none();
        let kept = fallback.unwrap_or(newest);
        if !kept.is_rewound {
            return Ok(kept);
        }
        let why = match self.read(followed).await {
            Ok(saved) if is_loaded => return Ok(saved.positions()),
            Ok(_) => "the backup that has them is only partly loaded".to_owned(),
            Err(failure) => failure.0.text,
        };
        let (stream, without_commits) = (&followed.name, kept.lacks_groups.join(", "));
        if !without_commits.is_empty() && !self.task.is_forced {
            let text = format!(
                "the standby lacks the committed offsets of the Kafka groups {without_commits} in stream {stream}, and \
                 cannot load them: {why}"
            );
            return Err(Failure::new(TroubleCause::Incomplete, text));
        }
        tracing::warn!(
            %stream, why, without_commits,
            "cannot load the saved reader positions: queues will resume at their oldest unacknowledged record, and \
             committed Kafka offsets may lack their metadata"
        );
        Ok(kept)
    }

    async fn seal_shard(
        &self,
        loading: &LoadingStream,
        shard: &Shard,
        positions: &Positions,
    ) -> Result<(ShardId, u64), Failure> {
        let to = loading.locate(self.site, shard)?;
        let closed = loading.stream.loading.as_ref().and_then(|loading| loading.closed.get(&shard.id));
        let closed = closed.map_or_else(|| self.site.node.clock.now(), |closing| closing.at);
        Ok((shard.id, positions.seal(loading.target(&to), closed).await?))
    }
}

/// A stream of the source that takes no records yet.
fn not_serving(catalog: &Catalog) -> Option<StreamName> {
    let mut streams = catalog.standby_streams().filter_map(|(_, followed)| catalog.stream_by_id(followed.id));
    streams.find(|stream| stream.status == StreamStatus::Creating).map(|stream| stream.name.clone())
}
