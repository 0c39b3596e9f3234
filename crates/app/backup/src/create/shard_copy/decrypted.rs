//! Finds the objects in which a program of an earlier release has saved encrypted batches as plain ones. Its backup
//! without a majority can do that when encryption starts. The next deletion removes such objects unless a backup names them.
//!
//! Holds: such an object either follows all that current programs have copied, or overlaps one of their objects. The
//! other objects are therefore not read.

use thalweg_client::Position;
use thalweg_client::backup::StoredBatch;
use thalweg_types::is_encrypted;

use super::ShardCopy;
use crate::layout::{ObjectKind, RecordObject};
use crate::store::Found;
use crate::{BackupError, records, set_back, written};

impl ShardCopy<'_> {
    /// Removes them from `found`, and marks them so that later backups ignore them too.
    pub(super) async fn exclude_decrypted(&self, found: &mut Vec<Found>, horizon: u64) -> Result<(), BackupError> {
        if !self.source.stream.definition().encryption.is_used() {
            return Ok(());
        }
        let objects = written::furthest_first(found);
        let (mut has_exact_copy, mut lowest_first) = (false, u64::MAX);
        for (at, object) in objects.iter().enumerate().take_while(|(_, object)| object.next > horizon) {
            let overlaps = object.next > lowest_first || objects.get(at + 1).is_some_and(|it| it.next > object.first);
            lowest_first = lowest_first.min(object.first);
            // Only the nodes write recent objects.
            if object.kind == ObjectKind::Recent || has_exact_copy && !overlaps {
                continue;
            }
            match self.is_decrypted(object).await? {
                Some(true) => {
                    let path = self.path(object);
                    written::set_foreign(self.store, &path).await?;
                    found.retain(|found| found.name != path);
                }
                Some(false) => has_exact_copy = true,
                None => {}
            }
        }
        Ok(())
    }

    /// Compares the last batch of an object with the shard. `None` if either of them lacks that batch.
    async fn is_decrypted(&self, object: &RecordObject) -> Result<Option<bool>, BackupError> {
        let Some(saved) = self.last_batch(object).await? else { return Ok(None) };
        if is_encrypted(&saved.batch) {
            return Ok(Some(false));
        }
        let StoredBatch { index, arrived, batch } = saved;
        drop(batch);
        let stored = if !self.source.is_confirmed() {
            self.source.read(Position::Index(index), 1).await.map(|page| page.batches.into_iter().next())
        } else if index < self.source.end().await?.index {
            self.source.first_in(index..index + 1).await
        } else {
            Ok(None)
        };
        let stored = stored.or_else(|error| if error.is_data_loss() { Ok(None) } else { Err(error) })?;
        Ok(stored.filter(|it| (it.index, it.arrived) == (index, arrived)).map(|it| is_encrypted(&it.batch)))
    }

    async fn last_batch(&self, object: &RecordObject) -> Result<Option<StoredBatch>, BackupError> {
        let path = self.path(object);
        if let Some(last) = set_back::last_in_tail(self.store, &path, object).await? {
            return Ok(Some(last));
        }
        let _reserved = self.how.memory.reserve(object.bytes as usize).await;
        let content = self.store.get(&path).await?.unwrap_or_default();
        Ok(records::salvage(object.first..object.next, &content).pop().map(|(last, _)| last))
    }
}
