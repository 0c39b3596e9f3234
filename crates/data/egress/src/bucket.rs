//! S3-compatible storage: how it is reached, and how long it may take.

use std::sync::Arc;
use std::time::Duration;

use object_store::aws::{AmazonS3, AmazonS3Builder, Checksum};
use object_store::client::{HttpClient, HttpConnector};
use object_store::path::{Path, PathPart};
use object_store::{BackoffConfig, ClientOptions, RetryConfig};

use crate::error::{NoAnswer, PlaceError};
use crate::outgoing::Outgoing;

/// How long the transfer of one large object may take. Three objects of up to 72 MiB share the connection, so 6 Mbit/s
/// suffice.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(300);
/// The bytes of a large object.
const LARGE_OBJECT_BYTES: usize = 72 * 1024 * 1024;
/// The default of the library.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// How to reach S3-compatible storage.
#[derive(Clone, Default)]
pub struct S3Access {
    /// The id of the access key.
    pub key_id: Option<String>,
    /// The secret of the access key.
    pub secret: Option<String>,
    /// The token of a temporary key.
    pub token: Option<String>,
    /// The region of the bucket; default `us-east-1`.
    pub region: Option<String>,
    /// The URL of the storage; default: that of AWS for the region.
    pub endpoint: Option<String>,
    /// How long the storage may be silent, retries included; default: what the library takes for ten retries. An upload
    /// may take the time of its transfer as well.
    pub timeout: Option<Duration>,
    /// Whether uploads have no checksum, because the storage does not know the header.
    pub without_checksums: bool,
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
        let region = self.region.as_deref().unwrap_or("us-east-1");
        self.endpoint.clone().unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com"))
    }
}

/// Opens a bucket. A node may call only the hosts that `outgoing` allows; `None` for commands that people type.
pub fn open(bucket: &str, access: &S3Access, outgoing: Option<&Outgoing>) -> Result<AmazonS3, PlaceError> {
    // Without a key, the library would ask the metadata service of a cloud for one.
    let (Some(key_id), Some(secret)) = (&access.key_id, &access.secret) else {
        return Err(PlaceError::NoCredentials { bucket: bucket.to_owned() });
    };
    let mut client = ClientOptions::new().with_timeout(TRANSFER_TIMEOUT);
    if let Some(timeout) = access.timeout {
        client = client.with_connect_timeout((timeout / 4).min(CONNECT_TIMEOUT));
    }
    let mut builder = AmazonS3Builder::new()
        .with_retry(retries(access.timeout))
        .with_bucket_name(bucket)
        .with_access_key_id(key_id)
        .with_secret_access_key(secret)
        .with_region(access.region.as_deref().unwrap_or("us-east-1"))
        // The certificate of AWS is for one name before the domain, so `a.b` cannot stand there.
        .with_virtual_hosted_style_request(access.endpoint.is_none() && !bucket.contains('.'));
    if !access.without_checksums {
        // A bucket with Object Lock refuses uploads without a checksum.
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    if let Some(token) = &access.token {
        builder = builder.with_token(token);
    }
    if let Some(endpoint) = &access.endpoint {
        client = client.with_allow_http(endpoint.starts_with("http://"));
        builder = builder.with_endpoint(endpoint);
    }
    if let Some(outgoing) = outgoing {
        outgoing.check(&access.url()).map_err(|refused| PlaceError::Storage(refused.to_string()))?;
        builder = builder.with_http_connector(Guarded { outgoing: outgoing.clone(), url: access.url() });
    }
    Ok(builder.with_client_options(client).build()?)
}

/// Connects only to hosts that a node may call.
#[derive(Debug)]
struct Guarded {
    outgoing: Outgoing,
    url: String,
}

impl HttpConnector for Guarded {
    fn connect(&self, _options: &ClientOptions) -> object_store::Result<HttpClient> {
        let client = self.outgoing.http_client(&self.url, TRANSFER_TIMEOUT);
        let client = client.map_err(|error| object_store::Error::Generic { store: "S3", source: Box::new(error) })?;
        Ok(HttpClient::new(client))
    }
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

    /// The certificate of `*.s3.amazonaws.com` does not fit `my.logs.s3.amazonaws.com`.
    #[test]
    fn a_bucket_with_a_dot_is_no_part_of_the_host_name() {
        let address = |bucket| format!("{:?}", open(bucket, &access(), None).unwrap());
        assert!(address("my.logs").contains("https://s3.us-east-1.amazonaws.com/my.logs\""), "{}", address("my.logs"));
        assert!(address("logs").contains("https://logs.s3.us-east-1.amazonaws.com\""), "{}", address("logs"));
    }

    #[test]
    fn a_node_opens_only_buckets_of_hosts_that_it_may_call() {
        let refused = open("logs", &access(), Some(&Outgoing::default())).unwrap_err().to_string();
        assert!(refused.contains("outgoing_hosts"), "{refused}");
        let outgoing = Outgoing::new(vec!["*.amazonaws.com".parse().unwrap()], Vec::new());
        assert!(open("logs", &access(), Some(&outgoing)).is_ok());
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
