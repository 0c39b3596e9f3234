//! Why a batch cannot be encrypted or decrypted.

use thalweg_types::{KeyName, KeyVersion};

/// A key is unavailable, or a batch is not authentic. A write that fails with this error was not applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// The key file has no such line, or the catalog has no such KMS key.
    #[error("encryption key {key} is missing: {}", how_to_provide(key))]
    Missing {
        /// The key that is needed.
        key: KeyVersion,
    },
    /// KMS answered, but did not provide the key.
    #[error("AWS KMS refused encryption key `{name}`: {reason}")]
    Refused {
        /// The name of the key.
        name: KeyName,
        /// The exception of KMS, such as `DisabledException`; empty if there is none.
        exception: String,
        /// The cause and the remedy.
        reason: String,
    },
    /// KMS did not answer.
    #[error("cannot reach AWS KMS for encryption key `{name}`: {reason}")]
    Unreachable {
        /// The name of the key.
        name: KeyName,
        /// The cause and the remedy.
        reason: String,
    },
    /// The batch differs from the one that was encrypted.
    #[error(
        "{} failed authentication, so it was modified after it was written: replace the affected replica or object, \
         or restore the stream from a backup",
        describe_batch(key.as_ref())
    )]
    Authentication {
        /// The key that the batch names; `None` if its header is malformed.
        key: Option<KeyVersion>,
    },
}

fn how_to_provide(key: &KeyVersion) -> &'static str {
    match key.fingerprint {
        Some(_) => "add its line to `encryption_key_file` on every node",
        None => "add it with `thalweg admin encryption add-kms-key`",
    }
}

fn describe_batch(key: Option<&KeyVersion>) -> String {
    key.map_or_else(|| "an encrypted batch".to_owned(), |key| format!("a batch encrypted with key {key}"))
}

impl KeyError {
    /// The key concerned, if it is known.
    pub fn key(&self) -> Option<KeyVersion> {
        match self {
            KeyError::Missing { key } => Some(key.clone()),
            KeyError::Refused { name, .. } | KeyError::Unreachable { name, .. } => Some(KeyVersion::kms(name.clone())),
            KeyError::Authentication { key } => key.clone(),
        }
    }

    /// The kind of this error.
    pub fn kind(&self) -> FailureKind {
        match self {
            KeyError::Missing { .. } => FailureKind::Missing,
            KeyError::Refused { .. } => FailureKind::Refused,
            KeyError::Unreachable { .. } => FailureKind::Unreachable,
            KeyError::Authentication { .. } => FailureKind::Authentication,
        }
    }
}

/// The variants of [`KeyError`] without their details.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FailureKind {
    /// See [`KeyError::Authentication`].
    Authentication,
    /// See [`KeyError::Missing`].
    Missing,
    /// See [`KeyError::Refused`].
    Refused,
    /// See [`KeyError::Unreachable`].
    Unreachable,
}

impl FailureKind {
    /// All kinds.
    pub const ALL: [FailureKind; 4] =
        [FailureKind::Authentication, FailureKind::Missing, FailureKind::Refused, FailureKind::Unreachable];

    /// The label of this kind in metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            FailureKind::Authentication => "authentication_failed",
            FailureKind::Missing => "key_missing",
            FailureKind::Refused => "kms_refused",
            FailureKind::Unreachable => "kms_unreachable",
        }
    }
}
