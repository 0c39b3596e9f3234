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
        .text("This port serves the Amazon Kinesis Data Streams API and the gRPC API.")
        .text("To connect an AWS SDK or the AWS CLI, set the endpoint:")
        .lines(&format!("export AWS_ENDPOINT_URL_KINESIS={scheme}://{host}\naws kinesis list-streams"))
        .text("The thalweg command shows streams, records and nodes:")
        .lines(&format!("thalweg stream ls --endpoint {host}\nthalweg help"))
        .text("Each node serves health checks and metrics on its admin port (4569 by default).");
    let status = if parts.uri.path() == "/" { StatusCode::OK } else { StatusCode::NOT_FOUND };
    Some(page.into_response(status))
}
