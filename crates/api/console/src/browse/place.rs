//! The order of all records of a stream: by arrival, then by shard and by the order in there. Pure.
//!
//! Holds: within a shard it is the order of the log, because arrival times never fall there.

use std::fmt;
use std::str::FromStr;

use thalweg_client::{UnixMillis, UserRecord};

/// Where a record is, or a point between records: arrival, shard, log index, number in the batch, number in a packed record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place([u64; 5]);

/// In which direction a scan reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    Older,
    Newer,
}

/// A place as a scan in one direction sees it: what it reads later is higher.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank([u64; 5]);

impl Place {
    /// Before all records, and after them: the year 2200.
    pub(crate) const START: Place = Place::at(UnixMillis(0));
    pub(crate) const END: Place = Place::at(UnixMillis(7_258_118_400_000));

    /// Just before the records that arrived at this time. No record has the log index 0.
    pub(crate) const fn at(time: UnixMillis) -> Place {
        Place([time.0, 0, 0, 0, 0])
    }

    pub(super) fn of(record: &UserRecord, packed: u32) -> Place {
        let number = record.sequence_number;
        Place([record.arrived.0, record.shard.0.into(), number.raft_index(), number.record().into(), packed.into()])
    }

    pub(crate) fn time(self) -> UnixMillis {
        UnixMillis(self.0[0])
    }

    /// Text that sorts as places do.
    pub(crate) fn sortable(self) -> String {
        let [time, shard, index, record, packed] = self.0;
        format!("{time:011x}{shard:08x}{index:011x}{record:05x}{packed:08x}")
    }
}

impl Direction {
    pub(super) fn rank(self, place: Place) -> Rank {
        Rank(self.turned(place.0))
    }

    pub(super) fn place(self, rank: Rank) -> Place {
        Place(self.turned(rank.0))
    }

    fn turned(self, parts: [u64; 5]) -> [u64; 5] {
        if self == Direction::Older { parts.map(|part| !part) } else { parts }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.map(|part| part.to_string()).join("."))
    }
}

impl FromStr for Place {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Place, &'static str> {
        let parts: Option<Vec<u64>> = text.split('.').map(|part| part.parse().ok()).collect();
        let place = parts.and_then(|parts| parts.try_into().ok()).map(Place).filter(|place| *place <= Place::END);
        place.ok_or("it is no place that the console has made; begin at the newest records")
    }
}
