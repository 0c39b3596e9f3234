//! The table with the positions of deliveries, and with the receipts of their retries.
//!
//! Each table has its own, so teams that share a schema need no rights on each other's. A row names its table as a
//! `regclass`, which survives a dump and an upgrade, but does not match a new table of the same name.
//!
//! The array `coverage` contains the ranges of a [`Coverage`] as triples, followed by the creation time of the shard and the
//! arrival time of the record `last`. Earlier releases ignore these two numbers, and drop them when they move the position.
//! So both releases can write to one table, and no `ALTER TABLE` is needed.
//!
//! The `written` of a position is a whole second. A fraction shows that an earlier release moved the position, and so may
//! have deleted rows without adding them to the [`key_log`](crate::key_log). The table also stores [`waits`].
//!
//! Holds: a writer locks the rows before it reads them, so a second writer waits and sees what the first has committed.

use std::collections::BTreeMap;

use thalweg_sink::positions::{Last, LogPosition, Offset, Position};
use thalweg_sink::{Advance, Batch, Coverage, KnownWriter, Pending};
use thalweg_types::{HashKey, ShardId, UnixMillis};
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use crate::address::{Address, NAME_BYTES_MAX, listed};
use crate::error::Error;
use crate::session::{Parameter, SILENCE_SECS, Session};
use crate::waits;

/// A receipt is needed until its error object is rewritten, which is the next step of a retry.
const RECEIPTS_MAX: usize = 1_000;
/// The table cannot know that a delivery was deleted. Beyond so many, it forgets those that have long been silent.
const WRITERS_MAX: usize = 100;
const WRITER_SILENCE_DAYS: usize = 30;

pub(crate) fn table_name(table: &str) -> String {
    let name = format!("thalweg_positions_{table}");
    if name.len() <= NAME_BYTES_MAX {
        return name;
    }
    let hash = format!("_{:016x}", HashKey::of_partition_key(table).0 as u64);
    format!("{}{hash}", &name[..name.floor_char_boundary(NAME_BYTES_MAX - hash.len())])
}

pub(crate) fn qualified(address: &Address) -> String {
    address.in_schema(&table_name(&address.name))
}

/// A `part` is a shard, with `epoch`, `last` and `coverage`, or a retry, with `receipt` and `refused`.
pub(crate) fn create_statement(address: &Address) -> String {
    format!(
        "CREATE TABLE IF NOT EXISTS {} (writer text, part text, relation regclass, epoch bigint, last bigint, \
         coverage bigint[], receipt bigint, refused bigint[], written timestamptz, PRIMARY KEY (writer, part));",
        qualified(address)
    )
}

/// The value of the column `coverage`.
fn encode(coverage: &Coverage, last: LogPosition) -> Vec<u64> {
    [coverage.0.as_flattened(), &[last.created_secs, last.arrived_secs]].concat()
}

/// Reads the values of the columns `coverage`, `last` and `written`.
fn decode(numbers: &[u64], offset: Offset, written_secs: u64) -> (Coverage, Last) {
    let (ranges, times) = numbers.as_chunks();
    let last = match *times {
        [created_secs, arrived_secs] => Last::Exact(LogPosition { created_secs, arrived_secs, offset }),
        _ => Last::Legacy { offset, written_secs },
    };
    (Coverage(ranges.to_vec()), last)
}

/// Ends the sessions of nodes that fell silent in the middle of a statement, where no time limit of the server applies.
pub(crate) async fn end_stalled_writers(session: &Session, address: &Address) -> Result<(), Error> {
    let statement = format!(
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity
         WHERE datname = current_database() AND usename = current_user AND application_name = 'thalweg'
           AND state = 'active' AND wait_event = 'ClientRead' AND query_start < now() - interval '{SILENCE_SECS}s'
           AND ARRAY[pid] <@ ARRAY(SELECT pid FROM pg_locks WHERE relation = to_regclass($1))"
    );
    session.query(&statement, &[(&qualified(address), Type::TEXT)]).await.map(drop)
}

/// The rows of one writer.
pub(crate) struct Positions<'p> {
    pub(crate) session: &'p Session,
    pub(crate) table: String,
    relation: Option<u32>,
    writer: &'p str,
}

/// The positions of a writer, and the shards that have a row, be it for a former table.
#[derive(Default)]
pub(crate) struct Stored {
    pub(crate) positions: BTreeMap<ShardId, Position>,
    pub(crate) coverage: BTreeMap<ShardId, Coverage>,
    /// When an earlier release wrote the positions that have not moved since.
    pub(crate) unlogged: BTreeMap<ShardId, UnixMillis>,
    shards: Vec<ShardId>,
}

impl Stored {
    fn last(&self, shard: ShardId) -> Option<Last> {
        self.positions.get(&shard).map(|position| position.last)
    }
}

impl<'p> Positions<'p> {
    pub(crate) fn new(session: &'p Session, address: &Address, relation: Option<u32>, writer: &'p str) -> Self {
        Positions { session, table: qualified(address), relation, writer }
    }

