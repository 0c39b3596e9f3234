//! Opens a bucket of S3-compatible storage, and obtains credentials for AWS.

use std::sync::Arc;

use object_store::StaticCredentialProvider;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, AwsCredentialProvider, Checksum};
use reqwest::Url;
use thalweg_types::visible;

use super::delete::{Deleter, Signer};
use super::keys::{KeySource, credential};
use super::process::CredentialProcess;
use super::transport::Transport;
use super::{Bucket, BucketName, S3Access, allowed, retries};
use crate::error::PlaceError;
use crate::outgoing::Outgoing;

/// How the logs of AWS name the user of a role.
const ROLE_SESSION: &str = "thalweg";

pub(super) fn open(bucket: &BucketName, access: &S3Access, outgoing: Option<&Outgoing>) -> Result<Bucket, PlaceError> {
    let region = access.region();
    check_region(region, matches!(access.key_source, Some(KeySource::WebIdentity { .. })))?;
    let (mut builder, sts) = builder_with_key(access, outgoing, PlaceError::NoCredentials { bucket: bucket.clone() })?;
    allowed(&access.url(), outgoing)?;
    let address = address(&bucket.name, access);
    let url = allowed(&address, None)?;
    let transport = Transport::to([url.clone()].into_iter().chain(sts), access.timeout, outgoing)?;
    if !access.without_checksums {
        // A bucket with Object Lock refuses uploads without a checksum.
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    let store = builder
        .with_retry(retries(access.timeout))
        .with_bucket_name(&bucket.name)
        .with_region(region)
        // In this style, the library takes the endpoint for the whole address of the bucket.
        .with_virtual_hosted_style_request(true)
        .with_endpoint(address)
        .with_http_connector(transport.clone())
        .build()?;
    let signer = Signer::S3 { keys: store.credentials().clone(), region: region.to_owned() };
    Ok(Bucket::new(store, Deleter { url, signer, transport, retries: retries(access.timeout) }))
}

/// The credentials that a bucket would use, for another service of AWS. The library exposes them only through a bucket,
/// so this builds one whose transport reaches nothing but STS.
pub(crate) fn credentials(access: &S3Access, outgoing: Option<&Outgoing>) -> Result<AwsCredentialProvider, PlaceError> {
    check_region(access.region(), true)?;
    let no_key = PlaceError::Storage("the connection has no credentials".to_owned());
    let (builder, sts) = builder_with_key(access, outgoing, no_key)?;
    let store = builder
        .with_retry(retries(access.timeout))
        .with_bucket_name("unused")
        .with_region(access.region())
        .with_http_connector(Transport::to(sts, access.timeout, outgoing)?)
        .build()?;
    Ok(store.credentials().clone())
}

/// A region always becomes part of a header, and for STS and KMS also part of a host name.
fn check_region(region: &str, is_in_host_name: bool) -> Result<(), PlaceError> {
    let is_label = region.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'));
    if region.contains(char::is_control) || is_in_host_name && !is_label {
        return Err(PlaceError::Storage(format!(
            "`{}` is not a valid region: use one such as eu-west-1",
            visible(region)
        )));
    }
    Ok(())
}

/// A builder without a key would ask the metadata service of a cloud for one, so none is made. Also returns the address
/// of STS, if that is called.
fn builder_with_key(
    access: &S3Access,
    outgoing: Option<&Outgoing>,
    no_key: PlaceError,
) -> Result<(AmazonS3Builder, Option<Url>), PlaceError> {
    match (access.key_id.clone(), access.secret.clone(), &access.key_source) {
        (Some(id), Some(secret), _) => {
            let key = StaticCredentialProvider::new(credential(id, secret, access.token.clone())?);
            Ok((AmazonS3Builder::new().with_credentials(Arc::new(key)), None))
        }
        (None, None, Some(KeySource::Profile(profile))) => {
            Ok((AmazonS3Builder::new().with_credentials(Arc::new(profile.clone())), None))
        }
        (None, None, Some(KeySource::Process(command))) if outgoing.is_none() => {
            Ok((AmazonS3Builder::new().with_credentials(Arc::new(CredentialProcess::new(command.clone()))), None))
        }
        (None, None, Some(KeySource::WebIdentity { role, token_file, sts_url })) => {
            let sts = sts_url.clone().unwrap_or_else(|| format!("https://sts.{}.amazonaws.com", access.region()));
            let sts = allowed(&sts, outgoing)?;
            let builder = AmazonS3Builder::new()
                .with_config(AmazonS3ConfigKey::RoleArn, role)
                .with_config(AmazonS3ConfigKey::WebIdentityTokenFile, token_file.to_string_lossy())
                .with_config(AmazonS3ConfigKey::RoleSessionName, ROLE_SESSION)
                .with_config(AmazonS3ConfigKey::StsEndpoint, sts.as_str());
            Ok((builder, Some(sts)))
        }
        _ => Err(no_key),
    }
}

fn address(bucket: &str, access: &S3Access) -> String {
    match access.endpoint.is_none() && !bucket.contains('.') {
        true => format!("https://{bucket}.s3.{}.amazonaws.com", access.region()),
        false => format!("{}/{bucket}", access.url().trim_end_matches('/')),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The certificate of `*.s3.amazonaws.com` does not fit `my.logs.s3.amazonaws.com`.
    #[test]
    fn a_bucket_with_a_dot_is_no_part_of_the_host_name() {
        assert_eq!(address("my.logs", &S3Access::default()), "https://s3.us-east-1.amazonaws.com/my.logs");
        assert_eq!(address("logs", &S3Access::default()), "https://logs.s3.us-east-1.amazonaws.com");
    }
}
