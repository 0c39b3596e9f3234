//! The answer to a request, and the errors that become pages.
//!
//! Holds: every answer has the headers of [`PROTECTIONS`].

use axum::body::Body;
use bytes::Bytes;
use http::header::{CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_TYPE, LOCATION};
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode};
use maud::Html;
use thalweg_client::dead_letters::DeadLetterError;
use thalweg_client::tables::TableError;
use thalweg_client::{CallError, ConsumeError, ReadError, Reason, RoutingError, WireError};
use thalweg_schedules::ScheduleError;
use thalweg_video::VideoError;

use crate::query::Link;

const PROTECTIONS: [(&str, &str); 4] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; \
         media-src blob:; base-uri 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'",
    ),
    ("x-content-type-options", "nosniff"),
    // Addresses contain the keys of records. With `no-referrer`, browsers would hide the origin of the console's own forms.
    ("referrer-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
];

/// A whole answer. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Answer {
    status: StatusCode,
    headers: HeaderMap,
    body: Bytes,
}

impl Answer {
    pub(crate) fn new(status: StatusCode, content_type: &str, body: impl Into<Bytes>) -> Answer {
        let answer = Answer { status, headers: HeaderMap::new(), body: body.into() };
        answer.with(CONTENT_TYPE, content_type).with(CACHE_CONTROL, "no-store")
    }

    pub(crate) fn html(status: StatusCode, page: Html) -> Answer {
        Answer::new(status, "text/html; charset=utf-8", page.into_string())
    }

    pub(crate) fn redirect(to: &Link) -> Answer {
        Answer::new(StatusCode::SEE_OTHER, "text/plain", "").with(LOCATION, &to.to_string())
    }

    /// `name` must not contain text of users.
    pub(crate) fn download(name: &str, data: Bytes) -> Answer {
        let answer = Answer::new(StatusCode::OK, "application/octet-stream", data);
        answer.with(CONTENT_DISPOSITION, &format!("attachment; filename=\"{name}\""))
    }

    pub(crate) fn with(mut self, name: HeaderName, value: &str) -> Answer {
        self.headers.remove(&name);
        self.and(name, value)
    }

    /// Adds a header, and keeps those of the same name.
    pub(crate) fn and(mut self, name: HeaderName, value: &str) -> Answer {
        self.headers.append(name, HeaderValue::from_str(value).expect("the console encodes what it puts into headers"));
        self
    }

    pub(crate) fn into_response(self) -> Response<Body> {
        let mut response = Response::new(Body::from(self.body));
        (*response.status_mut(), *response.headers_mut()) = (self.status, self.headers);
        for (name, value) in PROTECTIONS {
            response.headers_mut().insert(name, HeaderValue::from_static(value));
        }
        response
    }
}

/// Why a page, or a part of one, cannot be shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PageError {
    pub(crate) status: StatusCode,
    /// The cause and the remedy. It may contain text of users.
    pub(crate) text: String,
    /// Whether a change may have happened in spite of it.
    pub(crate) perhaps_applied: bool,
}

impl PageError {
    pub(crate) fn new(status: StatusCode, text: impl ToString) -> PageError {
        PageError { status, text: text.to_string(), perhaps_applied: false }
    }

    pub(crate) fn invalid(text: impl ToString) -> PageError {
        PageError::new(StatusCode::BAD_REQUEST, text)
    }

    pub(crate) fn not_found(text: impl ToString) -> PageError {
        PageError::new(StatusCode::NOT_FOUND, text)
    }

    pub(crate) fn forbidden(text: impl ToString) -> PageError {
        PageError::new(StatusCode::FORBIDDEN, text)
    }

    pub(crate) fn unavailable(text: impl ToString) -> PageError {
        PageError::new(StatusCode::SERVICE_UNAVAILABLE, text)
    }

    pub(crate) fn is_denial(&self) -> bool {
        self.status == StatusCode::FORBIDDEN
    }

