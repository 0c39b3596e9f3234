//! Small HTML pages for people who open a port in a browser.
//!
//! Holds: all text is escaped, and a page loads no resources and runs no scripts.

use std::fmt::Write as _;

use ::http::header::{ACCEPT, CONTENT_SECURITY_POLICY, CONTENT_TYPE};
use ::http::{HeaderMap, HeaderValue, Method, Response, StatusCode};
use axum::body::Body;

const HTML: HeaderValue = HeaderValue::from_static("text/html; charset=utf-8");
const NOTHING_LOADED: HeaderValue = HeaderValue::from_static("default-src 'none'; style-src 'unsafe-inline'");
const STYLE: &str = "body{font:1rem/1.5 system-ui,sans-serif;max-width:44rem;margin:3rem auto;padding:0 1rem}\
                     pre{background:#8882;padding:.8rem;overflow:auto}";

/// A page under construction.
#[derive(Clone, Debug)]
pub struct HtmlPage {
    title: String,
    body: String,
}

impl HtmlPage {
    /// Whether the client is a browser: browsers ask for HTML explicitly, and SDKs never do.
    pub fn is_wanted(method: &Method, headers: &HeaderMap) -> bool {
        let accepts = headers
            .get_all(ACCEPT)
            .iter()
            .any(|accept| accept.to_str().is_ok_and(|accept| accept.contains("text/html")));
        accepts && (method == Method::GET || method == Method::HEAD)
    }

    /// An empty page with a heading.
    pub fn new(title: &str) -> HtmlPage {
        HtmlPage { title: title.to_owned(), body: String::new() }
    }

    /// Adds a paragraph.
    #[must_use]
    pub fn text(self, text: &str) -> HtmlPage {
        self.element("p", text)
    }

    /// Adds preformatted lines, for commands.
    #[must_use]
    pub fn lines(self, lines: &str) -> HtmlPage {
        self.element("pre", lines)
    }

    /// Adds a link with a description.
    #[must_use]
    pub fn link(mut self, to: &str, what: &str) -> HtmlPage {
        let (to, what) = (escaped(to), escaped(what));
        writeln!(self.body, "<p><a href=\"{to}\">{to}</a>: {what}</p>").expect("a string takes everything");
        self
    }

    fn element(mut self, name: &str, text: &str) -> HtmlPage {
        writeln!(self.body, "<{name}>{}</{name}>", escaped(text)).expect("a string takes everything");
        self
    }

    /// The page as an answer.
    pub fn into_response(self, status: StatusCode) -> Response<Body> {
        let (title, body) = (escaped(&self.title), self.body);
        let page = format!(
            "<!doctype html>\n<html lang=\"en\"><meta charset=\"utf-8\"><meta name=\"viewport\" \
             content=\"width=device-width\"><title>{title}</title><style>{STYLE}</style>\n<h1>{title}</h1>\n{body}</html>\n"
        );
        let mut response = Response::new(Body::from(page));
        *response.status_mut() = status;
        response.headers_mut().insert(CONTENT_TYPE, HTML);
        response.headers_mut().insert(CONTENT_SECURITY_POLICY, NOTHING_LOADED);
        response
    }
}

fn escaped(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '"' => out.push_str("&quot;"),
            '\'' => out.push_str("&#39;"),
            c => out.push(c),
        }
    }
    out
}
