//! The text of records that are withdrawn from a replica or extracted from it: one JSON object per line.
//!
//! Holds: no batch is omitted, and an encrypted batch is saved encrypted.

use std::path::Path;

use base64_simd::STANDARD as BASE64;
use bytes::Bytes;
use serde_json::{Value, json};
use thalweg_encryption::{Key, KeyError, KeyFileError, read_key_file};
use thalweg_types::{
    AttributeFields, BatchError, Envelope, KeyName, KeyReference, RecordBatch, RecordRef, TopicBatch, TopicRecord,
    UnixMillis,
};

use crate::command::EntryFacts;

const STORED_BATCH: &str = "batch_base64";

/// Why a line of withdrawn records cannot be decrypted.
#[derive(Debug, thiserror::Error)]
pub enum WithdrawnError {
    /// A replica did not write this line.
    #[error("the line is not valid: specify an unchanged file from a node's `withdrawn` directory")]
    Malformed,
    /// The batch is damaged.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// The key file lacks the key, or the batch was modified.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// Only nodes have a connection to KMS.
    #[error("the batch needs the AWS KMS key `{0}`, but only keys from a key file are supported: keep the file")]
    Kms(KeyName),
}

/// Decrypts withdrawn records without a running node.
#[derive(Debug)]
pub struct WithdrawnReader(Vec<Key>);

impl WithdrawnReader {
    /// A reader with the keys of this file. This function blocks.
    pub fn with_key_file(path: &Path) -> Result<WithdrawnReader, KeyFileError> {
        read_key_file(path).map(WithdrawnReader)
    }

    /// The objects that an unencrypted stream would have in place of this line.
    pub fn decrypt(&self, line: &str) -> Result<Vec<Value>, WithdrawnError> {
        let object: Value = serde_json::from_str(line).map_err(|_| WithdrawnError::Malformed)?;
        self.decrypt_object(object)
    }

    /// The same for the object of a line.
    pub fn decrypt_object(&self, object: Value) -> Result<Vec<Value>, WithdrawnError> {
        let index = object["index"].as_u64().ok_or(WithdrawnError::Malformed)?;
        let Some(stored) = object[STORED_BATCH].as_str() else { return Ok(vec![object]) };
        let arrived = UnixMillis(object["arrived_ms"].as_u64().ok_or(WithdrawnError::Malformed)?);
        let stored = BASE64.decode_to_vec(stored).map_err(|_| WithdrawnError::Malformed)?;
        let envelope = Envelope::checked(&stored)?;
        if let KeyReference::Kms { name, .. } = envelope.key() {
            return Err(WithdrawnError::Kms(name.clone()));
        }
        let key = self.0.iter().find(|key| key.reference() == envelope.key());
        let plain = key.ok_or_else(|| KeyError::Missing { key: envelope.key().version() })?.decrypt(&stored)?;
        Ok(describe(EntryFacts { index, arrived, record_count: envelope.record_count() }, &plain))
    }
}

/// One object per record, like those of `thalweg tail -o json`. A batch that is encrypted or cannot be parsed becomes one
/// object with its stored bytes.
pub(super) fn describe(EntryFacts { index, arrived, record_count }: EntryFacts, stored: &Bytes) -> Vec<Value> {
    if let Ok(batch) = TopicBatch::parse(stored.clone(), arrived) {
        let of_topic = |(place, it): (usize, TopicRecord<'_>)| {
            let mut object = described(index, place, it.arrived, it.record);
            object["partition"] = Value::from(it.partition);
            object["offset"] = Value::from(it.offset);
            object
        };
        return batch.records().enumerate().map(of_topic).collect();
    }
    let Ok(batch) = RecordBatch::parse(stored.clone()) else {
        let mut object = json!({ "index": index, "arrived_ms": arrived.0, "record_count": record_count });
        object[STORED_BATCH] = Value::from(BASE64.encode_to_string(stored));
        return vec![object];
    };
    batch.refs().enumerate().map(|(place, record)| described(index, place, arrived, record)).collect()
}

/// Whether an object has the stored bytes of a batch instead of a record.
pub fn is_stored_batch(object: &Value) -> bool {
    object.get(STORED_BATCH).is_some()
}

fn described(index: u64, place: usize, arrived: UnixMillis, record: RecordRef<'_>) -> Value {
    let mut object = json!({
        "index": index,
        "place": place,
        "arrived_ms": arrived.0,
        "partition_key": record.partition_key,
    });
    if let Some(key) = record.explicit_hash_key {
        object["hash_key"] = Value::from(key.to_string());
    }
    if let Value::Object(fields) = json!(AttributeFields::of(record.attributes, |it| BASE64.encode_to_string(it))) {
        fields.into_iter().for_each(|(name, value)| object[name] = value);
    }
    match std::str::from_utf8(record.data) {
        Ok(text) => object["data"] = Value::from(text),
        Err(_) => object["data_base64"] = Value::from(BASE64.encode_to_string(record.data)),
    }
    object
}
