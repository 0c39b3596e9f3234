//! The HTTP client under a bucket.
//!
//! Holds: a request goes to one of the services that the bucket was opened with, or nowhere. So the library reaches no
//! metadata service of a cloud, whatever its defaults are.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::TryStreamExt;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService, ReqwestConnector,
};
use reqwest::Url;
use reqwest::header::{HeaderMap, HeaderValue};

use super::TRANSFER_TIMEOUT;
use crate::error::PlaceError;
use crate::outgoing::{CONNECT_TIMEOUT, Outgoing, USER_AGENT};

/// A client for each service of one bucket.
#[derive(Clone)]
pub(super) struct Transport(Vec<(Url, HttpClient)>);

/// An extension of a request that keeps the last response to it, for the fields that the library does not pass on.
#[derive(Clone, Default)]
pub(super) struct Recorder(Arc<Mutex<(HeaderMap, Bytes)>>);

impl Recorder {
    pub(super) fn header(&self, name: &str) -> Option<String> {
        let (headers, _) = &*self.0.lock().unwrap_or_else(PoisonError::into_inner);
        Some(headers.get(name)?.to_str().ok()?.to_owned())
    }

    pub(super) fn body(&self) -> Bytes {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).1.clone()
    }

    async fn record(&self, response: HttpResponse) -> Result<HttpResponse, HttpError> {
        let (head, body) = response.into_parts();
        let pieces: Vec<Bytes> = body.bytes_stream().try_collect().await?;
        let body = Bytes::from(pieces.concat());
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = (head.headers.clone(), body.clone());
        Ok(HttpResponse::from_parts(head, body.into()))
    }
}

#[derive(Debug, thiserror::Error)]
#[error("the request is addressed to neither the storage nor its credential service")]
struct OtherService;

impl Transport {
    /// A node connects as its settings say, a command as `HTTPS_PROXY` and `NO_PROXY` do.
    pub(super) fn to(
        services: impl IntoIterator<Item = Url>,
        timeout: Option<Duration>,
        outgoing: Option<&Outgoing>,
    ) -> Result<Transport, PlaceError> {
        let client = |url: &Url| match outgoing {
            Some(outgoing) => outgoing
                .http_client(url.as_str(), TRANSFER_TIMEOUT)
                .map(HttpClient::new)
                .map_err(|error| PlaceError::Storage(error.to_string())),
            None => client_of_command(url, timeout),
        };
        let routes = services.into_iter().map(|url| client(&url).map(|client| (url, client)));
        routes.collect::<Result<_, _>>().map(Transport)
    }
}

fn client_of_command(url: &Url, timeout: Option<Duration>) -> Result<HttpClient, PlaceError> {
    let options = ClientOptions::new()
        .with_timeout(TRANSFER_TIMEOUT)
        .with_connect_timeout(timeout.map_or(CONNECT_TIMEOUT, |timeout| (timeout / 4).min(CONNECT_TIMEOUT)))
        .with_allow_http(url.scheme() == "http")
        .with_user_agent(HeaderValue::from_static(USER_AGENT));
    Ok(ReqwestConnector::default().connect(&options)?)
}

impl std::fmt::Debug for Transport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.0.iter().map(|(url, _)| url.origin())).finish()
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let origin = Url::parse(&request.uri().to_string()).ok().map(|url| url.origin());
        let Some((_, client)) = self.0.iter().find(|(service, _)| Some(service.origin()) == origin) else {
            return Err(HttpError::new(HttpErrorKind::Unknown, OtherService));
        };
        let recorder = request.extensions().get::<Recorder>().cloned();
        let response = client.execute(request).await?;
        match recorder {
            Some(recorder) => recorder.record(response).await,
            None => Ok(response),
        }
    }
}
