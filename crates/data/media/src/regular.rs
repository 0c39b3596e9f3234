//! Fragments as one regular MP4 file, which editors and simple players need.
//!
//! ```text
//!   head: ftyp, the size of mdat │ the frames of each fragment, track by track │ index: moov
//! ```
//! Holds: only the index stays in memory, and no frame is shown before it is decoded.

use mp4_atom::{
    Co64, Ctts, CttsEntry, Edts, Elst, ElstEntry, Encode, Moov, Mvhd, StscEntry, Stss, StszSamples, SttsEntry, Trak,
};

use crate::codec::Played;
use crate::mp4::{mvhd, scaled, trak};
use crate::timing::{AAC_FRAME_SAMPLES, rising, sound_times};
use crate::{Facts, Movie, PlayError, TICKS_PER_SECOND};

const FILE_TYPE: &[u8] = b"\0\0\0\x18ftypisom\0\0\x02\0isommp41";
/// Announces a size of 64 bits.
const DATA_HEAD: &[u8] = b"\0\0\0\x01mdat";
const DATA_HEAD_BYTES: u64 = 16;
/// The memory for one frame, while the index is being encoded.
const INDEX_BYTES_PER_FRAME: usize = 48;

/// The index of a file that is being written. All its fragments must have one [configuration](crate::Header::configuration).
#[derive(Default)]
pub struct RegularMp4 {
    tracks: Vec<TrackIndex>,
    data_bytes: u64,
    end_ticks: i64,
}

struct TrackIndex {
    track: Played,
    /// When each frame is shown, in the unit of the track.
    shown: Vec<i64>,
    sizes: Vec<u32>,
    /// Counted from 1.
    key_frames: Vec<u32>,
    chunks: Vec<StscEntry>,
    chunk_offsets: Vec<u64>,
}

impl RegularMp4 {
    /// The beginning of a file with so many bytes between its head and its index. Its length is always the same.
    pub fn head(data_bytes: u64) -> Vec<u8> {
        [FILE_TYPE, DATA_HEAD, &(DATA_HEAD_BYTES + data_bytes).to_be_bytes()].concat()
    }

    /// Adds a fragment, and returns the bytes to append to the file. After an error, the index is unchanged.
    pub fn append(&mut self, movie: &Movie<'_>, facts: &Facts) -> Result<Vec<u8>, PlayError> {
        let runs = movie.tracks.iter().map(|track| movie.frames(track, facts, 0)).collect::<Result<Vec<_>, _>>()?;
        if self.tracks.is_empty() {
            self.tracks = movie.tracks.iter().cloned().map(TrackIndex::new).collect();
        }
        let mut data: Vec<u8> = Vec::with_capacity(runs.iter().flatten().map(|frame| frame.data.len()).sum());
        for (index, frames) in self.tracks.iter_mut().zip(runs).filter(|(_, frames)| !frames.is_empty()) {
            index.chunk_offsets.push((FILE_TYPE.len() + data.len()) as u64 + DATA_HEAD_BYTES + self.data_bytes);
            index.chunks.push(StscEntry {
                first_chunk: index.chunk_offsets.len() as u32,
                samples_per_chunk: frames.len() as u32,
                sample_description_index: 1,
            });
            for frame in frames {
                index.shown.push(scaled(self.end_ticks + i64::from(frame.ticks), &index.track));
                index.sizes.push(frame.data.len() as u32);
                if frame.is_key && index.track.is_video() {
                    index.key_frames.push(index.sizes.len() as u32);
                }
                data.extend_from_slice(frame.data);
            }
        }
        self.data_bytes += data.len() as u64;
        self.end_ticks += i64::from(facts.duration_ticks);
        Ok(data)
    }

    /// The bytes that [`append`](Self::append) has returned.
    pub fn data_bytes(&self) -> u64 {
        self.data_bytes
    }

    /// About how much memory the index needs.
    pub fn memory_bytes(&self) -> usize {
        self.tracks.iter().map(|index| index.sizes.len() * INDEX_BYTES_PER_FRAME).sum()
    }

