//! Refuses a request before it is looked at, in the encoding that its sender reads.

use ::http::request::Parts;
use ::http::{Response, StatusCode};
use axum::body::Body;
use thalweg_aws_protocol::{ApiError, ErrorKind, Format};

use super::{Head, respond};
use crate::HtmlPage;

/// Answers with `AccessDeniedException`, or with a page for a browser.
pub fn refusal(parts: &Parts, why: &str) -> Response<Body> {
    refuse(parts, (StatusCode::BAD_REQUEST, ErrorKind::AccessDenied), why)
}

/// Answers with `ServiceUnavailableException`, after which SDKs try again, or with a page for a browser.
pub fn unavailable(parts: &Parts, why: &str) -> Response<Body> {
    refuse(parts, (StatusCode::SERVICE_UNAVAILABLE, ErrorKind::ServiceUnavailable), why)
}

fn refuse(parts: &Parts, (of_page, kind): (StatusCode, ErrorKind), why: &str) -> Response<Body> {
    if HtmlPage::is_wanted(&parts.method, &parts.headers) {
        return HtmlPage::new("Thalweg").text(why).into_response(of_page);
    }
    let format = Head::read(parts).map_or(Format::Json, |head| head.format);
    respond(format, Err(ApiError::new(kind, why)))
}
