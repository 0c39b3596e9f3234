//! Finds, creates, changes, describes, moves and deletes the jobs of one kind, for the service of that kind.
//!
//! Holds: a change returns when this node's catalog contains it.

use std::sync::Arc;

use thalweg_catalog::{
    Catalog, CatalogOperation, ConsumerGroup, FeatureLevel, GroupStart, HandledRecords, JOBS_HELD, Job, JobChange,
    JobKind, Stream,
};
use thalweg_consumer_groups::{ConsumerGroupApi, Parts};
use thalweg_node_handles::{ChangeCatalog, NodeHandles, catalog_with};
use thalweg_proto::convert::stream_name;
use thalweg_proto::errors::{Reason, WireError, not_upgraded};
use thalweg_proto::origin::{Origin, is_access_key};
use thalweg_proto::permit::{CallerPermit, PROBLEM_HIDDEN, Shown};
use thalweg_proto::v1::DescribeGroupResponse;
use thalweg_types::{ReaderCounts, StreamName, UnixMillis, visible};
use tokio::sync::watch;

/// The jobs of one kind.
#[derive(Clone)]
pub struct JobAdmin {
    kind: JobKind,
    groups: Arc<ConsumerGroupApi>,
    catalog: watch::Receiver<Arc<Catalog>>,
    change: ChangeCatalog,
    node: NodeHandles,
}

/// A job in the catalog.
#[derive(Clone, Debug)]
pub struct FoundJob {
    /// Its stream.
    pub stream: Arc<Stream>,
    /// Its consumer group.
    pub group: ConsumerGroup,
    /// The job.
    pub job: Arc<Job>,
}

impl FoundJob {
    /// The name that its user gave it.
    pub fn name(&self) -> &str {
        self.group.job_name().unwrap_or_default()
    }

    /// Whether a key that is limited to streams may have created it. The rights of a deleted key are unknown, and so is the
    /// creator of a job from an earlier version.
    pub fn may_be_of_limited_key(&self, catalog: &Catalog) -> bool {
        match self.job.created_by.as_deref() {
            Some(caller) => catalog.access_key(caller).map_or(is_access_key(caller), |key| key.streams.is_some()),
            None => catalog.access_keys().any(|key| key.streams.is_some()),
        }
    }
}

impl JobAdmin {
    /// Administers the jobs of this kind.
    pub fn new(kind: JobKind, parts: Parts) -> JobAdmin {
        let (catalog, change) = (parts.node.catalog.clone(), parts.node.change.clone());
        JobAdmin { kind, node: parts.node.clone(), groups: Arc::new(ConsumerGroupApi::new(parts)), catalog, change }
    }

    /// The newest catalog, as soon as it meets a condition or a change from another node would have arrived.
    pub async fn catalog_soon(&self, is_there: impl Fn(&Catalog) -> bool) -> Arc<Catalog> {
        catalog_with(&self.catalog, is_there).await
    }

    /// The job of this name. It may have been created at another node a moment ago.
    pub async fn find(&self, name: &str) -> Result<FoundJob, WireError> {
        self.node.lookup.find(|catalog| self.find_in(catalog, name)).await
    }

    fn find_in(&self, catalog: &Catalog, name: &str) -> Result<FoundJob, WireError> {
        let found = catalog.find_job(self.kind, name).and_then(|(stream, group)| {
            Some(FoundJob { stream: stream.clone(), group: group.clone(), job: group.job.clone()? })
        });
        found.ok_or_else(|| {
            let (noun, name) = (self.kind.noun(), visible(name));
            let text = match catalog.closed_standby() {
                Some(_) => format!(
                    "there is no {noun} `{name}` yet: this cluster is a standby, and its jobs appear after you \
                     promote it with `thalweg standby open`"
                ),
                None => format!("there is no {noun} `{name}`; create it first"),
            };
            WireError::new(Reason::JobNotFound, text)
        })
    }

    /// The stream of this name. It may have been created at another node a moment ago.
    pub async fn stream(&self, name: &StreamName) -> Result<Arc<Stream>, WireError> {
        self.node.lookup.stream(name).await
    }

    /// The jobs of a stream by name, or those of all streams that the permit covers if its name is empty.
    pub async fn list(&self, stream: &str, permit: &CallerPermit) -> Result<Vec<FoundJob>, WireError> {
        let only = if stream.is_empty() { None } else { Some(self.stream(&stream_name(stream)?).await?.id) };
        let catalog = self.catalog.borrow().clone();
        let mut found: Vec<FoundJob> = catalog
            .jobs()
            .filter(|(stream, _, job)| job.kind == self.kind && only.is_none_or(|only| only == stream.id))
            .filter(|(stream, _, _)| permit.covers(Shown::Stream(stream.id)))
            .map(|(stream, group, job)| FoundJob { stream: stream.clone(), group: group.clone(), job: job.clone() })
            .collect();
        found.sort_by(|one, other| one.name().cmp(other.name()));
        Ok(found)
    }

    /// Refuses a call that would reach the destination of a job while jobs are held.
    pub fn must_not_be_held(&self) -> Result<(), WireError> {
        if self.node.holds_jobs() { Err(WireError::new(Reason::InUse, JOBS_HELD)) } else { Ok(()) }
    }

