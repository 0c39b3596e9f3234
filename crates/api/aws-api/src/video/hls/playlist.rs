//! The segments of a session, and the texts of its playlists. Pure.
//!
//! Holds: a segment keeps its number, its URL, its init and its count of discontinuities while the playlist slides.
//! The target duration of a session never changes: a longer fragment is listed in several parts.

use std::collections::VecDeque;

use jiff::Timestamp;
use thalweg_types::{SequenceNumber, UnixMillis};
use thalweg_video::media::TICKS_PER_SECOND;
use thalweg_video::{Placed, Timeline};

use super::token::{Granted, Session};
use crate::video::input::PlaybackMode;
use crate::video::route::PlayerFile;

const SECOND: u64 = TICKS_PER_SECOND as u64;
/// Players begin so many segments before the end of a live playlist, so a replay has them at once.
const LEAD_SEGMENTS: u32 = 3;
/// How many fragments a playlist keeps beyond its length, so that it begins with a key frame.
pub(super) const LEAD_IN_MAX: usize = 32;
/// Most parts of one fragment, and most entries by which parts lengthen a playlist.
const PARTS_MAX: u16 = 256;

/// The shortest target duration that allows a segment.
pub(super) fn target_secs(duration_ticks: u64) -> u32 {
    ((duration_ticks + SECOND / 2) / SECOND).max(1) as u32
}

/// What a playlist keeps of a [`Placed`] fragment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Segment {
    pub(super) number: SequenceNumber,
    pub(super) configuration: u64,
    pub(super) sequence: u32,
    pub(super) start_ticks: u64,
    pub(super) duration_ticks: u64,
    pub(super) bytes: u32,
    pub(super) is_key: bool,
    pub(super) date: UnixMillis,
}

impl Segment {
    pub(super) fn new(&Placed { fragment, sequence, start_ticks, .. }: &Placed, by_producer: bool) -> Segment {
        Segment {
            number: fragment.number,
            configuration: fragment.configuration,
            sequence,
            start_ticks,
            duration_ticks: fragment.facts.duration_ticks.into(),
            bytes: fragment.bytes,
            is_key: fragment.facts.starts_with_key_frame,
            date: if by_producer { fragment.producer_time } else { fragment.server_start() },
        }
    }
}

pub(super) struct Playlist {
    pub(super) session: Session,
    pub(super) timeline: Timeline,
    pub(super) has_ended: bool,
    window: VecDeque<Segment>,
    /// The fragment with which the codecs of the first segment of the window began.
    init: SequenceNumber,
    /// Changes of the codecs up to that segment.
    discontinuities: u32,
    longest_ticks: u64,
    /// The entries before the window, and in it.
    dropped_entries: u32,
    pub(super) entries: u32,
    /// How far a replay is ahead of its clock.
    lead_ticks: u64,
}

impl Playlist {
    pub(super) fn new(session: Session) -> Playlist {
        Playlist {
            session,
            timeline: Timeline::default(),
            has_ended: false,
            window: VecDeque::new(),
            init: session.first,
            discontinuities: 0,
            longest_ticks: 0,
            dropped_entries: 0,
            entries: 0,
            lead_ticks: 0,
        }
    }

    pub(super) fn first_fragment(&self) -> SequenceNumber {
        self.window.front().map_or(self.session.first, |segment| segment.number)
    }

    pub(super) fn last_fragment(&self) -> Option<SequenceNumber> {
        self.window.back().map(|segment| segment.number)
    }

    fn lead_segments(&self) -> u32 {
        LEAD_SEGMENTS.min(self.session.segments)
    }

    /// Whether another segment is due.
    pub(super) fn wants_more(&self, now: UnixMillis) -> bool {
        let played_ticks = now.0.saturating_sub(self.session.began.0) * (SECOND / 1_000);
        let is_ahead = |last: &Segment| {
            last.sequence >= self.lead_segments()
                && last.start_ticks + last.duration_ticks > self.lead_ticks + played_ticks
        };
        let must_wait = self.session.mode == PlaybackMode::LiveReplay && self.window.back().is_some_and(is_ahead);
        !self.has_ended && !must_wait
    }

    pub(super) fn push(&mut self, segment: Segment) {
        self.longest_ticks = self.longest_ticks.max(segment.duration_ticks);
        if segment.sequence == self.lead_segments() {
            self.lead_ticks = segment.start_ticks;
        }
        self.has_ended = self.session.mode == PlaybackMode::OnDemand && segment.sequence == self.session.segments;
        self.window.push_back(segment);
        self.entries += u32::from(self.parts(&segment));
        for _ in 0..self.surplus() {
            self.drop_first();
        }
        while self.entries > self.session.segments + u32::from(PARTS_MAX) {
            self.drop_first();
        }
    }