    /// The end of the file.
    pub fn index(mut self) -> Result<Vec<u8>, PlayError> {
        self.tracks.retain(|index| !index.sizes.is_empty());
        let end_ticks = self.end_ticks;
        let tracks = (1..).zip(self.tracks).map(|(id, index)| index.into_trak(id, end_ticks));
        let trak = tracks.collect::<Option<Vec<_>>>().ok_or(PlayError::Frames)?;
        let duration = trak.iter().map(|track| track.tkhd.duration).max().unwrap_or(0);
        let mut bytes = Vec::new();
        Moov { mvhd: Mvhd { duration, ..mvhd(trak.len() as u32) }, trak, ..Moov::default() }.encode(&mut bytes)?;
        Ok(bytes)
    }
}

impl TrackIndex {
    fn new(track: Played) -> TrackIndex {
        TrackIndex {
            track,
            shown: Vec::new(),
            sizes: Vec::new(),
            key_frames: Vec::new(),
            chunks: Vec::new(),
            chunk_offsets: Vec::new(),
        }
    }

    /// When each frame is decoded and when the last one ends, counted from `first`.
    fn decoding_times(&self, first: i64, end_ticks: i64) -> Vec<i64> {
        let shown = self.shown.iter().map(|time| time - first);
        if !self.track.is_video() {
            return self.audio_times(shown);
        }
        let mut sorted: Vec<i64> = shown.collect();
        sorted.sort_unstable();
        rising(sorted.into_iter().chain([end_ticks - first]))
    }

    /// Each fragment returns to its timestamps, so that audio which overlaps or runs fast does not drift from the video.
    fn audio_times(&self, mut shown: impl Iterator<Item = i64>) -> Vec<i64> {
        let mut times: Vec<i64> = Vec::new();
        for chunk in &self.chunks {
            let run = sound_times(shown.by_ref().take(chunk.samples_per_chunk as usize));
            let rounding = times.pop().map(|end| end - run[0]).filter(|error| error.abs() < AAC_FRAME_SAMPLES / 2);
            times.extend(run.iter().map(|time| time + rounding.unwrap_or(0)));
        }
        rising(times.into_iter())
    }

    /// `None` if a time is out of range.
    fn into_trak(self, id: u32, end_ticks: i64) -> Option<Trak> {
        let first = *self.shown.iter().min()?;
        let decoded = self.decoding_times(first, end_ticks);
        let mut whole = trak(id, &self.track, 0);
        let table = &mut whole.mdia.minf.stbl;
        for (sample_count, delta) in run_lengths(decoded.windows(2).map(|pair| pair[1] - pair[0])) {
            table.stts.entries.push(SttsEntry { sample_count, sample_delta: delta.try_into().ok()? });
        }
        let mut delay = 0;
        if self.track.is_video() {
            let offsets = self.shown.iter().zip(&decoded).map(|(shown, decoded)| shown - first - decoded);
            delay = -offsets.clone().min()?;
            let entry = |(sample_count, offset): (u32, i64)| CttsEntry { sample_count, sample_offset: offset + delay };
            table.ctts = Some(Ctts { entries: run_lengths(offsets).into_iter().map(entry).collect() });
            table.stss = Some(Stss { entries: self.key_frames });
        }
        table.stsz.samples = StszSamples::Different { sizes: self.sizes };
        table.stsc.entries = self.chunks;
        table.stco = None;
        table.co64 = Some(Co64 { entries: self.chunk_offsets });

        // The edits keep the tracks in step: a track that begins late waits, and one that begins early is trimmed.
        let length = *decoded.last()?;
        let timescale = u128::from(self.track.timescale);
        let ticks = |time: i64| (time.max(0) as u128 * u128::from(TICKS_PER_SECOND)).div_ceil(timescale) as u64;
        let edit = |time, media_time| ElstEntry { segment_duration: ticks(time), media_time, media_rate: 1.into() };
        let trimmed = (-first).max(0);
        let mut entries = Vec::from_iter((first > 0).then(|| edit(first, None)));
        entries.push(edit(length - trimmed, Some(u64::try_from(delay + trimmed).ok()?)));
        whole.tkhd.duration = entries.iter().map(|entry| entry.segment_duration).sum();
        whole.mdia.mdhd.duration = length.cast_unsigned();
        whole.edts = Some(Edts { elst: Some(Elst { entries }) });
        Some(whole)
    }
}

/// How often each value occurs in a row.
fn run_lengths(values: impl Iterator<Item = i64>) -> Vec<(u32, i64)> {
    let mut runs: Vec<(u32, i64)> = Vec::new();
    for value in values {
        match runs.last_mut() {
            Some((count, last)) if *last == value => *count += 1,
            _ => runs.push((1, value)),
        }
    }
    runs
}
