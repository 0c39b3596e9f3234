//! Follows the catalog, and dismisses the members whose positions have lost their meaning.

use std::collections::BTreeSet;

use thalweg_memory::Reservation;
use thalweg_types::{StreamId, StreamName};
use tokio::time::Instant;

use super::Group;
use crate::failure::Code;

/// What gives the offsets of a stream their meaning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) struct Incarnation {
    pub(in crate::groups) stream: StreamId,
    pub(in crate::groups) is_topic: bool,
}

/// A classic member that was dismissed, and keeps reading until its next request.
pub(super) struct Dismissed {
    /// Until then, the members of the consumer protocol receive no partition of its topics.
    pub(super) until: Instant,
    pub(super) topics: BTreeSet<StreamName>,
    /// If so, it may read any topic.
    pub(super) was_adopted: bool,
    _memory: Reservation,
}

impl Group {
    /// Dismisses all members in these cases:
    ///
    /// - The group was moved or deleted in a stream. The members would overwrite the new position.
    /// - A topic was deleted and created again. The members would continue at their old offsets, because older versions of
    ///   the protocol have no topic ids, and a restored topic keeps its id.
    /// - A stream has become a topic. librdkafka does not ask again for offsets that were refused.
    pub(in crate::groups) fn follow(
        &mut self,
        generation_in: impl Fn(&StreamName) -> Option<u64>,
        incarnation_of: impl Fn(&StreamName) -> Option<Incarnation>,
    ) {
        if self.uses_consumer_protocol() {
            // These members release the partitions of a deleted topic like any others, and then have no position in it.
            self.incarnations.retain(|topic, known| {
                let exists = incarnation_of(topic).is_some_and(|it| it.stream == known.stream);
                if !exists {
                    self.stream_generations.remove(topic);
                }
                exists || self.consumers.reads(known.stream)
            });
        }
        let is_moved = self.stream_generations.iter().any(|(stream, known)| generation_in(stream) != Some(*known));
        let is_replaced = self.incarnations.iter().any(|(it, known)| incarnation_of(it).is_some_and(|id| id != *known));
        if is_moved || is_replaced {
            self.dismiss();
        }
        for topic in self.topics.iter() {
            self.stream_generations.extend(generation_in(topic).map(|generation| (topic.clone(), generation)));
            self.incarnations.extend(incarnation_of(topic).map(|incarnation| (topic.clone(), incarnation)));
        }
    }

    /// Follows all streams in which the group has offsets while a member is adopted, because it may read any of them.
    pub(in crate::groups) fn follow_for_adopted<'s>(&mut self, saved: impl IntoIterator<Item = (&'s StreamName, u64)>) {
        if self.seats.values().any(|seat| seat.adopted.is_some()) {
            for (stream, generation) in saved {
                self.stream_generations.entry(stream.clone()).or_insert(generation);
            }
        }
    }

    pub(super) fn forget_other_topics(&mut self) {
        self.stream_generations.retain(|stream, _| self.topics.contains(stream));
        self.incarnations.retain(|topic, known| self.topics.contains(topic) || self.consumers.reads(known.stream));
    }

    pub(super) fn dismiss(&mut self) {
        let session_min = self.session_min();
        for (id, mut seat) in std::mem::take(&mut self.seats) {
            seat.refuse(Code::UnknownMember);
            let until = seat.session_end(session_min);
            let was_adopted = seat.adopted.is_some();
            self.dismissed
                .insert(id, Dismissed { until, topics: seat.member.topics, was_adopted, _memory: seat.memory });
        }
        self.consumers.dismiss();
        self.collect_topics();
        self.stream_generations.clear();
        self.incarnations.clear();
        self.generation = self.generation.max(1);
    }
}
