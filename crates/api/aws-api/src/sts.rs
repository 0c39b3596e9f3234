//! STS's `GetCallerIdentity`, by which Terraform and other tools check their key and learn the account, and
//! the exchange of tokens in [`web_identity`].
//!
//! Holds: as on AWS, neither operation needs a right, and only the exchange needs no signature.

mod web_identity;

use std::borrow::Cow;
use std::sync::OnceLock;

use ::http::request::Parts;
use ::http::{Method, Response, StatusCode};
use axum::body::Body;
use bytes::Bytes;
use thalweg_access::key_of_signer;
use thalweg_aws_protocol::error::excerpt;
use thalweg_aws_protocol::{ApiError, ErrorKind};
use thalweg_proto::origin::RequestId;

use crate::Gateway;
use crate::authorization::signature::Proof;
use crate::call::Call;
use crate::http::envelope::{Envelope, query_code, xml_text};
use crate::http::query::{field, is_form, signed_service};
use crate::other_services::ABOUT;
use crate::pipeline::{Api, ApiFailure, Intent};
use web_identity::Exchange;

const SCOPE: &str = "sts";
const OPERATION: &str = "GetCallerIdentity";
/// The names by which requests are counted.
pub(crate) const COUNTED_NAME: &str = "sts:GetCallerIdentity";
pub(crate) const COUNTED_EXCHANGE: &str = "sts:AssumeRoleWithWebIdentity";
const XML_NAMESPACE: &str = "https://sts.amazonaws.com/doc/2011-06-15/";
/// How much of a form is searched for the operation.
const FORM_BYTES_MAX: usize = 64 * 1024;

/// A request to STS.
pub(crate) struct StsApi {
    request_id: RequestId,
    /// From the query, or else from the body once that has arrived.
    operation: OnceLock<String>,
}

impl StsApi {
    pub(crate) fn new(request_id: RequestId, parts: &Parts) -> StsApi {
        StsApi { request_id, operation: field(query(parts), "Action").map(OnceLock::from).unwrap_or_default() }
    }

    fn operation(&self) -> &str {
        self.operation.get().map_or("", String::as_str)
    }

    fn is_exchange(&self) -> bool {
        self.operation() == web_identity::OPERATION
    }
}

/// Whether a request is for STS. An unsigned form counts too, because SDKs do not sign `AssumeRoleWithWebIdentity`.
/// Some clients, such as Fluent Bit, send its parameters in the query string.
pub(crate) fn is_asked(parts: &Parts) -> bool {
    let names_exchange = || field(query(parts), "Action").is_some_and(|name| name == web_identity::OPERATION);
    let is_query = || parts.uri.path() == "/" && (parts.method == Method::POST && is_form(parts) || names_exchange());
    !parts.headers.contains_key("x-amz-target") && signed_service(parts).map_or_else(is_query, |name| name == SCOPE)
}

impl Api for StsApi {
    /// `None` for `GetCallerIdentity`.
    type Request = Option<Exchange>;
    type Error = StsError;

    /// An exchange may wait for the issuer, and keeps only its fields.
    const HOLDS_BODY: bool = false;

    fn scope(&self) -> &'static str {
        SCOPE
    }

    fn counted_name(&self) -> Cow<'_, str> {
        Cow::Borrowed(if self.is_exchange() { COUNTED_EXCHANGE } else { COUNTED_NAME })
    }

    fn admit(&self, body: &Bytes) -> Result<(), StsError> {
        self.operation.get_or_init(|| field(searched(body), "Action").unwrap_or_default());
        Ok(())
    }

    fn proof(&self) -> Result<Proof, StsError> {
        Ok(if self.is_exchange() { Proof::Token(None) } else { Proof::Signature })
    }

    fn parse(&self, parts: &Parts, body: Bytes) -> Result<(Intent, Option<Exchange>), StsError> {
        let intent = |name: &'static str| Intent { operation: name.into(), is_change: false, subject: None };
        match self.operation() {
            OPERATION => Ok((intent(OPERATION), None)),
            web_identity::OPERATION if body.len() > FORM_BYTES_MAX => {
                let text = format!("The request exceeds the maximum of {FORM_BYTES_MAX} bytes");
                Err(ApiError::new(ErrorKind::Validation, text).into())
            }
            web_identity::OPERATION => {
                let form = [query(parts), &body[..]].join(&b'&');
                Ok((intent(web_identity::OPERATION), Some(Exchange::parse(parts, &form)?)))
            }
            other => {
                let text = format!(
                    "{ABOUT} It does not support the operation `{}`: use an access key, or a web identity token",
                    excerpt(other)
                );
                Err(ApiError::new(ErrorKind::UnknownOperation, text).into())
            }
        }
    }

    async fn perform(
        &self,
        gateway: &Gateway,
        call: &Call,
        request: Option<Exchange>,
    ) -> Result<Response<Body>, StsError> {
        let result = match request {
            Some(exchange) => exchange.perform(gateway, call).await?,
            None => caller_identity(call),
        };
        let name = &call.operation;
        Ok(Envelope::Xml(XML_NAMESPACE).answer(format!(
            "<{name}Response xmlns=\"{XML_NAMESPACE}\"><{name}Result>{result}</{name}Result>\
             <ResponseMetadata><RequestId>{}</RequestId></ResponseMetadata></{name}Response>\n",
            self.request_id.as_str()
        )))
    }

    fn refuse(&self, error: StsError) -> Response<Body> {
        let code = error.code.unwrap_or_else(|| query_code(error.cause.kind));
        let mut response = Envelope::Xml(XML_NAMESPACE).error(code, &error.cause, self.request_id.as_str());
        if code == "AccessDenied" && self.is_exchange() {
            *response.status_mut() = StatusCode::FORBIDDEN;
        }
        response
    }
}

fn query(parts: &Parts) -> &[u8] {
    parts.uri.query().unwrap_or_default().as_bytes()
}

fn searched(body: &[u8]) -> &[u8] {
    &body[..body.len().min(FORM_BYTES_MAX)]
}

fn caller_identity(call: &Call) -> String {
    let account: &str = &call.account;
    let arn = match call.principal.as_deref() {
        None => format!("arn:aws:iam::{account}:root"),
        Some(key) if key_of_signer(key) == key => format!("arn:aws:iam::{account}:user/{key}"),
        Some(session) => assumed_role_arn(account, key_of_signer(session), session),
    };
    let user = xml_text(call.principal.as_deref().unwrap_or(account));
    format!("<Arn>{}</Arn><UserId>{user}</UserId><Account>{account}</Account>", xml_text(&arn))
}

fn assumed_role_arn(account: &str, role: &str, session: &str) -> String {
    format!("arn:aws:sts::{account}:assumed-role/{role}/{session}")
}

/// An error of STS.
pub(crate) struct StsError {
    /// The name, if only STS has this error.
    code: Option<&'static str>,
    cause: ApiError,
}

impl From<ApiError> for StsError {
    fn from(cause: ApiError) -> StsError {
        StsError { code: None, cause }
    }
}

impl ApiFailure for StsError {
    fn name(&self) -> &'static str {
        self.code.unwrap_or(self.cause.kind.name())
    }

    fn cause(&self) -> ApiError {
        self.cause.clone()
    }
}
