//! BackupService: definitions of streams and jobs, and the frame of a restore. The batches go to the nodes directly.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use thalweg_catalog::{
    Catalog, CatalogOperation, FeatureLevel, JobResource, Refusal, SavedJob, Stream, StreamDefinition,
};
use thalweg_proto::convert::stream_name;
use thalweg_proto::errors::{Reason, WireError, not_upgraded};
use thalweg_proto::quotas::to_quota;
use thalweg_proto::v1::backup_service_server::{BackupService, BackupServiceServer};
use thalweg_proto::v1::{
    BeginRestoreRequest, BeginRestoreResponse, EndRestoreRequest, EndRestoreResponse, GetJobDefinitionsRequest,
    GetJobDefinitionsResponse, GetStreamDefinitionRequest, GetStreamDefinitionResponse, GroupRef, LoadingShard,
    RestoreJobResourcesRequest, RestoreJobResourcesResponse, StreamSummary,
};
use thalweg_types::StreamId;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use super::forward::Forwarder;
use super::stream::{StreamApi, known};
use super::{refusals, wait};
use crate::ClusterImage;

/// Most characters of the name of a backup.
const SOURCE_CHARS_MAX: usize = 256;
/// Largest message either way: a catalog has at most some 24 MiB.
const MESSAGE_BYTES_MAX: usize = 32 * 1024 * 1024;
/// How long a new cluster may take to find out that all its nodes can restore jobs.
const UPGRADE_TIMEOUT: Duration = Duration::from_secs(3);

/// Queries the reachable replicas of a stream, and fails if a program below feature level 5 cannot back up their records.
pub type EarlierBackupCheck = Arc<dyn Fn(Arc<Stream>) -> BoxFuture<'static, Result<(), WireError>> + Send + Sync>;

/// The public backup API of one node, over that for streams.
pub struct BackupApi {
    streams: StreamApi,
    check_earlier_backup: EarlierBackupCheck,
}

