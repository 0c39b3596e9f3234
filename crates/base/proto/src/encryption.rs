//! Conversions between messages and the catalog's descriptions of encryption at rest.

use thalweg_catalog::{
    EncryptionMode, EncryptionState, EncryptionStatus, EncryptionSummary, KeyStatus, KmsKey, Stream,
};
use thalweg_types::{KeyName, KeyVersion, NodeId, StreamName};

use crate::convert::stream_name;
use crate::errors::{Reason, WireError};
use crate::v1;

/// Parses the name of an encryption key.
pub fn key_name(name: &str) -> Result<KeyName, WireError> {
    name.parse::<KeyName>().map_err(invalid)
}

fn to_key(key: &KeyVersion) -> v1::EncryptionKeyVersion {
    let fingerprint = key.fingerprint.map(|fingerprint| fingerprint.to_string()).unwrap_or_default();
    v1::EncryptionKeyVersion { name: key.name.to_string(), fingerprint }
}

fn key(message: &v1::EncryptionKeyVersion) -> Result<KeyVersion, WireError> {
    let name = key_name(&message.name)?;
    match message.fingerprint.as_str() {
        "" => Ok(KeyVersion::kms(name)),
        fingerprint => Ok(KeyVersion::file(name, fingerprint.parse().map_err(invalid)?)),
    }
}

/// The message for the encryption of a stream; `None` if the stream needs no key.
pub fn to_summary(stream: &Stream) -> Option<v1::StreamEncryption> {
    let EncryptionSummary { state, key, needed_keys, has_plain_records } = stream.encryption_summary();
    (!needed_keys.is_empty()).then(|| v1::StreamEncryption {
        key: key.as_ref().map(to_key),
        is_starting: state == EncryptionState::Starting,
        needed_keys: needed_keys.iter().map(to_key).collect(),
        has_plain_records,
    })
}

/// The encryption of a stream. It omits keys of a form that this version does not know.
pub fn summary(stream: &v1::StreamSummary) -> EncryptionSummary {
    let none = v1::StreamEncryption::default();
    let message = stream.encryption.as_ref().unwrap_or(&none);
    let is_marked = stream.settings.as_ref().is_some_and(|settings| !settings.encryption_key.is_empty());
    EncryptionSummary {
        state: match &message.key {
            Some(_) if message.is_starting => EncryptionState::Starting,
            Some(_) => EncryptionState::Encrypted,
            None if is_marked => EncryptionState::MarkedOnly,
            None => EncryptionState::Plain,
        },
        key: message.key.as_ref().and_then(|message| key(message).ok()),
        needed_keys: message.needed_keys.iter().flat_map(key).collect(),
        has_plain_records: message.has_plain_records,
    }
}

/// The value of a mode in a message.
pub fn to_mode(mode: EncryptionMode) -> i32 {
    match mode {
        EncryptionMode::Off => v1::EncryptionMode::Off.into(),
        EncryptionMode::Marked => v1::EncryptionMode::Marked.into(),
        EncryptionMode::All => v1::EncryptionMode::All.into(),
    }
}

/// Parses a mode, which must be specified.
pub fn mode(value: i32) -> Result<EncryptionMode, WireError> {
    match v1::EncryptionMode::try_from(value) {
        Ok(v1::EncryptionMode::Off) => Ok(EncryptionMode::Off),
        Ok(v1::EncryptionMode::Marked) => Ok(EncryptionMode::Marked),
        Ok(v1::EncryptionMode::All) => Ok(EncryptionMode::All),
        Ok(v1::EncryptionMode::Unspecified) | Err(_) => Err(invalid(format!("unsupported encryption mode {value}"))),
    }
}

/// The key in AWS KMS that a message describes.
pub fn kms_key(v1::KmsKey { connection, key_id }: v1::KmsKey) -> KmsKey {
    KmsKey { connection, key_id }
}

/// The message for the encryption of a cluster.
pub fn to_status(status: EncryptionStatus) -> v1::DescribeEncryptionResponse {
    let names = |streams: Vec<StreamName>| Vec::from_iter(streams.iter().map(ToString::to_string));
    let ids = |nodes: Vec<NodeId>| Vec::from_iter(nodes.iter().map(|node| node.0));
    let key_status = |status: KeyStatus| v1::EncryptionKeyStatus {
        key: Some(to_key(&status.key)),
        kms: status.kms.map(|KmsKey { connection, key_id }| v1::KmsKey { connection, key_id }),
        is_current: status.is_current,
        streams: names(status.streams),
        present_on: ids(status.present_on),
        missing_on: ids(status.missing_on),
    };
    v1::DescribeEncryptionResponse {
        mode: to_mode(status.mode),
        keys: status.keys.into_iter().map(key_status).collect(),
        encrypted_streams: status.encrypted_streams,
        plain_streams: status.plain_streams,
        starting_streams: names(status.starting_streams),
        marked_streams: names(status.marked_streams),
        silent_nodes: ids(status.silent_nodes),
        notices: status.notices,
    }
}

/// Parses the encryption of a cluster. An empty message stands for a version that does not encrypt.
pub fn status(message: v1::DescribeEncryptionResponse) -> Result<EncryptionStatus, WireError> {
    Ok(EncryptionStatus {
        mode: if message.mode == 0 { EncryptionMode::Off } else { mode(message.mode)? },
        keys: message.keys.into_iter().map(key_status).collect::<Result<_, _>>()?,
        encrypted_streams: message.encrypted_streams,
        plain_streams: message.plain_streams,
        starting_streams: stream_names(&message.starting_streams)?,
        marked_streams: stream_names(&message.marked_streams)?,
        silent_nodes: message.silent_nodes.into_iter().map(NodeId).collect(),
        notices: message.notices,
    })
}

fn key_status(message: v1::EncryptionKeyStatus) -> Result<KeyStatus, WireError> {
    Ok(KeyStatus {
        key: key(&message.key.unwrap_or_default())?,
        kms: message.kms.map(kms_key),
        is_current: message.is_current,
        streams: stream_names(&message.streams)?,
        present_on: message.present_on.into_iter().map(NodeId).collect(),
        missing_on: message.missing_on.into_iter().map(NodeId).collect(),
    })
}

fn stream_names(names: &[String]) -> Result<Vec<StreamName>, WireError> {
    names.iter().map(|name| stream_name(name)).collect()
}

fn invalid(problem: impl ToString) -> WireError {
    WireError::new(Reason::InvalidArgument, problem.to_string())
}
