//! The health of all readers: its service, and its metrics.

use std::sync::Arc;

use futures::future::BoxFuture;
use thalweg_catalog::{ConsumerGroup, DestinationKind, Job, JobKind};
use thalweg_delivery::Refusals;
use thalweg_health::{CameraMonitor, ErrorOutputs, Health, JobSettings, LedShards, reader_service};
use thalweg_proto::v1::ReaderFacts;
use thalweg_shard::LeaderCheck;
use thalweg_types::{SequenceNumber, ShardId, StreamId};

use super::{Front, FrontParts};
use crate::metrics::readers::ReaderMetrics;
use crate::metrics::video::CameraMetrics;
use crate::ports::grpc::ImageDirectory;

pub(super) fn front(parts: &FrontParts<'_>) -> Front {
    let core = parts.core;
    let health = Arc::new(Health {
        id: core.id(),
        node: parts.node.clone(),
        shards: Box::new(Leaders(LeaderCheck::new(
            core.host().clone(),
            Arc::new(ImageDirectory { image: core.image() }),
        ))),
        adviser: parts.adviser.clone(),
        kcl: parts.kcl.clone(),
        tables: parts.node.client.tables(),
        settings_of,
        error_outputs: error_outputs(parts),
        meters: parts.http.map(|http| http.access.meters().clone()),
    });
    let monitor = parts.monitor.clone();
    let cameras = Arc::new(CameraMonitor::default());
    Front::default()
        .service(reader_service(health.clone()))
        .metrics(Some("reader"), ReaderMetrics(monitor.clone()))
        .metrics(Some("video"), CameraMetrics(cameras.clone()))
        .task(cameras.watch(health.clone()))
        .task(monitor.watch(health))
}

fn error_outputs(parts: &FrontParts<'_>) -> ErrorOutputs {
    let refusals = Arc::new(Refusals::new(parts.node.catalog.clone(), parts.calling.outside.clone()));
    ErrorOutputs::new(move |group| {
        let refusals = refusals.clone();
        Box::pin(async move { refusals.last(&group).await })
    })
}

/// A job whose definition cannot be read reports that as its problem.
fn settings_of(job: &Job) -> JobSettings {
    let settings = match job.kind {
        JobKind::Deliver => {
            serde_json::from_str::<thalweg_delivery::Definition>(&job.definition).ok().map(|definition| JobSettings {
                gathers_ms: definition.every_ms,
                dead_letters: None,
                has_predecessor: !definition.writer.is_empty(),
                is_table: DestinationKind::of(&definition.to).is_table(),
            })
        }
        JobKind::Trigger => thalweg_triggers::settings_of(job).map(|settings| JobSettings {
            gathers_ms: settings.window_ms,
            dead_letters: settings.dead_letters.parse().ok(),
            ..JobSettings::default()
        }),
        JobKind::Queue => None,
    };
    settings.unwrap_or_default()
}

struct Leaders(LeaderCheck);

impl LedShards for Leaders {
    fn leads(&self, stream: StreamId, shard: ShardId) -> bool {
        self.0.check(stream, shard).is_ok()
    }

    fn last_removed(&self, stream: StreamId, shard: ShardId) -> Option<SequenceNumber> {
        self.0.leader(stream, shard).ok()?.last_removed()
    }

    fn measure<'a>(
        &'a self,
        stream: StreamId,
        shard: ShardId,
        group: &'a ConsumerGroup,
        open_shards: u32,
        counted_bytes: usize,
    ) -> BoxFuture<'a, Option<ReaderFacts>> {
        let replica = self.0.leader(stream, shard).ok();
        Box::pin(async move { replica?.reader_facts(group, open_shards, counted_bytes).await.ok() })
    }
}
