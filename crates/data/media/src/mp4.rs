//! A fragment as the init and the segment of fragmented MP4.
//!
//! Holds: the pictures of a segment fill exactly the duration of its [`Facts`], because some players stall at a seam.

use std::ops::Range;

use mp4_atom::{
    Dinf, Dref, DrefEntry, Edts, Elst, ElstEntry, Encode, FourCC, Ftyp, Hdlr, Matrix, Mdhd, Mdia, Mfhd, Minf, Moof,
    Moov, Mvex, Mvhd, Stbl, Stsd, Tfdt, Tfhd, Tkhd, Traf, Trak, Trex, Trun, TrunEntry, TrunSamples,
};

use crate::block::Block;
use crate::codec::Played;
use crate::ebml::{self, Element, Head, id};
use crate::timing::{AAC_FRAME_SAMPLES, picture_times, sound_times};
use crate::{
    Audio, FRAGMENT_FRAMES_MAX, Facts, Header, MatroskaError, PlayError, TICKS_PER_SECOND, TrackKind, cluster_offset,
};

const INDEPENDENT_SAMPLE: u32 = 0x0200_0000;
const DEPENDENT_SAMPLE: u32 = 0x0101_0000;
/// All frames are decoded this much later, so that sound can begin before the first picture. Pictures are shown later by as
/// much again, or else B-frames would be shown before they are decoded, which ffmpeg mends by delaying the pictures alone.
/// Edit lists take both back. In HLS, ffmpeg takes a longer delay for a discontinuity.
pub(crate) const DELAY_TICKS: i64 = TICKS_PER_SECOND as i64 / 10;
const BOX_HEAD_BYTES: usize = 8;

/// A fragment that can be played.
pub struct Movie<'a> {
    header: Header,
    pub(crate) tracks: Vec<Played>,
    cluster: &'a [u8],
    /// The decoding times of the frames in its segment, from the origin of the fragment.
    part: Range<i64>,
    /// How much of the delay the edit lists leave in place.
    kept_delay_ticks: i64,
}

pub(crate) struct Frame<'a> {
    /// When it is shown, from the origin of the fragment.
    pub(crate) ticks: i32,
    pub(crate) is_key: bool,
    pub(crate) data: &'a [u8],
}

impl From<mp4_atom::Error> for PlayError {
    fn from(_: mp4_atom::Error) -> PlayError {
        PlayError::Frames
    }
}

impl Header {
    /// That of a fragment.
    pub fn of_content(content: &[u8]) -> Result<Header, MatroskaError> {
        let first = Element::read(content)?;
        let rest = &content[first.whole.len()..];
        let segment = &rest[Head::read(rest)?.ok_or(MatroskaError::Cut)?.len..];
        let body = |id| ebml::child(segment, id).map(Option::unwrap_or_default);
        Header::new(first.body, body(id::INFO)?, body(id::TRACKS)?)
    }
}

impl<'a> Movie<'a> {
    /// Reads the header of a fragment.
    pub fn new(content: &'a [u8]) -> Result<Movie<'a>, PlayError> {
        let header = Header::of_content(content)?;
        let tracks = header.played_tracks().map(|track| track.played()).collect::<Result<_, _>>()?;
        Ok(Movie {
            header,
            tracks,
            cluster: Element::read(&content[cluster_offset(content)?..])?.body,
            part: i64::MIN..i64::MAX,
            kept_delay_ticks: 0,
        })
    }

    /// Adapts it to an HLS session. hls.js removes the decoding delay itself. If the edit lists did so too, the first key
    /// frame would lie before the start, and the browser would drop all frames up to the next one.
    #[must_use]
    pub fn for_hls(mut self, audio: Audio) -> Movie<'a> {
        self.kept_delay_ticks = DELAY_TICKS;
        match audio {
            Audio::Omitted => self.tracks.truncate(1),
            Audio::Filled { rate, channels } if self.tracks.iter().all(Played::is_video) => {
                self.tracks.extend(Played::silence(rate, channels));
            }
            Audio::Filled { .. } | Audio::AsRecorded => {}
        }
        self
    }

