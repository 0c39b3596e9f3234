//! The codecs that are played, with their names for browsers and their descriptions in MP4.

use mp4_atom::esds::{DecoderConfig, DecoderSpecific, EsDescriptor};
use mp4_atom::{Atom, Avc1, Avcc, Codec, Decode, Esds, Hvc1, Hvcc, Mp4a, Pasp, Visual};

use crate::{Header, MatroskaError, TICKS_PER_SECOND, Track, TrackKind};

const H264: &str = "V_MPEG4/ISO/AVC";
const H265: &str = "V_MPEGH/ISO/HEVC";
const AAC: &str = "A_AAC";
const AAC_OBJECT_TYPE: u8 = 0x40;
const AUDIO_STREAM_TYPE: u8 = 5;
const AAC_RATE_MAX: u32 = 96_000;
/// The sample rates of AAC, by their index in the settings of a decoder.
const AAC_RATES: [u32; 12] =
    [96_000, 88_200, 64_000, 48_000, 44_100, 32_000, 24_000, 22_050, 16_000, 12_000, 11_025, 8_000];
const AAC_LOW_COMPLEXITY: u16 = 2;
/// Frames of AAC-LC without any spectral data.
const SILENT_MONO: &[u8] = &[0x01, 0x18, 0x20, 0x07];
const SILENT_STEREO: &[u8] = &[0x21, 0x10, 0x04, 0x60, 0x8C, 0x1C];
const H264_HIGH_PROFILE: u8 = 100;

/// Why a fragment cannot become MP4. It can still be read as Matroska.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlayError {
    /// Its lead track has another codec.
    #[error("the codec {0:?} can be stored but not played back: send H.264, H.265 or AAC")]
    Codec(String),
    /// A track lacks the settings of its decoder.
    #[error("a track has no codec private data")]
    MissingPrivateData,
    /// They cannot be read.
    #[error("the codec private data of a track is invalid")]
    InvalidPrivateData,
    /// Its frames do not fit MP4.
    #[error(
        "cannot play back compressed or encrypted tracks, laced video, or frames with gaps of hours between them: \
         remux the video with ffmpeg"
    )]
    Frames,
    /// It is no fragment.
    #[error(transparent)]
    Content(#[from] MatroskaError),
}

/// Whether MP4 has an audio track beside its video. A browser cannot add or remove a track while it plays.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audio {
    /// If the fragment has one.
    AsRecorded,
    /// Never.
    Omitted,
    /// Always. A fragment without one gets silence in this format.
    Filled {
        /// Samples per second.
        rate: u32,
        /// 1 for mono.
        channels: u16,
    },
}

/// A track that is played.
#[derive(Clone)]
pub(crate) struct Played {
    pub(crate) number: u64,
    pub(crate) kind: TrackKind,
    pub(crate) timescale: u32,
    /// As RFC 6381 has it.
    pub(crate) name: String,
    pub(crate) entry: Codec,
    pub(crate) quarter_turns: u8,
    /// For a track that was not recorded, the frame that fills it.
    pub(crate) filler: Option<&'static [u8]>,
}

impl Played {
    pub(crate) fn silence(rate: u32, channels: u16) -> Option<Played> {
        let index = AAC_RATES.iter().position(|known| *known <= rate).unwrap_or(AAC_RATES.len() - 1);
        let rate = AAC_RATES[index];
        let channels = channels.clamp(1, 2);
        let private = (AAC_LOW_COMPLEXITY << 11) | ((index as u16) << 7) | (channels << 3);
        let (name, entry) = aac(rate, channels, &private.to_be_bytes())?;
        let filler = Some(if channels == 1 { SILENT_MONO } else { SILENT_STEREO });
        Some(Played {
            number: 0,
            kind: TrackKind::Audio { rate, channels },
            timescale: rate,
            name,
            entry,
            quarter_turns: 0,
            filler,
        })
    }

    pub(crate) fn is_video(&self) -> bool {
        matches!(self.kind, TrackKind::Video { .. })
    }
}

impl Header {
    /// The tracks that MP4 gets: the lead, and beside pictures the first sound in AAC.
    pub fn played_tracks(&self) -> impl Iterator<Item = &Track> {
        let lead = self.lead();
        let sound = self.tracks.iter().find(|track| track.codec.starts_with(AAC));
        [lead].into_iter().chain(sound.filter(|sound| sound.number != lead.number))
    }

    /// Fails unless such fragments can be played.
    pub fn check_playable(&self) -> Result<(), PlayError> {
        self.played_tracks().try_for_each(|track| track.played().map(drop))
    }
}

