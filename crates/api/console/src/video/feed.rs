//! The answers to the requests of `playback.js` and `player.js`: lists of fragments as JSON, and single fragments as MP4.
//!
//! Holds: no request waits for a camera, because it counts as a page meanwhile.

use std::time::Duration;

use axum::response::Response;
use futures::{StreamExt, stream};
use http::header::CONTENT_LENGTH;
use http::{HeaderName, StatusCode};
use serde_json::{Value, json};
use thalweg_client::{StreamId, UnixMillis};
use thalweg_video::{Cursor, Fragment, Reader, Selection, Start, TimeSource, VideoError};

use super::{Span, streamed};
use crate::answer::{Answer, PageError};
use crate::visit::Visit;

/// The first picture waits for a list, so lists are short.
const LISTED_MAX: usize = 8;

/// Reads the incarnation that the page has shown. The API authorizes each read.
async fn reader(visit: &Visit) -> Result<Reader, PageError> {
    let id = StreamId(visit.query.required("id")?);
    let image = visit.client.routing(&visit.query.stream()?).known_of(Some(id), visit.client.request_timeout()).await?;
    super::reader(visit, image.stream())
}

fn json_response(value: &Value) -> Response {
    Answer::new(StatusCode::OK, "application/json", value.to_string()).into_response()
}

pub(super) async fn span(visit: &Visit) -> Result<Response, PageError> {
    let span = Span::of(&reader(visit).await?).await?;
    Ok(json_response(&span.map_or(Value::Null, |span| json!({ "oldest": span.oldest.0, "newest": span.newest.0 }))))
}

/// The fragments `after` a number, or those from the key frame before the time `at`. If there is no video at that time
/// or later, those from the newest key frame.
pub(super) async fn fragments(visit: &Visit) -> Result<Response, PageError> {
    let reader = reader(visit).await?;
    let mut listed = Vec::new();
    let mut wanted = None;
    if let Some(number) = visit.query.parsed("after")? {
        listed = list(reader.cursor(Start::After(number)).await?).await?;
    } else {
        if let Some(from) = visit.query.parsed("at")?.map(UnixMillis) {
            let selection = Selection { source: TimeSource::Server, from, until: None, overlapping: true };
            wanted = reader.select(selection).await?.next(Duration::ZERO).await?;
            listed = list(reader.select_playable(selection).await?).await?;
        }
        if listed.is_empty()
            && let Some(key) = reader.newest_key_fragment().await?
        {
            listed = list(reader.cursor(Start::At(key.number)).await?).await?;
        }
    }
    let listed: Vec<_> = listed.iter().map(describe).collect();
    Ok(json_response(&json!({ "now": visit.now.0, "fragments": listed, "wanted": wanted.as_ref().map(describe) })))
}

async fn list(mut cursor: Cursor) -> Result<Vec<Fragment>, VideoError> {
    let mut listed = Vec::new();
    while listed.len() < LISTED_MAX {
        let Some(fragment) = cursor.next(Duration::ZERO).await? else { break };
        listed.push(fragment);
    }
    Ok(listed)
}

/// Numbers of more than 53 bits are text, because scripts would round them.
fn describe(fragment: &Fragment) -> Value {
    json!({
        "number": fragment.number.to_string(),
        "start": fragment.server_start().0,
        "end": fragment.server_time.0,
        "filmed": fragment.producer_time.0,
        "ticks": fragment.facts.duration_ticks,
        "bytes": fragment.facts.frame_bytes,
        "isKey": fragment.facts.starts_with_key_frame,
        "recording": fragment.marks.map(|marks| marks.recording.to_string()),
        "configuration": fragment.configuration.to_string(),
    })
}

/// The init for the fragment with this `number`, with its codecs as browsers name them and as people do.
pub(super) async fn init(visit: &Visit) -> Result<Response, PageError> {
    let reader = reader(visit).await?;
    let init = reader.init(&reader.fragment(visit.query.required("number")?).await?).await?;
    // Tracks that are played have fixed names, so no text of users gets into a header.
    let names: Vec<_> = init.header.played_tracks().map(|track| track.codec_name()).collect();
    let answer = Answer::new(StatusCode::OK, &format!("video/mp4; codecs=\"{}\"", init.codecs), init.bytes);
    Ok(answer.with(HeaderName::from_static("x-codec-names"), &names.join(" and ")).into_response())
}

/// The fragment with this `number`, at the `sequence` and the `ticks` that it has on the player's timeline.
pub(super) async fn segment(visit: &Visit) -> Result<Response, PageError> {
    let query = &visit.query;
    let reader = reader(visit).await?;
    let fragment = reader.fragment(query.required("number")?).await?;
    let segment = reader.segment(&fragment, query.required("sequence")?, query.required("ticks")?).await?;
    let head = Answer::new(StatusCode::OK, "video/mp4", "").with(CONTENT_LENGTH, &segment.len().to_string());
    Ok(streamed(visit, head, stream::iter([Ok(segment)]).boxed()))
}
