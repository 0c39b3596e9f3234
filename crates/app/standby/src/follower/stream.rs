//! Loads the new records of one stream into its shards.
//!
//! Holds: a shard gets records only when its parents have all of theirs.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::StreamExt;
use thalweg_backup::follow::{SavedStream, ShardTarget};
use thalweg_backup::location::Store;
use thalweg_catalog::{Catalog, Shard, StandbyChange, Stream, TroubleCause};
use thalweg_client::Client;
use thalweg_client::backup::{LoadingShard, RestoringStream};
use thalweg_types::{GroupId, StreamId};

use super::Follower;
use crate::{Failure, Site};

/// Shards of one stream that are written at the same time.
pub(super) const SHARDS_MAX: usize = 16;

/// A loading stream at one revision of the catalog, and the ways to its shards.
pub(super) struct LoadingStream {
    catalog: Arc<Catalog>,
    pub(super) stream: Arc<Stream>,
    client: Client,
    restoring: RestoringStream,
    jobs: BTreeMap<String, u64>,
}

impl LoadingStream {
    /// The stream into which this one of the source is loaded.
    pub(super) fn of(site: &Site, source: StreamId) -> Result<LoadingStream, Failure> {
        let catalog = site.catalog();
        let deleted = || Failure::new(TroubleCause::Cluster, "a stream was deleted while it was being loaded");
        let stream = catalog.followed_stream(source).ok_or_else(deleted)?.clone();
        let groups = || stream.loading.iter().flat_map(|loading| loading.groups.values());
        let group_generation = groups().find(|group| group.job.is_none()).map_or(0, |group| group.generation);
        let jobs = groups().filter(|group| group.job.is_some()).map(|job| (job.name.clone(), job.generation)).collect();
        let restoring = RestoringStream { id: stream.id, shards: Vec::new(), group_generation };
        Ok(LoadingStream { catalog, stream, client: site.client(), restoring, jobs })
    }

    /// Fails at once if the node of the shard is out of contact.
    pub(super) fn locate(&self, site: &Site, shard: &Shard) -> Result<LoadingShard, Failure> {
        let id = shard.preferred_leader().unwrap_or_default();
        let node = self.catalog.node(id).filter(|_| (site.reaches)(id));
        let silent = || {
            let remedy = format!("start it, or run `thalweg admin remove {id}` to load its shards on other nodes");
            Failure::new(TroubleCause::Cluster, format!("node {id} does not answer: {remedy}"))
        };
        Ok(LoadingShard { shard: shard.id, address: node.ok_or_else(silent)?.public_address.clone() })
    }

    pub(super) fn target<'a>(&'a self, to: &'a LoadingShard) -> ShardTarget<'a> {
        ShardTarget { client: &self.client, stream: &self.restoring, jobs: &self.jobs, to }
    }
}

impl Follower<'_> {
    /// Gives shards on dead and draining nodes to others. Returns whether there were any.
    pub(super) async fn move_stranded(&self, source: StreamId) -> Result<bool, Failure> {
        let is_stranded = self.site.catalog().stranded_shards(source).next().is_some();
        if is_stranded {
            self.site.change_standby(StandbyChange::Move { source }).await?;
        }
        Ok(is_stranded)
    }

    /// Loads all shards of a stream, or those whose groups are not below `first_group`.
    pub(super) async fn load_stream(
        &self,
        store: &Store,
        source: StreamId,
        saved: &SavedStream,
        first_group: Option<GroupId>,
    ) -> Result<(), Failure> {
        let loading = LoadingStream::of(self.site, source)?;
        for shards in saved.generations() {
            let shards = shards.into_iter().filter_map(|id| loading.stream.shards.get(id));
            let shards = shards.filter(|shard| Some(shard.group) >= first_group);
            let loads = Vec::from_iter(shards.map(|shard| self.load_shard(store, saved, &loading, shard)));
            let mut loads = futures::stream::iter(loads).buffer_unordered(SHARDS_MAX);
            let mut failed = None;
            while let Some(loaded) = loads.next().await {
                match loaded {
                    // The shards on other nodes go on.
                    Err(failure) if failure.0.cause != TroubleCause::Storage => failed = failed.or(Some(failure)),
                    loaded => loaded?,
                }
            }
            if let Some(failure) = failed {
                return Err(failure.of(format_args!("stream {}", loading.stream.name)));
            }
        }
        Ok(())
    }

    async fn load_shard(
        &self,
        store: &Store,
        saved: &SavedStream,
        loading: &LoadingStream,
        shard: &Shard,
    ) -> Result<(), Failure> {
        let to = loading.locate(self.site, shard)?;
        let known = self.loaded.lock().get(&shard.group).copied().unwrap_or_default();
        let loaded = saved.load(store, &self.site.memory(), loading.target(&to), known).await?;
        self.loaded.lock().insert(shard.group, loaded);
        Ok(())
    }
}
