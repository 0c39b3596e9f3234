//! The DeliveryService: creates, changes, describes and deletes deliveries.
//!
//! [`places`] and [`schemas`] keep what deliveries refer to, and [`messages`] converts their settings.

pub(crate) mod continuing;
mod messages;
pub(crate) mod places;
pub(crate) mod preview;
mod refused;
mod schemas;
mod tables;

use std::sync::Arc;

use rand::SeedableRng;
use rand::rngs::StdRng;
use thalweg_catalog::{Catalog, CatalogOperation, Distribution, FeatureLevel, Job, JobChange, JobKind, Stream};
use thalweg_client::Client;
use thalweg_jobs::JobAdmin;
use thalweg_lambda::Dispatcher;
use thalweg_memory::{Borrower, Lender};
use thalweg_node_handles::{ChangeCatalog, NodeHandles};
use thalweg_proto::convert::stream_name;
use thalweg_proto::errors::{Reason, WireError, not_upgraded};
use thalweg_proto::permit::CallerPermit;
use thalweg_proto::v1::delivery_service_server::{DeliveryService, DeliveryServiceServer};
use thalweg_proto::v1::*;
use thalweg_proto::wire;
use thalweg_types::Clock;
use thalweg_types::secrets::unmasked_address;
use tokio::sync::watch;
use tonic::{Request, Response, Status};

use crate::definition::{Definition, Parsed};
use crate::outside::Outside;
use crate::target::Target;
use messages::{from_message, to_json, to_message};

/// Answers clients.
#[derive(Clone)]
pub struct DeliveryApi {
    jobs: JobAdmin,
    node: NodeHandles,
    catalog: watch::Receiver<Arc<Catalog>>,
    change: ChangeCatalog,
    client: Client,
    outside: Outside,
    functions: Dispatcher,
    clock: Arc<dyn Clock>,
    memory: Lender,
    /// One object of an error output is in memory at a time.
    retries: Arc<tokio::sync::Mutex<Borrower>>,
    random: Arc<parking_lot::Mutex<StdRng>>,
}

/// The public service for deliveries.
pub fn delivery_service(
    parts: thalweg_consumer_groups::Parts,
    outside: Outside,
    functions: Dispatcher,
    memory: Lender,
    seed: u64,
) -> DeliveryServiceServer<DeliveryApi> {
    let (catalog, change, clock) = (parts.node.catalog.clone(), parts.node.change.clone(), parts.node.clock.clone());
    let client = parts.node.client.clone();
    let node = parts.node.clone();
    let jobs = JobAdmin::new(JobKind::Deliver, parts);
    DeliveryServiceServer::new(DeliveryApi {
        jobs,
        node,
        catalog,
        change,
        client,
        outside,
        functions,
        clock,
        retries: Arc::new(memory.borrower().into()),
        memory,
        random: Arc::new(StdRng::seed_from_u64(seed).into()),
    })
}

impl DeliveryApi {
    /// The settings as they are kept. Everything is checked that can be checked without a call to the destination.
    async fn definition(&self, settings: Option<DeliverySettings>) -> Result<Definition, WireError> {
        let mut definition = self.with_columns(from_message(settings.unwrap_or_default())?).await?;
        definition.typed_deletes =
            !definition.rows.delete_where.is_empty() && self.node.has_level(FeatureLevel::TYPED_DELETES).await;
        definition.check().map_err(|error| invalid(error.to_string()))?;
        let level = definition.feature_level();
        if level > FeatureLevel::JOBS && !self.node.has_level(level).await {
            let what = match level {
                FeatureLevel::MANAGED_JOBS => "deliveries that unpack records, or write to Azure or into tables",
                FeatureLevel::TICKS => "deliveries that convert .NET ticks",
                _ => "deliveries with mapping options or with these partition transforms",
            };
            return Err(not_upgraded(Reason::InUse, what));
        }
        if !definition.function.is_empty() {
            self.functions.find(&definition.function).await?;
        }
        let parsed = definition.parse_unnamed().map_err(|error| invalid(error.to_string()))?;
        self.target(&parsed)?;
        Ok(definition)
    }

    /// Opens the destination of settings that are not stored yet.
    fn target(&self, parsed: &Parsed) -> Result<Target, WireError> {
        let catalog = self.catalog.borrow().clone();
        Target::of(parsed, &*catalog, &self.outside, None).map_err(|error| invalid(error.to_string()))
    }

