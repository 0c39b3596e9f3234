//! Delivery streams in memory, for tests of the handlers.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use bytes::Bytes;
use parking_lot::Mutex;
use thalweg_aws_protocol::firehose::{DeliveryStream, DeliveryStreamStatus, texts};
use thalweg_aws_protocol::{ApiError, ErrorKind};

use super::store::DeliveryStreams;
use crate::actions::put::Written;
use crate::testing;

/// Delivery streams with the records that were put into them.
#[derive(Default)]
pub(super) struct MemoryStore {
    streams: Mutex<BTreeMap<String, (DeliveryStream, Vec<Bytes>)>>,
}

/// The record that cannot be written.
pub(super) const UNWRITABLE: &[u8] = b"unwritable";

impl DeliveryStreams for MemoryStore {
    async fn find(&self, name: &str) -> Result<Option<DeliveryStream>, ApiError> {
        Ok(self.streams.lock().get(name).map(|(stream, _)| stream.clone()))
    }

    async fn list(&self) -> Result<BTreeMap<String, &'static str>, ApiError> {
        let streams = self.streams.lock();
        Ok(streams.iter().map(|(name, (stream, _))| (name.clone(), stream.source.type_name())).collect())
    }

    async fn create(&self, stream: &DeliveryStream) -> Result<(), ApiError> {
        let created = DeliveryStream { status: DeliveryStreamStatus::Active, ..stream.clone() };
        match self.streams.lock().entry(stream.name.clone()) {
            Entry::Occupied(_) => Err(texts::exists(&stream.name, testing::ACCOUNT)),
            Entry::Vacant(free) => {
                free.insert((created, Vec::new()));
                Ok(())
            }
        }
    }

    async fn replace(&self, before: &DeliveryStream, after: &DeliveryStream) -> Result<(), ApiError> {
        match self.streams.lock().get_mut(&before.name) {
            Some((known, _)) if known == before => {
                *known = after.clone();
                Ok(())
            }
            _ => Err(ApiError::bare(ErrorKind::ConcurrentModification)),
        }
    }

    async fn delete(&self, stream: &DeliveryStream) -> Result<(), ApiError> {
        self.streams.lock().remove(&stream.name);
        Ok(())
    }

    fn may_configure(&self, _: &DeliveryStream) -> bool {
        true
    }

    fn encryption_status(&self, _: &DeliveryStream) -> Option<&'static str> {
        None
    }

    async fn put(&self, stream: &DeliveryStream, records: Vec<Bytes>) -> Result<Written<String>, ApiError> {
        let is_encrypted = stream.encryption.is_some();
        let mut streams = self.streams.lock();
        let Some((_, written)) = streams.get_mut(&stream.name) else {
            return Ok(Written { outcomes: Vec::new(), is_encrypted });
        };
        let put = |record: Bytes| match record.as_ref() {
            UNWRITABLE => Err(ApiError::new(ErrorKind::ServiceUnavailable, "the disk is full")),
            _ => {
                written.push(record);
                Ok(written.len().to_string())
            }
        };
        Ok(Written { outcomes: records.into_iter().map(put).collect(), is_encrypted })
    }
}
