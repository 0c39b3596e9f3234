//! A fragment as the init and the segment of fragmented MP4.
//!
//! Holds: the pictures of a segment fill exactly the duration of its [`Facts`], because some players stall at a seam.

use mp4_atom::{
    Dinf, Dref, DrefEntry, Edts, Elst, ElstEntry, Encode, FourCC, Ftyp, Hdlr, Mdhd, Mdia, Mfhd, Minf, Moof, Moov, Mvex,
    Mvhd, Stbl, Stsd, Tfdt, Tfhd, Tkhd, Traf, Trak, Trex, Trun, TrunEntry, TrunSamples,
};

use crate::block::Block;
use crate::codec::Played;
use crate::ebml::{self, Element, Head, id};
use crate::timing::{picture_times, sound_times};
use crate::{
    FRAGMENT_FRAMES_MAX, Facts, Header, MatroskaError, PlayError, TICKS_PER_SECOND, TrackKind, cluster_offset,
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
    tracks: Vec<Played>,
    cluster: &'a [u8],
}

struct Frame<'a> {
    /// When it is shown, from the origin of the fragment.
    ticks: i32,
    is_key: bool,
    data: &'a [u8],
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
        Ok(Movie { header, tracks, cluster: Element::read(&content[cluster_offset(content)?..])?.body })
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
            mvhd: Mvhd {
                timescale: TICKS_PER_SECOND,
                rate: 1.into(),
                volume: 1.into(),
                next_track_id: count + 1,
                ..Mvhd::default()
            },
            mvex: Some(Mvex { mehd: None, trex: (1..=count).map(trex).collect() }),
            trak: (1..).zip(&self.tracks).map(|(track_id, track)| trak(track_id, track)).collect(),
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
            let frames = self.frames(track, facts)?;
            if !frames.is_empty() {
                let (base_media_decode_time, samples) =
                    samples(track, &frames, facts, start_ticks).ok_or(PlayError::Frames)?;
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

    fn frames(&self, track: &Played, facts: &Facts) -> Result<Vec<Frame<'a>>, PlayError> {
        let timestamp = ebml::number(self.cluster, id::TIMESTAMP)?.and_then(|number| number.try_into().ok());
        let timestamp = timestamp.ok_or(MatroskaError::Timestamp)?;
        let mut frames = Vec::new();
        for element in ebml::children(self.cluster).skip(1).take(FRAGMENT_FRAMES_MAX) {
            let block = Block::read(element?)?;
            if block.track == track.number {
                let ticks = self.header.ticks(block.timestamp(timestamp))?.saturating_sub(facts.origin_ticks);
                let ticks = ticks.try_into().ok().filter(|_| !block.is_laced).ok_or(PlayError::Frames)?;
                frames.push(Frame { ticks, is_key: block.is_key, data: block.frame });
            }
        }
        Ok(frames)
    }
}

/// When the first frame is decoded, and the entries of all. `None` if a time is out of range.
fn samples(track: &Played, frames: &[Frame<'_>], facts: &Facts, start_ticks: u64) -> Option<(u64, Vec<TrunEntry>)> {
    let is_picture = matches!(track.kind, TrackKind::Video { .. });
    let start = i64::try_from(start_ticks).ok().filter(|start| *start < i64::MAX / 2)? + DELAY_TICKS;
    let shown = frames.iter().map(|frame| i64::from(frame.ticks));
    let times = if is_picture {
        picture_times(shown.collect(), facts.duration_ticks).into_iter().map(|time| start + time).collect()
    } else {
        sound_times(shown.map(|ticks| scaled(start + ticks, track)))
    };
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
fn scaled(ticks: i64, track: &Played) -> i64 {
    (i128::from(ticks) * i128::from(track.timescale) / i128::from(TICKS_PER_SECOND)) as i64
}

fn trak(track_id: u32, track: &Played) -> Trak {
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
    let media_time = Some(scaled(delay_ticks, track).cast_unsigned());
    let edit = ElstEntry { segment_duration: 0, media_time, media_rate: 1.into() };
    let edts = Some(Edts { elst: Some(Elst { entries: vec![edit] }) });
    Trak { tkhd, edts, mdia: Mdia { mdhd, hdlr, minf }, ..Trak::default() }
}
