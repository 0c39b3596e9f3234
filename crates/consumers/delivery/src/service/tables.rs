//! What the service does differently for deliveries into tables: seeks and retries keep their history.

use thalweg_catalog::{DestinationKind, JobChange};
use thalweg_client::internal::UncompactedTail;
use thalweg_jobs::FoundJob;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::permit::CallerPermit;
use thalweg_proto::v1::{GroupShardState, SeekDeliveryRequest};
use thalweg_proto::wire;
use thalweg_types::UnixMillis;

use super::messages::to_json;
use super::{DeliveryApi, invalid, stored};
use crate::definition::{Definition, Parsed};
use crate::epoch::TableHistory;
use crate::naming::Naming;
use crate::table::Table;
use crate::table::retry::Standing;
use crate::target::Target;

/// How far the time of the oldest waiting record may be off.
const SKEW_MS: u64 = 5_000;

impl DeliveryApi {
    pub(super) async fn seek(
        &self,
        SeekDeliveryRequest { name, start, only_missing, keep_positions }: SeekDeliveryRequest,
    ) -> Result<FoundJob, WireError> {
        if keep_positions && !only_missing {
            return Err(invalid("`keep_positions` requires `only_missing`".to_owned()));
        }
        let found = self.jobs.find(&name).await?;
        if !DestinationKind::of(&stored(&found.job).to).is_table() {
            if only_missing {
                return Err(invalid("`only_missing` requires a PostgreSQL or Iceberg table".to_owned()));
            }
            return self.jobs.seek(&name, wire::group_start(start)).await;
        }
        self.jobs.check_seek(&found, wire::group_start(start)).await?;
        if keep_positions {
            self.keep_positions(&found).await?;
        }
        let found = if only_missing { self.put_back_retried(&name, found).await? } else { found };
        let mut announced = stored(&found.job).history.seeking(found.group.generation, self.clock.now(), only_missing);
        if !only_missing {
            announced.receipts = 0;
        }
        self.keep_history(found, announced).await?;
        let moved = self.jobs.seek(&name, wire::group_start(start)).await?;
        let settled = stored(&moved.job).history.settled(moved.group.generation);
        self.keep_history(moved, settled).await
    }

    /// Returns the records of the retries that the table has lost to the error output. A repeated call goes on.
    async fn put_back_retried(&self, name: &str, mut found: FoundJob) -> Result<FoundJob, WireError> {
        let mut history = stored(&found.job).history;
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
                    "the table has lost the records of {lost} retried objects, and no copy is left: repeat the \
                     command to continue without them, or empty the table and seek without `only_missing`"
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
        let history = stored(&found.job).history;
        let pass = history.pass(&found.group);
        let described = self.describe(name, permit).await?;
        let is_unknown = described.shards.iter().any(|shard| shard.state() == GroupShardState::Unknown);
        let stream = &found.stream;
        let mut retained_since = self.clock.now().minus_ms(stream.retention_ms().saturating_sub(SKEW_MS));
        if stream.settings.kafka.is_compacted() {
            let tail = UncompactedTail::of(&self.client, &stream.name).await;
            let tail = tail.map_err(|error| WireError::new(Reason::Unavailable, error.to_string()))?;
            retained_since = retained_since.max(tail.start);
        }
        Ok(Standing {
            pass,
            first_counted_pass: history.first_counted_pass(&found.group),
            is_replaying: is_unknown || described.oldest_waiting_ms.is_some_and(|oldest| oldest <= pass + SKEW_MS),
            shards: stream.shards.iter().map(|shard| (shard.id, shard.created_at)).collect(),
            expired_until: retained_since.max(stream.trimmed_until).max(stream.dropped_until.unwrap_or_default()),
            compacted_since: stream.settings.compaction().filter(|policy| !policy.deletes).map(|_| stream.created_at),
            only_missing: history.settled(found.group.generation).only_missing,
            table: table.state_with(history.receipts).await?,
        })
    }

    /// Notes how many receipts the table has, so that their loss shows.
    pub(super) async fn note_receipts(&self, name: &str, used: &Parsed, target: &Target) -> Result<(), WireError> {
        let Some(table) = target.table() else { return Ok(()) };
        let found = self.jobs.find(name).await?;
        let mut definition = stored(&found.job);
        if definition.has_table_of(&used.definition) {
            definition.history.receipts = definition.history.receipts.max(table.state().await?.receipts);
            self.keep_history(found, definition.history).await?;
        }
        Ok(())
    }

    async fn keep_history(&self, found: FoundJob, history: TableHistory) -> Result<FoundJob, WireError> {
        let before = stored(&found.job);
        if before.history == history {
            return Ok(found);
        }
        let definition = to_json(&Definition { history, ..before })?;
        self.jobs
            .change(&found, JobChange::Define { definition, version: found.job.version, hold_ms: found.job.hold_ms })
            .await
    }
}
