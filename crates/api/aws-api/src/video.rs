//! The API of Kinesis Video Streams.
//!
//! [`route`] reads the operation from the path, [`input`] the body, and [`target`] finds and authorizes the stream. The
//! handlers are in [`control`], [`put_media`], [`read`] and [`hls`]. Answers with video or acknowledgements go on after their
//! handler, in an [`outflow`]. [`activity`] bounds and counts them.
//!
//! Holds: only the body of `PutMedia` is ever used without a signature that covers it. Only a request starts a task.

mod ack;
mod activity;
mod control;
mod error;
mod hls;
mod input;
mod outflow;
mod put_media;
mod read;
mod route;
mod target;
#[cfg(test)]
mod video_test;

use std::borrow::Cow;

use ::http::Response;
use ::http::request::Parts;
use axum::body::Body;
use bytes::Bytes;
use parking_lot::Mutex;
use serde_json::Value;
use thalweg_proto::origin::RequestId;

use crate::Gateway;
use crate::authorization::signature::{self, Proof};
use crate::call::Call;
use crate::http::envelope::Envelope;
use crate::pipeline::{self, Api, Intent};
pub(crate) use activity::Activity;
pub use activity::VideoCounts;
use error::Exception;
use input::Input;
use route::VideoOperation;
pub(crate) use route::{Route, is_of_player};
use target::Target;

/// The name of the service in signatures and ARNs.
const SERVICE: &str = "kinesisvideo";

type Answer = Result<Response<Body>, Exception>;

fn counted_name(operation: &str) -> String {
    format!("{SERVICE}:{operation}")
}

/// The names by which the operations are counted.
pub(crate) fn counted_names() -> impl Iterator<Item = String> {
    route::names().map(|name| counted_name(&name))
}

/// Answers a request.
pub(crate) async fn serve(
    gateway: &Gateway,
    route: Route,
    id: RequestId,
    parts: &Parts,
    mut body: Body,
) -> Response<Body> {
    let is_upload = route == Route::Operation(VideoOperation::PutMedia);
    let of_head = is_upload.then(|| signature::of_head_alone(gateway, SERVICE, parts)).flatten();
    let flowing = Mutex::new(of_head.is_some().then(|| std::mem::take(&mut body)));
    let api = VideoApi { gateway, route, parts, of_head, flowing };
    pipeline::serve(gateway, api, id, parts, body).await
}

struct VideoApi<'a> {
    gateway: &'a Gateway,
    route: Route,
    parts: &'a Parts,
    /// Set for an upload whose body the pipeline does not read.
    of_head: Option<Proof>,
    /// That body, until its handler or a refusal takes it.
    flowing: Mutex<Option<Body>>,
}

impl Api for VideoApi<'_> {
    type Request = Bytes;
    type Error = Exception;

    fn scope(&self) -> &'static str {
        SERVICE
    }

    fn counted_name(&self) -> Cow<'_, str> {
        counted_name(&self.route.name()).into()
    }

    fn streams_body(&self) -> bool {
        self.of_head.is_some()
    }

    fn proof(&self) -> Result<Proof, Exception> {
        Ok(match &self.route {
            Route::Operation(_) => self.of_head.clone().unwrap_or(Proof::Signature),
            Route::Player(_) => Proof::Token(hls::token_of(self.gateway, self.parts)?.access_key()),
            Route::Unsupported(name) => return Err(Exception::unsupported(name)),
        })
    }

    fn parse(&self, _: &Parts, body: Bytes) -> Result<(Intent, Bytes), Exception> {
        let is_change = matches!(self.route, Route::Operation(operation) if operation.is_change());
        Ok((Intent { operation: self.counted_name().into_owned().into(), is_change, subject: None }, body))
    }

    async fn perform(&self, gateway: &Gateway, call: &Call, body: Bytes) -> Answer {
        use VideoOperation::*;
        let operation = match &self.route {
            Route::Operation(operation) => *operation,
            Route::Player(file) => return hls::serve(gateway, call, *file, hls::token_of(gateway, self.parts)?).await,
            Route::Unsupported(name) => return Err(Exception::unsupported(name)),
        };
        let input = &if operation == PutMedia { Input::of_headers(self.parts) } else { Input::parse(&body)? };
        let target = || Target::of(gateway, call, operation, input);
        let endpoint = || control::data_endpoint(gateway.config(), self.parts);
        match operation {
            CreateStream => control::create(gateway, call, input).await,
            ListStreams => control::list(gateway, call, input),
            DescribeStream => Ok(control::describe(&target().await?)),
            UpdateStream => control::update(&target().await?, input).await,
            UpdateDataRetention => control::change_retention(&target().await?, input).await,
            DeleteStream => control::delete(&target().await?, input).await,
            TagStream => control::tag(&target().await?, input).await,
            UntagStream => control::untag(&target().await?, input).await,
            ListTagsForStream => Ok(control::tags(&target().await?)),
            GetDataEndpoint => target().await.and_then(|_| control::get_endpoint(input, &endpoint())),
            PutMedia => {
                let accepted = put_media::Uploading::accept(target().await?, self.parts, body.len())?;
                let body = self.flowing.lock().take().unwrap_or_else(|| body.into());
                Ok(accepted.answer(self.parts, body).await)
            }
            GetMedia => read::media(target().await?.read()?, input).await,
            GetMediaForFragmentList => read::listed_media(target().await?.read()?, input),
            ListFragments => read::list(target().await?.read()?, input).await,
            GetClip => read::clip(target().await?.read()?, input).await,
            GetHLSStreamingSessionURL => hls::begin(target().await?.read()?, input, &endpoint()).await,
        }
    }

    fn refuse(&self, error: Exception) -> Response<Body> {
        let unread = self.flowing.lock().take();
        if let Some(body) = unread {
            put_media::discard(body.into_data_stream());
        }
        error.into_response()
    }
}

/// An object without its members that are null.
fn present(mut object: Value) -> Value {
    if let Some(members) = object.as_object_mut() {
        members.retain(|_, value| !value.is_null());
    }
    object
}

fn respond(object: Value) -> Response<Body> {
    Envelope::RestJson.answer(present(object).to_string())
}
