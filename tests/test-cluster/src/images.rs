//! Collects every routing image that any node sends to clients, for the checker: the ranges of the open shards
//! must cover the hash key space exactly, revisions must increase, and a closed shard must stay closed.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_checker::{History, Image, ImageShard};
use thalweg_client::{ShardDescription, StreamName};
use thalweg_proto::v1::cluster_service_client::ClusterServiceClient;
use thalweg_proto::v1::{StreamStatus, WatchRoutingRequest};
use tokio::task::JoinSet;

use crate::history::judge;

/// Delay between two attempts to watch a node that is down.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Watches the images of one stream at every node.
#[derive(Debug)]
pub struct ImageWatch {
    seen: Arc<Mutex<Seen>>,
    _tasks: JoinSet<()>,
}

/// The images received so far.
#[derive(Clone, Debug, Default)]
struct Seen {
    history: History,
    complaints: Vec<String>,
    connections: u32,
}

impl ImageWatch {
    /// Starts to watch each of `endpoints`, and reconnects after failures.
    pub fn start(endpoints: Vec<String>, stream: &StreamName) -> ImageWatch {
        let seen = Arc::new(Mutex::new(Seen::default()));
        let mut tasks = JoinSet::new();
        for endpoint in endpoints {
            let (stream, seen) = (stream.clone(), seen.clone());
            tasks.spawn(async move {
                loop {
                    // The watch ends whenever the node does.
                    let _ = watch(&endpoint, &stream, &seen).await.is_ok();
                    tokio::time::sleep(RETRY_INTERVAL).await;
                }
            });
        }
        ImageWatch { seen, _tasks: tasks }
    }

    /// Returns the number of images, and the complaints about them.
    pub fn finish(self) -> (usize, Vec<String>) {
        let Seen { history, mut complaints, .. } = self.seen.lock().clone();
        complaints.extend(judge(&history));
        (history.images.len(), complaints)
    }
}

async fn watch(endpoint: &str, stream: &StreamName, seen: &Mutex<Seen>) -> anyhow::Result<()> {
    let mut service = ClusterServiceClient::connect(format!("http://{endpoint}")).await?;
    let request = WatchRoutingRequest { stream_name: stream.to_string(), accepts_partial: false };
    let mut images = service.watch_routing(request).await?.into_inner();
    // A restarted node may begin with an older image, so each connection counts as a separate observer.
    let observer = {
        let mut seen = seen.lock();
        seen.connections += 1;
        seen.connections
    };
    while let Some(image) = images.message().await? {
        // A stream that is being created has no open shards. A node may show it so after another node
        // has shown the shards.
        if image.stream.as_ref().is_some_and(|stream| stream.status() == StreamStatus::Creating) {
            continue;
        }
        let revision = image.revision;
        let shards: Result<Vec<_>, _> = image.shards.into_iter().map(ShardDescription::try_from).collect();
        let mut seen = seen.lock();
        match shards {
            Ok(shards) => {
                let listed =
                    shards.iter().map(|shard| ImageShard { id: shard.id, range: shard.range, open: shard.is_open() });
                seen.history.images.push(Image { observer, revision, shards: listed.collect() });
            }
            Err(error) => seen.complaints.push(format!("{endpoint}, revision {revision}: {error}")),
        }
    }
    Ok(())
}
