//! Buckets of S3-compatible storage and of Azure: how they are reached, and how long that may take.

mod azure;
mod delete;
mod keys;
mod listing;
mod process;
mod s3;
mod store;
mod transport;

use std::sync::Arc;
use std::time::Duration;

use object_store::path::{Path, PathPart};
use object_store::{BackoffConfig, RetryConfig};
use reqwest::Url;

use crate::error::{NoAnswer, PlaceError};
use crate::outgoing::{Outgoing, service_url};
pub use azure::AzureAccount;
pub use keys::{CredentialsFile, KeySource, Profile};
pub use listing::{Continuation, ListedObject, Page, Pages};
pub(crate) use s3::credentials;
pub use store::Bucket;
pub use thalweg_types::{BucketName, StorageApi};

/// How long the transfer of one large object may take. Three objects of up to 72 MiB share the connection, so 6 Mbit/s
/// suffice.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(300);
/// The bytes of a large object.
const LARGE_OBJECT_BYTES: usize = 72 * 1024 * 1024;

/// How to reach storage.
#[derive(Clone, Default)]
pub struct S3Access {
    /// The id of the access key.
    pub key_id: Option<String>,
    /// The secret of the access key.
    pub secret: Option<String>,
    /// The token of a temporary key.
    pub token: Option<String>,
    /// Where the key comes from if none is given.
    pub key_source: Option<KeySource>,
    /// The region of the bucket; default `us-east-1`.
    pub region: Option<String>,
    /// The URL of the storage; default: that of AWS for the region.
    pub endpoint: Option<String>,
    /// How long the storage may be silent, retries included; default: what the library takes for ten retries. An upload
    /// may take the time of its transfer as well.
    pub timeout: Option<Duration>,
    /// Whether uploads have no checksum, because the storage does not know the header.
    pub without_checksums: bool,
    /// For containers of Azure, which use only this and `timeout`.
    pub azure: Option<AzureAccount>,
}

impl std::fmt::Debug for S3Access {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("S3Access")
            .field("region", &self.region)
            .field("endpoint", &self.endpoint)
            .finish_non_exhaustive()
    }
}

impl S3Access {
    /// The URL at which a bucket is reached.
    pub fn url(&self) -> String {
        self.endpoint.clone().unwrap_or_else(|| format!("https://s3.{}.amazonaws.com", self.region()))
    }

    pub(crate) fn region(&self) -> &str {
        self.region.as_deref().unwrap_or("us-east-1")
    }
}

/// Opens a bucket. A node may call only the hosts that `outgoing` allows; `None` for commands that people type.
pub fn open(bucket: &BucketName, access: &S3Access, outgoing: Option<&Outgoing>) -> Result<Bucket, PlaceError> {
    match (bucket.api, &access.azure) {
        (StorageApi::S3, _) => s3::open(bucket, access, outgoing),
        (StorageApi::Azure, Some(account)) => azure::open(&bucket.name, account, access.timeout, outgoing),
        (StorageApi::Azure, None) => Err(PlaceError::NoCredentials { bucket: bucket.clone() }),
    }
}

/// The address of a service, if it is well-formed and may be called.
pub(crate) fn allowed(url: &str, outgoing: Option<&Outgoing>) -> Result<Url, PlaceError> {
    let checked = outgoing.map_or(Ok(()), |outgoing| outgoing.check(url));
    checked.and_then(|()| service_url(url)).map_err(|refused| PlaceError::Storage(refused.to_string()))
}

/// Retries that end before `timeout`, so that the error of the last attempt is the one that is told: no attempt begins
/// after three quarters of the time.
fn retries(timeout: Option<Duration>) -> RetryConfig {
    let default = RetryConfig::default();
    let Some(timeout) = timeout else { return default };
    let backoff = BackoffConfig {
        init_backoff: default.backoff.init_backoff.min(timeout / 8),
        max_backoff: default.backoff.max_backoff.min(timeout / 4),
        ..default.backoff
    };
    RetryConfig { backoff, retry_timeout: default.retry_timeout.min(timeout / 2), ..default }
}

/// How long so many bytes may take beside what the caller allows for the answer.
pub fn transfer_time(bytes: usize) -> Duration {
    TRANSFER_TIMEOUT.mul_f64(bytes as f64 / LARGE_OBJECT_BYTES as f64)
}

