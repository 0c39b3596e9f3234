//! What a stream of Matroska says before its clusters.

use crate::MatroskaError::{self, Invalid};
use crate::ebml::{self, UNKNOWN_SIZE, child, children, element, id, number};
use crate::timing::TICKS_PER_SECOND;

const TRACKS_MAX: usize = 64;
const SECOND_NS: i128 = 1_000_000_000;
/// The end of the year 9999.
const SECONDS_MAX: i128 = 253_402_300_800;

/// The tracks of a stream, and its unit of time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    pub(crate) tracks: Vec<Track>,
    scale_ns: u64,
    /// How long the input is, if its muxer knew that in advance. Stored fragments omit it.
    pub duration_ms: Option<u64>,
    /// The beginning of each fragment.
    pub(crate) bytes: Vec<u8>,
}

/// One track.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Track {
    pub(crate) number: u64,
    /// What it has.
    pub kind: TrackKind,
    /// Matroska's name of its codec. It is a text of the producer.
    pub codec: String,
    pub(crate) private: Vec<u8>,
    pub(crate) frame_ticks: Option<i64>,
    /// The relative width and height of a pixel, unless it is square.
    pub(crate) pixel_aspect: Option<(u32, u32)>,
    /// How many quarter turns clockwise a player rotates the frames, from 0 to 3.
    pub(crate) quarter_turns: u8,
    /// Whether the container has compressed or encrypted its frames.
    pub(crate) is_encoded: bool,
}

/// What a track has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrackKind {
    /// Pictures.
    Video {
        /// In pixels; 0 if the producer does not tell.
        width: u16,
        /// Likewise.
        height: u16,
    },
    /// Sound.
    Audio {
        /// Samples a second.
        rate: u32,
        /// 1 for mono.
        channels: u16,
    },
    /// Subtitles or data.
    Other,
}

impl Header {
    /// From the bodies of these three elements.
    pub(crate) fn new(ebml: &[u8], info: &[u8], entries: &[u8]) -> Result<Header, MatroskaError> {
        let mut tracks = Vec::new();
        for entry in children(entries) {
            let entry = entry?;
            if entry.id == id::TRACK && tracks.len() <= TRACKS_MAX {
                tracks.push(Track::read(entry.body)?);
            }
        }
        if !(1..=TRACKS_MAX).contains(&tracks.len()) {
            return Err(Invalid("a cluster must be preceded by a header with 1 to 64 tracks"));
        }
        let scale_ns = number(info, id::SCALE)?.unwrap_or(1_000_000);
        if !(1..=SECOND_NS).contains(&scale_ns.into()) {
            return Err(Invalid("the timestamp scale must be between one nanosecond and one second"));
        }
        let mut bytes = element(id::EBML, ebml);
        bytes.extend(id::SEGMENT.to_be_bytes());
        bytes.push(UNKNOWN_SIZE);
        bytes.extend(element(id::INFO, &ebml::without(info, &[id::DURATION])?));
        bytes.extend(element(id::TRACKS, &ebml::without(entries, &[])?));
        let duration_ms =
            child(info, id::DURATION)?.and_then(float).map(|units| (units * scale_ns as f64 / 1e6) as u64);
        Ok(Header { tracks, scale_ns, duration_ms: duration_ms.filter(|millis| *millis > 0), bytes })
    }

    /// At least one.
    pub fn tracks(&self) -> &[Track] {
        &self.tracks
    }

    /// The track that sets the pace: the first with video, or else the first.
    pub fn lead(&self) -> &Track {
        self.tracks.iter().find(|track| matches!(track.kind, TrackKind::Video { .. })).unwrap_or(&self.tracks[0])
    }

