//! Collects blocks into fragments.
//!
//! Holds: each block is in one fragment, in its order and with its time. An error follows all fragments before it.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;

use crate::block::Block;
use crate::demuxer::{Cluster, Demuxer, Event};
use crate::ebml::{self, Element, id};
use crate::timing::{Pace, SECOND, Times};
use crate::{FRAGMENT_BYTES_MAX, FRAGMENT_FRAMES_MAX, HEADER_BYTES_MAX, Header, MatroskaError, TrackKind, tags};

/// A little less than a second, so that a key frame each second always cuts.
const SHORTEST_TICKS: i64 = SECOND * 19 / 20;
const LONGEST_TICKS: i64 = 20 * SECOND;

/// Where a fragment ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cutting {
    /// With its cluster. A cluster with an error is dropped.
    AtClusters,
    /// At the first key frame after a second, after 20 seconds, or where the timestamps jump. The frames
    /// before an error are kept.
    AtKeyFrames,
}

/// What a player needs to know of a fragment before it reads the content.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Facts {
    /// Where it begins, in the time of its frames.
    pub origin_ticks: i64,
    /// 0 if it has no frame of the [lead track](Header::lead).
    pub duration_ticks: u32,
    /// Whether a decoder can begin with it.
    pub starts_with_key_frame: bool,
    /// The bytes of its frames alone.
    pub frame_bytes: u32,
}

/// A time within a fragment in which no track has frames.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pause {
    /// When it begins, from the first frame of the fragment.
    pub offset_ms: u32,
    /// 0 if there is no pause.
    pub length_ms: u32,
}

/// A complete fragment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewFragment {
    /// The timestamp of its cluster, as it stands there.
    pub timecode: u64,
    /// The same in milliseconds.
    pub timecode_ms: u64,
    /// Its tracks.
    pub header: Arc<Header>,
    /// Its times.
    pub facts: Facts,
    /// Whether it is the first of its input, or the timestamps jump before it.
    pub follows_jump: bool,
    /// Whether a jump of the timestamps has ended it.
    pub precedes_jump: bool,
    /// Its longest pause. Only [`Cutting::AtClusters`] leaves pauses within fragments.
    pub pause: Pause,
    /// When its last frame [arrived](Fragmenter::push_at).
    pub arrived_ms: Option<u64>,
    /// A file of Matroska.
    pub content: Bytes,
}

/// What the input has led to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// A fragment with this timecode has begun.
    Began(u64),
    /// It is complete.
    Whole(NewFragment),
}

/// Cuts one stream of Matroska.
pub struct Fragmenter {
    cutting: Cutting,
    demuxer: Demuxer,
    pace: Pace,
    /// The header of the last frame of the lead track.
    lead_header: Option<Arc<Header>>,
    arrived_ms: Option<u64>,
    /// For the next fragment.
    tags: Vec<u8>,
    open: Option<OpenFragment>,
    steps: VecDeque<Step>,
    error: Option<MatroskaError>,
}

struct OpenFragment {
    cluster: Cluster,
    content: Vec<u8>,
    /// Where the body of the cluster begins.
    body_at: usize,
    blocks: usize,
    times: Times,
    facts: Facts,
    precedes_jump: bool,
    pause: Pause,
    arrived_ms: Option<u64>,
}

impl OpenFragment {
    /// The offset of a block in this fragment, if it fits.
    fn offset_for(&self, block: &Block<'_>, timestamp: i64) -> Option<i16> {
        let bytes = self.content.len() - self.body_at + block.whole.len();
        let fits = bytes <= FRAGMENT_BYTES_MAX && self.blocks < FRAGMENT_FRAMES_MAX;
        timestamp.saturating_sub(self.cluster.timestamp).try_into().ok().filter(|_| fits)
    }

    fn has_lasted(&self, ticks: i64, is_key: bool) -> bool {
        let limit = if is_key { SHORTEST_TICKS } else { LONGEST_TICKS };
        let is_playable = self.facts.starts_with_key_frame;
        self.times.frames.first().is_some_and(|first| (ticks - first).abs() >= limit || (is_key && !is_playable))
    }
}

