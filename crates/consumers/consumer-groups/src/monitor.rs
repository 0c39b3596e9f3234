//! How far the consumer groups are behind, for the metrics of a node.
//!
//! Each node measures the shards that it leads, so that nothing travels for it. The times of a group are the worst of all
//! nodes, and its bytes their sum. Only the adviser or the coordinator of a group reports its members.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_catalog::{CatalogOperation, ConsumerGroup, GroupBacklog, GroupTrouble, Stream};
use thalweg_client::readers::LATE_AFTER_MS;
use thalweg_types::{ShardId, StreamName, UnixMillis};
use tokio::time::Instant;

use crate::adviser::AdviserApi;
use crate::context::ConsumerGroupImage;
use crate::counts::LeaseCounts;
use crate::lag_events::{Behind, LagEvents};
use crate::{describe, kafka};

const INTERVAL: Duration = Duration::from_secs(15);

/// Names a consumer group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConsumerGroupName {
    /// Its stream.
    pub stream: StreamName,
    /// Its name in the stream.
    pub group: String,
}

/// How far a group is behind in the shards that a node leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConsumerLag {
    /// Age of the oldest record that is not done; 0 if there is none.
    pub millis_behind: u64,
    /// Time until it expires, or until a record that arrives now would; `None` if the retention is unlimited.
    pub millis_to_loss: Option<u64>,
    /// About how many bytes are not done.
    pub bytes_behind: u64,
}

/// The members of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberSummary {
    /// How many there are.
    pub members: u64,
    /// How many of them have no shard.
    pub idle: u64,
    /// The longest time for which a record has been delivered and not acknowledged.
    pub oldest_unacked_ms: u64,
    /// Whether they are Kafka's clients.
    pub is_kafka: bool,
}

/// Measures the groups of a node.
pub struct ConsumerGroupMonitor {
    adviser: AdviserApi,
    lags: Mutex<BTreeMap<ConsumerGroupName, ConsumerLag>>,
    moves: Mutex<Moves>,
}

/// When this node first saw the generations of groups that were moved. The catalog does not tell when that was.
#[derive(Default)]
struct Moves(BTreeMap<(ConsumerGroupName, u64), UnixMillis>);

impl Moves {
    /// Keeps the present generations of these streams only.
    fn update<'c>(&mut self, streams: impl Iterator<Item = &'c Arc<Stream>>, now: UnixMillis) {
        let before = std::mem::take(&mut self.0);
        for stream in streams {
            for group in stream.groups.values().filter(|group| group.first_start.is_some()) {
                let generation = (name(stream, group), group.generation);
                let seen = before.get(&generation).copied().unwrap_or(now);
                self.0.insert(generation, seen);
            }
        }
    }

    /// A time at which the generation of a group existed, as early as it is known.
    fn begun(&self, name: &ConsumerGroupName, group: &ConsumerGroup) -> UnixMillis {
        self.0.get(&(name.clone(), group.generation)).copied().unwrap_or(group.created_at)
    }
}

impl ConsumerGroupMonitor {
    pub(crate) fn new(adviser: AdviserApi) -> Arc<ConsumerGroupMonitor> {
        Arc::new(ConsumerGroupMonitor { adviser, lags: Mutex::default(), moves: Mutex::default() })
    }