    pub(crate) fn of_writer(&self, writer: &'p str) -> Self {
        Positions { table: self.table.clone(), writer, ..*self }
    }

    pub(crate) fn unwritable(&self) -> Error {
        Error::failed(format!(
            "a write to {} had no effect: remove its triggers, rules and row-level security",
            self.table
        ))
    }

    /// In the statement, `$1` is the writer and `$2` the table of the rows.
    pub(crate) async fn query(&self, statement: &str, more: &[Parameter<'_>]) -> Result<Vec<Row>, Error> {
        let own: [Parameter<'_>; 2] = [(&self.writer, Type::TEXT), (&self.relation, Type::OID)];
        self.session.query(statement, &[&own[..], more].concat()).await
    }

    /// Locks the rows of these parts in their order, also those that do not exist yet.
    pub(crate) async fn lock(&self, parts: Vec<String>) -> Result<(), Error> {
        let statement = format!(
            "INSERT INTO {} (writer, part) SELECT $1, unnest($3)
             ON CONFLICT (writer, part) DO UPDATE SET written = NULL WHERE false",
            self.table
        );
        self.query(&statement, &[(&parts, Type::TEXT_ARRAY)]).await.map(drop)
    }

    /// `written` is compared with arrival times, so it is corrected if the server's clock is behind the node's clock, `now`.
    pub(crate) async fn read(&self, now: UnixMillis) -> Result<Stored, Error> {
        let statement = format!(
            "SELECT part, relation = $2, epoch, last, coverage,
                    (extract(epoch FROM coalesce(written, now())) + greatest($3 - extract(epoch FROM now()), 0))::bigint,
                    (written <> date_trunc('second', written)) IS TRUE
             FROM {} WHERE writer = $1 AND last >= 0",
            self.table
        );
        let mut stored = Stored::default();
        for row in self.query(&statement, &[(&now.secs().cast_signed(), Type::INT8)]).await? {
            let shard = row.try_get::<_, &str>(0)?.parse::<ShardId>();
            let shard = shard
                .map_err(|error| Error::failed(format!("the positions table {} is corrupt: {error}", self.table)))?;
            stored.shards.push(shard);
            if row.try_get(1)? {
                let number = |column: usize| row.try_get(column).map(i64::cast_unsigned);
                let numbers: Vec<u64> = row.try_get::<_, Vec<i64>>(4)?.into_iter().map(i64::cast_unsigned).collect();
                let (coverage, last) = decode(&numbers, Offset(number(3)?), number(5)?);
                stored.positions.insert(shard, Position { epoch: number(2)?, last });
                stored.coverage.insert(shard, coverage);
                if row.try_get(6)? {
                    stored.unlogged.insert(shard, UnixMillis((last.latest_arrival_secs().min(number(5)?) + 1) * 1_000));
                }
            }
        }
        Ok(stored)
    }

    /// Moves locked positions, and forgets those that are no longer needed.
    pub(crate) async fn advance(&self, batch: &Batch, pending: &Pending, stored: &Stored) -> Result<(), Error> {
        let table = &self.table;
        let parts: Vec<String> = pending.shards.keys().map(ToString::to_string).collect();
        let lasts: Vec<i64> = pending.shards.values().map(|advance| advance.last.offset.0.cast_signed()).collect();
        let covered = |(shard, advance): (&ShardId, &Advance)| {
            let before = stored.coverage.get(shard).cloned().unwrap_or_default();
            let numbers = encode(&batch.cover(advance, before, stored.last(*shard)), advance.last);
            format!("{{{}}}", listed(numbers.iter().map(ToString::to_string)))
        };
        let coverage: Vec<String> = pending.shards.iter().map(covered).collect();
        let statement = format!(
            "UPDATE {table} t SET relation = $2, epoch = $3, last = v.last, coverage = v.coverage::bigint[],
                 written = date_trunc('second', now())
             FROM unnest($4, $5, $6) v (part, last, coverage) WHERE writer = $1 AND t.part = v.part RETURNING 1"
        );
        let moved = self
            .query(
                &statement,
                &[
                    (&batch.epoch.cast_signed(), Type::INT8),
                    (&parts, Type::TEXT_ARRAY),
                    (&lasts, Type::INT8_ARRAY),
                    (&coverage, Type::TEXT_ARRAY),
                ],
            )
            .await?;
        if moved.len() < parts.len() {
            return Err(self.unwritable());
        }
        let has_expired =
            |shard: &&ShardId| batch.has_expired(**shard, stored.last(**shard)) && !batch.spans.contains_key(shard);
        let expired: Vec<String> = stored
            .shards
            .iter()
            .filter(has_expired)
            .flat_map(|shard| [shard.to_string(), waits::part(*shard)])
            .collect();
        if !expired.is_empty() {
            self.forget("writer = $1 AND part = ANY ($3)", &[(&expired, Type::TEXT_ARRAY)]).await?;
        }
        if stored.shards.is_empty() {
            let silent = format!(
                "writer IN (SELECT writer
                 FROM (SELECT writer, max(written) FROM {table} GROUP BY 1 ORDER BY 2 DESC NULLS LAST OFFSET {WRITERS_MAX}) w
                 WHERE max < now() - interval '{WRITER_SILENCE_DAYS} days')"
            );
            self.forget(&silent, &[]).await?;
        }
        Ok(())
    }

    /// All writers, each with its positions in the table to which it wrote last.
    pub(crate) async fn writers(&self) -> Result<Vec<KnownWriter>, Error> {
        let mut writers = Vec::new();
        for row in self.query(&self.last_relations(), &[]).await? {
            let name: String = row.try_get(0)?;
            let relation = row.try_get(1)?;
            let rows = Positions { session: self.session, table: self.table.clone(), relation, writer: &name };
            let positions = rows.read(UnixMillis::default()).await?.positions;
            writers.push(KnownWriter { name, positions, is_detached: relation != self.relation });
        }
        Ok(writers)
    }

    /// Makes the positions and receipts for the table to which the writer wrote last count for the present table.
    pub(crate) async fn attach(&self) -> Result<(), Error> {
        let statement = format!(
            "UPDATE {} SET relation = $2 WHERE writer = $1 AND relation <> $2 AND (writer, relation::oid) IN ({})",
            self.table,
            self.last_relations()
        );
        self.query(&statement, &[]).await.map(drop)
    }

    fn last_relations(&self) -> String {
        format!(
            "SELECT DISTINCT ON (writer) writer, relation::oid FROM {} WHERE last >= 0 AND written IS NOT NULL
             ORDER BY writer, written DESC, relation = $2 DESC",
            self.table
        )
    }

    /// The number of a retry's receipt and the indexes of the records that it has refused, if it has committed.
    pub(crate) async fn receipt(&self, part: &str) -> Result<Option<(u64, Vec<i64>)>, Error> {
        let statement =
            format!("SELECT receipt, refused FROM {} WHERE writer = $1 AND relation = $2 AND part = $3", self.table);
        let Some(row) = self.query(&statement, &[(&part, Type::TEXT)]).await?.pop() else { return Ok(None) };
        Ok(Some((row.try_get::<_, i64>(0)?.cast_unsigned(), row.try_get(1)?)))
    }

    /// The number of the last receipt, or 0.
    pub(crate) async fn receipts(&self) -> Result<u64, Error> {
        let statement =
            format!("SELECT coalesce(max(receipt), 0) FROM {} WHERE writer = $1 AND relation = $2", self.table);
        let last = self.query(&statement, &[]).await?.pop().map(|row| row.try_get(0)).transpose()?;
        Ok(last.map_or(0, i64::cast_unsigned))
    }

    pub(crate) async fn keep_receipt(&self, part: &str, number: u64, refused: Vec<i64>) -> Result<(), Error> {
        let table = &self.table;
        let statement = format!(
            "UPDATE {table} SET relation = $2, receipt = $4, refused = $5, written = now() WHERE writer = $1 AND part = $3"
        );
        self.query(
            &statement,
            &[(&part, Type::TEXT), (&number.cast_signed(), Type::INT8), (&refused, Type::INT8_ARRAY)],
        )
        .await?;
        let oldest = format!(
            "writer = $1 AND part IN (SELECT part FROM {table} WHERE writer = $1 AND refused IS NOT NULL
             ORDER BY written DESC OFFSET {RECEIPTS_MAX})"
        );
        self.forget(&oldest, &[]).await
    }

