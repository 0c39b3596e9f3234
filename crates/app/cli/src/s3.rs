//! How a command reaches storage, for backups and for the archives of SQL.
//!
//! Holds: a key comes only from where a variable points.

use std::env;
use std::path::PathBuf;
use std::time::Duration;

use thalweg_egress::{AzureAccount, KeySource, Profile, S3Access};
use thalweg_types::visible;

use crate::exit::Failure;

/// AWS tools have this setting for storage that does not know checksums.
const CHECKSUM_VARIABLE: &str = "AWS_REQUEST_CHECKSUM_CALCULATION";

/// The key and the address of storage, from the variables that the tools of AWS and Azure read.
pub fn s3_access(timeout: Option<Duration>) -> Result<S3Access, Failure> {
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
        key_source: web_identity().or_else(profile),
        region: variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION")),
        endpoint: variable("AWS_ENDPOINT_URL_S3").or_else(|| variable("AWS_ENDPOINT_URL")),
        timeout,
        without_checksums,
        azure: azure_account(),
    })
}

/// An environment variable, unless it is empty.
pub fn variable(name: &str) -> Option<String> {
    env::var(name).ok().map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
}

fn web_identity() -> Option<KeySource> {
    Some(KeySource::WebIdentity {
        role: variable("AWS_ROLE_ARN")?,
        token_file: variable("AWS_WEB_IDENTITY_TOKEN_FILE")?.into(),
        sts_url: variable("AWS_ENDPOINT_URL_STS").or_else(|| variable("AWS_ENDPOINT_URL")),
    })
}

fn profile() -> Option<KeySource> {
    let name = variable("AWS_PROFILE");
    let usual = || name.as_ref().and(env::home_dir()).map(|home| home.join(".aws/credentials"));
    let file = variable("AWS_SHARED_CREDENTIALS_FILE").map(PathBuf::from).or_else(usual)?;
    Some(KeySource::Profile(Profile { file: file.into(), name: name.unwrap_or_else(|| "default".to_owned()) }))
}

fn azure_account() -> Option<AzureAccount> {
    let name = variable("AZURE_STORAGE_ACCOUNT")?;
    let secret = variable("AZURE_STORAGE_KEY").or_else(|| variable("AZURE_STORAGE_SAS_TOKEN"))?;
    let url =
        variable("AZURE_STORAGE_SERVICE_ENDPOINT").unwrap_or_else(|| format!("https://{name}.blob.core.windows.net"));
    Some(AzureAccount { name, secret, url })
}
