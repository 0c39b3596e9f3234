//! The rings of all subjects, within a share of the node's memory. No clock, no I/O.
//!
//! Holds: a subject that does not fit gets no rings, and a question about it is told so. One whose values are all zero takes
//! only the first half of the share, so that idle streams leave memory to those that are used.

use std::collections::BTreeMap;

use thalweg_catalog::{Catalog, JobKind};
use thalweg_memory::{Reservation, Share};
use thalweg_proto::v1::{GetHistoryResponse, HistoryMetric, HistorySeries, ReaderKind};
use thalweg_types::{NodeId, StreamId, UnixMillis};

use crate::ring::{Aggregate, INTERVAL_MS, RESOLUTIONS, Ring};

const KEPT_MS: u64 = 24 * 3_600_000;

/// What a history is about. If the share shrinks, the last in this order go first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Subject {
    Node(NodeId),
    Stream(StreamId),
    Schedule(String),
    Reader(StreamId, ReaderKind, String),
}

impl Subject {
    /// A reader, or without a kind its stream. `None` if the stream does not exist.
    pub(crate) fn named(catalog: &Catalog, stream: &str, kind: ReaderKind, name: &str) -> Option<Subject> {
        let stream = || Some(catalog.stream(&stream.parse().ok()?)?.id);
        Some(match kind {
            ReaderKind::Unspecified => Subject::Stream(stream()?),
            ReaderKind::Schedule => Subject::Schedule(name.to_owned()),
            kind => Subject::Reader(stream()?, kind, name.to_owned()),
        })
    }

    /// The catalog knows neither schedules nor applications of the KCL.
    pub(crate) fn may_exist(&self, catalog: &Catalog) -> bool {
        match self {
            Subject::Node(_) | Subject::Schedule(_) => true,
            Subject::Stream(stream) | Subject::Reader(stream, ReaderKind::Kcl, _) => {
                catalog.stream_by_id(*stream).is_some()
            }
            Subject::Reader(stream, kind, name) => {
                let group = match kind {
                    ReaderKind::Delivery => JobKind::Deliver.group_name(name),
                    ReaderKind::Trigger => JobKind::Trigger.group_name(name),
                    ReaderKind::Queue => JobKind::Queue.group_name(name),
                    _ => name.clone(),
                };
                catalog.stream_by_id(*stream).is_some_and(|stream| stream.groups.contains_key(&group))
            }
        }
    }

    fn metrics(&self) -> &'static [HistoryMetric] {
        match self {
            Subject::Node(_) => &[HistoryMetric::DiskUsed, HistoryMetric::DiskFree],
            Subject::Stream(_) => &[HistoryMetric::Records, HistoryMetric::Bytes],
            Subject::Schedule(_) | Subject::Reader(..) => &[HistoryMetric::MillisBehind],
        }
    }

    /// The memory of its entry. The nodes of a B-tree may be half empty.
    fn bytes(&self) -> usize {
        let rings: usize = RESOLUTIONS.iter().map(|one| size_of::<Ring>() + one.steps * size_of::<f32>()).sum();
        let name = if let Subject::Schedule(name) | Subject::Reader(.., name) = self { name.len() } else { 0 };
        2 * size_of::<(Subject, Entry)>() + name + self.metrics().len() * rings
    }
}

struct Entry {
    /// For each metric of the subject.
    rings: Vec<[Ring; RESOLUTIONS.len()]>,
    sampled: UnixMillis,
    _memory: Reservation,
}

pub(crate) struct Store {
    memory: Share,
    entries: BTreeMap<Subject, Entry>,
    /// When the interval of the latest round began.
    round: UnixMillis,
    /// Whether that round had a subject that did not fit.
    lacks_memory: bool,
}

impl Store {
    pub(crate) fn new(memory: Share) -> Store {
        Store { memory, entries: BTreeMap::new(), round: UnixMillis(0), lacks_memory: false }
    }

    /// Sets the time of the next samples. Forgets the subjects that are not wanted, or have had no sample for a day.
    pub(crate) fn begin_round(&mut self, at: UnixMillis, is_wanted: impl Fn(&Subject) -> bool) {
        self.round = at;
        self.lacks_memory = false;
        self.entries.retain(|subject, entry| entry.sampled.0.abs_diff(at.0) < KEPT_MS && is_wanted(subject));
        while self.memory.used_bytes() > self.memory.limit_bytes() && self.entries.pop_last().is_some() {}
    }

    /// Adds one sample for each metric of the subject.
    pub(crate) fn add(&mut self, subject: &Subject, samples: &[f32]) {
        if !self.entries.contains_key(subject) {
            self.admit(subject, samples.iter().all(|sample| *sample == 0.0));
        }
        let Some(entry) = self.entries.get_mut(subject) else {
            self.lacks_memory = true;
            return;
        };
        entry.sampled = self.round;
        for ((metric, rings), sample) in subject.metrics().iter().zip(&mut entry.rings).zip(samples) {
            let aggregate = if *metric == HistoryMetric::MillisBehind { Aggregate::Max } else { Aggregate::Mean };
            rings.iter_mut().for_each(|ring| ring.add(self.round, *sample, aggregate));
        }
    }