    async fn create(&self, request: CreateDeliveryRequest) -> Result<Delivery, WireError> {
        let (stream, start) = (stream_name(&request.stream_name)?, wire::group_start(request.start));
        self.jobs.must_be_upgraded().await?;
        let mut definition = self.definition(request.settings).await?;
        if let Some(job) =
            self.catalog.borrow().find_job(JobKind::Deliver, &request.name).and_then(|(_, group)| group.job.as_ref())
        {
            definition.keep_delete_rule_of(&stored(job));
        }
        definition.check_effects().map_err(|error| invalid(error.to_string()))?;
        unmasked_address(definition.to.clone(), "").map_err(|error| invalid(error.to_string()))?;
        if !definition.rows.key.is_empty() {
            check_order(&definition, &*self.jobs.stream(&stream).await?)?;
        }
        let definition = match request.continue_from.as_str() {
            "" => definition,
            from => self.continuing(&request.name, definition, from, start).await?,
        };
        let defined = (to_json(&definition)?, definition.hold_ms);
        let created = self.jobs.create_in_state(&stream, &request.name, defined, start, request.paused);
        Ok(to_message(&created.await?))
    }

    async fn update(&self, request: UpdateDeliveryRequest) -> Result<Delivery, WireError> {
        let mut found = self.jobs.find(&request.name).await?;
        if let Some(mut settings) = request.settings {
            let before = stored(&found.job);
            // Clients of earlier releases and of Amazon's APIs do not know the mapping.
            settings.mapping.get_or_insert_with(|| before.mapping.clone());
            settings.to = unmasked_address(settings.to, &before.to).map_err(|error| invalid(error.to_string()))?;
            let mut definition = self.definition(Some(settings)).await?;
            definition.keep_delete_rule_of(&before);
            check_order(&definition, &found.stream)?;
            let history = definition.history_after(&before, self.clock.now());
            let definition = Definition { history, writer: before.writer.clone(), ..definition };
            let definition = definition.after(before, &request.name).map_err(|error| invalid(error.to_string()))?;
            definition.check_effects().map_err(|error| invalid(error.to_string()))?;
            let (hold_ms, definition) = (definition.hold_ms, to_json(&definition)?);
            let version = if request.version == 0 { found.job.version } else { request.version };
            if definition != found.job.definition {
                found = self.jobs.change(&found, JobChange::Define { definition, version, hold_ms }).await?;
            }
        }
        if let Some(paused) = request.paused {
            found = self.jobs.change(&found, JobChange::Pause(paused)).await?;
        }
        Ok(to_message(&found))
    }

    async fn describe(&self, name: &str, permit: &CallerPermit) -> Result<DescribeDeliveryResponse, WireError> {
        let found = self.jobs.find(name).await?;
        // A second reading of the clock would make the oldest record look newer, and a flush could end before it is written.
        let now = self.clock.now();
        let described = self.jobs.describe(&found, permit, now).await?;
        let node = |member: GroupMember| DeliveryNode {
            name: member.name,
            address: member.node_address,
            shards: member.shards,
            problem: member.problem,
        };
        let nodes = described.members.into_iter().map(node).collect();
        let waits =
            described.shards.iter().filter(|shard| shard.records_behind > 0).map(|shard| shard.millis_behind).max();
        let oldest_waiting_ms = waits.map(|millis| now.0.saturating_sub(millis));
        let delivery = Some(to_message(&found));
        Ok(DescribeDeliveryResponse { delivery, nodes, shards: described.shards, oldest_waiting_ms })
    }

    async fn flush(&self, name: &str) -> Result<u64, WireError> {
        self.jobs.must_not_be_held()?;
        let flushed = self.jobs.change(&self.jobs.find(name).await?, JobChange::Flush).await?;
        Ok(flushed.job.flush_until.map_or(0, |until| until.0))
    }
}

/// Checks settings as a node does, as far as that needs no cluster. The error has the name of the wrong setting in a
/// definitions file, which may be empty, and the reason.
pub fn check_settings(settings: DeliverySettings) -> Result<(), (&'static str, String)> {
    let mut definition = from_message(settings).map_err(|error| ("", error.message))?;
    if !definition.schema.is_empty() {
        // Only the cluster knows the columns of a schema.
        definition.columns = "unknown string".to_owned();
        definition.table = Default::default();
    }
    definition.check().and_then(|()| definition.check_effects()).map_err(|error| (error.setting(), error.to_string()))
}

/// Refuses upserts from a stream in which the records of a key have no order.
fn check_order(Definition { rows, .. }: &Definition, stream: &Stream) -> Result<(), WireError> {
    let scatters = stream.settings.distribution == Distribution::Auto || stream.name.as_str().starts_with("firehose.");
    if scatters && !rows.key.is_empty() && rows.newer.is_empty() {
        return Err(invalid(format!(
            "`{}` distributes records at random: when you use `key`, also set `newer` to a column whose value \
             increases with each change",
            stream.name
        )));
    }
    Ok(())
}

