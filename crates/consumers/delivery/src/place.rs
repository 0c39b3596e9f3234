//! What a place of the catalog means on this node. Pure.
//!
//! Holds: a place gets a key of the node only from files that the node's settings name.

use std::fmt::Display;
use std::path::PathBuf;

use thalweg_catalog::Place;
use thalweg_egress::{AzureAccount, BucketName, CredentialsFile, KeySource, PlaceError, Profile, S3Access, StorageApi};

/// Where a node finds keys for places that store none.
#[derive(Clone, Debug, Default)]
pub struct NodeKeys {
    /// The file of credentials, for places with a profile.
    pub credentials_file: Option<CredentialsFile>,
    /// The file with the token, for places with a role.
    pub token_file: Option<PathBuf>,
    /// The address of STS; default: that of AWS for the region of the place.
    pub sts_url: Option<String>,
}

impl NodeKeys {
    /// Where the key of a place comes from; `None` if the place has its own.
    pub(crate) fn source(&self, place: &Place) -> Result<Option<KeySource>, PlaceError> {
        let unset = |setting: &str| {
            let text = format!(
                "the connection `{}` gets its credentials from the nodes: set `{setting}` on all nodes",
                place.name
            );
            PlaceError::Storage(text)
        };
        Ok(match (place.role.clone(), place.profile.clone()) {
            (Some(role), _) => {
                let token_file = self.token_file.clone().ok_or_else(|| unset("outgoing_token_file"))?;
                Some(KeySource::WebIdentity { role, token_file, sts_url: self.sts_url.clone() })
            }
            (None, Some(name)) => Some(KeySource::Profile(Profile {
                file: self.credentials_file.clone().ok_or_else(|| unset("outgoing_credentials_file"))?,
                name,
            })),
            (None, None) => None,
        })
    }

    /// How a bucket is reached at a place.
    pub fn access(&self, place: &Place, bucket: &BucketName) -> Result<S3Access, PlaceError> {
        if bucket.api == StorageApi::Azure {
            let options = "--url https://ACCOUNT.blob.core.windows.net --key-id ACCOUNT";
            let ((name, secret), url) =
                stored_key(place).zip(place.endpoint.clone()).ok_or_else(|| no_credentials(place, bucket, options))?;
            return Ok(S3Access { azure: Some(AzureAccount { name, secret, url }), ..S3Access::default() });
        }
        self.aws_access(place, bucket)
    }

    /// How a service of AWS is reached at a place. Errors name it as `subject`.
    pub fn aws_access(&self, place: &Place, subject: impl Display) -> Result<S3Access, PlaceError> {
        let key = stored_key(place);
        let key_source = self.source(place)?;
        if key.is_none() && key_source.is_none() {
            return Err(no_credentials(place, subject, "--key-id, --role or --profile"));
        }
        let (key_id, secret) = key.unzip();
        Ok(S3Access {
            key_id,
            secret,
            key_source,
            region: place.region.clone(),
            endpoint: place.endpoint.clone(),
            without_checksums: place.no_checksums,
            ..S3Access::default()
        })
    }
}

fn stored_key(place: &Place) -> Option<(String, String)> {
    place.key_id.clone().zip(place.secret.as_ref().map(|secret| secret.reveal().to_owned()))
}

fn no_credentials(place: &Place, subject: impl Display, options: &str) -> PlaceError {
    let name = &place.name;
    PlaceError::Storage(format!("no credentials for {subject}: run `thalweg connection change {name}` with {options}"))
}