    /// Fills the gaps of a subject with what other nodes have.
    pub(crate) fn fill(&mut self, subject: &Subject, all: &[HistorySeries], now: UnixMillis) {
        if !all.is_empty() && !self.entries.contains_key(subject) {
            self.admit(subject, !all.iter().flat_map(|series| &series.values).any(|value| *value > 0.0));
        }
        let Some(entry) = self.entries.get_mut(subject) else { return };
        entry.sampled = now;
        self.round = self.round.max(now.minus_ms(INTERVAL_MS));
        for (metric, rings) in subject.metrics().iter().zip(&mut entry.rings) {
            for series in all.iter().filter(|series| series.metric() == *metric) {
                let Some(ring) = rings.iter_mut().find(|ring| ring.step_ms == series.step_ms) else { continue };
                for (step, value) in (0..).zip(&series.values).filter(|(_, value)| !value.is_nan()) {
                    ring.fill(UnixMillis(series.start_ms + step * series.step_ms), *value);
                }
            }
        }
    }

    fn admit(&mut self, subject: &Subject, is_idle: bool) {
        let spared_bytes = if is_idle { self.memory.limit_bytes() / 2 } else { 0 };
        if self.memory.free_bytes() >= spared_bytes + subject.bytes()
            && let Some(memory) = self.memory.try_reserve(subject.bytes())
        {
            let rings = subject.metrics().iter().map(|_| RESOLUTIONS.map(Ring::new)).collect();
            self.entries.insert(subject.clone(), Entry { rings, sampled: self.round, _memory: memory });
        }
    }

    pub(crate) fn read(&self, subject: &Subject) -> GetHistoryResponse {
        let Some(entry) = self.entries.get(subject) else {
            return GetHistoryResponse { series: Vec::new(), lacks_memory: self.lacks_memory };
        };
        let mut series = Vec::new();
        for (metric, rings) in subject.metrics().iter().zip(&entry.rings) {
            series.extend(rings.iter().map(|ring| {
                let (start, values) = ring.read(self.round);
                HistorySeries { metric: (*metric).into(), start_ms: start.0, step_ms: ring.step_ms, values }
            }));
        }
        GetHistoryResponse { series, lacks_memory: false }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1024 * 1024;

    fn stream(id: u64) -> Subject {
        Subject::Stream(StreamId(id))
    }

    #[test]
    fn five_thousand_streams_with_a_reader_each_fit_into_23_mib_and_leave_after_a_day() {
        let memory = Share::new(23 * MIB);
        let mut store = Store::new(memory.clone());
        for id in 0..5_000 {
            store.add(&stream(id), &[1.0, 1.0]);
            store.add(&Subject::Reader(StreamId(id), ReaderKind::Group, "billing".to_owned()), &[1.0]);
        }
        assert_eq!(store.entries.len(), 10_000);
        store.begin_round(UnixMillis(KEPT_MS), |_| true);
        assert_eq!(memory.used_bytes(), 0);
    }

    #[test]
    fn a_copy_fills_gaps_and_replaces_no_own_value() {
        let store = |samples: &[(u64, f32)]| {
            let mut store = Store::new(Share::new(MIB));
            for (round, sample) in samples {
                store.begin_round(UnixMillis(round * INTERVAL_MS), |_| true);
                store.add(&stream(1), &[*sample, 0.0]);
            }
            store
        };
        let other = store(&[(0, 1.0), (2, 9.0), (3, 4.0)]).read(&stream(1));
        let mut own = store(&[(2, 3.0)]);
        own.fill(&stream(1), &other.series, UnixMillis(4 * INTERVAL_MS));
        assert_eq!(format!("{:?}", own.read(&stream(1)).series[0].values), "[1.0, NaN, 3.0, 4.0]");
    }

    #[test]
    fn idle_streams_leave_memory_to_busy_ones_and_those_that_do_not_fit_are_told() {
        let memory = Share::new(MIB);
        let mut store = Store::new(memory.clone());
        (0..5_000).for_each(|id| store.add(&stream(id), &[0.0, 0.0]));
        (5_000..10_000).for_each(|id| store.add(&stream(id), &[1.0, 1.0]));
        assert!(memory.used_bytes() <= MIB);
        assert_eq!(store.read(&stream(5_000)).series.len(), 6);
        assert!(store.read(&stream(9_999)).lacks_memory);

        store.begin_round(UnixMillis(10_000), |subject| *subject != stream(0));
        store.add(&stream(9_999), &[7.0, 1.0]);
        assert_eq!(store.read(&stream(9_999)).series[0].values.last(), Some(&7.0));
    }
}
