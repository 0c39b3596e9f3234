//! The measured traffic of the shards of on-demand streams, and how long it has lasted.
//!
//! This is soft state of the controller's leader. A new leader measures again, which can only delay a
//! step. All times are parameters and come from one monotonic clock.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use thalweg_types::GroupId;

use super::{NextStep, ScalingParameters, is_hot};
use crate::{Catalog, Observations, WriteRate};

const MINUTE: Duration = Duration::from_secs(60);

/// The traffic of all measured shards, and the steps that started within the last minute.
#[derive(Clone, Debug, Default)]
pub struct MeasuredTraffic {
    by_group: BTreeMap<GroupId, ShardTraffic>,
    begun: VecDeque<Duration>,
}

/// The measured traffic of one shard.
#[derive(Clone, Copy, Debug)]
pub struct ShardTraffic {
    rate: WriteRate,
    hot_since: Option<Duration>,
    /// Start of the current window, whose peak is being measured.
    window_since: Duration,
    window_peak: WriteRate,
    /// The peak of the previous window, if there was one.
    peak_before: Option<WriteRate>,
}

impl ShardTraffic {
    fn first(rate: WriteRate, at: Duration) -> ShardTraffic {
        let hot_since = is_hot(rate).then_some(at);
        ShardTraffic { rate, hot_since, window_since: at, window_peak: rate, peak_before: None }
    }

    fn then(self, rate: WriteRate, at: Duration, parameters: &ScalingParameters) -> ShardTraffic {
        let hot_since = is_hot(rate).then_some(self.hot_since.unwrap_or(at));
        let over = at.saturating_sub(self.window_since) >= parameters.merge_after;
        if over {
            let peak_before = Some(self.window_peak.max(rate));
            return ShardTraffic { rate, hot_since, window_since: at, window_peak: rate, peak_before };
        }
        ShardTraffic { rate, hot_since, window_peak: self.window_peak.max(rate), ..self }
    }

    /// The latest rate.
    pub fn rate(&self) -> WriteRate {
        self.rate
    }

    /// For how long it has been hot without interruption; `None` if it is not hot.
    pub fn hot_for(&self, at: Duration) -> Option<Duration> {
        self.hot_since.map(|since| at.saturating_sub(since))
    }

    /// The highest values of bytes and records within the last one to two times `merge_after`; `None` if
    /// it has not been measured for that long.
    pub fn peak(&self) -> Option<WriteRate> {
        self.peak_before.map(|before| before.max(self.window_peak))
    }
}

impl MeasuredTraffic {
    /// Takes the current observations of the open shards of on-demand streams, and drops all other
    /// shards. A shard whose leader reports no rate keeps its last one.
    pub fn look(&mut self, catalog: &Catalog, observed: &Observations, at: Duration, parameters: &ScalingParameters) {
        let streams = catalog.streams().filter(|stream| stream.is_on_demand());
        let groups: BTreeSet<GroupId> =
            streams.flat_map(|stream| stream.open_shards()).map(|shard| shard.group).collect();
        self.by_group.retain(|group, _| groups.contains(group));
        for group in groups {
            if let Some(rate) = observed.get(&group).and_then(|seen| seen.write) {
                let next = match self.by_group.get(&group) {
                    Some(load) => load.then(rate, at, parameters),
                    None => ShardTraffic::first(rate, at),
                };
                self.by_group.insert(group, next);
            }
        }
    }

    /// Records that a step starts. It counts against the budget, and its shards are measured from the
    /// beginning, so that an aborted step is not repeated at once.
    pub fn begin(&mut self, catalog: &Catalog, step: &NextStep, at: Duration) {
        self.begun.push_back(at);
        while self.begun.front().is_some_and(|begun| at.saturating_sub(*begun) >= MINUTE) {
            self.begun.pop_front();
        }
        for shard in step.kind.parents() {
            if let Some(shard) = catalog.shard(&step.stream, shard) {
                self.by_group.remove(&shard.group);
            }
        }
    }

    /// The traffic of a shard.
    pub fn of(&self, group: GroupId) -> Option<&ShardTraffic> {
        self.by_group.get(&group)
    }

    pub(super) fn begun_within_a_minute(&self, at: Duration) -> usize {
        self.begun.iter().filter(|begun| at.saturating_sub(**begun) < MINUTE).count()
    }
}