    /// How many fragments at the start of the window are no longer needed.
    fn surplus(&self) -> usize {
        let beyond = self.window.len().saturating_sub(self.session.segments as usize);
        let key = (beyond.saturating_sub(LEAD_IN_MAX)..=beyond).rfind(|at| self.window[*at].is_key);
        key.filter(|_| self.session.target_secs.is_some()).unwrap_or(beyond)
    }

    fn drop_first(&mut self) {
        let Some(gone) = self.window.pop_front() else { return };
        let parts = u32::from(self.parts(&gone));
        self.entries -= parts;
        self.dropped_entries += parts;
        if gone.configuration != self.window[0].configuration {
            self.init = self.window[0].number;
            self.discontinuities += 1;
        }
    }

    fn parts(&self, segment: &Segment) -> u16 {
        let exceeded = self.session.target_secs.filter(|target| *target < target_secs(segment.duration_ticks));
        let parts = exceeded.map_or(1, |target| segment.duration_ticks.div_ceil(u64::from(target) * SECOND));
        parts.min(PARTS_MAX.into()) as u16
    }

    pub(super) fn segments(&self) -> Vec<Segment> {
        self.window.iter().copied().collect()
    }

    /// Ends a new session on demand with what it has, so that later fragments change it on no node.
    pub(super) fn fix_length(&mut self) {
        self.session.segments = self.window.len() as u32;
        self.has_ended = true;
    }

    pub(super) fn master(&self, codecs: &str, link: impl Fn(PlayerFile, Granted) -> String) -> String {
        let rate = |segment: &Segment| (u64::from(segment.bytes) * 8 * SECOND).checked_div(segment.duration_ticks);
        let bandwidth = self.window.iter().filter_map(rate).fold(1, u64::max);
        let media = link(PlayerFile::Playlist, Granted::Session(self.session));
        format!("#EXTM3U\n#EXT-X-VERSION:7\n#EXT-X-STREAM-INF:BANDWIDTH={bandwidth},CODECS=\"{codecs}\"\n{media}\n")
    }

    pub(super) fn media(&self, link: impl Fn(PlayerFile, Granted) -> String) -> String {
        let mut text = format!(
            "#EXTM3U\n#EXT-X-VERSION:7\n#EXT-X-TARGETDURATION:{}\n#EXT-X-MEDIA-SEQUENCE:{}\n",
            self.session.target_secs.unwrap_or(target_secs(self.longest_ticks)),
            self.dropped_entries + 1,
        );
        if self.session.mode == PlaybackMode::OnDemand {
            text += "#EXT-X-PLAYLIST-TYPE:VOD\n";
        }
        if self.discontinuities > 0 {
            text += &format!("#EXT-X-DISCONTINUITY-SEQUENCE:{}\n", self.discontinuities);
        }
        let mut configuration = None;
        for segment in &self.window {
            let map = |from| {
                format!("#EXT-X-MAP:URI=\"{}\"\n", link(PlayerFile::Init, Granted::Init(from, segment.configuration)))
            };
            match configuration.replace(segment.configuration) {
                None => text += &map(self.init),
                Some(before) if before == segment.configuration => {}
                Some(_) => text += &format!("#EXT-X-DISCONTINUITY\n{}", map(segment.number)),
            }
            if self.session.has_dates {
                let date = Timestamp::from_millisecond(segment.date.0.cast_signed()).unwrap_or(Timestamp::MAX);
                text += &format!("#EXT-X-PROGRAM-DATE-TIME:{date:.3}\n");
            }
            let Segment { number, sequence, start_ticks, duration_ticks, .. } = *segment;
            let parts = self.parts(segment);
            let seconds = duration_ticks as f64 / SECOND as f64 / f64::from(parts);
            for nth in 0..parts {
                let granted = match parts {
                    1 => Granted::Segment(number, sequence, start_ticks),
                    _ => Granted::Part(number, sequence, start_ticks, nth, parts),
                };
                text += &format!("#EXTINF:{seconds:.6},\n{}\n", link(PlayerFile::Segment, granted));
            }
        }
        if self.has_ended {
            text += "#EXT-X-ENDLIST\n";
        }
        text
    }
}
