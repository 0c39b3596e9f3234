//! Checks that AWS KMS lets the cluster decrypt a restored stream.
//!
//! A restore copies batches without decrypting them, and a key's name may have referred to several KMS keys. So the check
//! reads one batch for each data key.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use futures::{StreamExt, TryStreamExt};
use thalweg_client::backup::StoredBatch;
use thalweg_client::internal::KeyProblem;
use thalweg_client::{Client, Position, ReadError, ReadOptions, ShardId, StreamName};
use thalweg_types::{Envelope, KeyReference};

/// Each node generates about one data key per day.
const KEYS_MAX: usize = 10_000;
const READS_MAX: usize = 8;
const CHECK_TIMEOUT: Duration = Duration::from_secs(60);

/// The shard and the log index of a batch for each data key.
#[derive(Default)]
pub(super) struct DataKeys(Mutex<BTreeMap<KeyReference, (ShardId, u64)>>);

impl DataKeys {
    pub(super) fn note(&self, shard: ShardId, stored: &StoredBatch) {
        let Ok(envelope) = Envelope::of(&stored.batch) else { return };
        let mut keys = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if matches!(envelope.key(), KeyReference::Kms { .. }) && keys.len() <= KEYS_MAX {
            keys.insert(envelope.key().clone(), (shard, stored.index));
        }
    }

    /// Returns a warning unless the cluster has decrypted a batch of every data key.
    pub(super) async fn check(self, client: &Client, stream: &StreamName) -> Option<String> {
        let keys = self.0.into_inner().unwrap_or_else(PoisonError::into_inner);
        let is_complete = keys.len() <= KEYS_MAX;
        let read = |(shard, index)| async move {
            let options = ReadOptions { max_bytes: 1, ..ReadOptions::default() };
            client.backups().read_decrypted(stream, shard, Position::Index(index), options).await.map(drop)
        };
        let reads = futures::stream::iter(keys.into_values()).map(read).buffer_unordered(READS_MAX);
        let why = match tokio::time::timeout(CHECK_TIMEOUT, reads.try_collect()).await {
            Ok(Ok(())) if is_complete => return None,
            Ok(Ok(())) => format!("it has more than {KEYS_MAX} data keys"),
            Ok(Err(ReadError::Refused { error, .. })) if KeyProblem::of(&error).is_some() => {
                return Some(format!(
                    "{stream} is restored, but this cluster cannot decrypt all of its records: {error}"
                ));
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("the check took more than {CHECK_TIMEOUT:?}"),
        };
        Some(format!("cannot verify that AWS KMS lets this cluster decrypt {stream}: {why}; read the stream to check"))
    }
}
