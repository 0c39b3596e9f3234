//! HLS: `GetHLSStreamingSessionURL`, and the files that players fetch with its [`token`].
//!
//! Holds: a [`playlist`] follows from its token and the log, so all nodes agree, and the [`cache`] only saves reads. Each
//! request is authorized anew, for the access key that asked for the session.

mod cache;
#[cfg(test)]
mod hls_test;
mod playlist;
mod token;

use std::time::Duration;

use ::http::header::CONTENT_LENGTH;
use ::http::request::Parts;
use bytes::Bytes;
use serde_json::json;
use thalweg_access::Flow;
use thalweg_aws_protocol::ErrorKind;
use thalweg_catalog::FeatureLevel;
use thalweg_types::{SequenceNumber, UnixMillis};
use thalweg_video::media::{Audio, TrackKind};
use thalweg_video::{Fragment, Reader, Start, Timeline, VideoError};

use super::input::{PlaybackMode, Shown, TimeRange, required, within};
use super::read::MP4;
use super::route::{HLS_FOLDER, PlayerFile};
use super::target::{READ, Reading, deleted};
use super::{Answer, Exception, Input, Target, outflow, respond};
use crate::Gateway;
use crate::call::Call;
use crate::http::PageSize;
use crate::http::query::field;
use crate::resources::freshness::bring_up_to_date;
pub(super) use cache::Playlists;
use playlist::{Playlist, Segment, target_secs};
use token::{Granted, Session, Token, Tracks, Viewer, refused};

const M3U8: &str = "application/vnd.apple.mpegurl";
const EXPIRES_SECS_MIN: u32 = 300;
const EXPIRES_SECS_MAX: u32 = 43_200;
/// The segments of a playlist.
const LIVE_SEGMENTS: u32 = 5;
const ON_DEMAND_SEGMENTS: u32 = 1_000;
const SEGMENTS_MAX: u32 = 5_000;
/// Most bytes of the lines of one segment.
const ENTRY_BYTES: u32 = 640;
/// A session that grows chooses its target duration and its tracks from so many fragments.
const PREVIEW_SEGMENTS: u32 = 100;
/// In so many configurations, a new session looks for audio.
const PREVIEW_CONFIGURATIONS: usize = 16;
/// After so long, no fragment with an earlier server time appears any more.
const SETTLED_MS: u64 = 5_000;
/// How long a replay waits for a producer that has stopped before the end of the range.
const PRODUCER_SILENCE_MS: u64 = 30_000;

/// `GetHLSStreamingSessionURL`.
pub(super) async fn begin(reading: Reading, input: &Input, endpoint: &str) -> Answer {
    let Reading { target: Target { gateway, call, stream, .. }, reader, .. } = &reading;
    if input.container_format.as_deref().is_some_and(|format| format != "FRAGMENTED_MP4") {
        return Err(Exception::invalid("ContainerFormat must be FRAGMENTED_MP4: Thalweg does not support MPEG_TS."));
    }
    let expires_secs =
        within("Expires", input.expires.unwrap_or(EXPIRES_SECS_MIN), EXPIRES_SECS_MIN..=EXPIRES_SECS_MAX)?;
    let mode = input.playback_mode.unwrap_or(PlaybackMode::Live);
    let usual = if mode == PlaybackMode::OnDemand { ON_DEMAND_SEGMENTS } else { LIVE_SEGMENTS };
    let segments = input.max_media_playlist_fragment_results.unwrap_or(usual);
    let segments = within("MaxMediaPlaylistFragmentResults", segments, 1..=SEGMENTS_MAX)?;
    reading.target.check_quota(Flow::Read)?;
    let mut range = input.range()?;
    let first = first_fragment(reader, mode, &mut range, segments).await?.ok_or_else(Exception::nothing_to_play)?;
    // A player would not show why the codecs are refused.
    reader.init(&first).await?;
    let has_dates = input.display_fragment_timestamp == Some(Shown::Always);
    let session = Session { mode, first: first.number, range, segments, has_dates, began: call.now, target_secs: None };
    let previewed = if mode == PlaybackMode::OnDemand { segments } else { PREVIEW_SEGMENTS };
    let mut playlist = Playlist::new(Session { mode: PlaybackMode::OnDemand, segments: previewed, ..session });
    extend(reader, &mut playlist, call.now).await?;
    let preview = playlist.segments();
    // Earlier releases would ignore the target and the tracks, and so serve other segments for the same URL.
    let is_upgraded = gateway.catalog().feature_level() >= FeatureLevel::OWNERSHIP;
    if mode == PlaybackMode::OnDemand {
        playlist.fix_length();
    } else {
        let longest = preview.iter().map(|segment| target_secs(segment.duration_ticks)).max();
        playlist = Playlist::new(Session { target_secs: longest.filter(|_| is_upgraded), ..session });
    }
    let expires = UnixMillis(call.now.0 + u64::from(expires_secs) * 1_000);
    let mut viewer = Viewer::new(&gateway.catalog(), stream.id, call.principal.as_deref(), expires);
    if is_upgraded {
        viewer.tracks = Some(tracks_of(reader, preview).await?);
    }
    let link = viewer.link(&gateway.token_key()?, PlayerFile::Master, Granted::Session(playlist.session));
    gateway.video().playlists.get_or(&reading.target.tenant, stream.id, playlist);
    Ok(respond(json!({"HLSStreamingSessionURL": format!("{endpoint}{HLS_FOLDER}{link}")})))
}

