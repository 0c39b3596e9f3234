//! Watches the sources of video streams, for the metrics of a node.
//!
//! Holds: the leader of a stream's open shard reports it. Nothing runs while the cluster has no video stream.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use parking_lot::Mutex;
use thalweg_catalog::Stream;
use thalweg_memory::Share;
use thalweg_types::StreamName;
use thalweg_video::{Reader, SourceState};

use crate::Health;

const INTERVAL: Duration = Duration::from_secs(5);
const READ_TIMEOUT: Duration = Duration::from_secs(5);
const STREAMS_AT_ONCE: usize = 8;

/// The source of a stream that has video.
#[derive(Clone, Debug)]
pub struct Camera {
    /// Its stream.
    pub stream: StreamName,
    /// The age of its newest fragment.
    pub age_ms: u64,
    /// Whether it was live, and has stopped unexpectedly.
    pub is_stopped: bool,
}

/// The cameras that this node reports.
#[derive(Debug, Default)]
pub struct CameraMonitor(Mutex<Arc<[Camera]>>);

impl CameraMonitor {
    /// Keeps it up to date for as long as it runs.
    pub async fn watch(self: Arc<Self>, health: Arc<Health>) {
        let mut catalogs = health.node.catalog.clone();
        while catalogs.wait_for(|catalog| catalog.streams().any(|stream| has_video(stream))).await.is_ok() {
            tokio::time::sleep(INTERVAL).await;
            let measuring = futures::stream::iter(led_streams(&health)).map(|stream| measure(health.clone(), stream));
            let cameras: Vec<Option<Camera>> = measuring.buffered(STREAMS_AT_ONCE).collect().await;
            *self.0.lock() = cameras.into_iter().flatten().collect();
            if led_streams(&health).is_empty() {
                // The last stream may have been deleted meanwhile, in which case no further round follows.
                *self.0.lock() = Arc::default();
            }
        }
    }

    /// What was measured last.
    pub fn cameras(&self) -> Arc<[Camera]> {
        self.0.lock().clone()
    }
}

fn has_video(stream: &Stream) -> bool {
    stream.settings.video.is_some() && stream.serves()
}

fn led_streams(health: &Health) -> Vec<Arc<Stream>> {
    let catalog = health.node.catalog.borrow().clone();
    let leads = |stream: &Stream| stream.open_shards().any(|shard| health.shards.leads(stream.id, shard.id));
    catalog.streams().filter(|stream| has_video(stream) && leads(stream)).cloned().collect()
}

/// A shard that cannot be read has alerts of its own.
async fn measure(health: Arc<Health>, stream: Arc<Stream>) -> Option<Camera> {
    // Only reading the content of fragments needs memory.
    let reader = Reader::new(&health.node.client, &stream.name, stream.id, Share::new(0));
    let source = tokio::time::timeout(READ_TIMEOUT, reader.source()).await.ok()?.ok()??;
    let now = health.node.clock.now();
    Some(Camera {
        stream: stream.name.clone(),
        age_ms: source.age_ms(now),
        is_stopped: matches!(source.state(now), SourceState::Stopped | SourceState::Ended),
    })
}
