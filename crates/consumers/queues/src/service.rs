//! The QueueService, and what its calls share.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_catalog::Catalog;
use thalweg_client::QueueShards;
use thalweg_jobs::JobAdmin;
use thalweg_node_handles::NodeHandles;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::permit::CallerPermit;
use thalweg_proto::v1::queue_service_server::{QueueService, QueueServiceServer};
use thalweg_proto::v1::settle_request::What;
use thalweg_proto::v1::*;
use thalweg_quotas::Meter;
use tonic::{Request, Response, Status};

use crate::image::QueueImage;
use crate::watch::Watches;

/// How long a call to the leader of a shard may take. It is shorter than a client waits for one node.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_millis(2_500);
/// Most shards that one call asks at a time.
pub(crate) const SHARDS_AT_ONCE: usize = 128;

/// Answers clients. Cheap to clone.
#[derive(Clone)]
pub struct QueueApi(Arc<Shared>);

/// What the calls of a node share.
pub struct Shared {
    pub(crate) node: NodeHandles,
    pub(crate) jobs: JobAdmin,
    pub(crate) watches: Watches,
    pub(crate) counts: Arc<crate::QueueCounts>,
    /// The queues that calls have named since the catalog changed, because a search looks at each stream.
    images: Mutex<BTreeMap<String, Arc<QueueImage>>>,
}

impl std::ops::Deref for QueueApi {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.0
    }
}

impl QueueApi {
    /// The queues of a node. `jobs` finds and changes them in the catalog.
    pub fn new(node: NodeHandles, jobs: JobAdmin) -> QueueApi {
        let watches = Watches::default();
        QueueApi(Arc::new(Shared { node, jobs, watches, counts: Arc::default(), images: Mutex::default() }))
    }

    /// What it has served.
    pub fn counts(&self) -> Arc<crate::QueueCounts> {
        self.counts.clone()
    }

    /// The public service.
    pub fn service(self) -> QueueServiceServer<QueueApi> {
        QueueServiceServer::new(self)
    }

    pub(crate) fn shards(&self, image: &QueueImage) -> QueueShards {
        self.node.client.queue_shards(&image.stream.name, CALL_TIMEOUT)
    }

    /// The queue of this name. It may have been created at another node a moment ago.
    pub(crate) async fn image(&self, name: &str) -> Result<Arc<QueueImage>, WireError> {
        self.image_that(name, |_| true).await
    }

    /// The queue of this name, as soon as it meets a condition or a change from another node would have arrived.
    pub(crate) async fn image_that(
        &self,
        name: &str,
        is_new_enough: impl Fn(&QueueImage) -> bool,
    ) -> Result<Arc<QueueImage>, WireError> {
        let is_there = |catalog: &Catalog| self.image_in(catalog, name).is_ok_and(|image| is_new_enough(&image));
        self.image_in(&*self.jobs.catalog_soon(is_there).await, name).map_err(|error| self.node.lookup.missing(error))
    }

    fn image_in(&self, catalog: &Catalog, name: &str) -> Result<Arc<QueueImage>, WireError> {
        let mut images = self.images.lock();
        if images.values().next().is_some_and(|image| image.revision() != catalog.revision()) {
            images.clear();
        }
        if let Some(image) = images.get(name) {
            return Ok(image.clone());
        }
        let image = Arc::new(QueueImage::of(catalog, name)?);
        images.insert(name.to_owned(), image.clone());
        Ok(image)
    }
}

pub(crate) fn invalid(error: impl Display) -> WireError {
    WireError::new(Reason::InvalidArgument, error.to_string())
}

pub(crate) fn in_range(what: &str, value: u64, range: RangeInclusive<u64>) -> Result<(), WireError> {
    thalweg_jobs::within(what, value, range, |number| number.to_string()).map(drop).map_err(invalid)
}

type Answer<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl QueueService for QueueApi {
    async fn create_queue(&self, request: Request<CreateQueueRequest>) -> Answer<CreateQueueResponse> {
        let permit = CallerPermit::of(&request);
        Ok(Response::new(self.create(request.into_inner(), &permit).await?))
    }

    async fn update_queue(&self, request: Request<UpdateQueueRequest>) -> Answer<UpdateQueueResponse> {
        Ok(Response::new(self.update(request.into_inner()).await?))
    }

    async fn pause_queue(&self, request: Request<PauseQueueRequest>) -> Answer<PauseQueueResponse> {
        Ok(Response::new(self.pause(request.into_inner()).await?))
    }

    async fn describe_queue(&self, request: Request<DescribeQueueRequest>) -> Answer<DescribeQueueResponse> {
        Ok(Response::new(self.describe(request.into_inner()).await?))
    }

    async fn list_queues(&self, request: Request<ListQueuesRequest>) -> Answer<ListQueuesResponse> {
        let permit = CallerPermit::of(&request);
        Ok(Response::new(self.list(request.into_inner(), &permit).await?))
    }

    async fn seek_queue(&self, request: Request<SeekQueueRequest>) -> Answer<SeekQueueResponse> {
        Ok(Response::new(self.seek(request.into_inner()).await?))
    }

    async fn delete_queue(&self, request: Request<DeleteQueueRequest>) -> Answer<DeleteQueueResponse> {
        Ok(Response::new(self.delete(request.into_inner()).await?))
    }

    async fn receive(&self, request: Request<ReceiveRequest>) -> Answer<ReceiveResponse> {
        Ok(Response::new(self.receive_records(&Meter::of(request.extensions()), request.into_inner()).await?))
    }

    async fn ack(&self, request: Request<AckRequest>) -> Answer<ReceiptsResponse> {
        Ok(Response::new(self.settle(What::Ack(request.into_inner())).await?))
    }

    async fn extend(&self, request: Request<ExtendRequest>) -> Answer<ReceiptsResponse> {
        Ok(Response::new(self.settle(What::Extend(request.into_inner())).await?))
    }

    async fn reject(&self, request: Request<RejectRequest>) -> Answer<ReceiptsResponse> {
        Ok(Response::new(self.settle(What::Reject(request.into_inner())).await?))
    }

    async fn peek_dead_letters(&self, request: Request<PeekDeadLettersRequest>) -> Answer<PeekDeadLettersResponse> {
        Ok(Response::new(PeekDeadLettersResponse { letters: self.peek(request.into_inner()).await? }))
    }

    async fn restore(&self, request: Request<RestoreRequest>) -> Answer<ReceiptsResponse> {
        Ok(Response::new(self.settle(What::Restore(request.into_inner())).await?))
    }
}