impl Fragmenter {
    /// Before the first byte.
    pub fn new(cutting: Cutting) -> Fragmenter {
        Fragmenter {
            cutting,
            demuxer: Demuxer::default(),
            pace: Pace::default(),
            lead_header: None,
            arrived_ms: None,
            tags: Vec::new(),
            open: None,
            steps: VecDeque::new(),
            error: None,
        }
    }

    /// Takes input. Call [`next_step`](Self::next_step) until it has none.
    pub fn push(&mut self, bytes: &[u8]) {
        self.push_at(bytes, None);
    }

    /// Takes input with the time at which it arrived.
    pub fn push_at(&mut self, bytes: &[u8], arrived_ms: Option<u64>) {
        self.arrived_ms = arrived_ms;
        self.demuxer.push(bytes);
    }

    /// The input has ended in order.
    pub fn end(&mut self) {
        self.demuxer.has_ended = true;
    }

    /// Completes the open fragment with the frames that it has, because the input stalls or is given up.
    pub fn flush(&mut self) {
        if self.cutting == Cutting::AtKeyFrames {
            self.close(None);
        }
    }

    /// The input that is in no complete fragment yet.
    pub fn buffered_bytes(&self) -> usize {
        self.demuxer.buffered_bytes() + self.tags.len() + self.open.as_ref().map_or(0, |open| open.content.len())
    }

    /// `None` if it needs more input, or has read all. An error is final.
    pub fn next_step(&mut self) -> Result<Option<Step>, MatroskaError> {
        while self.steps.is_empty() && self.error.is_none() {
            let Some(event) = self.demuxer.next_event().transpose() else { break };
            self.error = event.and_then(|event| self.take(event)).err();
        }
        if self.steps.is_empty() && (self.error.is_some() || self.demuxer.has_ended) {
            self.flush();
        }
        self.steps.pop_front().map(Ok).or(self.error.map(Err)).transpose()
    }

    fn take(&mut self, event: Event) -> Result<(), MatroskaError> {
        match (event, self.cutting) {
            (Event::Tags(body), _) => {
                self.tags.extend(tags::of_producer(&body)?);
                if self.tags.len() > HEADER_BYTES_MAX {
                    return Err(MatroskaError::Invalid("the tags of a fragment exceed the maximum of 64 KiB"));
                }
            }
            (Event::Block(cluster, whole), _) => self.add(cluster, &Block::read(Element::read(&whole)?)?)?,
            (Event::ClusterBegan(cluster), Cutting::AtClusters) => self.begin(cluster)?,
            (Event::ClusterEnded, Cutting::AtClusters) => self.close(None),
            (Event::ClusterBegan(_) | Event::ClusterEnded, Cutting::AtKeyFrames) => {}
        }
        Ok(())
    }

    fn add(&mut self, Cluster { header, timestamp }: Cluster, block: &Block<'_>) -> Result<(), MatroskaError> {
        let track = header.tracks.iter().find(|track| track.number == block.track);
        let kind = track.ok_or(MatroskaError::UnknownTrack(block.track))?.kind;
        if !block.frame.is_empty() {
            self.demuxer.note_frame();
        }
        let timestamp = block.timestamp(timestamp);
        let ticks = header.ticks(timestamp)?;
        let is_lead = block.track == header.lead().number;
        // GStreamer marks no frame of sound.
        let is_key = block.is_key || !matches!(header.lead().kind, TrackKind::Video { .. });
        let is_timed = is_lead || kind != TrackKind::Other;
        let declared = header.lead().frame_ticks;
        let before = if is_lead { self.lead_header.replace(header.clone()) } else { None };
        let begins_file = is_key && before.is_some_and(|before| !Arc::ptr_eq(&before, &header));
        let paused_since = self.pace.paused_since(ticks, declared).filter(|_| is_timed);
        if paused_since.is_some() || (is_lead && self.pace.falls_to(ticks, declared, begins_file)) {
            self.jump(ticks, paused_since);
        }
        if let Some(open) = self.open.as_ref().filter(|_| self.cutting == Cutting::AtKeyFrames) {
            if !Arc::ptr_eq(&open.cluster.header, &header) || open.offset_for(block, timestamp).is_none() {
                self.close(None);
            } else if is_lead && open.has_lasted(ticks, is_key) {
                self.close(is_key.then_some(ticks));
            }
        }
        if self.open.is_none() {
            self.begin(Cluster { header, timestamp: timestamp.max(0) })?;
        }
        let open = self.open.as_mut().expect("a fragment has begun");
        block.write(open.offset_for(block, timestamp).ok_or(MatroskaError::TooLarge)?, &mut open.content);
        open.blocks += 1;
        open.arrived_ms = self.arrived_ms;
        if is_timed {
            self.pace.observe(ticks, is_lead);
        }
        open.facts.frame_bytes += block.frame.len() as u32;
        if is_lead {
            open.facts.starts_with_key_frame |= is_key && open.times.frames.is_empty();
            open.times.frames.push(ticks);
        }
        Ok(())
    }