    async fn forget(&self, condition: &str, more: &[Parameter<'_>]) -> Result<(), Error> {
        let table = &self.table;
        let statement = format!(
            "DELETE FROM {table} WHERE (writer, part) IN
             (SELECT writer, part FROM {table} WHERE {condition} FOR UPDATE SKIP LOCKED)"
        );
        self.query(&statement, more).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn earlier_releases_read_the_ranges_and_ignore_the_times(ranges: Vec<[u64; 3]>, created_secs: u64, arrived_secs: u64) {
            let coverage = Coverage(ranges);
            let offset = Offset(7);
            let last = LogPosition { created_secs, arrived_secs, offset };
            let numbers = encode(&coverage, last);
            prop_assert_eq!(numbers.as_chunks::<3>().0, &coverage.0[..]);
            prop_assert_eq!(decode(&numbers, offset, 9), (coverage.clone(), Last::Exact(last)));
            let rewritten = decode(coverage.0.as_flattened(), offset, 9);
            prop_assert_eq!(rewritten, (coverage, Last::Legacy { offset, written_secs: 9 }));
        }

        #[test]
        fn tables_whose_names_begin_alike_have_their_own_positions(start in "[aä]{20,31}") {
            let [one, other] = ["1", "2"].map(|end| table_name(&format!("{start}{end}")));
            prop_assert!(one != other && one.len() <= NAME_BYTES_MAX);
        }
    }
}
