//! What a browser fetches beside the page of a video stream: the [`feed`] of its player, and a [`clip`].
//!
//! Holds: the node keeps nothing about a player between its requests, so any node can answer the next one.

mod clip;
mod feed;

use std::sync::Arc;

use axum::body::Body;
use axum::response::Response;
use futures::future::BoxFuture;
use http::StatusCode;
use thalweg_access::tenant_name;
use thalweg_client::{StreamDescription, UnixMillis};
use thalweg_memory::Share;
use thalweg_video::{Reader, transfer};

pub(crate) use self::clip::Downloads;
use crate::answer::{Answer, PageError};
use crate::query::{Link, Query};
use crate::view::{layout, text};
use crate::visit::Visit;

/// An address that is no page: its answer may be streamed, and is never shared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Resource {
    Span,
    Fragments,
    Init,
    Segment,
    Clip,
}

impl Resource {
    pub(crate) fn named(name: &str) -> Option<Resource> {
        Some(match name {
            "video-span" => Resource::Span,
            "video-fragments" => Resource::Fragments,
            "video-init" => Resource::Init,
            "video-segment" => Resource::Segment,
            "clip" => Resource::Clip,
            _ => return None,
        })
    }

    pub(crate) fn respond(self, visit: &Visit) -> BoxFuture<'_, Result<Response, PageError>> {
        match self {
            Resource::Span => Box::pin(feed::span(visit)),
            Resource::Fragments => Box::pin(feed::fragments(visit)),
            Resource::Init => Box::pin(feed::init(visit)),
            Resource::Segment => Box::pin(feed::segment(visit)),
            Resource::Clip => Box::pin(clip::download(visit)),
        }
    }

    /// The console answers a failed clip with a page, and a failed request of the player with plain text.
    pub(crate) fn failure(self, visit: &Visit, error: &PageError) -> Answer {
        if self == Resource::Clip { layout::error(visit, error, false) } else { plain(error.status, &error.text) }
    }

    pub(crate) fn without_session(self, query: &Query) -> Answer {
        if self != Resource::Clip {
            return plain(StatusCode::FORBIDDEN, "your session has ended: reload the page");
        }
        Answer::redirect(&Link::to("login").with("next", query.link("video").with_some("at", query.get("from"))))
    }
}

fn plain(status: StatusCode, message: &str) -> Answer {
    Answer::new(status, "text/plain; charset=utf-8", text::plain(message))
}

fn tenant(visit: &Visit) -> Arc<str> {
    tenant_name(visit.viewer.key.as_deref(), Some(visit.viewer.peer)).unwrap_or_default()
}

fn memory(visit: &Visit) -> Share {
    visit.console.parts().video_memory.for_tenant(&tenant(visit))
}

/// The status and the headers of `head`, with a body that is read while it is sent.
fn streamed(visit: &Visit, head: Answer, source: transfer::Source) -> Response {
    let pieces = transfer::start(source, memory(visit));
    head.into_response().map(|_| Body::from_stream(pieces))
}

/// Reads a stream as the viewer.
pub(crate) fn reader(visit: &Visit, stream: &StreamDescription) -> Result<Reader, PageError> {
    if stream.settings.video.is_none() {
        let name = &stream.name;
        return Err(PageError::invalid(format!(
            "`{name}` is not a video stream: `thalweg video put` creates one under a new name"
        )));
    }
    Ok(Reader::new(&visit.client, &stream.name, stream.id, memory(visit)))
}

/// From when until when a stream has video, by the clock of the cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Span {
    pub(crate) oldest: UnixMillis,
    pub(crate) newest: UnixMillis,
}

impl Span {
    /// `None` for an empty stream.
    pub(crate) async fn of(reader: &Reader) -> Result<Option<Span>, PageError> {
        let (oldest, mut newest) = tokio::try_join!(reader.oldest(), reader.newest(1))?;
        Ok(oldest
            .zip(newest.pop())
            .map(|(oldest, newest)| Span { oldest: oldest.server_start(), newest: newest.server_time }))
    }
}
