//! Do objects have every record that has left the disks, for as long as it is readable and no longer?
//!
//! Readers must not notice tiering, so [`check`](crate::check) judges them as always: a cut is no trim. The rules here need
//! what readers do not see, which is the state of the replicas and the changes of the storage.
//!
//! | rule | anomaly |
//! |---|---|
//! | `horizon ≤ local_first` on each replica, and both only rise | back |
//! | after each cut and each change of the storage, intact objects cover `horizon..local_first` | lost |
//! | an object is deleted only a while after it has expired, and not if a backup names it | retention |
//! | in the end, an expired object is left only if a backup names it | retention |

use std::collections::BTreeMap;
use std::ops::Range;

use thalweg_types::{ShardId, StreamId};

use crate::anomaly::{AnomalyKind, Figures, Findings, Report};

/// Some log indexes of a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardPart {
    /// The incarnation of the stream, and the shard.
    pub shard: (StreamId, ShardId),
    /// The indexes.
    pub indexes: Range<u64>,
}

/// What an object in the storage is worth.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObjectState {
    /// It has the bytes that the cluster has sent.
    Intact,
    /// The storage has changed them.
    Damaged,
    /// A copy of the cluster has written it, so the cluster may remove it at any time.
    Foreign,
}

/// Something that has happened to a tiered stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TierEvent {
    /// The storage has an object, perhaps in place of one with the same name.
    Stored {
        /// Its name.
        name: String,
        /// What the name promises.
        part: ShardPart,
        /// Its content.
        state: ObjectState,
    },
    /// The storage has deleted an object.
    Deleted {
        /// Its name.
        name: String,
    },
    /// A replica has applied a trim or a cut.
    Applied {
        /// Differs for each time that a replica is opened.
        replica: u64,
        /// From the horizon to the first local index.
        cold: ShardPart,
    },
    /// A shard or its stream was deleted.
    Removed {
        /// The shard.
        shard: (StreamId, ShardId),
    },
    /// A backup names tiered records instead of copying them.
    Named {
        /// The backup.
        backup: String,
        /// The records.
        part: ShardPart,
        /// From this time on every listing shows the backup. It protects only objects that expire later.
        listed_from: u64,
    },
    /// A backup was deleted.
    BackupDeleted {
        /// The backup.
        backup: String,
    },
}

/// Judges events with their times, which are in the order in which they happened. An object must stay for `delay` after its
/// last record has expired.
pub fn check_tiering(events: &[(u64, TierEvent)], delay: u64) -> Report {
    Replay::of(events, delay).findings.report(Figures::default())
}

/// Reports the objects that are left after all events, although they had expired by `expired_by` and no backup names them.
pub fn check_expired_objects(events: &[(u64, TierEvent)], expired_by: u64) -> Report {
    let mut findings = Findings::default();
    for ((_, id), shard) in &Replay::of(events, 0).shards {
        for (name, (indexes, _)) in &shard.objects {
            let expired = shard.expired_at(indexes).filter(|at| *at <= expired_by);
            if let Some(at) = expired.filter(|_| shard.backup_with(indexes, u64::MAX).is_none()) {
                findings.add(AnomalyKind::Retention, *id, None, || format!("{name} has expired at {at}, and is left"));
            }
        }
    }
    findings.report(Figures::default())
}

#[derive(Default)]
struct Replay<'a> {
    shards: BTreeMap<(StreamId, ShardId), Shard<'a>>,
    shard_of_object: BTreeMap<&'a str, (StreamId, ShardId)>,
    replicas: BTreeMap<u64, &'a Range<u64>>,
    findings: Findings,
}

/// A shard as its most advanced replica has it.
#[derive(Default)]
struct Shard<'a> {
    /// Each rise of the horizon, with its time.
    horizons: Vec<(u64, u64)>,
    local_first: u64,
    objects: BTreeMap<&'a str, (&'a Range<u64>, ObjectState)>,
    /// What each backup names, and from when on.
    backups: BTreeMap<&'a str, (&'a Range<u64>, u64)>,
}

