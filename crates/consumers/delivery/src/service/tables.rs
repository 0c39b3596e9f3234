//! What the service does differently for deliveries into tables: a seek begins an epoch, and a preview checks the table.

use std::time::Duration;

use thalweg_catalog::{DestinationKind, JobChange, Stream};
use thalweg_client::Position;
use thalweg_jobs::FoundJob;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::SeekDeliveryRequest;
use thalweg_proto::wire;

use super::messages::to_json;
use super::{DeliveryApi, PREVIEWED_BYTES, PREVIEWED_SHARDS, invalid};
use crate::contents::Contents;
use crate::definition::{Definition, Parsed};
use crate::read::{Reader, Until};
use crate::table::epoch::TableHistory;
use crate::target::Target;

/// A sample has the records of the shortest of these times in which there are enough.
const SAMPLE_AGES_MS: [u64; 6] = [5_000, 60_000, 600_000, 3_600_000, 86_400_000, u64::MAX];
const SAMPLE_RECORDS: u64 = 100;
/// Shards in which a sample is looked for.
const SAMPLE_SHARDS: usize = 32;
/// Less than a command waits.
const CHECK_TIMEOUT: Duration = Duration::from_secs(7);

fn stored(found: &FoundJob) -> Definition {
    serde_json::from_str(&found.job.definition).unwrap_or_default()
}

impl DeliveryApi {
    pub(super) async fn seek(
        &self,
        SeekDeliveryRequest { name, start, only_missing }: SeekDeliveryRequest,
    ) -> Result<FoundJob, WireError> {
        let found = self.jobs.find(&name).await?;
        let Definition { to, history, .. } = stored(&found);
        let is_table = DestinationKind::of(&to).is_table();
        if only_missing && !is_table {
            return Err(invalid("only a table knows which records it has: leave out `only_missing`".to_owned()));
        }
        let generation = found.group.generation;
        let announced = if is_table && !only_missing {
            history.seeking(generation, self.clock.now())
        } else {
            history.settled(generation)
        };
        self.keep_history(found, announced).await?;
        let moved = self.jobs.seek(&name, wire::group_start(start)).await?;
        let settled = stored(&moved).history.settled(moved.group.generation);
        self.keep_history(moved, settled).await
    }

    async fn keep_history(&self, found: FoundJob, history: TableHistory) -> Result<FoundJob, WireError> {
        let before = stored(&found);
        if before.history == history {
            return Ok(found);
        }
        let definition = to_json(&Definition { history, ..before })?;
        self.jobs
            .change(&found, JobChange::Define { definition, version: found.job.version, hold_ms: found.job.hold_ms })
            .await
    }

    /// What the table lacks for the newest records.
    pub(super) async fn check_table(&self, parsed: &Parsed, stream: &Stream) -> Result<Vec<String>, WireError> {
        self.jobs.must_not_be_held()?;
        let target = Target::of(parsed, &self.catalog.borrow().clone(), &self.outside, None)
            .map_err(|error| invalid(error.to_string()))?;
        let Some(table) = target.table() else { return Ok(Vec::new()) };
        // A preview does not call the function, which may make other rows.
        let sample = if parsed.definition.function.is_empty() {
            self.sample(parsed, stream).await?
        } else {
            Contents::new(parsed)
        };
        let checked = tokio::time::timeout(CHECK_TIMEOUT, table.check(sample)).await;
        Ok(checked.unwrap_or_else(|_| {
            vec![format!("the table is not checked: it has not answered within {CHECK_TIMEOUT:?}")]
        }))
    }

    async fn sample(&self, parsed: &Parsed, stream: &Stream) -> Result<Contents, WireError> {
        let reader = Reader { client: &self.client, stream };
        let shards: Vec<_> = stream.visible_shards().map(|shard| shard.id).collect();
        let mut contents = Contents::new(parsed);
        for age_ms in SAMPLE_AGES_MS {
            let position = Position::AtTime(self.clock.now().minus_ms(age_ms));
            let bytes_max = PREVIEWED_BYTES * PREVIEWED_SHARDS as u64;
            contents = Contents::new(parsed);
            for shard in shards.iter().rev().take(SAMPLE_SHARDS) {
                let read = reader
                    .read(*shard, position, Until::Full(bytes_max.min(contents.bytes() + PREVIEWED_BYTES)), contents)
                    .await;
                contents = read.map_err(|error| WireError::new(Reason::Unavailable, error.to_string()))?.0;
            }
            if contents.records() >= SAMPLE_RECORDS {
                break;
            }
        }
        Ok(contents)
    }
}