pub(crate) fn service(
    forwarder: Arc<Forwarder>,
    check_earlier_backup: EarlierBackupCheck,
) -> BackupServiceServer<BackupApi> {
    BackupServiceServer::new(BackupApi { streams: StreamApi::new(forwarder), check_earlier_backup })
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

impl BackupApi {
    async fn definition(&self, request: GetStreamDefinitionRequest) -> Result<GetStreamDefinitionResponse, WireError> {
        let name = stream_name(&request.name)?;
        let catalog = self.catalog(request.without_majority).await?;
        let stream = catalog
            .stream(&name)
            .ok_or_else(|| refusals::wire_error(&Refusal::StreamUnknown { stream: name.clone() }))?;
        if !stream.serves() {
            let (status, wanted) = (stream.status, "ACTIVE or UPDATING".to_owned());
            return Err(refusals::wire_error(&Refusal::StreamStatus { stream: name, status, wanted }));
        }
        if stream.settings.partitions.is_some() && !request.knows_topics {
            let text =
                format!("stream `{name}` is a topic, which this client version cannot back up: upgrade the client");
            return Err(WireError::new(Reason::InvalidArgument, text));
        }
        if stream.encryption.is_used() && !request.knows_encryption {
            let text = format!(
                "stream `{name}` has encrypted records, which this client version would save unencrypted: upgrade the \
                 client"
            );
            return Err(WireError::new(Reason::InvalidArgument, text));
        }
        let definition = StreamDefinition {
            kms_keys: catalog.kms_keys_of(stream),
            origin: catalog.saved_origin_of(stream),
            ..StreamDefinition::of(stream)
        };
        let is_earlier_program = FeatureLevel::reported(request.feature_level) < FeatureLevel::OWNERSHIP;
        if definition.needs_level_5_reader() && is_earlier_program {
            let text = format!(
                "stream `{name}` has partitions or settings that this client version cannot back up: upgrade the client"
            );
            return Err(WireError::new(Reason::InvalidArgument, text));
        }
        // With a majority, each shard recognizes such a program by its requests, and refuses it.
        if is_earlier_program && request.without_majority && catalog.feature_level() >= FeatureLevel::OWNERSHIP {
            (self.check_earlier_backup)(stream.clone()).await?;
        }
        Ok(GetStreamDefinitionResponse {
            definition: definition.encode().into(),
            stream_id: stream.id.0,
            cluster_id: catalog.cluster().map(|cluster| cluster.id.clone()).unwrap_or_default(),
        })
    }

    async fn catalog(&self, without_majority: bool) -> Result<Arc<Catalog>, WireError> {
        match without_majority {
            true => Ok(self.streams.image()?.catalog.clone()),
            // A backup must not miss a shard that was opened before it began.
            false => wait::confirmed_by(&self.streams.0.forwarder, self.streams.0.deadline()).await,
        }
    }

    async fn job_definitions(&self, request: GetJobDefinitionsRequest) -> Result<GetJobDefinitionsResponse, WireError> {
        let catalog = self.catalog(request.without_majority).await?;
        if request.stream_name.is_empty() {
            let definitions = JobResource::encode_all(&catalog.job_resources()).into();
            let quotas = catalog.quotas().map(|quota| to_quota(quota)).collect();
            return Ok(GetJobDefinitionsResponse { definitions, quotas });
        }
        let name = stream_name(&request.stream_name)?;
        let unknown = || refusals::wire_error(&Refusal::StreamUnknown { stream: name.clone() });
        let definitions = SavedJob::encode_all(&catalog.stream(&name).ok_or_else(unknown)?.saved_jobs()).into();
        Ok(GetJobDefinitionsResponse { definitions, quotas: Vec::new() })
    }

    /// A controller of an earlier version would take the groups of jobs for malformed ones.
    async fn must_restore_jobs(&self) -> Result<(), WireError> {
        let upgraded =
            |image: &ClusterImage| (image.catalog.feature_level() >= FeatureLevel::MANAGED_JOBS).then_some(());
        let waited =
            wait::until(&self.streams.0.node.image, Instant::now() + UPGRADE_TIMEOUT, upgraded, |_| String::new());
        waited.await.map_err(|_| not_upgraded(Reason::InUse, "job restores"))
    }

    /// Addresses are not compared with `outgoing_hosts` here: a node does that before each use.
    async fn restore_resources(&self, streams: StreamApi, resources: &[u8]) -> Result<(), WireError> {
        let resources = JobResource::decode_all(resources);
        let resources = resources.map_err(|error| WireError::new(Reason::InvalidArgument, error.to_string()))?;
        self.must_restore_jobs().await?;
        let catalog = self.catalog(false).await?;
        let deadline = streams.0.deadline();
        for resource in resources {
            if let Some(operation) = resource.restored_in(&catalog) {
                streams.0.mutate(operation, deadline).await?;
            }
        }
        Ok(())
    }

    async fn begin(&self, streams: StreamApi, request: BeginRestoreRequest) -> Result<BeginRestoreResponse, WireError> {
        let invalid = |message: String| WireError::new(Reason::InvalidArgument, message);
        let definition = StreamDefinition::decode(&request.definition).map_err(|error| invalid(error.to_string()))?;
        if !(1..=SOURCE_CHARS_MAX).contains(&request.source.chars().count()) {
            return Err(invalid(format!(
                "`source` must identify the backup, and be 1 to {SOURCE_CHARS_MAX} characters long"
            )));
        }
        if definition.groups.iter().any(|group| group.job.is_some()) {
            self.must_restore_jobs().await?;
        }
        let name = definition.name.clone();
        let operation = CatalogOperation::RestoreStream { definition: Box::new(definition), source: request.source };
        streams.0.mutate(operation, streams.0.deadline()).await?;
        let image = streams.image()?;
        let stream = known(&image, &name)?;
        let groups = || stream.loading.iter().flat_map(|loading| loading.groups.values());
        let group = groups().find(|group| group.job.is_none());
        let jobs = groups().filter(|group| group.job.is_some());
        Ok(BeginRestoreResponse {
            stream_id: stream.id.0,
            shards: loading_shards(&image, stream),
            group_generation: group.map_or(0, |group| group.generation),
            jobs: jobs.map(|group| GroupRef { group: group.name.clone(), generation: group.generation }).collect(),
        })
    }

    async fn end(&self, streams: StreamApi, request: EndRestoreRequest) -> Result<StreamSummary, WireError> {
        let (stream, deadline) = (stream_name(&request.name)?, streams.0.deadline());
        let EndRestoreRequest { stream_id, offset_gap, .. } = request;
        // A controller of an earlier version would ignore the gap.
        if offset_gap.is_some() && self.catalog(false).await?.feature_level() < FeatureLevel::OWNERSHIP {
            return Err(not_upgraded(Reason::InUse, "restores with an offset gap"));
        }
        let operation = CatalogOperation::EndLoading { stream: stream.clone(), id: StreamId(stream_id), offset_gap };
        streams.0.mutate(operation, deadline).await?;
        streams.opened(&stream, deadline).await
    }
}

/// Where the batches of each shard have to be sent; nothing if the restore has ended.
fn loading_shards(image: &ClusterImage, stream: &Stream) -> Vec<LoadingShard> {
    let place = |shard: &thalweg_catalog::Shard| {
        let node = shard.preferred_leader()?;
        let address = image.public_address(node)?.to_owned();
        Some(LoadingShard { shard: shard.id.0, node_id: node.0, address })
    };
    if stream.loading.is_some() { stream.shards.iter().filter_map(place).collect() } else { Vec::new() }
}

#[tonic::async_trait]
impl BackupService for BackupApi {
    async fn get_stream_definition(
        &self,
        request: Request<GetStreamDefinitionRequest>,
    ) -> Result<Response<GetStreamDefinitionResponse>, Status> {
        Ok(Response::new(self.definition(request.into_inner()).await?))
    }

    async fn get_job_definitions(
        &self,
        request: Request<GetJobDefinitionsRequest>,
    ) -> Result<Response<GetJobDefinitionsResponse>, Status> {
        Ok(Response::new(self.job_definitions(request.into_inner()).await?))
    }

    async fn restore_job_resources(
        &self,
        request: Request<RestoreJobResourcesRequest>,
    ) -> Result<Response<RestoreJobResourcesResponse>, Status> {
        self.restore_resources(self.streams.with_timeout_of(&request), &request.get_ref().resources).await?;
        Ok(Response::new(RestoreJobResourcesResponse {}))
    }

    async fn begin_restore(
        &self,
        request: Request<BeginRestoreRequest>,
    ) -> Result<Response<BeginRestoreResponse>, Status> {
        let streams = self.streams.with_timeout_of(&request);
        Ok(Response::new(self.begin(streams, request.into_inner()).await?))
    }

    async fn end_restore(&self, request: Request<EndRestoreRequest>) -> Result<Response<EndRestoreResponse>, Status> {
        let streams = self.streams.with_timeout_of(&request);
        let stream = Some(self.end(streams, request.into_inner()).await?);
        Ok(Response::new(EndRestoreResponse { stream }))
    }
}