/// A session has audio if any of these segments has.
async fn tracks_of(reader: &Reader, mut segments: Vec<Segment>) -> Result<Tracks, VideoError> {
    segments.sort_by_key(|segment| segment.configuration);
    segments.dedup_by_key(|segment| segment.configuration);
    segments.truncate(PREVIEW_CONFIGURATIONS);
    for segment in segments {
        let second = match reader.init(&reader.fragment(segment.number).await?).await {
            Err(VideoError::Play(_)) => None,
            init => init?.header.played_tracks().nth(1).map(|track| track.kind),
        };
        if let Some(TrackKind::Audio { rate, channels }) = second {
            return Ok(Tracks::WithAudio(rate, channels));
        }
    }
    Ok(Tracks::One)
}

/// Also widens the range to all fragments that a player needs for it.
async fn first_fragment(
    reader: &Reader,
    mode: PlaybackMode,
    range: &mut TimeRange,
    segments: u32,
) -> Result<Option<Fragment>, Exception> {
    let mut cursor = match mode {
        PlaybackMode::Live if range.from.or(range.until).is_some() => {
            return Err(Exception::invalid("A TimestampRange needs the PlaybackMode ON_DEMAND or LIVE_REPLAY."));
        }
        PlaybackMode::Live => {
            let Some(recent) = reader.newest(segments as usize).await?.first().copied() else { return Ok(None) };
            reader.cursor(Start::At(reader.key_fragment(recent).await?.number)).await?
        }
        PlaybackMode::LiveReplay => {
            required("A TimestampRange with StartTimestamp", range.from)?;
            reader.select_playable(range.selection()).await?
        }
        PlaybackMode::OnDemand => reader.select_playable(range.closed()?.selection()).await?,
    };
    if let Some(widened) = cursor.selection() {
        range.from = Some(widened.from);
        range.until = widened.until;
    }
    Ok(cursor.next_on(&mut Timeline::default(), Duration::ZERO).await?.map(|placed| placed.fragment))
}

/// Adds the segments that are due. If it is cancelled, the next call goes on from there.
async fn extend(reader: &Reader, playlist: &mut Playlist, now: UnixMillis) -> Result<(), Exception> {
    if !playlist.wants_more(now) {
        return Ok(());
    }
    let Session { mode, first, range, .. } = playlist.session;
    let is_replay_stored = mode == PlaybackMode::LiveReplay && is_past(reader, range, now).await?;
    let known = playlist.last_fragment().unwrap_or(first);
    let mut cursor = reader.cursor(Start::At(known)).await?.within(range.selection());
    let mut next = cursor.next(Duration::ZERO).await?;
    // Counting on from a later fragment would give other numbers and times than other nodes have.
    if next.is_none_or(|fragment| fragment.number != known) {
        return Err(Exception::not_found("Fragments of this session have expired: request a new URL."));
    }
    while let Some(fragment) = next {
        // The timeline skips the known fragment as a repetition.
        if let Some(placed) = playlist.timeline.place(fragment) {
            playlist.push(Segment::new(&placed, range.by_producer));
        }
        if !playlist.wants_more(now) {
            return Ok(());
        }
        next = cursor.next(Duration::ZERO).await?;
    }
    playlist.has_ended = is_replay_stored;
    Ok(())
}

/// Whether the stream has all fragments that the range will get.
async fn is_past(reader: &Reader, range: TimeRange, now: UnixMillis) -> Result<bool, VideoError> {
    let Some(until) = range.until else { return Ok(false) };
    if !range.by_producer {
        return Ok(until < now.minus_ms(SETTLED_MS));
    }
    let Some(newest) = reader.newest(1).await?.pop() else { return Ok(false) };
    let is_given_up = until.max(newest.server_time) < now.minus_ms(PRODUCER_SILENCE_MS);
    Ok(until.0 < newest.producer_time.0 + newest.duration_ms() || is_given_up)
}