    pub(crate) fn title(&self) -> &'static str {
        match self.status {
            StatusCode::FORBIDDEN | StatusCode::MISDIRECTED_REQUEST => "Not allowed",
            StatusCode::NOT_FOUND => "Not found",
            StatusCode::SERVICE_UNAVAILABLE => "Unavailable",
            _ => "Request failed",
        }
    }
}

impl From<WireError> for PageError {
    fn from(error: WireError) -> PageError {
        let status = match error.reason {
            Reason::Unauthenticated | Reason::PermissionDenied => StatusCode::FORBIDDEN,
            Reason::InvalidArgument => StatusCode::BAD_REQUEST,
            Reason::AlreadyExists | Reason::InUse | Reason::LimitExceeded | Reason::ShardClosed => StatusCode::CONFLICT,
            Reason::StreamNotFound
            | Reason::ShardNotFound
            | Reason::NodeNotFound
            | Reason::GroupNotFound
            | Reason::JobNotFound => StatusCode::NOT_FOUND,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        PageError { status, perhaps_applied: error.perhaps_applied(), text: error.message }
    }
}

impl From<CallError> for PageError {
    fn from(error: CallError) -> PageError {
        match error {
            CallError::Refused(error) => error.into(),
            error => PageError { perhaps_applied: error.perhaps_applied(), ..PageError::unavailable(error) },
        }
    }
}

impl From<RoutingError> for PageError {
    fn from(error: RoutingError) -> PageError {
        match error {
            RoutingError::StreamNotFound { .. } => PageError::not_found(error),
            RoutingError::Unreachable { refusal: Some(refusal), .. } => (*refusal).into(),
            RoutingError::Unreachable { .. } => PageError::unavailable(error),
        }
    }
}

impl From<ReadError> for PageError {
    fn from(error: ReadError) -> PageError {
        match error {
            ReadError::Routing(error) => error.into(),
            ReadError::Refused { error, .. } => error.into(),
            ReadError::BadAnswer { .. } => PageError::unavailable(error),
        }
    }
}

impl From<ConsumeError> for PageError {
    fn from(error: ConsumeError) -> PageError {
        match error {
            ConsumeError::Routing(error) => error.into(),
            ConsumeError::Refused { error, .. } => error.into(),
            error => PageError::unavailable(error),
        }
    }
}

impl From<DeadLetterError> for PageError {
    fn from(error: DeadLetterError) -> PageError {
        match error {
            DeadLetterError::Call(error) | DeadLetterError::Origin(_, error) => error.into(),
            DeadLetterError::Consume(error) => error.into(),
            DeadLetterError::Read(error) => error.into(),
            DeadLetterError::UnknownOrigins(_) => PageError::invalid(format!(
                "{error}. These dead letters may be forged: run `thalweg dead-letters put-back` with `--trust` or \
                 `--skip`"
            )),
            DeadLetterError::Append(_, ref cause) => {
                WireError::new(cause.first().reason(), format!("{error}: {cause}")).into()
            }
            error => PageError::unavailable(error),
        }
    }
}

impl From<ScheduleError> for PageError {
    fn from(error: ScheduleError) -> PageError {
        match error {
            ScheduleError::NotFound(_) => PageError::not_found(error),
            ScheduleError::Table(TableError::Failed(error)) => error.into(),
            error => PageError::new(StatusCode::CONFLICT, error),
        }
    }
}

/// The player skips a fragment after 410, skips its codecs after 422, and repeats the request after 503.
impl From<VideoError> for PageError {
    fn from(error: VideoError) -> PageError {
        match error {
            VideoError::Read(error) => error.into(),
            VideoError::NoFragment(_) => PageError::new(StatusCode::GONE, error),
            VideoError::Play(_) => PageError::new(StatusCode::UNPROCESSABLE_ENTITY, error),
            error => PageError::unavailable(error),
        }
    }
}