    /// Limits its segment to one of `count` equally long parts, counted from 0. Each frame is in exactly one part.
    #[must_use]
    pub fn part(self, facts: &Facts, nth: u16, count: u16) -> Movie<'a> {
        let boundary = |nth: i64| match nth {
            0 => i64::MIN,
            _ if nth >= i64::from(count) => i64::MAX,
            _ => i64::from(facts.duration_ticks) * nth / i64::from(count),
        };
        Movie { part: boundary(nth.into())..boundary(i64::from(nth) + 1), ..self }
    }

    /// Its tracks.
    pub fn header(&self) -> &Header {
        &self.header
    }

    /// The parameter `codecs` of its media type, such as `avc1.64001f,mp4a.40.2`.
    pub fn codecs(&self) -> String {
        self.tracks.iter().map(|track| track.name.as_str()).collect::<Vec<_>>().join(",")
    }

    /// What stands before the segments of this [configuration](Header::configuration).
    pub fn init(&self) -> Result<Vec<u8>, PlayError> {
        let count = self.tracks.len() as u32;
        let trex = |track_id| Trex { track_id, default_sample_description_index: 1, ..Trex::default() };
        let moov = Moov {
            mvhd: mvhd(count),
            mvex: Some(Mvex { mehd: None, trex: (1..=count).map(trex).collect() }),
            trak: (1..)
                .zip(&self.tracks)
                .map(|(track_id, track)| trak(track_id, track, self.kept_delay_ticks))
                .collect(),
            ..Moov::default()
        };
        let compatible_brands = [b"iso6", b"mp41"].map(FourCC::new).into();
        let mut init = Vec::new();
        Ftyp { major_brand: FourCC::new(b"iso6"), minor_version: 0, compatible_brands }.encode(&mut init)?;
        moov.encode(&mut init)?;
        Ok(init)
    }

    /// Its frames, as the segment with this number that begins at `start_ticks` of a timeline.
    pub fn segment(&self, facts: &Facts, sequence_number: u32, start_ticks: u64) -> Result<Vec<u8>, PlayError> {
        let mut moof = Moof { mfhd: Mfhd { sequence_number }, traf: Vec::new() };
        let mut runs = Vec::new();
        for (track_id, track) in (1..).zip(&self.tracks) {
            let mut frames = self.frames(track, facts, start_ticks)?;
            let run = samples(track, &mut frames, facts, start_ticks, &self.part);
            let (base_media_decode_time, samples) = run.ok_or(PlayError::Frames)?;
            if !frames.is_empty() {
                moof.traf.push(Traf {
                    tfhd: Tfhd { track_id, default_base_is_moof: true, ..Tfhd::default() },
                    tfdt: Some(Tfdt { base_media_decode_time }),
                    trun: vec![Trun { data_offset: Some(0), samples: TrunSamples::Explicit(samples) }],
                    ..Traf::default()
                });
                runs.push(frames);
            }
        }
        // The offsets follow from the size of the box, and do not change it.
        let mut sized = Vec::new();
        moof.encode(&mut sized)?;
        let data_at = sized.len() + BOX_HEAD_BYTES;
        let mut end = data_at;
        for (traf, frames) in moof.traf.iter_mut().zip(&runs) {
            traf.trun[0].data_offset = Some(end as i32);
            end += frames.iter().map(|frame| frame.data.len()).sum::<usize>();
        }
        let mut segment = Vec::with_capacity(end);
        moof.encode(&mut segment)?;
        mp4_atom::Header { kind: FourCC::new(b"mdat"), size: Some(end - data_at) }.encode(&mut segment)?;
        runs.iter().flatten().for_each(|frame| segment.extend(frame.data));
        Ok(segment)
    }

    /// Fails unless all its frames can be put into MP4.
    pub fn check_frames(&self, facts: &Facts) -> Result<(), PlayError> {
        self.tracks.iter().try_for_each(|track| self.frames(track, facts, 0).map(drop))
    }

    pub(crate) fn frames(&self, track: &Played, facts: &Facts, start_ticks: u64) -> Result<Vec<Frame<'a>>, PlayError> {
        if let Some(data) = track.filler {
            let times = filler_times(track, facts, start_ticks).take(FRAGMENT_FRAMES_MAX);
            return Ok(times.map(|ticks| Frame { ticks, is_key: true, data }).collect());
        }
        let timestamp = ebml::number(self.cluster, id::TIMESTAMP)?.and_then(|number| number.try_into().ok());
        let timestamp = timestamp.ok_or(MatroskaError::Timestamp)?;
        let mut frames = Vec::new();
        for element in ebml::children(self.cluster).skip(1).take(FRAGMENT_FRAMES_MAX) {
            let block = Block::read(element?)?;
            if block.track == track.number {
                let ticks = self.header.ticks(block.timestamp(timestamp))?.saturating_sub(facts.origin_ticks);
                let ticks = i32::try_from(ticks).map_err(|_| PlayError::Frames)?;
                // Laced frames share a timestamp, which is enough only for audio.
                let laced = block.frames().filter(|laced| laced.len() == 1 || !track.is_video());
                let laced = laced.filter(|laced| frames.len() + laced.len() <= FRAGMENT_FRAMES_MAX);
                let frame = |data| Frame { ticks, is_key: block.is_key, data };
                frames.extend(laced.ok_or(PlayError::Frames)?.into_iter().map(frame));
            }
        }
        Ok(frames)
    }
}

/// When the silent frames of a fragment begin. They are aligned to the timeline, so that segments join without a gap.
/// The first one begins before the video, because Chromium drops a key frame that precedes a seam in the audio.
fn filler_times(track: &Played, facts: &Facts, start_ticks: u64) -> impl Iterator<Item = i32> + use<> {
    let rate = u128::from(track.timescale);
    let frame = AAC_FRAME_SAMPLES as u128 * u128::from(TICKS_PER_SECOND);
    let start = u128::from(start_ticks);
    let end = start + u128::from(facts.duration_ticks);
    (start * rate / frame..end * rate / frame)
        .map(move |nth| ((nth * frame).div_ceil(rate).cast_signed() - start.cast_signed()) as i32)
}

