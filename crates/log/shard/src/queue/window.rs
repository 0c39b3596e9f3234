//! The batches from which a queue hands out records. Receivers take few records at a time, so a batch is kept decoded
//! from one call to the next, as far as the node has memory for it.
//!
//! Holds: decrypted records are served only while the node has their key.

use thalweg_memory::{Purpose, Reservation};
use thalweg_types::compression::uncompressed_len;
use thalweg_types::{Attributes, Record, RecordBatch, is_encrypted};

use crate::command::EntryFacts;
use crate::read::{DataEntry, PlainEntry, ReadError, data_from};
use crate::replica::Replica;

/// A record with its attributes.
type Decoded = (Record, Attributes);

/// Consecutive batches of the log.
pub(super) struct Window {
    /// How much of the log is read at a time.
    page_bytes: usize,
    /// The log index from which no batch is missing.
    from: u64,
    batches: Vec<(DataEntry, Option<Vec<Decoded>>)>,
    /// How often the state had been replaced when they were read. Another state may show other batches.
    replacements: u64,
    /// About the memory of all batches when they are decoded.
    bytes: usize,
    permit: Option<Reservation>,
    /// Bytes of all pages that it has read.
    pub(super) read_bytes: usize,
}

impl Window {
    pub(super) fn new(page_bytes: usize) -> Window {
        Window { page_bytes, from: 0, batches: Vec::new(), replacements: 0, bytes: 0, permit: None, read_bytes: 0 }
    }

    /// The first batch from `index` on, with its records; `None` if the log has none.
    pub(super) async fn batch_from(
        &mut self,
        replica: &Replica,
        index: u64,
    ) -> Result<Option<(EntryFacts, &[Decoded])>, ReadError> {
        let replacements = replica.state().replacements();
        if std::mem::replace(&mut self.replacements, replacements) != replacements {
            self.batches.clear();
        }
        if index < self.from || self.batches.last().is_none_or(|(last, _)| last.facts.index < index) {
            let page = data_from(replica, index, self.page_bytes).await?;
            replica.check_complete()?;
            let memory = |entry: &DataEntry| {
                let envelope_bytes = if is_encrypted(&entry.batch) { entry.batch.len() } else { 0 };
                envelope_bytes
                    + uncompressed_len(&entry.batch)
                    + entry.facts.record_count as usize * size_of::<Decoded>()
            };
            (self.from, self.bytes, self.permit) = (index, page.entries.iter().map(memory).sum(), None);
            self.read_bytes = self.read_bytes.saturating_add(self.bytes);
            self.batches = page.entries.into_iter().map(|entry| (entry, None)).collect();
        }
        let at = self.batches.partition_point(|(entry, _)| entry.facts.index < index);
        let Some((entry, records)) = self.batches.get_mut(at) else { return Ok(None) };
        let decoded = match records.take() {
            Some(decoded) => replica.check_read_key(entry).await.map(|()| decoded)?,
            None => decode(replica.decrypt(entry.clone()).await?)?,
        };
        Ok(Some((entry.facts, records.insert(decoded))))
    }

    /// Drops the batches, unless the node has memory to keep them.
    pub(super) fn keep_or_drop(&mut self, replica: &Replica) {
        if self.permit.is_none() {
            self.permit = replica.node().options.memory.share(Purpose::QueueBatches).try_reserve(self.bytes);
        }
        if self.permit.is_none() {
            (self.batches, self.bytes) = (Vec::new(), 0);
        }
    }
}

fn decode(PlainEntry { facts, batch }: PlainEntry) -> Result<Vec<Decoded>, ReadError> {
    let batch = RecordBatch::parse(batch).map_err(|error| ReadError::damaged(facts.index, &error))?;
    Ok(batch.records().with_attributes().collect())
}