    /// Measures all groups again and again. Records in the event log what operators should know of them.
    pub async fn watch(self: Arc<Self>) {
        let mut lag_events = LagEvents::default();
        loop {
            let (lags, behind) = self.measure().await;
            *self.lags.lock() = lags;
            for (name, trouble) in lag_events.check(behind, Instant::now()) {
                self.record(name, trouble).await;
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    async fn record(&self, ConsumerGroupName { stream, group }: ConsumerGroupName, mut trouble: GroupTrouble) {
        match &mut trouble {
            GroupTrouble::Stalled { shard, member: member @ None } => {
                *member = self.kafka_reader(&stream, &group, *shard).await;
            }
            GroupTrouble::Stalled { shard, .. } if self.waits_by_choice(&stream, &group, *shard).await => return,
            _ => {}
        }
        tracing::warn!(%stream, group, ?trouble, "a consumer group is not keeping up");
        let note = CatalogOperation::NoteGroup { stream, group, trouble };
        if let Err(error) = (self.adviser.parts().node.change)(note).await {
            tracing::debug!(%error, "cannot record a consumer group's problem in the event log");
        }
    }

    /// Whether the shard's worker has paused it, or is still collecting a batch.
    async fn waits_by_choice(&self, stream: &StreamName, group: &str, shard: ShardId) -> bool {
        let catalog = self.adviser.parts().node.catalog.borrow().clone();
        let Ok(image) = ConsumerGroupImage::of(&catalog, stream, group) else { return false };
        let members = describe::members(self.adviser.context(), &image).await;
        let waits = members.into_iter().find(|member| member.shards.contains(&shard.0)).and_then(|member| member.waits);
        waits.is_some_and(|waits| {
            waits.paused_shards.contains(&shard.0) || waits.batch_wait_ms > 0 && waits.overdue_ms <= LATE_AFTER_MS
        })
    }

    /// In a group of Kafka, a member that has a partition of the shard. The shard itself does not know the members.
    async fn kafka_reader(&self, stream: &StreamName, group: &str, shard: ShardId) -> Option<String> {
        let catalog = self.adviser.parts().node.catalog.borrow().clone();
        let image = ConsumerGroupImage::of(&catalog, stream, group).ok().filter(|image| image.group.is_kafka)?;
        let members = self.adviser.kafka_members(&image.stream, vec![group.to_owned()]).await?.pop()?;
        kafka::readers(&image.stream, shard, &members).first().map(|member| member.name.clone())
    }

    /// What was measured last.
    pub fn lags(&self) -> BTreeMap<ConsumerGroupName, ConsumerLag> {
        self.lags.lock().clone()
    }

    /// How often shards of each group went to workers that this node serves.
    pub fn counts(&self) -> BTreeMap<ConsumerGroupName, LeaseCounts> {
        self.adviser.parts().counts.all()
    }

    /// The members of the groups that this node advises.
    pub fn member_summaries(&self) -> BTreeMap<ConsumerGroupName, MemberSummary> {
        let catalog = self.adviser.parts().node.catalog.borrow().clone();
        let mut summaries = BTreeMap::new();
        for stream in catalog.streams().filter(|stream| !stream.groups.is_empty()) {
            for group in stream.groups.values() {
                let (stream, group) = (stream.clone(), group.clone());
                let image = ConsumerGroupImage { stream, group, revision: catalog.revision() };
                if let Some(members) = self.adviser.members_of(&image) {
                    let oldest_unacked_ms = members.iter().map(|member| member.oldest_unacked_ms).max().unwrap_or(0);
                    let idle = members.iter().filter(|member| member.shards.is_empty()).count() as u64;
                    let summary = MemberSummary {
                        members: members.len() as u64,
                        idle,
                        oldest_unacked_ms,
                        is_kafka: image.group.is_kafka,
                    };
                    summaries.insert(image.name(), summary);
                }
            }
        }
        summaries
    }

    /// The lag of each group, and the shards in which groups are behind.
    async fn measure(&self) -> (BTreeMap<ConsumerGroupName, ConsumerLag>, Vec<Behind>) {
        let parts = self.adviser.parts();
        let catalog = parts.node.catalog.borrow().clone();
        parts.counts.retain(&catalog);
        self.moves.lock().update(catalog.streams(), parts.node.clock.now());
        let (mut lags, mut behind) = (BTreeMap::<ConsumerGroupName, ConsumerLag>::new(), Vec::new());
        for stream in catalog.streams().filter(|stream| !stream.groups.is_empty()) {
            let leads = |shard: &ShardId| (parts.leads)(stream.id, *shard).is_ok();
            let led: Vec<ShardId> = stream.visible_shards().map(|shard| shard.id).filter(leads).collect();
            for shard in led {
                for group in stream.groups.values() {
                    let name = name(stream, group);
                    let begun = self.moves.lock().begun(&name, group);
                    // Without an answer, the earlier value of another shard may be the largest.
                    let waiting = (parts.waiting)(stream.id, shard, group.clone(), begun).await;
                    let Some(waiting) = waiting else { continue };
                    let retention_ms = group.loses_records_after_ms(stream);
                    let lag = lag(&waiting, retention_ms, parts.node.clock.now());
                    lags.entry(name.clone()).and_modify(|sum| *sum = sum.with(lag)).or_insert(lag);
                    // If all that was not handled has expired, nothing waits any more, and yet records are lost.
                    if waiting.oldest.is_some() || waiting.has_lost {
                        let (generation, millis_to_loss) = (group.generation_in(shard), lag.millis_to_loss);
                        let is_job = group.job.is_some();
                        behind.push(Behind { name, generation, shard, waiting, millis_to_loss, is_job });
                    }
                }
            }
        }
        (lags, behind)
    }
}

fn name(stream: &Stream, group: &ConsumerGroup) -> ConsumerGroupName {
    ConsumerGroupName { stream: stream.name.clone(), group: group.name.clone() }
}

impl ConsumerLag {
    /// The lag of several shards together.
    fn with(self, other: ConsumerLag) -> ConsumerLag {
        ConsumerLag {
            millis_behind: self.millis_behind.max(other.millis_behind),
            millis_to_loss: self.millis_to_loss.min(other.millis_to_loss),
            bytes_behind: self.bytes_behind + other.bytes_behind,
        }
    }
}

fn lag(waiting: &GroupBacklog, retention_ms: Option<u64>, now: UnixMillis) -> ConsumerLag {
    let millis_behind = waiting.oldest.map_or(0, |oldest| now.0.saturating_sub(oldest.0));
    let millis_to_loss = retention_ms.map(|retention_ms| retention_ms.saturating_sub(millis_behind));
    ConsumerLag { millis_behind, millis_to_loss, bytes_behind: waiting.bytes }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_begins_when_it_was_created_or_when_its_move_was_first_seen() {
        use thalweg_catalog::{GroupStart, HandledRecords};
        let (stream, start): (StreamName, _) = ("orders".parse().unwrap(), GroupStart::TrimHorizon);
        let created = ConsumerGroup {
            name: "billing".to_owned(),
            generation: 5,
            start,
            since: None,
            created_at: UnixMillis(100),
            first_start: None,
            shard_starts: BTreeMap::new(),
            filter: None,
            job: None,
            is_kafka: false,
            creator: None,
            moved_at: None,
        };
        let name = ConsumerGroupName { stream, group: created.name.clone() };
        let moved = created.moved_to((start, &HandledRecords::new()), 9, UnixMillis(300));
        let moves = Moves([((name.clone(), 9), UnixMillis(301))].into());
        assert_eq!(moves.begun(&name, &created), UnixMillis(100));
        assert_eq!(moves.begun(&name, &moved), UnixMillis(301));
    }

    #[test]
    fn a_group_that_is_behind_has_what_retention_leaves_of_its_oldest_record() {
        let (retention, now) = (Some(60_000), UnixMillis(21_000));
        let behind = lag(
            &GroupBacklog { oldest: Some(UnixMillis(1_000)), bytes: 70, ..GroupBacklog::default() },
            retention,
            now,
        );
        assert_eq!(behind, ConsumerLag { millis_behind: 20_000, millis_to_loss: Some(40_000), bytes_behind: 70 });
        let done = lag(&GroupBacklog::default(), retention, now);
        assert_eq!(done, ConsumerLag { millis_behind: 0, millis_to_loss: Some(60_000), bytes_behind: 0 });
        assert_eq!(lag(&GroupBacklog::default(), None, now).millis_to_loss, None);
        assert_eq!(done.with(behind).with(behind), ConsumerLag { bytes_behind: 140, ..behind });
    }
}