impl<'a> Replay<'a> {
    fn of(events: &'a [(u64, TierEvent)], delay: u64) -> Replay<'a> {
        let mut replay = Replay::default();
        for (at, event) in events {
            let Some(key) = replay.apply(*at, event, delay) else { continue };
            if let Some(index) = replay.shards[&key].first_uncovered() {
                let detail = || format!("no intact object has the tiered index {index} at {at}, after {event:?}");
                replay.findings.add(AnomalyKind::Lost, key.1, None, detail);
            }
        }
        replay
    }

    /// Returns the shard whose objects may no longer cover it.
    fn apply(&mut self, at: u64, event: &'a TierEvent, delay: u64) -> Option<(StreamId, ShardId)> {
        match event {
            TierEvent::Stored { name, part, state } => {
                self.shard_of_object.insert(name, part.shard);
                self.shards.entry(part.shard).or_default().objects.insert(name, (&part.indexes, *state));
                (*state == ObjectState::Damaged).then_some(part.shard)
            }
            TierEvent::Deleted { name } => {
                let key = self.shard_of_object.remove(name.as_str())?;
                if let Some(why) = self.shards.get_mut(&key)?.delete(name, at, delay) {
                    self.findings
                        .add(AnomalyKind::Retention, key.1, None, || format!("{name} was deleted at {at}, {why}"));
                }
                Some(key)
            }
            TierEvent::Applied { replica, cold } => {
                let (now, before) = (&cold.indexes, self.replicas.insert(*replica, &cold.indexes));
                if now.start > now.end || before.is_some_and(|before| now.start < before.start || now.end < before.end)
                {
                    let detail = || format!("a replica has tiered {now:?} at {at}, and {before:?} before");
                    self.findings.add(AnomalyKind::Back, cold.shard.1, None, detail);
                }
                let shard = self.shards.entry(cold.shard).or_default();
                shard.expire(now.start, at);
                let is_cut = now.end > shard.local_first;
                shard.local_first = shard.local_first.max(now.end);
                is_cut.then_some(cold.shard)
            }
            TierEvent::Removed { shard } => {
                self.shards.entry(*shard).or_default().expire(u64::MAX, at);
                None
            }
            TierEvent::Named { backup, part, listed_from } => {
                self.shards.entry(part.shard).or_default().backups.insert(backup, (&part.indexes, *listed_from));
                None
            }
            TierEvent::BackupDeleted { backup } => {
                self.shards.values_mut().for_each(|shard| shard.backups.retain(|name, _| name != backup));
                None
            }
        }
    }
}

impl<'a> Shard<'a> {
    fn horizon(&self) -> u64 {
        self.horizons.last().map_or(0, |(horizon, _)| *horizon)
    }

    fn expire(&mut self, horizon: u64, at: u64) {
        if horizon > self.horizon() {
            self.horizons.push((horizon, at));
        }
    }

    /// When the horizon passed the last of these indexes.
    fn expired_at(&self, indexes: &Range<u64>) -> Option<u64> {
        self.horizons.get(self.horizons.partition_point(|(horizon, _)| *horizon < indexes.end)).map(|(_, at)| *at)
    }

    /// A backup that names one of these indexes, and was listed by this time.
    fn backup_with(&self, indexes: &Range<u64>, listed_by: u64) -> Option<&'a str> {
        let overlaps = |named: &Range<u64>| named.start < indexes.end && indexes.start < named.end;
        let mut backups = self.backups.iter();
        backups.find(|(_, (named, listed_from))| overlaps(named) && *listed_from <= listed_by).map(|(name, _)| *name)
    }

    /// Returns why the object had to stay.
    fn delete(&mut self, name: &str, at: u64, delay: u64) -> Option<String> {
        let (indexes, _) = self.objects.remove(name).filter(|(_, state)| *state != ObjectState::Foreign)?;
        let Some(expired) = self.expired_at(indexes) else {
            return Some(format!("but the horizon is at {}", self.horizon()));
        };
        if at < expired.saturating_add(delay) {
            return Some(format!("but has expired only at {expired}"));
        }
        self.backup_with(indexes, expired).map(|backup| format!("but {backup} names it"))
    }

    fn first_uncovered(&self) -> Option<u64> {
        let intact = self.objects.values().filter(|(_, state)| *state != ObjectState::Damaged);
        let mut intact: Vec<&Range<u64>> = intact.map(|(indexes, _)| *indexes).collect();
        intact.sort_by_key(|indexes| indexes.start);
        let extend =
            |until: u64, indexes: &Range<u64>| if indexes.start <= until { until.max(indexes.end) } else { until };
        Some(intact.into_iter().fold(self.horizon(), extend)).filter(|until| *until < self.local_first)
    }
}
