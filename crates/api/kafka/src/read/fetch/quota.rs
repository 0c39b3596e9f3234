//! Applies the read quotas to a fetch. A topic whose quota is exhausted is answered without records and without an error.
//!
//! Holds: records are counted just before they are sent, so consumers that wait together cannot overdraw a quota together.
//! A connection pauses only if all its topics are throttled.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_access::{Flow, Meter};
use thalweg_types::StreamId;

use super::bookmarks::Bookmarks;
use super::rounds::Wanted;
use crate::connection::Pause;
use crate::read::Topic;
use crate::wire::batch::written_batches;

/// The topics of one fetch.
#[derive(Default)]
pub(super) struct ReadQuotas(BTreeMap<StreamId, Metered>);

struct Metered {
    topic: Topic,
    pause: Option<Pause>,
    bytes: usize,
    is_refused: bool,
}

fn pause_of(meter: &Meter, topic: &Topic) -> Option<Pause> {
    let name = &topic.stream.name;
    meter.check(Flow::Read, name).err().map(|throttle| Pause::new(name, &throttle))
}

impl ReadQuotas {
    /// Adds a topic, and returns whether it may be read now.
    pub(super) fn allows(&mut self, meter: &Meter, topic: &Topic) -> bool {
        let new = || Metered { topic: topic.clone(), pause: pause_of(meter, topic), bytes: 0, is_refused: false };
        self.0.entry(topic.stream.id).or_insert_with(new).pause.is_none()
    }

    /// How long the fetch may wait for records without delaying a throttled topic.
    pub(super) fn wait_max(&self) -> Duration {
        let shortest = self.0.values().filter_map(|it| it.pause.as_ref()).map(|pause| pause.delay).min();
        shortest.map_or(Duration::MAX, |delay| if self.are_all_throttled() { Duration::ZERO } else { delay })
    }

    pub(super) fn page_bytes(&self, meter: &Meter, wanted: usize) -> usize {
        let open = self.0.values().filter(|it| it.pause.is_none());
        open.fold(wanted, |bytes, it| meter.page_bytes(&it.topic.stream.name, bytes))
    }

    /// Counts the records, and removes those whose quota was exhausted in the meantime. Returns the pause that is due.
    pub(super) fn settle(mut self, meter: &Meter, wanted: &mut [Wanted], bookmarks: &mut Bookmarks) -> Option<Pause> {
        for one in wanted.iter() {
            let bytes: usize = written_batches(one.records()).map(|batch| batch.payload_bytes).sum();
            self.0.entry(one.cursor.key.0).and_modify(|it| it.bytes += bytes);
        }
        for it in self.0.values_mut().filter(|it| it.bytes > 0) {
            it.is_refused = meter.admit(Flow::Read, &it.topic.stream.name, it.bytes).is_err();
        }
        for one in wanted.iter_mut().filter(|one| self.0[&one.cursor.key.0].is_refused) {
            one.truncate(0);
            bookmarks.note(&one.cursor);
        }
        self.0.values_mut().for_each(|it| it.pause = pause_of(meter, &it.topic));
        if !self.are_all_throttled() {
            return None;
        }
        self.0.into_values().filter_map(|it| it.pause).min_by_key(|pause| pause.delay)
    }

    fn are_all_throttled(&self) -> bool {
        self.0.values().all(|it| it.pause.is_some())
    }
}
