//! A range of time as a file: MP4, or Matroska if its codec is not played.
//!
//! Holds: a file has one configuration of codecs. If the range has several, the viewer gets a list of files, and not a file
//! that ends early. At most [`DOWNLOADS_MAX`] clips are read at a time for one access key.

use std::time::Duration;

use axum::response::Response;
use bytes::Bytes;
use futures::{StreamExt, stream};
use maud::html;
use thalweg_client::{StreamName, UnixMillis};
use thalweg_input::{duration, time};
use thalweg_memory::{Reservation, Share};
use thalweg_video::media::{PlayError, RegularMp4, cluster_offset};
use thalweg_video::transfer::Source;
use thalweg_video::{Clip, Cursor, Fragment, Reader, RegularClip, Selection, Start, TimeSource, Timeline, VideoError};

use super::streamed;
use crate::answer::{Answer, PageError};
use crate::query::When;
use crate::view::layout::Frame;
use crate::view::parts::Tone;
use crate::view::units;
use crate::visit::Visit;

const DOWNLOADS_MAX: usize = 4;
const NODE_DOWNLOADS_MAX: usize = 32;
const PADDING_PIECE_BYTES: u64 = 64 * 1024;
/// The range is listed before the download begins, within the time of a page.
const LENGTH_MAX: Duration = Duration::from_secs(3_600);
const FILES_MAX: usize = 50;

/// The clips that a node is sending.
pub(crate) struct Downloads(Share);

impl Default for Downloads {
    fn default() -> Downloads {
        Downloads(Share::new(NODE_DOWNLOADS_MAX))
    }
}

impl Downloads {
    fn begin(&self, tenant: &str) -> Result<Reservation, PageError> {
        let own = self.0.for_tenant(tenant);
        own.try_reserve(1).filter(|_| own.tenant_bytes() <= DOWNLOADS_MAX).ok_or_else(|| {
            PageError::unavailable(format!(
                "this node is already sending {} clips: try again when one is done, or use `thalweg video clip`",
                own.used_bytes()
            ))
        })
    }
}

/// The clip `from` a time `for` a duration. `first` chooses one of several files by its first fragment.
pub(super) async fn download(visit: &Visit) -> Result<Response, PageError> {
    let name = visit.query.stream()?;
    let reader = super::reader(visit, &visit.client.streams().describe(&name).await?)?;
    let selection = selection(visit, &reader).await?;
    let permit = visit.console.downloads().begin(&super::tenant(visit))?;
    let listing = reader.select_playable(selection).await?;
    let widened = listing.selection().unwrap_or(selection);
    let first = match visit.query.parsed("first")? {
        Some(number) => reader.fragment(number).await?,
        None => match first_fragments(listing).await?.as_slice() {
            [] => return Err(no_video()),
            [only] => *only,
            several => return Ok(files(visit, &name, selection.from, several).into_response()),
        },
    };
    let cursor = reader.cursor(Start::At(first.number)).await?.within(widened);
    let playable = reader.segment(&first, 1, 0).await.map(drop);
    let (extension, source) = match playable {
        Ok(()) if visit.query.get("format") == Some("regular") => {
            let listing = reader.cursor(Start::At(first.number)).await?.within(widened);
            ("mp4", Regular::source(listing, cursor, permit).await?)
        }
        Ok(()) => ("mp4", mp4(Clip::open(cursor).await?.ok_or_else(no_video)?, permit)),
        Err(VideoError::Play(_)) => {
            let file = Matroska { reader, cursor, timeline: Timeline::default(), head: Vec::new(), _permit: permit };
            ("mkv", stream::try_unfold(file, Matroska::next_piece).boxed())
        }
        Err(error) => return Err(error.into()),
    };
    // The name of a stream has only letters, digits and `-_.`.
    let start = time::format(first.server_start()).replace(['-', ':'], "");
    let file_name = format!("{name}-{}Z.{extension}", start.split('.').next().unwrap_or_default());
    Ok(streamed(visit, Answer::download(&file_name, Bytes::new()), source))
}

fn no_video() -> PageError {
    PageError::invalid(
        "the stream has no video with a key frame in that time range: choose another time or a longer clip",
    )
}

async fn selection(visit: &Visit, reader: &Reader) -> Result<Selection, PageError> {
    let length = duration::parse(&visit.query.required::<String>("for")?).map_err(PageError::invalid)?;
    if length.is_zero() || length > LENGTH_MAX {
        let most = duration::format(LENGTH_MAX);
        return Err(PageError::invalid(format!(
            "the clip length must be more than 0s and at most {most}: use `thalweg video clip` for longer clips"
        )));
    }
    let from = match visit.query.when("from", visit.now)? {
        Some(When::At(time)) => time,
        Some(When::Oldest) => reader.oldest().await?.ok_or_else(no_video)?.server_start(),
        Some(When::Newest) | None => {
            return Err(PageError::invalid(
                "a clip must start in the past: enter a time such as `14:05`, `-2min` or `oldest`",
            ));
        }
    };
    let until = UnixMillis(from.0 + length.as_millis() as u64).min(visit.now);
    Ok(Selection { source: TimeSource::Server, from, until: Some(until), overlapping: true })
}

