//! Deletes an object with a plain `DELETE`, which every storage has.
//!
//! The library deletes only in bulk, and with a checksum header. Google's S3 interface and others refuse that.

use futures::TryStreamExt;
use object_store::RetryConfig;
use object_store::aws::{AwsAuthorizer, AwsCredentialProvider};
use object_store::azure::{AzureAuthorizer, AzureCredentialProvider};
use object_store::client::{HttpRequest, HttpRequestBody, HttpResponse, HttpService};
use object_store::path::Path;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::{Method, StatusCode, Url};
use thalweg_types::Backoff;
use tokio::time::Instant;

use super::transport::Transport;

/// The characters that are encoded in the path of a signed request.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'/');
/// Most bytes of a refusal that are read.
const REFUSAL_BYTES_MAX: usize = 2048;

/// Signs requests with the keys that the library uses.
pub(super) enum Signer {
    S3 { keys: AwsCredentialProvider, region: String },
    Azure { keys: AzureCredentialProvider, account: String },
}

/// Deletes objects of one bucket.
pub(super) struct Deleter {
    /// The address of the bucket.
    pub(super) url: Url,
    pub(super) signer: Signer,
    pub(super) transport: Transport,
    /// Those of the bucket's other requests.
    pub(super) retries: RetryConfig,
}

impl Deleter {
    /// An object that does not exist counts as deleted.
    pub(super) async fn delete(&self, object: &Path) -> object_store::Result<()> {
        let RetryConfig { backoff, max_retries, retry_timeout } = &self.retries;
        let deadline = Instant::now() + *retry_timeout;
        let backoff = Backoff::new(backoff.init_backoff, backoff.max_backoff);
        let mut pauses = (0..).map(|failures| backoff.pause(failures)).take(*max_retries);
        loop {
            let error = match self.transport.call(self.request(object).await?).await {
                Ok(answer) if answer.status().is_success() || answer.status() == StatusCode::NOT_FOUND => return Ok(()),
                Ok(answer) if is_transient(answer.status()) => refusal(object, answer).await,
                Ok(answer) => return Err(refusal(object, answer).await),
                Err(error) => failure(error),
            };
            tokio::time::sleep(pauses.next().filter(|_| Instant::now() < deadline).ok_or(error)?).await;
        }
    }

    async fn request(&self, object: &Path) -> object_store::Result<HttpRequest> {
        let url =
            format!("{}/{}", self.url.as_str().trim_end_matches('/'), utf8_percent_encode(object.as_ref(), ENCODED));
        let mut request = HttpRequest::new(HttpRequestBody::empty());
        *request.method_mut() = Method::DELETE;
        *request.uri_mut() = url.parse().map_err(failure)?;
        match &self.signer {
            Signer::S3 { keys, region } => {
                let key = keys.get_credential().await?;
                AwsAuthorizer::new(&key, "s3", region).authorize(&mut request, None);
            }
            Signer::Azure { keys, account } => {
                let key = keys.get_credential().await?;
                AzureAuthorizer::new(&key, account).authorize(&mut request);
            }
        }
        Ok(request)
    }
}

fn is_transient(status: StatusCode) -> bool {
    status.is_server_error() || [StatusCode::TOO_MANY_REQUESTS, StatusCode::REQUEST_TIMEOUT].contains(&status)
}

async fn refusal(object: &Path, answer: HttpResponse) -> object_store::Error {
    let status = answer.status();
    let mut pieces = answer.into_body().bytes_stream();
    let mut body = Vec::<u8>::new();
    while body.len() < REFUSAL_BYTES_MAX
        && let Ok(Some(piece)) = pieces.try_next().await
    {
        body.extend(piece.iter().take(REFUSAL_BYTES_MAX - body.len()));
    }
    failure(format!("cannot delete `{object}`: {status} {}", String::from_utf8_lossy(&body)))
}

fn failure(source: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> object_store::Error {
    object_store::Error::Generic { store: "storage", source: source.into() }
}
