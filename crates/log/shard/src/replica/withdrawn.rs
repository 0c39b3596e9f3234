//! The text of records that are withdrawn from a replica or extracted from it: one JSON object per line.
//!
//! Holds: no batch is omitted, and an encrypted batch is saved encrypted.

use std::path::Path;
use std::sync::Arc;

use base64_simd::STANDARD as BASE64;
use bytes::Bytes;
use serde_json::{Value, json};
use thalweg_encryption::{KeyError, KeyFileError, KeyService, Keyring, read_key_file};
use thalweg_types::{
    AttributeFields, BatchError, Envelope, RecordBatch, RecordRef, StreamId, TopicBatch, TopicRecord, UnixMillis,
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
    /// The key is not available, or the batch was modified.
    #[error(transparent)]
    Key(#[from] KeyError),
}

/// Decrypts withdrawn records without a running node.
#[derive(Debug, Default)]
pub struct WithdrawnReader(Keyring);

impl WithdrawnReader {
    /// A reader with the keys of this file. This function blocks.
    pub fn with_key_file(path: &Path) -> Result<WithdrawnReader, KeyFileError> {
        let keyring = Keyring::default();
        keyring.set_file_keys(read_key_file(path)?);
        Ok(WithdrawnReader(keyring))
    }

    /// Lets the reader also use the keys of a service, such as AWS KMS.
    pub fn set_service(&self, service: Arc<dyn KeyService>) {
        self.0.set_service(service);
    }

    /// The objects that an unencrypted stream would have in place of this line.
    pub async fn decrypt(&self, line: &str) -> Result<Vec<Value>, WithdrawnError> {
        let object: Value = serde_json::from_str(line).map_err(|_| WithdrawnError::Malformed)?;
        self.decrypt_object(object).await
    }

    /// The same for the object of a line.
    pub async fn decrypt_object(&self, object: Value) -> Result<Vec<Value>, WithdrawnError> {
        let index = object["index"].as_u64().ok_or(WithdrawnError::Malformed)?;
        let Some(stored) = object[STORED_BATCH].as_str() else { return Ok(vec![object]) };
        let arrived = UnixMillis(object["arrived_ms"].as_u64().ok_or(WithdrawnError::Malformed)?);
        let stored = Bytes::from(BASE64.decode_to_vec(stored).map_err(|_| WithdrawnError::Malformed)?);
        let record_count = Envelope::checked(&stored)?.record_count();
        // The keyring uses the stream only to report failures, which the caller receives here.
        let plain = self.0.decrypt(StreamId(0), stored).await?;
        Ok(describe(EntryFacts { index, arrived, record_count }, &plain))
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