/// Waits for an answer, with an error if `patience` ends before.
pub async fn in_time<T>(
    patience: Option<Duration>,
    answer: impl Future<Output = object_store::Result<T>>,
) -> object_store::Result<T> {
    let Some(patience) = patience else { return answer.await };
    let silent = |_| Err(object_store::Error::Generic { store: "S3", source: Box::new(NoAnswer(patience)) });
    tokio::time::timeout(patience, answer).await.unwrap_or_else(silent)
}

/// The prefix with the characters that the user wrote. Only what no name may contain is encoded, such as `..`.
pub fn as_typed(prefix: &str) -> Path {
    let segments = prefix.split('/').filter(|segment| !segment.is_empty());
    segments.map(|segment| PathPart::parse(segment).unwrap_or_else(|_| PathPart::from(segment))).collect()
}

/// What several tasks may use at the same time.
pub type Objects = Arc<dyn object_store::ObjectStore>;

#[cfg(test)]
mod tests {
    use super::*;

    fn access() -> S3Access {
        S3Access { key_id: Some("key".to_owned()), secret: Some("secret".to_owned()), ..S3Access::default() }
    }

    #[test]
    fn no_bucket_is_opened_without_a_key() {
        for api in [StorageApi::S3, StorageApi::Azure] {
            for access in [S3Access::default(), S3Access { secret: None, ..access() }] {
                assert!(matches!(open(&api.bucket("logs"), &access, None), Err(PlaceError::NoCredentials { .. })));
            }
        }
    }

    #[tokio::test]
    async fn a_bucket_sends_nothing_to_a_service_that_it_was_not_opened_with() {
        use object_store::client::{HttpRequest, HttpRequestBody, HttpService};

        let listeners = [(); 2].map(|()| std::net::TcpListener::bind("127.0.0.1:0").unwrap());
        let [own, other] = listeners.each_ref().map(|listener| format!("http://{}", listener.local_addr().unwrap()));
        let transport = transport::Transport::to([own.parse().unwrap()], None, Some(&Outgoing::default())).unwrap();
        let mut request = HttpRequest::new(HttpRequestBody::empty());
        *request.uri_mut() = other.parse().unwrap();
        assert!(transport.call(request).await.unwrap_err().to_string().contains("neither the storage"));
    }

    #[test]
    fn a_token_goes_only_to_a_host_that_the_node_may_call() {
        let role = KeySource::WebIdentity { role: "lake".into(), token_file: "token".into(), sts_url: None };
        let outgoing = Outgoing::new(vec!["minio".parse().unwrap()], Vec::new());
        for (region, refusal) in [
            ("eu-west-1", "are not allowed to call `sts.eu-west-1.amazonaws.com:443`"),
            ("@minio/", "not a valid region"),
        ] {
            let access = S3Access {
                key_source: Some(role.clone()),
                region: Some(region.into()),
                endpoint: Some("http://minio".into()),
                ..S3Access::default()
            };
            let error = open(&StorageApi::S3.bucket("logs"), &access, Some(&outgoing)).unwrap_err().to_string();
            assert!(error.contains(refusal), "{error}");
        }
    }

    #[test]
    fn a_node_opens_only_buckets_of_hosts_that_it_may_call() {
        let refused =
            open(&StorageApi::S3.bucket("logs"), &access(), Some(&Outgoing::default())).unwrap_err().to_string();
        assert!(refused.contains("outgoing_hosts"), "{refused}");
        let outgoing = Outgoing::new(vec!["*.amazonaws.com".parse().unwrap()], Vec::new());
        assert!(open(&StorageApi::S3.bucket("logs"), &access(), Some(&outgoing)).is_ok());
    }

    #[test]
    fn a_prefix_stays_as_it_was_typed() {
        for typed in ["nightly backups/a+b", "50%", "Sicherung Köln/~me", "a%20b"] {
            assert_eq!(as_typed(typed).as_ref(), typed);
        }
        assert_eq!(as_typed("a//b/../c").as_ref(), "a/b/%2E%2E/c");
    }

    #[test]
    fn retries_end_before_the_time_limit_of_the_user() {
        for limit in [Duration::from_secs(2), Duration::from_secs(60)] {
            let RetryConfig { backoff, retry_timeout, .. } = retries(Some(limit));
            assert!(retry_timeout + backoff.max_backoff < limit && backoff.init_backoff < backoff.max_backoff);
        }
        assert_eq!(retries(None).retry_timeout, RetryConfig::default().retry_timeout);
    }
}