/// The token in the query of a request.
pub(super) fn token_of(gateway: &Gateway, parts: &Parts) -> Result<Token, Exception> {
    let text = field(parts.uri.query().unwrap_or_default().as_bytes(), token::PARAMETER).unwrap_or_default();
    Token::open(&gateway.token_key()?, &text, gateway.now())
}

/// Answers a player.
pub(super) async fn serve(gateway: &Gateway, call: &Call, file: PlayerFile, Token(viewer, granted): Token) -> Answer {
    let reading = authorized(gateway, call, &viewer).await?.read()?;
    let reader = &viewer_reader(&reading, &viewer);
    if matches!(file, PlayerFile::Init | PlayerFile::Segment) {
        // Players give up after a throttling error, but tolerate a slow response.
        reading.target.await_quota(Flow::Read).await;
    }
    let bytes = match (file, granted) {
        (PlayerFile::Master | PlayerFile::Playlist, Granted::Session(session)) => {
            return serve_playlist(&reading, &viewer, session, file).await;
        }
        (PlayerFile::Init, Granted::Init(number, configuration)) => init(reader, number, configuration).await?,
        (PlayerFile::Segment, Granted::Segment(number, sequence, start_ticks)) => {
            reader.segment(&reader.fragment(number).await?, sequence, start_ticks).await?
        }
        (PlayerFile::Segment, Granted::Part(number, sequence, start_ticks, nth, count)) => {
            reader.segment_part(&reader.fragment(number).await?, sequence, start_ticks, nth, count).await?
        }
        _ => return Err(refused("is for another file")),
    };
    let length = bytes.len();
    let mut response = outflow::spawn(MP4, reading.memory.clone(), |mut out| async move {
        reading.guard(out.closed(), reading.send(&mut out, &[&bytes])).await.into()
    });
    response.headers_mut().insert(CONTENT_LENGTH, length.into());
    Ok(response)
}

fn viewer_reader(reading: &Reading, viewer: &Viewer) -> Reader {
    reading.reader.clone().for_hls(match viewer.tracks {
        None => Audio::AsRecorded,
        Some(Tracks::One) => Audio::Omitted,
        Some(Tracks::WithAudio(rate, channels)) => Audio::Filled { rate, channels },
    })
}

async fn authorized(gateway: &Gateway, call: &Call, viewer: &Viewer) -> Result<Target, Exception> {
    let stream = || {
        let catalog = gateway.catalog();
        viewer.check_key(&catalog, gateway.access().auth(), gateway.now())?;
        catalog.stream_by_id(viewer.stream).cloned().ok_or_else(deleted)
    };
    if stream().is_err() {
        bring_up_to_date(gateway).await?;
    }
    Target::authorized(gateway, call, READ, &stream()?.name, |stream| stream.id == viewer.stream)
}

/// A long session may outlive the fragment with which its codecs began.
async fn init(reader: &Reader, number: SequenceNumber, configuration: u64) -> Result<Bytes, VideoError> {
    let fragment = match reader.fragment(number).await {
        Err(expired @ VideoError::NoFragment(_)) => {
            reader.oldest().await?.filter(|oldest| oldest.configuration == configuration).ok_or(expired)?
        }
        found => found?,
    };
    Ok(reader.init(&fragment).await?.bytes)
}

async fn serve_playlist(reading: &Reading, viewer: &Viewer, session: Session, file: PlayerFile) -> Answer {
    let Reading { target: Target { gateway, call, .. }, reader, .. } = reading;
    let shared = gateway.video().playlists.get_or(&reading.target.tenant, viewer.stream, Playlist::new(session));
    let mut playlist = shared.lock().await;
    extend(reader, &mut playlist, call.now).await?;
    if session.mode == PlaybackMode::OnDemand && !playlist.has_ended {
        return Err(Exception::new(
            ErrorKind::ServiceUnavailable,
            "This replica is missing fragments of the session: try again.",
        ));
    }
    let key = gateway.token_key()?;
    let link = |file, granted| viewer.link(&key, file, granted);
    if file == PlayerFile::Master {
        let fragment = reader.fragment(playlist.first_fragment()).await?;
        let codecs = viewer_reader(reading, viewer).init(&fragment).await?.codecs;
        return Ok(outflow::uncached(M3U8, playlist.master(&codecs, link).into()));
    }
    let memory = gateway.answers(call).room(PageSize { bytes: playlist.entries * ENTRY_BYTES, records: 0 }).await?;
    let text = Bytes::from(playlist.media(link));
    let length = text.len();
    let mut response = outflow::uncached(M3U8, memory.body(text));
    response.headers_mut().insert(CONTENT_LENGTH, length.into());
    Ok(response)
}
