//! The task of a consumer. It starts a reader for each shard that may be read.
//!
//! Holds: after a split or merge the children are found, even if the node that sends the routing is cut off: while
//! the image is older than what was read, the task asks other nodes.

use std::sync::Arc;

use thalweg_types::{HashRange, ShardId};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::checkpoint::{Checkpoint, ShardProgress};
use super::error::ConsumeError;
use super::lineage::Lineage;
use super::reader::{self, ReaderContext, ReaderEnd};
use crate::routing::{IMAGE_TIMEOUT, RoutingError, RoutingState};

pub(super) struct Coordinator {
    context: Arc<ReaderContext>,
    lineage: Lineage,
    /// Where reading ends in each shard; `None` to follow new records.
    ends: Option<Checkpoint>,
    /// Whether the newest image is older than what was read.
    outdated: bool,
    // Aborts all readers when the coordinator is dropped.
    readers: JoinSet<(ShardId, Result<ReaderEnd, ConsumeError>)>,
}

impl Coordinator {
    pub(super) fn new(context: ReaderContext, lineage: Lineage, ends: Option<Checkpoint>) -> Coordinator {
        Coordinator { context: Arc::new(context), lineage, ends, outdated: false, readers: JoinSet::new() }
    }

    /// Runs until all that is wanted was read, a shard cannot be read, the stream is deleted or the consumer is dropped.
    pub(super) async fn run(mut self) {
        let mut routing = self.context.source.routing.watch();
        routing.mark_changed();
        let error = loop {
            tokio::select! {
                changed = routing.changed() => if changed.is_err() { return },
                Some(joined) = self.readers.join_next() => match joined {
                    Ok((shard, Ok(ReaderEnd::Finished))) => self.lineage.finish(shard),
                    Ok((shard, Ok(ReaderEnd::Reached))) => self.lineage.end(shard),
                    Ok((_, Err(error))) => break error,
                    Err(panic) => std::panic::resume_unwind(panic.into_panic()),
                },
                () = tokio::time::sleep(IMAGE_TIMEOUT), if self.outdated => self.context.source.routing.note_stale(),
            }
            match self.begin_ready(&mut routing) {
                Ok(false) => {}
                Ok(true) => return,
                Err(error) => break error,
            }
        };
        // The consumer may have been dropped.
        let _ = self.context.sender.send(Err(error));
    }

    /// Begins to read what may be read now. Returns whether everything that is wanted was read.
    fn begin_ready(&mut self, routing: &mut watch::Receiver<RoutingState>) -> Result<bool, ConsumeError> {
        let image = match &*routing.borrow_and_update() {
            RoutingState::Known(image) if image.stream_id() == self.context.source.stream => image.clone(),
            RoutingState::Unknown(_) => return Ok(false),
            // A later stream of the same name is another stream.
            RoutingState::Known(_) | RoutingState::Gone => {
                let stream = self.context.source.routing.stream().clone();
                return Err(RoutingError::StreamNotFound { stream }.into());
            }
        };
        let ready = self.lineage.begin_ready(&image);
        self.outdated = self.lineage.outdates(&image);
        for (shard, position) in ready {
            let context = self.context.clone();
            let range = image.shard(shard).map_or(HashRange::FULL, |shard| shard.range);
            let end = self.ends.as_ref().and_then(|ends| ends.progress(shard));
            self.readers.spawn(async move {
                let read = match end {
                    Some(ShardProgress::ReadTo(end)) => reader::read_up_to(&context, shard, range, position, end).await,
                    Some(ShardProgress::Finished) | None => {
                        reader::follow(&context, shard, range, position, end.is_some()).await
                    }
                };
                (shard, read)
            });
        }
        Ok(self.lineage.is_over(&image))
    }
}
