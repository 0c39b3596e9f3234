//! Leaves out the copies of records that a delivery writes after it was moved back, made again or restored. Pure.
//!
//! Objects whose times and sequence numbers overlap are read one after the other, and the first that has a record claims it.
//! All other objects cost nothing.
//!
//! Holds: all rows of one record in one object count. So do those in the other folders of the same plan, among which the
//! parts of a packed record are divided. A claim is kept only while a later object may have its record.

use std::collections::BTreeSet;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use thalweg_client::{SequenceNumber, ShardId, UnixMillis};

use super::survey::Object;

const ALWAYS: Range<UnixMillis> = UnixMillis(0)..UnixMillis(u64::MAX);
/// Two slices both read the objects at their border, so smaller ones gain nothing.
const SLICE_OBJECTS_MIN: usize = 16;

/// An object, and how it relates to the stream and the delivery that exist now.
#[derive(Clone, Debug)]
pub(super) struct Source {
    pub(super) object: Arc<Object>,
    pub(super) is_of_former_stream: bool,
    pub(super) is_of_former_delivery: bool,
}

/// Objects that one partition reads in this order, for the records of some times.
#[derive(Clone, Debug)]
pub(crate) struct Slice {
    pub(super) sources: Vec<Source>,
    times: Range<UnixMillis>,
}

/// What the copies of a record share. Sequence numbers alone may repeat in a stream that is made again within a second.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Identity {
    pub(super) arrived: UnixMillis,
    pub(super) number: SequenceNumber,
    /// A hash that tells the parts of a packed record apart.
    pub(super) part: u64,
}

/// Which objects of a slice have given which records.
pub(super) struct Claims<'s> {
    slice: &'s Slice,
    /// For each place in the slice, the oldest time of the objects from there on.
    oldest_from: Vec<UnixMillis>,
    claimed: BTreeSet<(Identity, usize)>,
}

impl Source {
    /// Rises with each change of the settings.
    fn settings(&self) -> (bool, u64) {
        (!self.is_of_former_delivery, self.object.name.version)
    }

    fn is_beside(&self, other: &Source) -> bool {
        self.settings() == other.settings()
            && self.object.name.planned == other.object.name.planned
            && self.object.name.folder != other.object.name.folder
    }

    pub(super) fn alone(self) -> Slice {
        Slice { sources: vec![self], times: ALWAYS }
    }
}

/// Slices that can be read independently, by so many partitions.
pub(super) fn slices(sources: Vec<Source>, partitions: usize) -> Vec<Slice> {
    let by_time = |sources| overlapping(sources, |object| object.times.clone());
    let by_number = |sources: Vec<Source>| match sources.iter().all(|source| source.object.numbers.is_some()) {
        true => overlapping(sources, |object| object.numbers.clone().expect("all objects have numbers")),
        false => vec![sources],
    };
    let groups = by_time(sources).into_iter().flat_map(by_number).flat_map(by_time);
    groups.flat_map(|group| sliced(group, partitions)).collect()
}

fn lowest_number() -> SequenceNumber {
    SequenceNumber::shard_start(UnixMillis(0), ShardId(0))
}

/// Groups between which no ranges overlap, each in the order of its ranges.
fn overlapping<T: Ord + Copy>(
    mut sources: Vec<Source>,
    range: impl Fn(&Object) -> RangeInclusive<T>,
) -> Vec<Vec<Source>> {
    sources.sort_by_key(|source| *range(&source.object).start());
    let mut groups: Vec<Vec<Source>> = Vec::new();
    let mut reached = None;
    for source in sources {
        let (first, last) = range(&source.object).into_inner();
        match groups.last_mut().filter(|_| Some(first) <= reached) {
            Some(group) => group.push(source),
            None => groups.push(vec![source]),
        }
        reached = reached.max(Some(last));
    }
    groups
}