/// The first fragment of each file.
async fn first_fragments(mut cursor: Cursor) -> Result<Vec<Fragment>, PageError> {
    let mut timeline = Timeline::default();
    let mut firsts = Vec::new();
    while let Some(placed) = cursor.next_on(&mut timeline, Duration::ZERO).await? {
        firsts.extend(placed.needs_init.then_some(placed.fragment));
        if firsts.len() > FILES_MAX {
            return Err(PageError::invalid(format!(
                "the codecs change {FILES_MAX} times or more in that time range: check whether two cameras are \
                 writing to this stream"
            )));
        }
    }
    Ok(firsts)
}

fn files(visit: &Visit, name: &StreamName, from: UnixMillis, firsts: &[Fragment]) -> Answer {
    let clip = visit.query.link("clip").with("from", time::format(from));
    let content = html! {
        (Tone::Plain.note(html! { "The codecs or the resolution change in that time range, so the clip is split into " (units::count(firsts.len(), "file")) "." }))
        ol { @for first in firsts { li { p { a href=(clip.clone().with("first", first.number)) { "Download from " (units::instant(first.server_start())) } } } } }
    };
    Frame::of_stream(name, "video", "Clip").around(visit, content)
}

fn mp4(clip: Clip, permit: Reservation) -> Source {
    let init = stream::iter([Ok(clip.init.bytes.clone())]);
    let segments = stream::try_unfold((clip, permit), |(mut clip, permit)| async move {
        let next = clip.next_segment().await?;
        Ok::<_, VideoError>(next.map(|(_, segment)| (segment, (clip, permit))))
    });
    init.chain(segments).boxed()
}

/// A regular MP4 file. Its head must announce the size of its frames, and the list of fragments gives only an upper
/// bound, because it includes tracks that are not played. Padding fills the difference.
struct Regular {
    clip: Clip,
    /// `None` when its index has been sent.
    file: Option<RegularClip>,
    left_fragments: u32,
    left_bytes: u64,
    _permit: Reservation,
}

impl Regular {
    /// Both cursors list the same fragments.
    async fn source(listing: Cursor, cursor: Cursor, permit: Reservation) -> Result<Source, PageError> {
        let mut listed = Clip::open(listing).await?.ok_or_else(no_video)?;
        let clip = Clip::open(cursor).await?.ok_or_else(no_video)?;
        let file = Some(RegularClip::new(&clip));
        let mut regular = Regular { clip, file, left_fragments: 0, left_bytes: 0, _permit: permit };
        while let Some(placed) = listed.next_placed().await? {
            regular.left_fragments += 1;
            regular.left_bytes += u64::from(placed.fragment.facts.frame_bytes);
        }
        let head = stream::iter([Ok(Bytes::from(RegularMp4::head(regular.left_bytes)))]);
        Ok(head.chain(stream::try_unfold(regular, Regular::next_piece)).boxed())
    }

    async fn next_piece(mut self) -> Result<Option<(Bytes, Regular)>, VideoError> {
        let Some(mut file) = self.file.take() else { return Ok(None) };
        let piece = if self.left_fragments > 0 {
            self.left_fragments -= 1;
            file.next_frames(&mut self.clip).await?.ok_or(PlayError::Frames)?.1
        } else if self.left_bytes > 0 {
            Bytes::from(vec![0; self.left_bytes.min(PADDING_PIECE_BYTES) as usize])
        } else {
            return Ok(Some((file.index()?, self)));
        };
        self.left_bytes = self.left_bytes.checked_sub(piece.len() as u64).ok_or(PlayError::Frames)?;
        self.file = Some(file);
        Ok(Some((piece, self)))
    }
}

/// Fragments as they are stored.
struct Matroska {
    reader: Reader,
    cursor: Cursor,
    timeline: Timeline,
    /// What stood before the last cluster. It is repeated only if it changes, because many players stop at a second one.
    head: Vec<u8>,
    _permit: Reservation,
}

impl Matroska {
    async fn next_piece(mut self) -> Result<Option<(Bytes, Matroska)>, VideoError> {
        let next = self.cursor.next_on(&mut self.timeline, Duration::ZERO).await?;
        let Some(next) = next.filter(|next| next.sequence == 1 || !next.needs_init) else { return Ok(None) };
        let content = self.reader.content(&next.fragment).await?;
        let head = &content[..cluster_offset(&content).map_err(PlayError::from)?];
        let skipped = if self.head == head { head.len() } else { 0 };
        self.head = head.to_vec();
        Ok(Some((content.slice(skipped..), self)))
    }
}
