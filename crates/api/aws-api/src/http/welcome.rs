//! The page that a browser shows for the public port: it explains how programs use the port.

use ::http::header::HOST;
use ::http::request::Parts;
use ::http::{HeaderValue, Response, StatusCode};
use axum::body::Body;
use thalweg_access::Peer;

use crate::HtmlPage;

/// The page for a browser; `None` for other clients.
pub(crate) fn welcome(parts: &Parts, has_console: bool) -> Option<Response<Body>> {
    if !HtmlPage::is_wanted(&parts.method, &parts.headers) {
        return None;
    }
    let named = parts.headers.get(HOST).map(HeaderValue::as_bytes).map(String::from_utf8_lossy);
    let host = parts.uri.authority().map(|authority| authority.as_str().into()).or(named).unwrap_or("HOST:4567".into());
    let secure = parts.extensions.get::<Peer>().is_some_and(|peer| peer.secure);
    let scheme = if secure { "https" } else { "http" };
    let page = HtmlPage::new("Thalweg");
    let to_console = if parts.uri.path() == "/" { "console/" } else { "/console/" };
    let page =
        if has_console { page.link(to_console, "the console, which shows streams, records and nodes") } else { page };
    let page = page
        .text("For programs, this port answers the API of Amazon Kinesis Data Streams, and gRPC.")
        .text("AWS SDKs and the AWS CLI find it by this setting:")
        .lines(&format!("export AWS_ENDPOINT_URL_KINESIS={scheme}://{host}\naws kinesis list-streams"))
        .text("The command line of Thalweg shows streams, records and nodes:")
        .lines(&format!("thalweg stream ls --endpoint {host}\nthalweg help"))
        .text("Health and metrics of a node are on its admin port, 4569 unless it is configured otherwise.");
    let status = if parts.uri.path() == "/" { StatusCode::OK } else { StatusCode::NOT_FOUND };
    Some(page.into_response(status))
}