fn sliced(mut group: Vec<Source>, partitions: usize) -> Vec<Slice> {
    let is_one_plan = group[1..].iter().all(|source| source.is_beside(&group[0]))
        && group.iter().map(|source| &source.object.name.folder).collect::<BTreeSet<_>>().len() == group.len();
    if is_one_plan {
        return group.into_iter().map(Source::alone).collect();
    }
    let step = group.len().div_ceil(partitions).max(SLICE_OBJECTS_MIN);
    let within = group.iter().step_by(step).skip(1).map(|source| source.object.first());
    let mut borders: Vec<_> = [ALWAYS.start].into_iter().chain(within).chain([ALWAYS.end]).collect();
    borders.dedup();
    // Records are often delivered again to mend their columns, so an object of the newest settings precedes all others that
    // it overlaps. Apart from that, the order of time lets claims be dropped early.
    let newest = group.iter().map(Source::settings).max();
    group.sort_by_key(|source| match Some(source.settings()) == newest {
        true => (source.object.first(), false),
        false => (source.object.last(), true),
    });
    let slice = |pair: &[UnixMillis]| {
        let sources = group.iter().filter(|source| source.object.first() < pair[1] && source.object.last() >= pair[0]);
        Slice { sources: sources.cloned().collect(), times: pair[0]..pair[1] }
    };
    borders.windows(2).map(slice).collect()
}

impl Slice {
    pub(crate) fn bytes(&self) -> u64 {
        self.sources.iter().map(|source| source.object.meta.size).sum()
    }

    /// `None` if all rows count.
    pub(super) fn claims(&self) -> Option<Claims<'_>> {
        let mut oldest_from = vec![ALWAYS.end; self.sources.len() + 1];
        for (place, source) in self.sources.iter().enumerate().rev() {
            oldest_from[place] = oldest_from[place + 1].min(source.object.first());
        }
        (self.sources.len() > 1 || self.times != ALWAYS).then(|| Claims {
            slice: self,
            oldest_from,
            claimed: BTreeSet::new(),
        })
    }
}

impl Claims<'_> {
    /// Drops the claims that the objects from this place on cannot meet.
    pub(super) fn advance(&mut self, place: usize) {
        let oldest = Identity { arrived: self.oldest_from[place], number: lowest_number(), part: 0 };
        self.claimed = self.claimed.split_off(&(oldest, 0));
    }

    /// Whether a row of the object at this place counts.
    pub(super) fn claim(&mut self, record: Identity, place: usize) -> bool {
        let Slice { sources, times } = self.slice;
        let mut earlier = self.claimed.range((record, 0)..(record, place));
        let counts =
            times.contains(&record.arrived) && earlier.all(|(_, other)| sources[*other].is_beside(&sources[place]));
        if counts && record.arrived >= self.oldest_from[place + 1] {
            self.claimed.insert((record, place));
        }
        counts
    }

    /// The nodes of a tree may be half empty.
    pub(super) fn bytes(&self) -> usize {
        2 * self.claimed.len() * size_of::<(Identity, usize)>()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The time and the version of each row that counts.
    fn read(objects: &[Arc<Object>], partitions: usize) -> Vec<(u64, u64)> {
        let source = |object| Source { object, is_of_former_stream: false, is_of_former_delivery: false };
        let mut rows = Vec::new();
        for slice in slices(objects.iter().cloned().map(source).collect(), partitions) {
            let mut claims = slice.claims();
            for (place, Source { object, .. }) in slice.sources.iter().enumerate() {
                claims.iter_mut().for_each(|claims| claims.advance(place));
                for time in object.first().0..=object.last().0 {
                    let record = Identity { arrived: UnixMillis(time), number: lowest_number(), part: 0 };
                    if claims.as_mut().is_none_or(|claims| claims.claim(record, place)) {
                        rows.push((time, object.name.version));
                    }
                }
            }
        }
        rows.sort_unstable();
        rows
    }

    #[test]
    fn a_packed_record_counts_once_in_each_folder_of_its_plan() {
        assert_eq!(read(&["a", "b", "a", "b"].map(|folder| Object::example(5..=5, 1, folder)), 1), [(5, 1), (5, 1)]);
    }

    proptest! {
        #[test]
        fn each_record_counts_once_and_with_the_newest_settings(
            written in prop::collection::vec((0..200u64, 0..20u64, 1..3u64), 0..70), partitions in 1..5usize,
        ) {
            let objects: Vec<_> = written.iter().map(|(first, more, version)| Object::example(*first..=first + more, *version, "")).collect();
            let newest = |time| {
                let with_it = objects.iter().filter(|object| object.times.contains(&UnixMillis(time)));
                Some((time, with_it.map(|object| object.name.version).max()?))
            };
            prop_assert_eq!(read(&objects, partitions), (0..220).filter_map(newest).collect::<Vec<_>>());
        }
    }
}
