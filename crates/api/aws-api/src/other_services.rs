//! Tells the clients of all other services of AWS what this server is. They arrive when one endpoint is set for all.
//!
//! Holds: the error is in the protocol of the request, SDKs do not retry it, and it says nothing about the cluster.

use ::http::request::Parts;
use ::http::{Response, StatusCode};
use axum::body::Body;
use thalweg_aws_protocol::error::excerpt;
use thalweg_aws_protocol::{ApiError, ErrorKind, Service};

use crate::http::envelope::{Envelope, query_code};
use crate::http::query::{header, is_form, signed_service};

/// What this server is.
pub(crate) const ABOUT: &str = "This server is Thalweg, which supports Kinesis, Firehose, Kinesis Video, Lambda \
                                event source mappings and Invoke, DynamoDB tables for the KCL, CloudWatch \
                                PutMetricData, and STS GetCallerIdentity and AssumeRoleWithWebIdentity.";
/// The services of this front, by their names in signatures.
const OWN_SCOPES: [&str; 7] = ["kinesis", "kinesisvideo", "firehose", "lambda", "dynamodb", "monitoring", "sts"];

/// A service that this front does not have.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct OtherService {
    name: String,
    envelope: Envelope,
}

impl OtherService {
    /// The service of a request that is not for DynamoDB or CloudWatch. `None` if it names no other service.
    pub(crate) fn of(parts: &Parts) -> Option<OtherService> {
        let target = header(parts, "x-amz-target");
        if target.and_then(Service::of_target).is_some() {
            return None;
        }
        let signed = signed_service(parts).filter(|name| !OWN_SCOPES.contains(&name.as_str()));
        let name = signed.or_else(|| Some(target?.rsplit_once('.')?.0.to_owned()))?;
        let content_type = header(parts, "content-type").unwrap_or_default();
        let envelope = match name.as_str() {
            _ if parts.headers.contains_key("smithy-protocol") => Envelope::Cbor,
            _ if target.is_some() && content_type.contains("json-1.0") => Envelope::Json10,
            _ if target.is_some() => Envelope::Json11,
            // S3 Control signs as S3.
            "s3" if parts.headers.contains_key("x-amz-account-id") => Envelope::Xml(""),
            "s3" | "s3express" | "s3-object-lambda" => Envelope::S3,
            "ec2" => Envelope::Ec2,
            "route53" | "cloudfront" => Envelope::Xml(""),
            _ if is_form(parts) && parts.uri.path() == "/" => Envelope::Xml(""),
            _ => Envelope::RestJson,
        };
        Some(OtherService { name, envelope })
    }

    pub(crate) fn refuse(&self, request_id: &str) -> Response<Body> {
        let text = format!(
            "{ABOUT} It does not support the service `{}`: use another endpoint for that client, and point only \
             service-specific variables such as AWS_ENDPOINT_URL_KINESIS at this server",
            excerpt(&self.name)
        );
        let error = ApiError::new(ErrorKind::UnknownOperation, text);
        let (status, code) = match self.envelope {
            // The answer to HEAD has only a status, and clients of S3 take 400 for a wrong region.
            Envelope::S3 => (StatusCode::NOT_IMPLEMENTED, "NotImplemented"),
            Envelope::Xml(_) | Envelope::Ec2 => (StatusCode::BAD_REQUEST, query_code(error.kind)),
            _ => (StatusCode::BAD_REQUEST, error.kind.name()),
        };
        let mut response = self.envelope.error(code, &error, request_id);
        *response.status_mut() = status;
        response
    }
}
