//! What storage answers when it does not do what it should, told once and without its whole answer.

use std::error::Error as _;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::Duration;

use crate::bucket::BucketName;
use crate::outgoing::Refused;

/// Why objects cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum PlaceError {
    /// There is no key for the bucket.
    #[error("no credentials for {bucket}")]
    NoCredentials {
        /// The bucket.
        bucket: BucketName,
    },
    /// The disk with the folder has no room.
    #[error("the disk is full")]
    Full,
    /// The storage refused a call or cannot be reached.
    #[error("{0}")]
    Storage(String),
    /// A file cannot be synced, or its folder cannot be made.
    #[error("`{}`: {source}", .path.display())]
    File {
        /// The file or folder.
        path: PathBuf,
        /// Why not.
        source: std::io::Error,
    },
}

impl PlaceError {
    /// Adds `remedy` to the error of an upload, if the storage may have refused its checksum header.
    pub fn with_checksum_remedy(self, remedy: &str) -> PlaceError {
        // Google's storage does not name the header.
        let signs = ["notimplemented", "checksum", "invalidargument"];
        match self {
            PlaceError::Storage(text) if signs.iter().any(|sign| text.to_lowercase().contains(sign)) => {
                PlaceError::Storage(format!("{text}; if the storage does not support checksums, {remedy}"))
            }
            error => error,
        }
    }
}

/// The storage was silent for as long as the caller allows.
#[derive(Debug, thiserror::Error)]
#[error("the storage did not respond within {0:?}")]
pub struct NoAnswer(pub Duration);

impl From<object_store::Error> for PlaceError {
    /// The library's errors repeat their sources, and contain whole answers of the storage.
    fn from(error: object_store::Error) -> PlaceError {
        let text = error.to_string();
        let field = |name: &str| {
            let (_, rest) = text.split_once(&format!("<{name}>"))?;
            Some(rest.split_once(&format!("</{name}>"))?.0.to_owned())
        };
        if let Some(code) = field("Code") {
            let message = field("Message").unwrap_or_default();
            // Azure adds lines with the id and the time of the request.
            let message = message.lines().next().unwrap_or_default();
            return PlaceError::Storage(format!("the storage rejected a request with {code}: {message}"));
        }
        let sources = std::iter::successors(error.source(), |&inner| inner.source());
        if let Some(silent) = sources.clone().find_map(|source| source.downcast_ref::<NoAnswer>()) {
            return PlaceError::Storage(silent.to_string());
        }
        if let Some(refused) = sources.clone().find_map(|source| source.downcast_ref::<Refused>()) {
            return PlaceError::Storage(refused.to_string());
        }
        let mut kinds = sources.clone().filter_map(|source| source.downcast_ref().map(std::io::Error::kind));
        if kinds.any(|kind| matches!(kind, ErrorKind::StorageFull | ErrorKind::QuotaExceeded)) {
            return PlaceError::Full;
        }
        let missing = sources.map(ToString::to_string).filter(|source| !text.contains(source));
        PlaceError::Storage(missing.fold(text.clone(), |text, source| format!("{text}: {source}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_of_the_storage_are_told_once() {
        let told = |source: Box<dyn std::error::Error + Send + Sync>| {
            PlaceError::from(object_store::Error::Generic { store: "S3", source }).to_string()
        };
        let answer = "<Error><Code>AccessDenied</Code><Message>no</Message></Error>";
        assert_eq!(told(answer.into()), "the storage rejected a request with AccessDenied: no");
        assert_eq!(told(NoAnswer(Duration::from_secs(3)).into()), "the storage did not respond within 3s");
        assert_eq!(told(std::io::Error::from(ErrorKind::StorageFull).into()), "the disk is full");
    }
}
