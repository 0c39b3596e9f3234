//! What the service does differently for deliveries into tables: seeks and retries keep their history, and a preview checks
//! the table.

use std::time::Duration;

use thalweg_catalog::{DestinationKind, JobChange, Stream};
use thalweg_client::Position;
use thalweg_jobs::FoundJob;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::permit::CallerPermit;
use thalweg_proto::v1::{GroupShardState, SeekDeliveryRequest};
use thalweg_proto::wire;
use thalweg_types::UnixMillis;

use super::messages::to_json;
use super::{DeliveryApi, PREVIEWED_BYTES, PREVIEWED_SHARDS, invalid};
use crate::contents::Contents;
use crate::definition::{Definition, Parsed};
use crate::naming::Naming;
use crate::read::{Reader, Until};
use crate::table::Table;
use crate::table::epoch::TableHistory;
use crate::table::retry::Standing;
use crate::target::Target;

/// A sample has the records of the shortest of these times in which there are enough.
const SAMPLE_AGES_MS: [u64; 6] = [5_000, 60_000, 600_000, 3_600_000, 86_400_000, u64::MAX];
const SAMPLE_RECORDS: u64 = 100;
/// Shards in which a sample is looked for.
const SAMPLE_SHARDS: usize = 32;
/// How far the time of the oldest waiting record may be off.
const SKEW_MS: u64 = 5_000;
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
        if !DestinationKind::of(&stored(&found).to).is_table() {
            if only_missing {
                return Err(invalid("only a table knows which records it has: leave out `only_missing`".to_owned()));
            }
            return self.jobs.seek(&name, wire::group_start(start)).await;
        }
        let found = if only_missing { self.put_back_retried(&name, found).await? } else { found };
        let mut announced = stored(&found).history.seeking(found.group.generation, self.clock.now(), only_missing);
        if !only_missing {
            announced.receipts = 0;
        }
        self.keep_history(found, announced).await?;
        let moved = self.jobs.seek(&name, wire::group_start(start)).await?;
        let settled = stored(&moved).history.settled(moved.group.generation);
        self.keep_history(moved, settled).await
    }

    /// Returns the records of the retries that the table has lost to the error output. A repeated call goes on.
    async fn put_back_retried(&self, name: &str, mut found: FoundJob) -> Result<FoundJob, WireError> {
        let mut history = stored(&found).history;
        if history.receipts == 0 {
            return Ok(found);
        }
        let _turn = self.retries.lock().await;
        let (parsed, target) = self.open(&found)?;
        let Some(table) = target.table() else { return Ok(found) };
        let kept = table.state().await?.receipts;
        let naming =
            Naming { names: parsed.names, delivery: name.to_owned(), version: 1, number: 0, time: UnixMillis(0) };
        while history.receipts > kept {
            let has_copy = table.put_back(history.receipts, &naming).await?;
            let lost = history.receipts - kept;
            history.receipts = if has_copy { history.receipts - 1 } else { kept };
            found = self.keep_history(found, history).await?;
            if !has_copy {
                return Err(invalid(format!(
                    "the table has lost {lost} retried objects of which no copy is left: repeat the command to go on \
                     without them, or empty the table and seek without `only_missing`"
                )));
            }
        }
        Ok(found)
    }

    /// The table is asked last, so that it covers all that no longer waits.
    pub(super) async fn standing(
        &self,
        name: &str,
        found: &FoundJob,
        table: &Table<'_>,
        permit: &CallerPermit,
    ) -> Result<Standing, WireError> {
        let history = stored(found).history;
        let pass = history.pass(&found.group);
        let described = self.describe(name, permit).await?;
        let is_unknown = described.shards.iter().any(|shard| shard.state() == GroupShardState::Unknown);
        let stream = &found.stream;
        let retained_since = self.clock.now().minus_ms(stream.retention_ms().saturating_sub(SKEW_MS));
        Ok(Standing {
            pass,
            is_replaying: is_unknown || described.oldest_waiting_ms.is_some_and(|oldest| oldest <= pass + SKEW_MS),
            shards: stream.shards.iter().map(|shard| (shard.id, shard.created_at)).collect(),
            expired_until: retained_since.max(stream.trimmed_until).max(stream.dropped_until.unwrap_or_default()),
            table: table.state_with(history.receipts).await?,
        })
    }

    /// Notes how many receipts the table has, so that their loss shows.
    pub(super) async fn note_receipts(&self, name: &str, used: &Parsed, target: &Target) -> Result<(), WireError> {
        let Some(table) = target.table() else { return Ok(()) };
        let found = self.jobs.find(name).await?;
        let mut definition = stored(&found);
        if definition.has_table_of(&used.definition) {
            definition.history.receipts = definition.history.receipts.max(table.state().await?.receipts);
            self.keep_history(found, definition.history).await?;
        }
        Ok(())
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
