//! Queues: the calls of their workers, and those of other nodes for the shards that this one leads.

use std::sync::Arc;

use thalweg_catalog::JobKind;
use thalweg_jobs::JobAdmin;
use thalweg_queues::QueueApi;
use thalweg_shard::{LeaderCheck, queue_shard_service};

use super::{Front, FrontParts};
use crate::metrics::queues::QueueMetrics;
use crate::ports::grpc::ImageDirectory;

pub(super) fn front(parts: &FrontParts<'_>) -> Front {
    let core = parts.core;
    let api = QueueApi::new(parts.node.clone(), JobAdmin::new(JobKind::Queue, parts.consumer_groups.clone()));
    let directory = Arc::new(ImageDirectory { image: core.image() });
    let leaders = LeaderCheck::new(core.host().clone(), directory.clone());
    Front::default()
        .metrics(Some("queue"), QueueMetrics { counts: api.counts(), image: core.image(), leaders })
        .service(api.service())
        .service(queue_shard_service(core.host().clone(), directory))
}
