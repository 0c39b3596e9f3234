//! How encryption keys are identified in the catalog, in backups and in encrypted batches.
//!
//! Holds: none of these types contains a secret, so all of them may be stored and logged.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

const NAME_BYTES_MAX: usize = u8::MAX as usize;

/// The name of an encryption key. The aliases and ARNs of AWS KMS are valid names.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyName(Arc<str>);

/// A string is not a valid key name. The error omits the string, which may be a misplaced key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the name of an encryption key must consist of 1 to {NAME_BYTES_MAX} letters, digits and the characters _.:/-")]
pub struct KeyNameError;

impl KeyName {
    /// The name of the key for streams that have no key of their own.
    pub const DEFAULT: &str = "default";

    /// The name as a string.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl Default for KeyName {
    fn default() -> KeyName {
        KeyName(KeyName::DEFAULT.into())
    }
}

impl FromStr for KeyName {
    type Err = KeyNameError;

    fn from_str(text: &str) -> Result<KeyName, KeyNameError> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_.:/-".contains(&byte);
        let is_valid = (1..=NAME_BYTES_MAX).contains(&text.len()) && text.bytes().all(is_allowed);
        if is_valid { Ok(KeyName(text.into())) } else { Err(KeyNameError) }
    }
}

impl fmt::Display for KeyName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

/// Identifies a key of the key file without revealing it. It is written as 16 hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyFingerprint(pub [u8; 8]);

/// A string is not a valid fingerprint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the fingerprint of an encryption key must consist of 16 hexadecimal digits")]
pub struct KeyFingerprintError;

impl FromStr for KeyFingerprint {
    type Err = KeyFingerprintError;

    fn from_str(text: &str) -> Result<KeyFingerprint, KeyFingerprintError> {
        let is_valid = text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        let number = u64::from_str_radix(text, 16).ok().filter(|_| is_valid).ok_or(KeyFingerprintError)?;
        Ok(KeyFingerprint(number.to_be_bytes()))
    }
}

impl fmt::Display for KeyFingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", u64::from_be_bytes(self.0))
    }
}

impl fmt::Debug for KeyFingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "KeyFingerprint({self})")
    }
}

/// A key that an operator must provide: one line of the key file, or a key in AWS KMS.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct KeyVersion {
    /// The name of the key.
    pub name: KeyName,
    /// Selects one of the name's lines in the key file. It is `None` for a key in AWS KMS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fingerprint: Option<KeyFingerprint>,
}

impl KeyVersion {
    /// A line of the key file.
    pub fn file(name: KeyName, fingerprint: KeyFingerprint) -> KeyVersion {
        KeyVersion { name, fingerprint: Some(fingerprint) }
    }

    /// A key in AWS KMS.
    pub fn kms(name: KeyName) -> KeyVersion {
        KeyVersion { name, fingerprint: None }
    }
}

impl fmt::Display for KeyVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.fingerprint {
            Some(fingerprint) => write!(f, "`{}` (fingerprint {fingerprint})", self.name),
            None => write!(f, "`{}` (AWS KMS)", self.name),
        }
    }
}

/// How an encrypted batch identifies the key that decrypts it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum KeyReference {
    /// A line of the key file.
    File {
        /// The name on that line.
        name: KeyName,
        /// The fingerprint of the key on that line.
        fingerprint: KeyFingerprint,
    },
    /// A data key that AWS KMS generated.
    Kms {
        /// The name of the KMS key in the catalog.
        name: KeyName,
        /// The data key, encrypted by KMS.
        wrapped: Bytes,
    },
}

impl KeyReference {
    /// The name of the key.
    pub fn name(&self) -> &KeyName {
        match self {
            KeyReference::File { name, .. } | KeyReference::Kms { name, .. } => name,
        }
    }

    /// The key that an operator must provide for this reference.
    pub fn version(&self) -> KeyVersion {
        match self {
            KeyReference::File { name, fingerprint } => KeyVersion::file(name.clone(), *fingerprint),
            KeyReference::Kms { name, .. } => KeyVersion::kms(name.clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn aliases_and_arns_are_names() {
        for name in ["default", "alias/aws/kinesis", "arn:aws:kms:us-east-1:000000000000:key/1-2", &"n".repeat(255)] {
            assert_eq!(name.parse::<KeyName>().unwrap().as_str(), name);
        }
        for name in ["", "a b", "#a", "ä", &"n".repeat(256)] {
            assert_eq!(name.parse::<KeyName>(), Err(KeyNameError));
        }
    }

    #[test]
    fn a_version_reads_back_from_its_stored_form() {
        let file = KeyVersion::file(KeyName::default(), KeyFingerprint([0, 1, 2, 3, 4, 5, 6, 0xff]));
        let versions = [file, KeyVersion::kms(KeyName::default())];
        let stored = r#"[{"name":"default","fingerprint":"00010203040506ff"},{"name":"default"}]"#;
        assert_eq!(serde_json::to_string(&versions).unwrap(), stored);
        assert_eq!(serde_json::from_str::<[KeyVersion; 2]>(stored).unwrap(), versions);
        assert_eq!("+0010203040506ff".parse::<KeyFingerprint>(), Err(KeyFingerprintError));
    }
}
