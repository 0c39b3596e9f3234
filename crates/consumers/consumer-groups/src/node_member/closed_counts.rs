//! Keeps the counts of a job when a closed shard, which stores a part of them, is removed.
//!
//! The owner of the adviser's shard remembers the counts of the closed shards, and adds each to its own shard once the
//! catalog no longer lists it.
//!
//! Holds: a member adds only what it has read during its current claim, because an owner in between may have added the rest.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use futures::future::join_all;
use thalweg_proto::readers::reader_counts;
use thalweg_types::{ReaderCounts, ShardId};

use super::{CALLS_MAX, NodeMember};
use crate::context::ConsumerGroupImage;

const INTERVAL: Duration = Duration::from_secs(1);

/// What a member has read of a closed shard.
struct Closed {
    counts: ReaderCounts,
    /// Whether the counts are final.
    is_finished: bool,
}

impl NodeMember {
    /// Moves the counts of removed shards to an open shard, whenever this member owns that shard.
    pub async fn keep_closed_counts(&self) -> Infallible {
        let mut closed = BTreeMap::<ShardId, Closed>::new();
        let mut claim = None;
        loop {
            tokio::time::sleep(INTERVAL).await;
            let image = self.state.lock().image.clone();
            let Some(shard) = image.adviser_shard() else { continue };
            let Some(held) = self.state.lock().held.get(&shard).cloned() else { continue };
            if claim.replace((shard, held.token)) != claim {
                closed.clear();
            }
            let mut removed = ReaderCounts::default();
            for (_, known) in closed.extract_if(.., |shard, _| image.stream.visible_shard(*shard).is_none()) {
                removed.add(&known.counts);
            }
            if removed != ReaderCounts::default() {
                self.context.add_counts(&image, &removed).await;
                // Each save sends the member's totals, of which the leader keeps the highest.
                self.count(shard, &held, |_| removed);
            }
            let shards = image.stream.visible_shards().filter(|shard| !shard.is_open()).map(|shard| shard.id);
            let unfinished = shards.filter(|shard| closed.get(shard).is_none_or(|known| !known.is_finished));
            let reading = join_all(unfinished.take(CALLS_MAX).map(|shard| self.read_closed(&image, shard)));
            closed.extend(reading.await.into_iter().flatten());
        }
    }

    async fn read_closed(&self, image: &ConsumerGroupImage, shard: ShardId) -> Option<(ShardId, Closed)> {
        let cursor =
            self.context.cursors(&image.stream.name).describe(image.cursor_request(shard)).await.ok()?.cursor?;
        Some((shard, Closed { counts: reader_counts(cursor.counts.as_ref()), is_finished: cursor.finished }))
    }
}