    /// Refuses a call while nodes of an earlier version are in the cluster.
    pub async fn must_be_upgraded(&self) -> Result<(), WireError> {
        match self.node.has_level(FeatureLevel::JOBS).await {
            true => Ok(()),
            false => Err(not_upgraded(Reason::InUse, "deliveries, triggers and queues")),
        }
    }

    /// Creates a job with a definition and a hold of retention. Repeating the call changes nothing.
    pub async fn create(
        &self,
        stream: &StreamName,
        name: &str,
        definition: (String, u64),
        start: GroupStart,
    ) -> Result<FoundJob, WireError> {
        self.create_in_state(stream, name, definition, start, false).await
    }

    /// As [`JobAdmin::create`], for a job that may be paused from its beginning.
    pub async fn create_in_state(
        &self,
        stream: &StreamName,
        name: &str,
        (definition, hold_ms): (String, u64),
        start: GroupStart,
        is_paused: bool,
    ) -> Result<FoundJob, WireError> {
        self.must_be_upgraded().await?;
        let is_new = self.catalog.borrow().find_job(self.kind, name).is_none();
        if is_new {
            self.groups.check_start_time(stream, &self.kind.group_name(name), start).await?;
        }
        let handled = if is_new { self.groups.newest(stream, start).await } else { HandledRecords::new() };
        let keeps_creators = self.catalog.borrow().feature_level() >= FeatureLevel::MANAGED_JOBS;
        let created_by = Origin::current().caller.filter(|_| keeps_creators).as_deref().map(str::to_owned);
        let create = JobChange::Create { kind: self.kind, definition, hold_ms, start, handled, created_by, is_paused };
        self.propose(stream, name, create).await
    }

    /// Changes a job, and returns it as it is then.
    pub async fn change(&self, found: &FoundJob, change: JobChange) -> Result<FoundJob, WireError> {
        if change == JobChange::Pause(false) {
            self.must_be_resumable(found).await?;
        }
        self.propose(&found.stream.name, found.name(), change).await
    }

    async fn must_be_resumable(&self, found: &FoundJob) -> Result<(), WireError> {
        let obstacle = |catalog: &Catalog| {
            catalog.obstacle_to_resuming(found.name(), catalog.find_job(self.kind, found.name())?.1.job.as_ref()?)
        };
        // The address may have been set at another node a moment ago.
        let catalog = self.catalog_soon(|catalog| obstacle(catalog).is_none()).await;
        let result = if found.job.is_paused { "stays paused" } else { "cannot run" };
        let refusal = |why| WireError::new(Reason::InvalidArgument, format!("`{}` {result}: {why}", found.name()));
        obstacle(&catalog).map(refusal).map_or(Ok(()), Err)
    }

    async fn propose(&self, stream: &StreamName, name: &str, change: JobChange) -> Result<FoundJob, WireError> {
        let (stream, group) = (stream.clone(), self.kind.group_name(name));
        (self.change)(CatalogOperation::ChangeJob { stream, group, change: Box::new(change) }).await?;
        self.find(name).await
    }

    /// The nodes that work on a job, and its position in each shard, with the ages of records at `now`.
    pub async fn describe(
        &self,
        found: &FoundJob,
        permit: &CallerPermit,
        now: UnixMillis,
    ) -> Result<DescribeGroupResponse, WireError> {
        let mut described = self.groups.describe_image(&found.stream.name, &found.group.name, now).await?;
        if !permit.covers(Shown::Action("GetRecords", Some(found.stream.id))) {
            for member in described.members.iter_mut().filter(|member| !member.problem.is_empty()) {
                member.problem = PROBLEM_HIDDEN.to_owned();
            }
        }
        Ok(described)
    }

    /// Adds to the counts of a job what was done outside its shards.
    pub async fn add_counts(&self, found: &FoundJob, more: &ReaderCounts) {
        if self.catalog.borrow().feature_level() >= FeatureLevel::MANAGED_JOBS {
            self.groups.add_counts(&found.stream.name, &found.group.name, more).await;
        }
    }

    /// Refuses a position that [`JobAdmin::seek`] would refuse, for a caller that changes something else first.
    pub async fn check_seek(
        &self,
        FoundJob { stream, group, job }: &FoundJob,
        start: GroupStart,
    ) -> Result<(), WireError> {
        let delivery = job.shape(self.catalog.borrow().feature_level());
        let checked = stream.settings.kafka.check_start(&stream.name, start, delivery);
        checked.map_err(|refusal| WireError::new(Reason::InvalidArgument, refusal.to_string()))?;
        self.groups.check_start_time(&stream.name, &group.name, start).await
    }

    /// Moves a job to another position in all shards.
    pub async fn seek(&self, name: &str, start: GroupStart) -> Result<FoundJob, WireError> {
        let FoundJob { stream, group, .. } = self.find(name).await?;
        let (stream, group) = (stream.name.clone(), group.name);
        self.groups.check_start_time(&stream, &group, start).await?;
        let handled = self.groups.newest(&stream, start).await;
        (self.change)(CatalogOperation::SeekGroup { stream, group, start, handled }).await?;
        self.find(name).await
    }

    /// Deletes a job and its positions.
    pub async fn delete(&self, name: &str) -> Result<(), WireError> {
        let FoundJob { stream, group, .. } = self.find(name).await?;
        (self.change)(CatalogOperation::DeleteGroup { stream: stream.name.clone(), group: group.name }).await.map(drop)
    }
}