/// Keeps the frames that are decoded within `part`. Returns when the first one is decoded, and the entries of all, or
/// `None` if a time is out of range.
fn samples(
    track: &Played,
    frames: &mut Vec<Frame<'_>>,
    facts: &Facts,
    start_ticks: u64,
    part: &Range<i64>,
) -> Option<(u64, Vec<TrunEntry>)> {
    if frames.is_empty() {
        return Some((0, Vec::new()));
    }
    let is_picture = track.is_video();
    let start = i64::try_from(start_ticks).ok().filter(|start| *start < i64::MAX / 2)? + DELAY_TICKS;
    let shown = frames.iter().map(|frame| i64::from(frame.ticks));
    let times: Vec<i64> = if is_picture {
        picture_times(shown.collect(), facts.duration_ticks).into_iter().map(|time| start + time).collect()
    } else {
        sound_times(shown.map(|ticks| scaled(start + ticks, track)))
    };
    let [first, end] = [part.start, part.end].map(|ticks| {
        let boundary = scaled(start + ticks.clamp(i64::MIN / 4, i64::MAX / 4), track);
        times[..frames.len()].partition_point(|time| *time < boundary)
    });
    frames.truncate(end);
    frames.drain(..first);
    let times = &times[first..];
    let entry = |(frame, pair): (&Frame<'_>, &[i64])| {
        Some(TrunEntry {
            duration: Some((pair[1] - pair[0]).try_into().ok()?),
            size: Some(frame.data.len() as u32),
            flags: Some(if frame.is_key || !is_picture { INDEPENDENT_SAMPLE } else { DEPENDENT_SAMPLE }),
            cts: is_picture.then(|| start + DELAY_TICKS + i64::from(frame.ticks) - pair[0]),
        })
    };
    Some((times[0].cast_unsigned(), frames.iter().zip(times.windows(2)).map(entry).collect::<Option<_>>()?))
}

/// Ticks in the unit of a track.
pub(crate) fn scaled(ticks: i64, track: &Played) -> i64 {
    (i128::from(ticks) * i128::from(track.timescale) / i128::from(TICKS_PER_SECOND)) as i64
}

pub(crate) fn mvhd(tracks: u32) -> Mvhd {
    Mvhd { timescale: TICKS_PER_SECOND, rate: 1.into(), volume: 1.into(), next_track_id: tracks + 1, ..Mvhd::default() }
}

/// Turns a frame clockwise, and moves its new top left corner to the origin.
fn rotation(quarter_turns: u8, width: u16, height: u16) -> Matrix {
    let values: [i32; 4] = match quarter_turns {
        1 => [0, 1, height.into(), 0],
        2 => [-1, 0, width.into(), height.into()],
        3 => [0, -1, 0, width.into()],
        _ => [1, 0, 0, 0],
    };
    let [cosine, sine, x, y] = values.map(|value| value.saturating_mul(1 << 16));
    Matrix { a: cosine, b: sine, c: -sine, d: cosine, x, y, ..Matrix::default() }
}

pub(crate) fn trak(track_id: u32, track: &Played, kept_delay_ticks: i64) -> Trak {
    let mut tkhd = Tkhd { track_id, enabled: true, in_movie: true, ..Tkhd::default() };
    let mut minf = Minf {
        dinf: Dinf { dref: Dref { entries: vec![DrefEntry::Url(Default::default())] } },
        stbl: Stbl {
            stsd: Stsd { codecs: vec![track.entry.clone()] },
            stco: Some(Default::default()),
            ..Stbl::default()
        },
        ..Minf::default()
    };
    let handler = if let TrackKind::Video { width, height } = track.kind {
        tkhd.width = width.into();
        tkhd.height = height.into();
        tkhd.matrix = rotation(track.quarter_turns, width, height);
        minf.vmhd = Some(Default::default());
        b"vide"
    } else {
        tkhd.volume = 1.into();
        minf.smhd = Some(Default::default());
        b"soun"
    };
    let mdhd = Mdhd { timescale: track.timescale, language: "und".to_owned(), ..Mdhd::default() };
    let hdlr = Hdlr { handler: FourCC::new(handler), name: String::new() };
    let delay_ticks = if matches!(track.kind, TrackKind::Video { .. }) { 2 * DELAY_TICKS } else { DELAY_TICKS };
    let media_time = Some(scaled(delay_ticks - kept_delay_ticks, track).cast_unsigned());
    let edit = ElstEntry { segment_duration: 0, media_time, media_rate: 1.into() };
    let edts = Some(Edts { elst: Some(Elst { entries: vec![edit] }) });
    Trak { tkhd, edts, mdia: Mdia { mdhd, hdlr, minf }, ..Trak::default() }
}
