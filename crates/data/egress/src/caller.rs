//! Calls a service by HTTP, for deliveries, triggers and functions.
//!
//! Holds: a node calls only hosts that [`Outgoing`] allows. The time of a call and the bytes of its reply are bounded. No text
//! for operators has a secret of the request, or the path of its address.

use std::time::Duration;

use bytes::Bytes;
use reqwest::header::{ACCEPT_ENCODING, HeaderMap, HeaderValue, RETRY_AFTER};
use reqwest::{Method, Url};
use thalweg_types::visible;

use crate::echoes::SentSecrets;
use crate::outgoing::{CONNECT_TIMEOUT, Outgoing, Refused, USER_AGENT};
use crate::upload::upload;

/// Most bytes of a reply that operators see.
const SHOWN_BYTES_MAX: usize = 300;
/// The longest pause that a service can ask for.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(300);

/// The bounds of each call.
#[derive(Clone, Copy, Debug)]
pub struct CallLimits {
    /// From connecting to the end of the reply.
    pub timeout: Duration,
    /// Most bytes of a reply that are read.
    pub reply_bytes: usize,
}

/// Why a node cannot call an address at all.
#[derive(Debug, thiserror::Error)]
pub enum CallerError {
    /// The host is not allowed.
    #[error(transparent)]
    Refused(#[from] Refused),
    /// For example, the certificates of the system cannot be read.
    #[error("cannot create an HTTP client: {0}")]
    Client(String),
}

/// Calls one address, and keeps its connections.
pub struct Caller {
    client: reqwest::Client,
    url: String,
    limits: CallLimits,
    secrets: SentSecrets,
}

/// The headers and the body of a call.
#[must_use]
pub struct Request {
    /// `None` for a value that cannot stand in a header.
    headers: Vec<(String, Option<HeaderValue>)>,
    body: Bytes,
    timeout: Option<Duration>,
}

/// What a service has answered.
#[derive(Debug, Default)]
pub struct Reply {
    /// The HTTP status.
    pub status: u16,
    /// The headers.
    pub headers: HeaderMap,
    /// The body, or its beginning.
    pub body: Bytes,
    /// Whether the body is longer than [`CallLimits::reply_bytes`].
    pub is_cut: bool,
    /// What it may repeat, and operators must not see.
    pub secrets: SentSecrets,
}

/// Why a call has no reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NoReply {
    /// Not applied: the request was not sent, for this cause.
    Unreachable(String),
    /// Perhaps applied: the connection broke, for this cause.
    Dropped(String),
    /// Perhaps applied: the reply was not complete after this time.
    TimedOut(Duration),
}

impl Caller {
    /// Checks the address, and makes no connection yet.
    pub fn new(
        outgoing: &Outgoing,
        url: String,
        limits: CallLimits,
        secrets: SentSecrets,
    ) -> Result<Caller, CallerError> {
        outgoing.check(&url)?;
        let client =
            outgoing.http_client(&url, limits.timeout).map_err(|error| CallerError::Client(cause_of(error)))?;
        Ok(Caller { client, url, limits, secrets })
    }

    /// For a command that a person has typed, which may call any host, and connects as `HTTPS_PROXY` and `NO_PROXY` say.
    pub(crate) fn of_command(url: String, limits: CallLimits, secrets: SentSecrets) -> Result<Caller, CallerError> {
        let client = reqwest::Client::builder()
            .connect_timeout(CONNECT_TIMEOUT)
            .redirect(reqwest::redirect::Policy::none())
            .user_agent(USER_AGENT)
            // Parallel requests then have their own connections, and do not share the window of one.
            .http1_only();
        let client = client.build().map_err(|error| CallerError::Client(cause_of(error)))?;
        Ok(Caller { client, url, limits, secrets })
    }

    /// The [`origin`] of its address.
    pub fn origin(&self) -> String {
        origin(&self.url)
    }

    /// Sends a request once. Its body is dropped as soon as the connection has it.
    pub async fn post(&self, request: Request) -> Result<Reply, NoReply> {
        self.post_to("", request).await
    }

    /// The same for a path below its address.
    pub async fn post_to(&self, path: &str, request: Request) -> Result<Reply, NoReply> {
        self.send(Method::POST, path, request).await
    }

    /// Asks once for a path below its address.
    pub async fn get(&self, path: &str, request: Request) -> Result<Reply, NoReply> {
        self.send(Method::GET, path, request).await
    }

    async fn send(&self, method: Method, path: &str, request: Request) -> Result<Reply, NoReply> {
        // After a slash, no path can change the host.
        let url = if path.is_empty() { self.url.clone() } else { format!("{}/{path}", self.url) };
        let timeout = request.timeout.unwrap_or(self.limits.timeout);
        let mut builder = self.client.request(method, url).timeout(timeout).header(ACCEPT_ENCODING, "identity");
        for (name, value) in request.headers {
            let unfit = || format!("the value for `{name}` contains a control character: remove it");
            builder = builder.header(&name, value.ok_or_else(|| NoReply::Unreachable(unfit()))?);
        }
        self.exchange(builder, request.body).await.map_err(|error| match error {
            _ if error.is_connect() || error.is_builder() => NoReply::Unreachable(cause_of(error)),
            _ if error.is_timeout() => NoReply::TimedOut(timeout),
            _ => NoReply::Dropped(cause_of(error)),
        })
    }

