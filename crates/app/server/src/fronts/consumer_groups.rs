//! Consumer groups: the calls of workers, the adviser, and the measuring of lag.

use std::sync::Arc;
use std::time::Duration;

use thalweg_consumer_groups::{KafkaCoordinator, Parts, WorkerCalls, group_service};
use thalweg_node_handles::NodeHandles;
use thalweg_shard::{CursorStart, LeaderCheck};

use super::{Calling, Front, FrontParts};
use crate::core::Core;
use crate::metrics::consumer_groups::ConsumerGroupMetrics;
use crate::ports::grpc::ImageDirectory;

/// How long workers may take for the records that they have when a node stops.
const WORKERS_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) fn front(parts: &FrontParts<'_>) -> Front {
    let adviser = parts.adviser.clone();
    let (monitor, worker_calls) = (adviser.monitor(), parts.consumer_groups.worker_calls.clone());
    Front::default()
        .service(group_service(parts.consumer_groups.clone()))
        .service(adviser.service())
        .metrics(Some("consumer_group"), ConsumerGroupMetrics(monitor.clone()))
        .task(monitor.watch())
        .drain(move || async move { worker_calls.end(WORKERS_TIMEOUT).await })
}

/// Connects consumer groups to the shards and the controller of this node.
pub(super) fn parts(core: &Core, calling: &Calling, node: NodeHandles, kafka: Arc<dyn KafkaCoordinator>) -> Parts {
    let host = core.host().clone();
    let groups = core.groups().clone();
    let leaders = LeaderCheck::new(core.host().clone(), Arc::new(ImageDirectory { image: core.image() }));
    Parts {
        node,
        leads: Arc::new(move |stream, shard| leaders.check(stream, shard)),
        read_barrier: Arc::new(move |group| {
            let group = groups.get(group);
            Box::pin(async move { group?.read_barrier().await.ok() })
        }),
        waiting: Arc::new(move |stream, shard, group, begun| {
            let replica = host.replica(stream, shard);
            let start = CursorStart { after: group.starts_after(shard), since: group.unread_since() };
            Box::pin(async move { replica?.waiting(&group.name, group.generation_in(shard), start, begun).await.ok() })
        }),
        kafka,
        counts: Arc::default(),
        worker_calls: WorkerCalls::default(),
        address: calling.address.clone(),
    }
}
