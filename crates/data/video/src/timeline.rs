//! Lays fragments end to end, without the gaps between them and without those that a producer has sent twice. Pure.
//!
//! Holds: the same fragments get the same places, on any node.

use std::collections::VecDeque;

use thalweg_types::UnixMillis;

use crate::Fragment;

/// Fragments among which a repetition is recognised.
const REMEMBERED: usize = 256;

/// A fragment as a segment of a timeline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Placed {
    /// The fragment.
    pub fragment: Fragment,
    /// Counts from 1.
    pub sequence: u32,
    /// Where the segments before it end.
    pub start_ticks: u64,
    /// Whether it needs an init, as the first or after a change of the codecs.
    pub needs_init: bool,
}

/// What has been placed so far.
#[derive(Clone, Debug, Default)]
pub struct Timeline {
    sequence: u32,
    end_ticks: u64,
    configuration: Option<u64>,
    recent: VecDeque<(UnixMillis, u32)>,
}

impl Timeline {
    /// `None` for a fragment that is empty or repeated, or that a decoder cannot begin with.
    pub fn place(&mut self, fragment: Fragment) -> Option<Placed> {
        let facts = fragment.facts;
        let needs_init = self.configuration != Some(fragment.configuration);
        let identity = (fragment.producer_time, facts.frame_bytes);
        if facts.frame_bytes == 0 || (needs_init && !facts.starts_with_key_frame) || self.recent.contains(&identity) {
            return None;
        }
        self.recent.truncate(REMEMBERED - 1);
        self.recent.push_front(identity);
        self.configuration = Some(fragment.configuration);
        self.sequence += 1;
        let start_ticks = self.end_ticks;
        self.end_ticks += u64::from(facts.duration_ticks);
        Some(Placed { fragment, sequence: self.sequence, start_ticks, needs_init })
    }

    /// The duration of all segments.
    pub fn end_ticks(&self) -> u64 {
        self.end_ticks
    }
}