    async fn exchange(&self, request: reqwest::RequestBuilder, body: Bytes) -> reqwest::Result<Reply> {
        let mut response = upload(request, body).await?;
        let mut body = Vec::new();
        while body.len() <= self.limits.reply_bytes
            && let Some(chunk) = response.chunk().await?
        {
            body.extend_from_slice(&chunk);
        }
        Ok(Reply {
            status: response.status().as_u16(),
            headers: std::mem::take(response.headers_mut()),
            is_cut: body.len() > self.limits.reply_bytes,
            body: body.into(),
            secrets: self.secrets.clone(),
        })
    }
}

impl Request {
    /// A request with a body of this type.
    pub fn new(content_type: &str, body: Bytes) -> Request {
        Request { headers: Vec::new(), body, timeout: None }.header("Content-Type", content_type)
    }

    /// Adds a header. Any value may be a key, so the HTTP client neither logs nor indexes it.
    pub fn header(mut self, name: &str, value: &str) -> Request {
        let mut value = HeaderValue::from_bytes(value.as_bytes()).ok();
        if let Some(value) = &mut value {
            value.set_sensitive(true);
        }
        self.headers.push((name.to_owned(), value));
        self
    }

    /// Adds a header if it has a value.
    pub fn optional_header(self, name: &str, value: Option<&str>) -> Request {
        match value {
            Some(value) => self.header(name, value),
            None => self,
        }
    }

    /// Replaces [`CallLimits::timeout`] for this call.
    pub fn timeout(self, timeout: Duration) -> Request {
        Request { timeout: Some(timeout), ..self }
    }
}

impl Reply {
    /// The pause that the service asks for in seconds, within a bound; otherwise zero.
    pub fn retry_after(&self) -> Duration {
        let seconds = self.headers.get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
        Duration::from_secs(seconds.unwrap_or(0)).min(RETRY_AFTER_MAX)
    }

    /// The whole body without the secrets of the request.
    pub fn masked(&self) -> String {
        self.secrets.mask(&String::from_utf8_lossy(&self.body))
    }

    /// The beginning of the body, for operators.
    pub fn shown(&self) -> String {
        self.quote(&String::from_utf8_lossy(&self.body))
    }

    /// The beginning of a part of the body, for operators.
    pub fn quote(&self, part: &str) -> String {
        let text = self.secrets.mask(part);
        match text[..text.floor_char_boundary(SHOWN_BYTES_MAX)].trim() {
            "" => "(empty)".to_owned(),
            start => visible(start).to_string(),
        }
    }

    /// A sentence for operators, in which the service is called `subject`.
    pub fn told_of(&self, subject: &str) -> String {
        format!("{subject} returned {}: {}", self.status, self.shown())
    }
}

impl NoReply {
    /// A sentence for operators, in which the service is called `subject`.
    pub fn told_of(&self, subject: &str) -> String {
        match self {
            NoReply::Unreachable(cause) => format!("cannot reach {subject}: {cause}"),
            NoReply::Dropped(cause) => format!("the connection to {subject} was lost: {cause}"),
            NoReply::TimedOut(waited) => format!("{subject} did not respond within {waited:?}"),
        }
    }
}

/// Scheme, host and port of an address. Services have their tokens in any other part.
pub fn origin(url: &str) -> String {
    Url::parse(url).map_or_else(|_| "the service".to_owned(), |url| url.origin().ascii_serialization())
}

/// The innermost cause of an error, without the address.
fn cause_of(error: reqwest::Error) -> String {
    let error = error.without_url();
    let causes = std::iter::successors(Some(&error as &dyn std::error::Error), |cause| cause.source());
    causes.last().map(ToString::to_string).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    const LIMITS: CallLimits = CallLimits { timeout: Duration::from_secs(60), reply_bytes: 8 };

    fn request() -> Request {
        Request::new("text/plain", "$".into())
    }

    /// Calls a service that writes `answer` and closes the connection, or that hangs.
    async fn call(request: Request, answer: Option<&'static str>) -> Result<Reply, NoReply> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(async move {
            let (mut socket, _) = listener.accept().await.unwrap();
            let Some(answer) = answer else { return std::future::pending().await };
            while socket.read_u8().await.unwrap() != b'$' {}
            socket.write_all(answer.as_bytes()).await.unwrap();
        });
        let outgoing = Outgoing::new(vec!["127.0.0.1".parse().unwrap()], Vec::new());
        let secrets = SentSecrets::new(&url, None, Some("hush"));
        Caller::new(&outgoing, url, LIMITS, secrets).unwrap().post(request).await
    }

    #[tokio::test]
    async fn a_reply_is_read_only_up_to_its_bound_and_shown_without_secrets() {
        let answer = "HTTP/1.1 429 \r\nRetry-After: 7\r\nContent-Length: 999\r\n\r\nnot hush!";
        let reply = call(request(), Some(answer)).await.unwrap();
        assert!(reply.is_cut);
        assert_eq!(reply.retry_after(), Duration::from_secs(7));
        assert_eq!(reply.told_of("it"), "it returned 429: not ***!");
    }

    #[tokio::test]
    async fn a_call_without_a_reply_says_whether_it_was_sent() {
        let short = Duration::from_millis(50);
        assert_eq!(call(request().timeout(short), None).await.unwrap_err(), NoReply::TimedOut(short));
        assert!(matches!(call(request(), Some("")).await, Err(NoReply::Dropped(_))));
        assert!(matches!(call(request().header("Key", "a\nb"), None).await, Err(NoReply::Unreachable(_))));
    }
}