    /// Ends the open fragment before a jump to `ticks`. A cluster that has to stay whole records the pause instead.
    fn jump(&mut self, ticks: i64, paused_since: Option<i64>) {
        if let Some(open) = &mut self.open {
            match (self.cutting, open.times.frames.first().copied()) {
                (Cutting::AtClusters, Some(first)) => {
                    let millis = |ticks: i64| u32::try_from(ticks / (SECOND / 1_000)).unwrap_or(0);
                    let pause = paused_since
                        .map(|since| Pause { offset_ms: millis(since - first), length_ms: millis(ticks - since) });
                    open.pause = pause.filter(|pause| pause.length_ms > open.pause.length_ms).unwrap_or(open.pause);
                    return;
                }
                (Cutting::AtKeyFrames, first) if first.is_some() || paused_since.is_some() => {
                    open.precedes_jump = true;
                    self.close(None);
                }
                // The fragment has at most the audio that precedes the first frame after the jump.
                _ => {}
            }
        }
        self.pace.restart(ticks);
    }

    fn begin(&mut self, cluster: Cluster) -> Result<(), MatroskaError> {
        let Cluster { header, timestamp } = &cluster;
        self.steps.push_back(Step::Began(timestamp.cast_unsigned()));
        let times = Times {
            cluster: header.ticks(*timestamp)?,
            frames: Vec::new(),
            declared: header.lead().frame_ticks,
            next: None,
        };
        let mut content =
            [header.bytes.clone(), std::mem::take(&mut self.tags), ebml::element(id::CLUSTER, &[])].concat();
        let body_at = content.len();
        content.extend(ebml::element(id::TIMESTAMP, &timestamp.to_be_bytes()));
        self.open = Some(OpenFragment {
            cluster,
            content,
            body_at,
            blocks: 0,
            times,
            facts: Facts::default(),
            precedes_jump: false,
            pause: Pause::default(),
            arrived_ms: self.arrived_ms,
        });
        Ok(())
    }

    fn close(&mut self, next: Option<i64>) {
        let Some(open) = self.open.take() else { return };
        let OpenFragment { cluster, mut content, body_at, times, facts, precedes_jump, pause, arrived_ms, .. } = open;
        let size = ebml::size(content.len() - body_at);
        content[body_at - size.len()..body_at].copy_from_slice(&size);
        let timecode_ms = (times.cluster / (SECOND / 1_000)).cast_unsigned();
        let extent = self.pace.measure(Times { next, ..times }, facts.starts_with_key_frame);
        self.steps.push_back(Step::Whole(NewFragment {
            timecode: cluster.timestamp.cast_unsigned(),
            timecode_ms,
            header: cluster.header,
            facts: Facts { origin_ticks: extent.origin, duration_ticks: extent.duration, ..facts },
            follows_jump: extent.follows_jump,
            precedes_jump,
            pause,
            arrived_ms,
            content: content.into(),
        }));
    }
}