impl Track {
    /// The usual name of its codec, or else Matroska's.
    pub fn codec_name(&self) -> &str {
        match self.codec.as_str() {
            H264 => "H.264",
            H265 => "H.265",
            other if other.starts_with(AAC) => "AAC",
            other => other,
        }
    }

    /// Whether it is H.264 with more than 8 bits or 4:2:0 colours, which few browsers and devices decode.
    pub fn has_rare_profile(&self) -> bool {
        self.codec == H264 && self.private.get(1).is_some_and(|profile| *profile > H264_HIGH_PROFILE)
    }

    pub(crate) fn played(&self) -> Result<Played, PlayError> {
        let private = &self.private[..];
        let (timescale, described) = match self.kind {
            TrackKind::Video { width, height } if self.codec == H264 || self.codec == H265 => {
                let visual = Visual { data_reference_index: 1, width, height, ..Visual::default() };
                let pasp = self.pixel_aspect.map(|(h_spacing, v_spacing)| Pasp { h_spacing, v_spacing });
                let describe = if self.codec == H264 { h264 } else { h265 };
                (TICKS_PER_SECOND, describe(visual, pasp, private))
            }
            TrackKind::Audio { rate: rate @ 1..=AAC_RATE_MAX, channels } if self.codec.starts_with(AAC) => {
                (rate, aac(rate, channels, private))
            }
            _ => return Err(PlayError::Codec(self.codec.clone())),
        };
        match described {
            _ if self.is_encoded => Err(PlayError::Frames),
            _ if private.is_empty() => Err(PlayError::MissingPrivateData),
            None => Err(PlayError::InvalidPrivateData),
            Some((name, entry)) => Ok(Played {
                number: self.number,
                kind: self.kind,
                timescale,
                name,
                entry,
                quarter_turns: self.quarter_turns,
                filler: None,
            }),
        }
    }
}

fn h264(visual: Visual, pasp: Option<Pasp>, private: &[u8]) -> Option<(String, Codec)> {
    // Some cameras pad it, or end within the four bytes of its optional extension.
    let avcc = (0..4).find_map(|cut| Avcc::decode_body(&mut &private[..private.len().saturating_sub(cut)]).ok())?;
    let Avcc {
        avc_profile_indication: profile, profile_compatibility: constraints, avc_level_indication: level, ..
    } = avcc;
    Some((
        format!("avc1.{profile:02x}{constraints:02x}{level:02x}"),
        Codec::Avc1(Avc1 { visual, avcc, pasp, ..Avc1::default() }),
    ))
}

fn h265(visual: Visual, pasp: Option<Pasp>, private: &[u8]) -> Option<(String, Codec)> {
    let hvcc = Hvcc::decode_body(&mut &private[..]).ok()?;
    let space = ["", "A", "B", "C"].get(usize::from(hvcc.general_profile_space))?;
    let compatible = u32::from_be_bytes(hvcc.general_profile_compatibility_flags).reverse_bits();
    let tier = if hvcc.general_tier_flag { 'H' } else { 'L' };
    let constraints = hvcc.general_constraint_indicator_flags.map(|byte| format!(".{byte:02X}")).concat();
    let Hvcc { general_profile_idc: profile, general_level_idc: level, .. } = hvcc;
    let name = format!("hvc1.{space}{profile}.{compatible:X}.{tier}{level}{}", constraints.trim_end_matches(".00"));
    Some((name, Codec::Hvc1(Hvc1 { visual, hvcc, pasp, ..Hvc1::default() })))
}

fn aac(rate: u32, channel_count: u16, private: &[u8]) -> Option<(String, Codec)> {
    let specific = DecoderSpecific::decode(&mut &private[..]).ok().filter(|_| private.len() >= 2)?;
    let name = format!("mp4a.40.{}", specific.profile);
    let dec_config = DecoderConfig {
        object_type_indication: AAC_OBJECT_TYPE,
        stream_type: AUDIO_STREAM_TYPE,
        dec_specific: Some(specific),
        ..DecoderConfig::default()
    };
    let sample_rate = u16::try_from(rate).unwrap_or(0).into();
    let audio = mp4_atom::Audio { data_reference_index: 1, channel_count, sample_size: 16, sample_rate };
    let esds = Esds { es_desc: EsDescriptor { dec_config, ..EsDescriptor::default() } };
    Some((name, Codec::Mp4a(Mp4a { audio, esds, btrt: None, taic: None })))
}