    /// Bytes that differ if a decoder has to begin anew.
    pub fn configuration(&self) -> Vec<u8> {
        let of_track =
            |track: &Track| [track.codec.as_bytes(), &ebml::size(track.private.len()), &track.private].concat();
        // Upright video adds nothing, so that its configuration equals the one that earlier releases have stored.
        let rotation = Some(self.lead().quarter_turns).filter(|turns| *turns > 0);
        self.tracks.iter().flat_map(of_track).chain(rotation).collect()
    }

    pub(crate) fn ticks(&self, timestamp: i64) -> Result<i64, MatroskaError> {
        let nanos = i128::from(timestamp) * i128::from(self.scale_ns);
        if nanos / SECOND_NS >= SECONDS_MAX { Err(MatroskaError::Timestamp) } else { Ok(ticks_of(nanos)) }
    }
}

fn ticks_of(nanos: i128) -> i64 {
    ((nanos * i128::from(TICKS_PER_SECOND) + SECOND_NS / 2).div_euclid(SECOND_NS)) as i64
}

impl Track {
    fn read(entry: &[u8]) -> Result<Track, MatroskaError> {
        let body = |id| child(entry, id).map(Option::unwrap_or_default);
        let small = |outer, id| number(body(outer)?, id).map(|number| number.and_then(|n| u16::try_from(n).ok()));
        let kind = match number(entry, id::TRACK_TYPE)? {
            Some(1) => TrackKind::Video {
                width: small(id::VIDEO, id::WIDTH)?.unwrap_or(0),
                height: small(id::VIDEO, id::HEIGHT)?.unwrap_or(0),
            },
            Some(2) => TrackKind::Audio {
                rate: child(body(id::AUDIO)?, id::RATE)?.and_then(float).map_or(8_000, |rate| rate as u32),
                channels: small(id::AUDIO, id::CHANNELS)?.unwrap_or(1),
            },
            _ => TrackKind::Other,
        };
        Ok(Track {
            number: number(entry, id::TRACK_NUMBER)?.ok_or(Invalid("a track has no number"))?,
            kind,
            codec: String::from_utf8_lossy(body(id::CODEC)?).trim_end_matches('\0').chars().take(64).collect(),
            private: body(id::CODEC_PRIVATE)?.to_vec(),
            frame_ticks: number(entry, id::FRAME_DURATION)?.map(|nanos| ticks_of(nanos.into())),
            pixel_aspect: body(id::VIDEO).ok().and_then(pixel_aspect),
            quarter_turns: body(id::VIDEO).ok().and_then(quarter_turns).unwrap_or(0),
            is_encoded: child(entry, id::ENCODINGS)?.is_some(),
        })
    }
}

/// Invalid display sizes are ignored, because the video plays without them.
fn pixel_aspect(video: &[u8]) -> Option<(u32, u32)> {
    let size = |field: u32| number(video, field).ok().flatten().filter(|size| *size > 0);
    // The display size describes the cropped frame, and clips are not cropped.
    if id::CROPS.iter().any(|crop| size(*crop).is_some()) {
        return None;
    }
    let width = size(id::WIDTH)?;
    let height = size(id::HEIGHT)?;
    let horizontal = u32::try_from(size(id::DISPLAY_WIDTH).unwrap_or(width).checked_mul(height)?).ok()?;
    let vertical = u32::try_from(size(id::DISPLAY_HEIGHT).unwrap_or(height).checked_mul(width)?).ok()?;
    (horizontal != vertical).then_some((horizontal, vertical))
}

/// Matroska counts degrees counter-clockwise. Players support only quarter turns.
fn quarter_turns(video: &[u8]) -> Option<u8> {
    let degrees = float(child(child(video, id::PROJECTION).ok()??, id::ROLL).ok()??)?;
    Some((-degrees / 90.0).round().rem_euclid(4.0) as u8)
}

fn float(body: &[u8]) -> Option<f64> {
    let single = body.try_into().ok().map(|bytes| f32::from_be_bytes(bytes).into());
    single.or_else(|| body.try_into().ok().map(f64::from_be_bytes))
}
