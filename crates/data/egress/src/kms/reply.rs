//! Reads the replies of KMS, and distinguishes refusals from outages. Pure.
//!
//! Holds: only a known error name is a refusal, so a proxy's 403 or 404 never revokes a key. No error message quotes
//! a successful reply, because that contains a key.

use base64_simd::STANDARD as BASE64;
use serde_json::Value;

use super::KmsError;
use crate::aws::AwsException;
use crate::caller::Reply;
use crate::error::PlaceError;

const XML_DENIAL: &str = "<Code>AccessDenied</Code>";
const CHECK_URL: &str = "check that the URL of the connection is an endpoint of KMS";

/// The output of an operation, or its error.
pub(super) fn output(operation: &str, reply: &Reply) -> Result<Value, KmsError> {
    if (200..300).contains(&reply.status) {
        return Ok(serde_json::from_slice(&reply.body).unwrap_or_default());
    }
    // Moto reports a denial by IAM in XML.
    let xml = String::from_utf8_lossy(&reply.body);
    let denial = (xml.contains(XML_DENIAL) && xml.contains("kms:"))
        .then(|| AwsException { name: "AccessDeniedException".to_owned(), message: String::new() });
    let Some(exception) = AwsException::of(reply).or(denial) else {
        return Err(KmsError::Unavailable(format!("{}; {CHECK_URL}", reply.told_of(operation))));
    };
    let name = exception.name.as_str();
    let cause = exception.told_of(operation, reply);
    Err(match remedy_for_refusal(name) {
        Some(remedy) => KmsError::Refused { exception: name.to_owned(), text: format!("{cause}; {remedy}") },
        None => KmsError::Unavailable(format!("{cause}; {}", remedy_for_outage(name))),
    })
}

fn remedy_for_refusal(name: &str) -> Option<&'static str> {
    Some(match name {
        "DisabledException" => "enable the key in KMS",
        "KMSInvalidStateException" => "cancel the key's deletion or import its key material, and then enable it",
        "NotFoundException" => "check the key ID, and the region and account of the connection",
        "AccessDeniedException" | "NotAuthorized" => {
            "check that the key exists, and allow kms:GenerateDataKey and kms:Decrypt for the connection's credentials"
        }
        "UnrecognizedClientException" | "InvalidClientTokenId" => {
            "set valid credentials with `thalweg connection change`"
        }
        "InvalidKeyUsageException" => "use a symmetric key with the usage ENCRYPT_DECRYPT",
        "InvalidCiphertextException" | "IncorrectKeyException" => {
            "use a connection that reaches the KMS key with which the records were written"
        }
        _ => return None,
    })
}

fn remedy_for_outage(name: &str) -> &'static str {
    match name {
        "ThrottlingException" => "raise the account's request quota for KMS",
        "InvalidSignatureException" | "RequestExpired" => {
            "check the connection's secret and region, and the node's clock"
        }
        "ExpiredTokenException" => "renew the credentials of the connection",
        "ValidationException" => "check the key ID",
        "UnknownOperationException" => CHECK_URL,
        _ => "if this lasts, check the health of KMS in the key's region",
    }
}

/// STS answers `AccessDenied` when the role was deleted or no longer trusts the node, which revokes its keys too.
pub(super) fn without_credentials(error: object_store::Error) -> KmsError {
    let is_denied = error.to_string().contains(XML_DENIAL);
    let cause = PlaceError::from(error).to_string().replace("the storage", "STS");
    let text = format!("cannot obtain credentials: {cause}; check the role or profile of the connection");
    if is_denied {
        KmsError::Refused { exception: "AccessDenied".to_owned(), text }
    } else {
        KmsError::Unavailable(text)
    }
}

pub(super) fn text<'a>(output: &'a Value, field: &str) -> Result<&'a str, KmsError> {
    output[field].as_str().ok_or_else(|| malformed(field))
}

pub(super) fn blob(output: &Value, field: &str) -> Result<Vec<u8>, KmsError> {
    BASE64.decode_to_vec(text(output, field)?).map_err(|_| malformed(field))
}

fn malformed(field: &str) -> KmsError {
    KmsError::Unavailable(format!("the response has no valid field `{field}`; {CHECK_URL}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(status: u16, body: &str) -> KmsError {
        let reply = Reply { status, body: body.to_owned().into(), ..Reply::default() };
        output("Decrypt", &reply).and_then(|output| blob(&output, "Plaintext")).unwrap_err()
    }

    #[test]
    fn only_a_decision_about_the_key_or_the_caller_is_a_refusal() {
        let named = |name: &str| error(400, &format!(r#"{{"__type": "{name}Exception"}}"#));
        for name in ["Disabled", "KMSInvalidState", "NotFound", "AccessDenied", "UnrecognizedClient"] {
            assert!(
                matches!(named(name), KmsError::Refused { exception, .. } if exception.starts_with(name)),
                "{name}"
            );
        }
        for name in ["Throttling", "KMSInternal", "KeyUnavailable", "DependencyTimeout", "InvalidSignature", "New"] {
            assert!(matches!(named(name), KmsError::Unavailable(_)), "{name}");
        }
        for status in [200, 302, 403, 404, 503] {
            assert!(matches!(error(status, "<html>AccessDeniedException"), KmsError::Unavailable(_)));
        }
    }

    #[test]
    fn an_error_has_the_name_and_message_of_kms_and_a_remedy() {
        let error = error(400, r#"{"__type": "com.amazonaws.kms#DisabledException:more", "Message": "k is off"}"#);
        assert_eq!(error.to_string(), "Decrypt failed with DisabledException (k is off); enable the key in KMS");
    }

    #[test]
    fn a_truncated_reply_is_not_quoted() {
        assert!(!error(200, r#"{"Plaintext": "c2VjcmV0"#).to_string().contains("c2VjcmV0"));
    }

    #[test]
    fn a_role_that_is_denied_is_a_refusal_and_an_outage_of_sts_is_not() {
        let failure = |code: &str| {
            let source = format!("<Error><Code>{code}</Code></Error>").into();
            without_credentials(object_store::Error::Generic { store: "S3", source })
        };
        assert!(matches!(failure("AccessDenied"), KmsError::Refused { text, .. } if text.contains("STS rejected")));
        assert!(matches!(failure("IDPCommunicationError"), KmsError::Unavailable(_)));
    }
}
