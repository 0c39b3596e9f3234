//! Converts answers and errors to HTTP responses, with the headers that every response has.

use ::http::header::{
    ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_REQUEST_METHOD, CONTENT_LENGTH,
    CONTENT_TYPE, DATE, ORIGIN,
};
use ::http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode};
use axum::body::Body;
use bytes::Bytes;
use futures::StreamExt;
use jiff::Timestamp;
use thalweg_aws_protocol::{ApiError, Format, codec};
use thalweg_proto::origin::RequestId;
use thalweg_types::UnixMillis;

use crate::http::request_ids::RequestIds;
use crate::output::HandlerOutput;

const REQUEST_ID: HeaderName = HeaderName::from_static("x-amzn-requestid");
const EXTENDED_ID: HeaderName = HeaderName::from_static("x-amz-id-2");
const ERROR_TYPE: HeaderName = HeaderName::from_static("x-amzn-errortype");
const EXPOSED: HeaderValue =
    HeaderValue::from_static("x-amzn-RequestId,x-amzn-ErrorType,x-amz-request-id,x-amz-id-2,x-amzn-ErrorMessage,Date");
const EVENT_STREAM: HeaderValue = HeaderValue::from_static("application/vnd.amazon.eventstream");

/// Encodes an answer or an error in the encoding of the request.
pub(crate) fn respond(format: Format, answered: Result<HandlerOutput, ApiError>) -> Response<Body> {
    match answered {
        Ok(HandlerOutput::Empty) => with_type(format, Body::empty()),
        Ok(HandlerOutput::Output(output)) => with_type(format, Body::from(codec::encode(format, &output))),
        Ok(HandlerOutput::Page(output, room)) => {
            let encoded = Bytes::from(super::compute(room.bytes(), || codec::encode(format, &output)));
            drop(output);
            respond(format, Ok(HandlerOutput::Encoded(vec![encoded], room)))
        }
        Ok(HandlerOutput::Encoded(pieces, room)) => {
            let length = HeaderValue::from(pieces.iter().map(Bytes::len).sum::<usize>());
            let mut response = with_type(format, room.body_of_pieces(pieces));
            response.headers_mut().insert(CONTENT_LENGTH, length);
            response
        }
        Ok(HandlerOutput::Events(frames)) => {
            let frames = frames.map(Ok::<Bytes, std::convert::Infallible>);
            let mut response = Response::new(Body::from_stream(frames));
            response.headers_mut().insert(CONTENT_TYPE, EVENT_STREAM);
            response
        }
        Err(error) => failed(format, &error),
    }
}

fn with_type(format: Format, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(format.content_type()));
    response
}

fn failed(format: Format, error: &ApiError) -> Response<Body> {
    let mut response = with_type(format, Body::from(error.body(format)));
    *response.status_mut() = StatusCode::from_u16(error.kind.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    response.headers_mut().insert(ERROR_TYPE, HeaderValue::from_static(error.kind.name()));
    response
}

/// The ids of a request and its time, for the headers of its response.
pub(crate) struct Stamp {
    /// By the clock that judges signatures: SDKs set theirs by it when a signature was too old.
    date: String,
    request_id: RequestId,
    extended_id: Option<String>,
    from_browser: bool,
}

impl Stamp {
    /// Ids for a request with these headers that came at `now`. A preflight gets no extended id.
    pub(crate) fn new(ids: &RequestIds, headers: &HeaderMap, now: UnixMillis) -> Stamp {
        let from_browser = headers.contains_key(ORIGIN);
        let preflight = from_browser && headers.contains_key(ACCESS_CONTROL_REQUEST_METHOD);
        let extended_id = (!preflight).then(|| ids.extended_id());
        let second = i64::try_from(now.secs()).ok().and_then(|second| Timestamp::from_second(second).ok());
        let date = second.unwrap_or_default().strftime("%a, %d %b %Y %H:%M:%S GMT").to_string();
        Stamp { date, request_id: ids.request_id(), extended_id, from_browser }
    }

    /// The id of the request.
    pub(crate) fn request_id(&self) -> RequestId {
        self.request_id.clone()
    }

    /// Adds the ids to the response.
    pub(crate) fn on(self, mut response: Response<Body>) -> Response<Body> {
        let headers = response.headers_mut();
        let value = |text: &str| HeaderValue::from_str(text).expect("ids and dates are ASCII");
        headers.insert(DATE, value(&self.date));
        headers.insert(REQUEST_ID, value(self.request_id.as_str()));
        if let Some(id) = &self.extended_id {
            headers.insert(EXTENDED_ID, value(id));
        }
        if self.from_browser {
            headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, HeaderValue::from_static("*"));
            headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, EXPOSED);
        }
        response
    }
}