fn stored(job: &Job) -> Definition {
    serde_json::from_str(&job.definition).unwrap_or_default()
}

fn invalid(text: String) -> WireError {
    WireError::new(Reason::InvalidArgument, text)
}

type Answer<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl DeliveryService for DeliveryApi {
    async fn create_delivery(&self, request: Request<CreateDeliveryRequest>) -> Answer<CreateDeliveryResponse> {
        let delivery = Some(self.create(request.into_inner()).await?);
        Ok(Response::new(CreateDeliveryResponse { delivery }))
    }

    async fn update_delivery(&self, request: Request<UpdateDeliveryRequest>) -> Answer<UpdateDeliveryResponse> {
        let delivery = Some(self.update(request.into_inner()).await?);
        Ok(Response::new(UpdateDeliveryResponse { delivery }))
    }

    async fn describe_delivery(&self, request: Request<DescribeDeliveryRequest>) -> Answer<DescribeDeliveryResponse> {
        Ok(Response::new(self.describe(&request.get_ref().name, &CallerPermit::of(&request)).await?))
    }

    async fn list_deliveries(&self, request: Request<ListDeliveriesRequest>) -> Answer<ListDeliveriesResponse> {
        let found = self.jobs.list(&request.get_ref().stream_name, &CallerPermit::of(&request)).await?;
        let deliveries = found.iter().map(to_message).collect();
        Ok(Response::new(ListDeliveriesResponse { deliveries }))
    }

    async fn flush_delivery(&self, request: Request<FlushDeliveryRequest>) -> Answer<FlushDeliveryResponse> {
        let until_ms = self.flush(&request.into_inner().name).await?;
        Ok(Response::new(FlushDeliveryResponse { until_ms }))
    }

    async fn seek_delivery(&self, request: Request<SeekDeliveryRequest>) -> Answer<SeekDeliveryResponse> {
        let delivery = Some(to_message(&self.seek(request.into_inner()).await?));
        Ok(Response::new(SeekDeliveryResponse { delivery }))
    }

    async fn delete_delivery(&self, request: Request<DeleteDeliveryRequest>) -> Answer<DeleteDeliveryResponse> {
        self.jobs.delete(&request.into_inner().name).await?;
        Ok(Response::new(DeleteDeliveryResponse {}))
    }

    async fn retry_delivery(&self, request: Request<RetryDeliveryRequest>) -> Answer<RetryDeliveryResponse> {
        let permit = CallerPermit::of(&request);
        let RetryDeliveryRequest { name, after } = request.into_inner();
        Ok(Response::new(self.retry(&name, &after, &permit).await?))
    }

    async fn list_refused_records(
        &self,
        request: Request<ListRefusedRecordsRequest>,
    ) -> Answer<ListRefusedRecordsResponse> {
        let permit = CallerPermit::of(&request);
        Ok(Response::new(self.refused(&request.into_inner().name, &permit).await?))
    }

    async fn preview_delivery(&self, request: Request<PreviewDeliveryRequest>) -> Answer<PreviewDeliveryResponse> {
        Ok(Response::new(self.preview(request.into_inner()).await?))
    }

    async fn put_place(&self, request: Request<PutPlaceRequest>) -> Answer<PutPlaceResponse> {
        let place = Some(self.store_place(request.into_inner()).await?);
        Ok(Response::new(PutPlaceResponse { place }))
    }

    async fn list_places(&self, _: Request<ListPlacesRequest>) -> Answer<ListPlacesResponse> {
        Ok(Response::new(ListPlacesResponse { places: self.places() }))
    }

    async fn delete_place(&self, request: Request<DeletePlaceRequest>) -> Answer<DeletePlaceResponse> {
        (self.change)(CatalogOperation::DeletePlace { name: request.into_inner().name }).await?;
        Ok(Response::new(DeletePlaceResponse {}))
    }

    async fn put_schema(&self, request: Request<PutSchemaRequest>) -> Answer<PutSchemaResponse> {
        Ok(Response::new(PutSchemaResponse { schema: Some(self.store_schema(request.into_inner()).await?) }))
    }

    async fn list_schemas(&self, _: Request<ListSchemasRequest>) -> Answer<ListSchemasResponse> {
        Ok(Response::new(ListSchemasResponse { schemas: self.schemas() }))
    }

    async fn delete_schema(&self, request: Request<DeleteSchemaRequest>) -> Answer<DeleteSchemaResponse> {
        self.remove_schema(&request.into_inner().name).await?;
        Ok(Response::new(DeleteSchemaResponse {}))
    }
}
