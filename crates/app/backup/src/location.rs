//! Where backups are: a folder, a bucket of S3-compatible storage, or a container of Azure.

use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;

use thalweg_catalog::StorageAddress;
pub use thalweg_egress::S3Access;
use thalweg_egress::{BucketName, StorageApi};
use thalweg_types::{trim_invisible, visible};

pub use crate::store::{Store, StoreError};

/// How a node opens storage: with the connections of its catalog, and within what its settings allow.
pub type OpenStore = Arc<dyn Fn(&StorageAddress) -> Result<Store, StoreError> + Send + Sync>;

/// A place for backups, as people write it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    /// A folder.
    Folder(PathBuf),
    /// A bucket, and the beginning of the names of all objects in it.
    Bucket {
        /// The name of the bucket.
        bucket: BucketName,
        /// May be empty.
        prefix: String,
    },
}

/// A text is no location.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid backup location `{}`: {why}", visible(.given))]
pub struct LocationError {
    given: String,
    why: &'static str,
}

impl FromStr for Location {
    type Err = LocationError;

    fn from_str(given: &str) -> Result<Location, LocationError> {
        let error = |why| LocationError { given: given.to_owned(), why };
        let text = trim_invisible(given);
        if text.is_empty() {
            return Err(error("specify a folder or s3://BUCKET/PREFIX"));
        }
        let Some((scheme, rest)) = text.split_once("://") else { return Ok(Location::Folder(text.into())) };
        if scheme.eq_ignore_ascii_case("file") {
            return Ok(Location::Folder(rest.into()));
        }
        let known =
            "use a folder, s3://BUCKET/PREFIX or az://CONTAINER/PREFIX; other storage needs an S3-compatible endpoint";
        let api = StorageApi::of_scheme(scheme).ok_or_else(|| error(known))?;
        match rest.split_once('/').unwrap_or((rest, "")) {
            ("", _) => Err(error("the bucket name is missing")),
            (bucket, prefix) => {
                Ok(Location::Bucket { bucket: api.bucket(bucket), prefix: prefix.trim_matches('/').to_owned() })
            }
        }
    }
}

impl Location {
    /// Opens the location for reading. A folder must exist.
    pub fn open(&self, access: &S3Access) -> Result<Store, StoreError> {
        match self {
            Location::Folder(folder) if !folder.is_dir() => Err(StoreError::NoFolder { folder: folder.clone() }),
            Location::Folder(folder) => Store::folder(folder),
            Location::Bucket { bucket, prefix } => Store::bucket(bucket, prefix, access, None),
        }
    }

    /// Opens the location for new backups. Creates a missing folder.
    pub fn create(&self, access: &S3Access) -> Result<Store, StoreError> {
        if let Location::Folder(folder) = self {
            std::fs::create_dir_all(folder).map_err(|source| StoreError::File { path: folder.clone(), source })?;
        }
        self.open(access)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_location_is_taken_as_people_write_it() {
        let bucket = |bucket: &str, prefix: &str| Location::Bucket {
            bucket: StorageApi::S3.bucket(bucket),
            prefix: prefix.into(),
        };
        for (given, location) in [
            ("/var/backups\n", Location::Folder("/var/backups".into())),
            ("file:///var/backups", Location::Folder("/var/backups".into())),
            ("C", Location::Folder("C".into())),
            ("s3://logs", bucket("logs", "")),
            ("S3://logs/thalweg/prod/", bucket("logs", "thalweg/prod")),
        ] {
            assert_eq!(given.parse(), Ok(location), "{given}");
        }
        for (given, why) in
            [("", "specify a folder"), ("s3:///x", "bucket name is missing"), ("gs://b", "S3-compatible")]
        {
            assert!(given.parse::<Location>().unwrap_err().to_string().contains(why), "{given}");
        }
    }

    #[test]
    fn a_bucket_without_credentials_is_refused_before_anything_is_sent() {
        let location: Location = "s3://logs/x".parse().unwrap();
        let error = location.open(&S3Access::default()).unwrap_err();
        assert!(error.to_string().contains("set AWS_ACCESS_KEY_ID"), "{error}");
    }
}
