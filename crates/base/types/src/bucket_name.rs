//! A bucket as addresses name it: `s3://NAME` or `az://NAME`.

use std::fmt;

/// The API of a storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StorageApi {
    /// S3, at AWS or elsewhere.
    S3,
    /// Azure Blob Storage, which calls a bucket a container.
    Azure,
}

impl StorageApi {
    /// The API for the scheme of an address, in any case.
    pub fn of_scheme(scheme: &str) -> Option<StorageApi> {
        [StorageApi::S3, StorageApi::Azure].into_iter().find(|api| api.scheme().eq_ignore_ascii_case(scheme))
    }

    /// The API for an address as its user wrote it; `None` if it does not name a bucket.
    pub fn of_address(address: &str) -> Option<StorageApi> {
        StorageApi::of_scheme(crate::trim_invisible(address).split_once("://")?.0)
    }

    fn scheme(self) -> &'static str {
        match self {
            StorageApi::S3 => "s3",
            StorageApi::Azure => "az",
        }
    }

    /// The bucket of this name.
    pub fn bucket(self, name: &str) -> BucketName {
        BucketName { api: self, name: name.to_owned() }
    }

    /// Where a command takes its key from, for errors.
    pub fn key_variables(self) -> &'static str {
        match self {
            StorageApi::S3 => {
                "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE, or AWS_ROLE_ARN and AWS_WEB_IDENTITY_TOKEN_FILE"
            }
            StorageApi::Azure => "AZURE_STORAGE_ACCOUNT, and AZURE_STORAGE_KEY or AZURE_STORAGE_SAS_TOKEN",
        }
    }
}

/// A bucket, or a container of Azure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BucketName {
    /// The API of its storage.
    pub api: StorageApi,
    /// Its name there.
    pub name: String,
}

impl fmt::Display for BucketName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", self.api.scheme(), self.name)
    }
}
