//! Calls the services of AWS that take JSON, such as KMS, Kinesis and DynamoDB.
//!
//! Holds: each call sends one signed request, and the caller decides about retries.

use bytes::Bytes;
use object_store::aws::{AwsAuthorizer, AwsCredential, AwsCredentialProvider};
use object_store::client::HttpRequest;
use reqwest::header::{CONTENT_TYPE, HOST, HeaderValue};
use reqwest::{Method, Url};
use serde_json::Value;

use crate::bucket::{S3Access, allowed, credentials};
use crate::caller::{CallLimits, Caller, NoReply, Reply, Request};
use crate::echoes::SentSecrets;
use crate::error::PlaceError;
use crate::outgoing::Outgoing;

/// The protocol of one service.
#[derive(Clone, Copy, Debug)]
pub struct AwsApi {
    /// Its name in signatures and host names.
    name: &'static str,
    /// What precedes the operation in the header `x-amz-target`.
    target: &'static str,
    media_type: &'static str,
}

impl AwsApi {
    pub(crate) const KMS: AwsApi =
        AwsApi { name: "kms", target: "TrentService", media_type: "application/x-amz-json-1.1" };
    /// Kinesis Data Streams.
    pub const KINESIS: AwsApi =
        AwsApi { name: "kinesis", target: "Kinesis_20131202", media_type: "application/x-amz-json-1.1" };
    /// DynamoDB.
    pub const DYNAMODB: AwsApi =
        AwsApi { name: "dynamodb", target: "DynamoDB_20120810", media_type: "application/x-amz-json-1.0" };
}

/// Why a call has no reply.
#[derive(Debug)]
pub enum AwsCallError {
    /// No credentials could be obtained, so nothing was sent.
    Credentials(object_store::Error),
    /// The service did not respond.
    NoReply(NoReply),
}

/// Calls one endpoint of one service with one set of credentials.
pub struct AwsService {
    api: AwsApi,
    caller: Caller,
    url: Url,
    region: String,
    credentials: AwsCredentialProvider,
}

impl AwsService {
    /// Checks the settings, and makes no connection yet. A node may call only the hosts that `outgoing` allows; `None` is
    /// for commands that people type.
    pub fn new(
        api: AwsApi,
        access: S3Access,
        outgoing: Option<&Outgoing>,
        limits: CallLimits,
    ) -> Result<AwsService, PlaceError> {
        let access = S3Access { timeout: Some(limits.timeout), ..access };
        let credentials = credentials(&access, outgoing)?;
        let region = access.region().to_owned();
        let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
        let url = access.endpoint.unwrap_or_else(|| format!("https://{}.{region}.{domain}", api.name));
        let url = allowed(&url, None)?;
        let secrets = SentSecrets::new(url.as_str(), None, None);
        let caller = match outgoing {
            Some(outgoing) => Caller::new(outgoing, url.to_string(), limits, secrets),
            None => Caller::of_command(url.to_string(), limits, secrets),
        };
        let caller = caller.map_err(|error| PlaceError::Storage(error.to_string()))?;
        Ok(AwsService { api, caller, url, region, credentials })
    }

    /// The scheme, host and port of the endpoint.
    pub fn origin(&self) -> String {
        self.caller.origin()
    }

    /// Sends a request once, and returns the reply whatever its status.
    pub async fn call(&self, operation: &str, input: &Value) -> Result<Reply, AwsCallError> {
        let credential = self.credentials.get_credential().await.map_err(AwsCallError::Credentials)?;
        let request = self.signed(operation, input.to_string().into(), &credential).map_err(AwsCallError::NoReply)?;
        let mut reply = self.caller.post(request).await.map_err(AwsCallError::NoReply)?;
        // When AWS rejects a signature, its message repeats the signed headers.
        reply.secrets = reply.secrets.and(credential.token.clone());
        Ok(reply)
    }

    fn signed(&self, operation: &str, body: Bytes, credential: &AwsCredential) -> Result<Request, NoReply> {
        let unsendable = |error: &dyn std::fmt::Display| NoReply::Unreachable(error.to_string());
        let target = HeaderValue::from_str(&format!("{}.{operation}", self.api.target));
        let mut signed = HttpRequest::new(body.clone().into());
        *signed.method_mut() = Method::POST;
        *signed.uri_mut() = self.url.as_str().parse().map_err(|error| unsendable(&error))?;
        signed.headers_mut().insert("x-amz-target", target.map_err(|error| unsendable(&error))?);
        signed.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(self.api.media_type));
        AwsAuthorizer::new(credential, self.api.name, &self.region).authorize(&mut signed, None);
        // The HTTP client adds these two itself.
        let headers = signed.headers().iter().filter(|(name, _)| ![CONTENT_TYPE, HOST].contains(name));
        Ok(headers.fold(Request::new(self.api.media_type, body), |request, (name, value)| {
            request.header(name.as_str(), &String::from_utf8_lossy(value.as_bytes()))
        }))
    }
}

/// The error in a reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AwsException {
    /// Its name, such as `ThrottlingException`.
    pub name: String,
    /// Its message, which may be empty.
    pub message: String,
}

impl AwsException {
    /// `None` if the reply does not name an error, as that of a proxy.
    pub fn of(reply: &Reply) -> Option<AwsException> {
        let body: Value = serde_json::from_slice(&reply.body).unwrap_or_default();
        let header = reply.headers.get("x-amzn-errortype").and_then(|value| value.to_str().ok());
        // The protocol allows the form `NAMESPACE#NAME:URL`.
        let given = body["__type"].as_str().or(header)?;
        let given = given.split_once(':').map_or(given, |(start, _)| start);
        let name = given.split_once('#').map_or(given, |(_, name)| name);
        let message = body["message"].as_str().or(body["Message"].as_str()).unwrap_or_default();
        Some(AwsException { name: name.to_owned(), message: message.to_owned() })
    }

    /// A sentence for operators, without the secrets of the request.
    pub fn told_of(&self, operation: &str, reply: &Reply) -> String {
        let cause = format!("{operation} failed with {}", reply.quote(&self.name));
        if self.message.is_empty() { cause } else { format!("{cause} ({})", reply.quote(&self.message)) }
    }
}
