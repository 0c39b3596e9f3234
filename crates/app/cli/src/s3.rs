//! How a command reaches S3-compatible storage, for backups and for the archives of SQL.

use std::env;
use std::time::Duration;

use thalweg_egress::S3Access;
use thalweg_types::visible;

use crate::exit::Failure;

/// The key and the address of S3-compatible storage, from the variables that AWS tools read.
pub fn s3_access(timeout: Option<Duration>) -> Result<S3Access, Failure> {
    let variable =
        |name: &str| env::var(name).ok().filter(|value| !value.trim().is_empty()).map(|v| v.trim().to_owned());
    let without_checksums = match variable(CHECKSUM_VARIABLE).map(|value| value.to_ascii_lowercase()).as_deref() {
        None | Some("when_supported") => false,
        Some("when_required") => true,
        Some(other) => {
            let text = format!("{CHECKSUM_VARIABLE} is `{}`: use when_supported or when_required", visible(other));
            return Err(Failure::usage(text));
        }
    };
    Ok(S3Access {
        key_id: variable("AWS_ACCESS_KEY_ID"),
        secret: variable("AWS_SECRET_ACCESS_KEY"),
        token: variable("AWS_SESSION_TOKEN"),
        region: variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION")),
        endpoint: variable("AWS_ENDPOINT_URL_S3").or_else(|| variable("AWS_ENDPOINT_URL")),
        timeout,
        without_checksums,
    })
}

/// AWS tools have this setting for storage that does not know checksums.
const CHECKSUM_VARIABLE: &str = "AWS_REQUEST_CHECKSUM_CALCULATION";
