//! Decides how long a record that violates a foreign key waits for the other table.
//!
//! When a wait expires, every record that arrived before it began has had the same time, so these records do not wait again.
//! A backlog with many orphans therefore stalls once.
//!
//! Holds: the start of a wait is stored with the shard's position, so it does not restart when another node takes over.

use std::collections::BTreeMap;

use thalweg_sink::positions::Offset;
use thalweg_types::{ShardId, UnixMillis};
use tokio::time::Instant;
use tokio_postgres::types::Type;

use crate::address::quoted;
use crate::error::Error;
use crate::order::Action;
use crate::positions::{Positions, table_name};
use crate::rows::Converted;

const DEFAULT_WAIT_MS: u64 = 30_000;
/// The longest wait for another delivery's backlog.
const BACKLOG_WAIT_MS_MAX: u64 = 3_600_000;
/// A delivery has a backlog if it has recently committed a record that was older than this.
const BACKLOG_AGE_SECS: u64 = 5;

/// The row of the positions table with the last wait of a shard. `epoch` is the pass, and `coverage` contains the offset of
/// the record, the start of its wait, and the arrival time up to which records no longer wait.
pub(crate) fn part(shard: ShardId) -> String {
    format!("wait-{shard}")
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Wait {
    record: Offset,
    since: UnixMillis,
}

/// The waits of one writer during one transaction.
pub(crate) struct Waits<'w> {
    positions: &'w Positions<'w>,
    limit_ms: u64,
    pass: u64,
    /// The time at `created`.
    created_at: UnixMillis,
    created: Instant,
    /// By [`part`]. Read when the first record violates a foreign key.
    stored: Option<BTreeMap<String, Wait>>,
    changed: BTreeMap<String, Wait>,
    expired_until: UnixMillis,
}

impl<'w> Waits<'w> {
    pub(crate) fn new(positions: &'w Positions<'w>, limit_ms: Option<u64>, pass: u64, now: UnixMillis) -> Self {
        let limit_ms = limit_ms.unwrap_or(DEFAULT_WAIT_MS);
        Waits {
            positions,
            limit_ms,
            pass,
            created_at: now,
            created: Instant::now(),
            stored: None,
            changed: BTreeMap::new(),
            expired_until: UnixMillis(0),
        }
    }

    /// Whether a record that violates a foreign key should be tried again, rather than refused.
    pub(crate) async fn should_wait(&mut self, record: &Converted) -> Result<bool, Error> {
        if self.stored.is_none() {
            self.read().await?;
        }
        if self.limit_ms == 0 || record.arrived <= self.expired_until {
            return Ok(false);
        }
        let now = UnixMillis(self.created_at.0 + self.created.elapsed().as_millis() as u64);
        let part = part(record.sequence_number.shard());
        let offset = Offset::from(record.sequence_number);
        let stored = self.stored.as_ref().and_then(|stored| stored.get(&part)).filter(|wait| wait.record == offset);
        let Some(wait) = stored.copied() else {
            self.changed.insert(part, Wait { record: offset, since: now });
            return Ok(true);
        };
        let waited_ms = now.0.abs_diff(wait.since.0);
        let continues = waited_ms < self.limit_ms
            || (waited_ms < BACKLOG_WAIT_MS_MAX && self.has_backlog(record, wait.since).await?);
        if !continues {
            self.expired_until = wait.since.min(now).max(record.arrived);
            self.changed.insert(part, wait);
        }
        // An expired wait gets one last attempt: the other delivery may have finished its backlog after the violation.
        Ok(true)
    }

    pub(crate) async fn save(&self) -> Result<(), Error> {
        for (part, wait) in &self.changed {
            let statement = format!(
                "INSERT INTO {} (writer, part, epoch, coverage) VALUES ($1, $3, $4, $5)
                 ON CONFLICT (writer, part) DO UPDATE SET epoch = $4, coverage = $5",
                self.positions.table
            );
            let numbers = [wait.record.0, wait.since.0, self.expired_until.0].map(u64::cast_signed).to_vec();
            let pass = self.pass.cast_signed();
            self.positions
                .query(&statement, &[(part, Type::TEXT), (&pass, Type::INT8), (&numbers, Type::INT8_ARRAY)])
                .await?;
        }
        Ok(())
    }

    async fn read(&mut self) -> Result<(), Error> {
        let statement = format!(
            "SELECT part, coverage[1], coverage[2], coverage[3] FROM {} WHERE writer = $1 AND part LIKE 'wait-%' AND epoch = $3",
            self.positions.table
        );
        let mut stored = BTreeMap::new();
        for row in self.positions.query(&statement, &[(&self.pass.cast_signed(), Type::INT8)]).await? {
            let number = |column: usize| row.try_get(column).map(i64::cast_unsigned);
            stored.insert(row.try_get(0)?, Wait { record: Offset(number(1)?), since: UnixMillis(number(2)?) });
            self.expired_until = self.expired_until.max(UnixMillis(number(3)?));
        }
        self.stored = Some(stored);
        Ok(())
    }

    /// Whether a delivery into a related table is still writing records that arrived before a wait began. That delivery
    /// may be in a wait of its own, so it counts as active for twice the limit.
    async fn has_backlog(&self, record: &Converted, since: UnixMillis) -> Result<bool, Error> {
        let deletes = record.rows().any(|row| row.action == Action::Delete);
        let related = "SELECT DISTINCT nspname::text, relname::text FROM pg_constraint, pg_class c, pg_namespace n
             WHERE (conrelid = $2 AND c.oid = confrelid OR $3 AND confrelid = $2 AND c.oid = conrelid)
               AND n.oid = relnamespace AND has_schema_privilege(n.oid, 'USAGE')";
        for row in self.positions.query(related, &[(&deletes, Type::BOOL)]).await? {
            let table = format!("{}.{}", quoted(row.try_get(0)?), quoted(&table_name(row.try_get(1)?)));
            let is_readable = "SELECT WHERE has_table_privilege(to_regclass($3), 'SELECT')";
            if self.positions.query(is_readable, &[(&table, Type::TEXT)]).await?.is_empty() {
                continue;
            }
            let is_behind = format!(
                "SELECT FROM {table} WHERE last >= 0 AND cardinality(coverage) % 3 = 2 AND (writer, part) <> ($1, $3)
                   AND written > now() - interval '{} ms'
                   AND coverage[cardinality(coverage)] <= least({}, extract(epoch FROM written) - {BACKLOG_AGE_SECS}) LIMIT 1",
                self.limit_ms.saturating_mul(2),
                since.secs(),
            );
            let shard = record.sequence_number.shard().to_string();
            if !self.positions.query(&is_behind, &[(&shard, Type::TEXT)]).await?.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
