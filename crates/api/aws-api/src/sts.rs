//! STS's `GetCallerIdentity`, by which Terraform and other tools check their key and learn the account.
//!
//! Holds: as on AWS, the operation needs no right. It names the caller as policies do.

use std::borrow::Cow;

use ::http::request::Parts;
use ::http::{Method, Response};
use axum::body::Body;
use bytes::Bytes;
use thalweg_aws_protocol::error::excerpt;
use thalweg_aws_protocol::{ApiError, ErrorKind};
use thalweg_proto::origin::RequestId;

use crate::Gateway;
use crate::call::Call;
use crate::http::envelope::{Envelope, query_code, xml_text};
use crate::http::query::{field, is_form, signed_service};
use crate::other_services::ABOUT;
use crate::pipeline::{Api, Intent};

const SCOPE: &str = "sts";
const OPERATION: &str = "GetCallerIdentity";
/// The name by which requests are counted.
pub(crate) const COUNTED_NAME: &str = "sts:GetCallerIdentity";
const XML_NAMESPACE: &str = "https://sts.amazonaws.com/doc/2011-06-15/";
/// How much of a form is searched for the operation.
const FORM_BYTES_MAX: usize = 64 * 1024;

/// A request to STS.
pub(crate) struct StsApi(pub(crate) RequestId);

/// Whether a request is for STS. An unsigned form counts too, because SDKs do not sign `AssumeRoleWithWebIdentity`.
pub(crate) fn is_asked(parts: &Parts) -> bool {
    let is_query = || parts.method == Method::POST && parts.uri.path() == "/" && is_form(parts);
    !parts.headers.contains_key("x-amz-target") && signed_service(parts).map_or_else(is_query, |name| name == SCOPE)
}

impl Api for StsApi {
    type Request = ();
    type Error = ApiError;

    fn scope(&self) -> &'static str {
        SCOPE
    }

    fn counted_name(&self) -> Cow<'_, str> {
        COUNTED_NAME.into()
    }

    fn parse(&self, parts: &Parts, body: Bytes) -> Result<(Intent, ()), ApiError> {
        let forms = [parts.uri.query().unwrap_or_default().as_bytes(), &body[..body.len().min(FORM_BYTES_MAX)]];
        let operation = forms.iter().find_map(|form| field(form, "Action")).unwrap_or_default();
        if operation != OPERATION {
            let text = format!(
                "{ABOUT} It does not support the operation `{}`. Roles and sessions are not supported: use an access \
                 key directly",
                excerpt(operation)
            );
            return Err(ApiError::new(ErrorKind::UnknownOperation, text));
        }
        Ok((Intent { operation: OPERATION.into(), is_change: false, subject: None }, ()))
    }

    async fn perform(&self, _: &Gateway, call: &Call, (): ()) -> Result<Response<Body>, ApiError> {
        let account = &*call.account;
        let key = call.principal.as_deref().map(xml_text);
        let name = key.as_ref().map_or_else(|| "root".to_owned(), |key| format!("user/{key}"));
        Ok(Envelope::Xml(XML_NAMESPACE).answer(format!(
            "<{OPERATION}Response xmlns=\"{XML_NAMESPACE}\"><{OPERATION}Result><Arn>arn:aws:iam::{account}:{name}</Arn>\
             <UserId>{}</UserId><Account>{account}</Account></{OPERATION}Result>\
             <ResponseMetadata><RequestId>{}</RequestId></ResponseMetadata></{OPERATION}Response>\n",
            key.as_deref().unwrap_or(account),
            self.0.as_str()
        )))
    }

    fn refuse(&self, error: ApiError) -> Response<Body> {
        Envelope::Xml(XML_NAMESPACE).error(query_code(error.kind), &error, self.0.as_str())
    }
}
