//! `AssumeRoleWithWebIdentity`, with which AWS SDKs exchange a token for the credentials of a session.
//!
//! Holds: a request that asks to narrow the session with a policy is refused, because a session has all of its role's rights.

use std::ops::RangeInclusive;
use std::time::Duration;

use ::http::request::Parts;
use thalweg_access::{AssumeRole, Peer, TokenRefusal};
use thalweg_aws_protocol::error::excerpt;
use thalweg_aws_protocol::{ApiError, ErrorKind};

use super::{StsError, assumed_role_arn};
use crate::Gateway;
use crate::call::Call;
use crate::http::envelope::xml_text;
use crate::http::query::{field, fields, header};

pub(super) const OPERATION: &str = "AssumeRoleWithWebIdentity";
const DURATIONS_S: RangeInclusive<u64> = 900..=43_200;
const SESSION_NAME_BYTES: RangeInclusive<usize> = 2..=64;
/// SDKs require a session token. Nodes do not need it, because the id of the access key describes the session.
const SESSION_TOKEN: &str = "thalweg-session";

/// A request whose form has been checked.
pub(crate) struct Exchange {
    account: String,
    role: String,
    session_name: String,
    token: String,
    duration: Option<Duration>,
    /// The demand for TLS protects the caller and not the node, so the request's own word is enough.
    has_tls_to_proxy: bool,
}

impl Exchange {
    pub(super) fn parse(parts: &Parts, form: &[u8]) -> Result<Exchange, ApiError> {
        let invalid = |text: &str| ApiError::new(ErrorKind::Validation, text.to_owned());
        let required = |name: &str| field(form, name).ok_or_else(|| invalid(&format!("{name} is required")));
        if fields(form).any(|(name, value)| name.starts_with("Policy") && !value.is_empty()) {
            return Err(invalid("Session policies are not supported: create a role with fewer rights instead"));
        }
        let arn = required("RoleArn")?;
        let (account, role) =
            role_of(arn.trim()).ok_or_else(|| invalid("RoleArn must have the form arn:aws:iam::ACCOUNT:role/NAME"))?;
        let session_name = required("RoleSessionName")?;
        if !SESSION_NAME_BYTES.contains(&session_name.len()) {
            return Err(invalid("RoleSessionName must have 2 to 64 characters"));
        }
        let duration = field(form, "DurationSeconds").map(|text| {
            let seconds = text.parse::<u64>().ok().filter(|seconds| DURATIONS_S.contains(seconds));
            seconds.map(Duration::from_secs).ok_or_else(|| invalid("DurationSeconds must be between 900 and 43200"))
        });
        Ok(Exchange {
            account: account.to_owned(),
            role: role.to_owned(),
            session_name,
            token: required("WebIdentityToken")?,
            duration: duration.transpose()?,
            has_tls_to_proxy: header(parts, "x-forwarded-proto").is_some_and(|it| it.eq_ignore_ascii_case("https")),
        })
    }

    /// The elements of the result.
    pub(super) async fn perform(&self, gateway: &Gateway, call: &Call) -> Result<String, StsError> {
        let account: &str = &call.account;
        if self.account != account {
            let text = format!("RoleArn names the account {}, but this cluster is {account}", excerpt(&self.account));
            return Err(ApiError::new(ErrorKind::AccessDenied, text).into());
        }
        let request = AssumeRole {
            token: &self.token,
            role: Some(&self.role),
            peer: call.peer.map(|peer| Peer { secure: peer.secure || self.has_tls_to_proxy, ..peer }),
            action: OPERATION,
            duration: self.duration,
        };
        let session = gateway.access().assume_role(request).await?;
        let expiration = jiff::Timestamp::from_second((session.expires.0 / 1_000) as i64).unwrap_or_default();
        let credentials = elements(&[
            ("AccessKeyId", &session.key),
            ("SecretAccessKey", &session.secret),
            ("SessionToken", SESSION_TOKEN),
            ("Expiration", &expiration.to_string()),
        ]);
        let user = elements(&[
            ("Arn", &assumed_role_arn(account, &session.role, &self.session_name)),
            ("AssumedRoleId", &format!("{}:{}", session.role, self.session_name)),
        ]);
        let identity = elements(&[
            ("SubjectFromWebIdentityToken", &session.subject),
            ("Provider", &session.issuer),
            ("Audience", &session.audience),
        ]);
        Ok(format!("<Credentials>{credentials}</Credentials><AssumedRoleUser>{user}</AssumedRoleUser>{identity}"))
    }
}

/// The account and the name in a role's ARN. A path before the name is ignored.
fn role_of(arn: &str) -> Option<(&str, &str)> {
    let (account, path) = arn.strip_prefix("arn:")?.split_once(":iam::")?.1.split_once(":role/")?;
    Some((account, path.rsplit('/').next().filter(|name| !name.is_empty())?))
}

fn elements(values: &[(&str, &str)]) -> String {
    values.iter().fold(String::new(), |xml, (name, value)| format!("{xml}<{name}>{}</{name}>", xml_text(value)))
}

impl From<TokenRefusal> for StsError {
    /// No kind is `AccessDenied`, for which the pipeline would write a second line to the audit log.
    fn from(refusal: TokenRefusal) -> StsError {
        let (code, kind) = match refusal {
            TokenRefusal::Unavailable(_) => ("IDPCommunicationError", ErrorKind::ServiceUnavailable),
            TokenRefusal::Expired(_) => ("ExpiredTokenException", ErrorKind::ExpiredToken),
            TokenRefusal::Unencrypted | TokenRefusal::Untrusted(_) => ("AccessDenied", ErrorKind::UnrecognizedClient),
            _ => ("InvalidIdentityToken", ErrorKind::UnrecognizedClient),
        };
        StsError { code: Some(code), cause: ApiError::new(kind, refusal.to_string()) }
    }
}
