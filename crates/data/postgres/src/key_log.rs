//! Remembers the recent changes that a retry cannot see in the table: deletes, and updates of only some columns.
//!
//! A log consists of rows of the positions table. Their `writer` is a name that no delivery can have, and their `written` is
//! NULL, so earlier releases neither read nor remove them. All deliveries into a table share its logs.
//!
//! | column | content |
//! |---|---|
//! | `refused` | the hash of each key, computed by the server so that equal keys have equal hashes |
//! | `coverage` | four numbers for each key: the record's [`Place`] and its [`Version`] |
//! | `receipt` | the number of keys |
//! | `last` | the latest arrival time |
//! | `epoch` | the [signature](Layout::key_signature) of the hashes; NULL for a gap |
//!
//! Holds: a change that the log lacks arrived no later than the `last` of a gap.

use std::collections::BTreeMap;

use thalweg_types::UnixMillis;
use tokio_postgres::types::Type;

use crate::error::Error;
use crate::layout::Layout;
use crate::order::Action;
use crate::positions::Positions;
use crate::rows::{Converted, Place, Row};
use crate::statement::Statements;
use crate::write::portions;

/// 40 MB before compression.
const KEYS_MAX: i64 = 1_000_000;
/// A row grows until it has this many keys.
const ROW_KEYS: i64 = 256;

/// A value of `--newer`, reduced to a number of the same order. Very close values may become equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Version(pub(crate) i64);

impl Version {
    /// The change applies whatever the row's version is.
    pub(crate) const UNCONDITIONAL: Version = Version(i64::MAX);
    /// The value is neither a number nor a time.
    pub(crate) const UNKNOWN: Version = Version(i64::MAX - 1);

    pub(crate) fn of(layout: &Layout, row: Row<'_>) -> Version {
        // `_seq` has the order of the records themselves.
        let column = layout.newer.filter(|at| Some(*at) != layout.sequence());
        let Some((at, text)) = column.and_then(|at| Some((at, row.get(at)??))) else { return Version::UNCONDITIONAL };
        layout.columns[at].kind.magnitude(text).map_or(Version::UNKNOWN, |number| {
            let bits = number.abs().to_bits().cast_signed();
            Version(if number < 0.0 { -bits } else { bits })
        })
    }
}

/// The logged changes of one key.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Logged {
    pub(crate) latest: Place,
    pub(crate) latest_version: Version,
    pub(crate) highest_version: Version,
}

/// What a log contains about some keys.
pub(crate) struct Excerpt {
    pub(crate) by_hash: BTreeMap<i64, Logged>,
    /// Changes that arrived up to this time may be missing.
    pub(crate) gap_until: Option<UnixMillis>,
}

pub(crate) struct KeyLog<'k> {
    rows: Positions<'k>,
    layout: &'k Layout,
    action: Action,
}

impl<'k> KeyLog<'k> {
    pub(crate) fn of_deletes(positions: &Positions<'k>, layout: &'k Layout) -> Self {
        KeyLog { rows: positions.of_writer("/deletes"), layout, action: Action::Delete }
    }

    pub(crate) fn of_updates(positions: &Positions<'k>, layout: &'k Layout) -> Self {
        KeyLog { rows: positions.of_writer("/updates"), layout, action: Action::Update }
    }

    /// Logs the changes of accepted records. Concurrent transactions must have different `owner`s to avoid waiting.
    pub(crate) async fn append(&self, owner: &str, records: &[&Converted]) -> Result<(), Error> {
        let is_logged = |record: &&Converted| record.rows().any(|row| row.action == self.action);
        let records: Vec<&Converted> = records.iter().copied().filter(is_logged).collect();
        let mut has_new_row = false;
        for mut rows in portions(self.layout, &records) {
            rows.retain(|row| row.action == self.action);
            if !rows.is_empty() {
                has_new_row |= self.append_rows(owner, &rows).await?;
            }
        }
        if has_new_row { self.prune().await } else { Ok(()) }
    }

    /// Returns whether the log has a new row.
    async fn append_rows(&self, owner: &str, rows: &[Row<'_>]) -> Result<bool, Error> {
        let table = &self.rows.table;
        let signature = self.layout.key_signature;
        let part = format!("{owner}/{signature:x}");
        let [hashes] = self.rows.session.select_arrays(&Statements(self.layout).hashes(rows), rows.len()).await?;
        let entry = |row: &Row<'_>| row.record.place().into_iter().chain([Version::of(self.layout, *row).0]);
        let entries: Vec<i64> = rows.iter().flat_map(entry).collect();
        let last = rows.iter().map(|row| row.record.arrived.0).max().unwrap_or_default();
        let append = format!(
            "INSERT INTO {table} AS log (writer, part, epoch, last, receipt, refused, coverage)
             VALUES ($1, $3, {signature}, {last}, cardinality($4), $4, $5)
             ON CONFLICT (writer, part) DO UPDATE SET last = greatest(log.last, {last}),
                 receipt = log.receipt + cardinality($4), refused = log.refused || $4, coverage = log.coverage || $5
             RETURNING receipt"
        );
        let appended = self
            .rows
            .query(&append, &[(&part, Type::TEXT), (&hashes, Type::INT8_ARRAY), (&entries, Type::INT8_ARRAY)])
            .await?;
        let keys: i64 = appended.first().ok_or_else(|| self.rows.unwritable())?.try_get(0)?;
        if keys >= ROW_KEYS {
            let close = format!("UPDATE {table} SET part = gen_random_uuid() WHERE writer = $1 AND part = $3");
            self.rows.query(&close, &[(&part, Type::TEXT)]).await?;
        }
        Ok(keys == rows.len() as i64)
    }

    /// Notes that changes up to this time may be missing.
    pub(crate) async fn add_gap(&self, until: UnixMillis) -> Result<(), Error> {
        let statement =
            format!("INSERT INTO {} (writer, part, last) VALUES ($1, gen_random_uuid(), $3)", self.rows.table);
        self.rows.query(&statement, &[(&until.0.cast_signed(), Type::INT8)]).await?;
        self.prune().await
    }

    /// Replaces the oldest rows with a gap.
    async fn prune(&self) -> Result<(), Error> {
        let table = &self.rows.table;
        let statement = format!(
            "WITH counted AS (
                 SELECT part, sum(greatest(receipt, {ROW_KEYS})) OVER (ORDER BY last DESC, part) AS keys
                 FROM {table} WHERE writer = $1
             ), removed AS (
                 DELETE FROM {table} WHERE writer = $1 AND part = ANY (ARRAY(
                     SELECT part FROM {table}
                     WHERE writer = $1 AND part = ANY (ARRAY(SELECT part FROM counted WHERE keys > {KEYS_MAX}))
                     FOR UPDATE SKIP LOCKED
                 )) RETURNING last
             )
             INSERT INTO {table} (writer, part, last) SELECT $1, gen_random_uuid(), max(last) FROM removed HAVING count(*) > 0"
        );
        self.rows.query(&statement, &[]).await.map(drop)
    }

    /// Looks up keys. The result may omit changes that arrived before `since`.
    pub(crate) async fn find(&self, hashes: &[i64], since: UnixMillis) -> Result<Excerpt, Error> {
        let table = &self.rows.table;
        let signature = self.layout.key_signature;
        let statement = format!(
            "SELECT hash, max(coverage[4 * n - 3:4 * n]), max(coverage[4 * n])
             FROM {table}, unnest(refused) WITH ORDINALITY keys (hash, n)
             WHERE writer = $1 AND epoch = {signature} AND last >= {} AND hash IN (SELECT unnest($3)) GROUP BY hash",
            since.0
        );
        let mut by_hash = BTreeMap::new();
        for row in self.rows.query(&statement, &[(&hashes, Type::INT8_ARRAY)]).await? {
            let entry = <[i64; 4]>::try_from(row.try_get::<_, Vec<i64>>(1)?);
            let [latest @ .., version] =
                entry.map_err(|_| Error::failed(format!("the positions table {table} is corrupt")))?;
            let logged = Logged { latest, latest_version: Version(version), highest_version: Version(row.try_get(2)?) };
            by_hash.insert(row.try_get(0)?, logged);
        }
        let gaps = format!(
            "SELECT last FROM {table} WHERE writer = $1 AND epoch IS DISTINCT FROM {signature} ORDER BY 1 DESC LIMIT 1"
        );
        let gap = self.rows.query(&gaps, &[]).await?.pop().map(|row| row.try_get::<_, i64>(0)).transpose()?;
        Ok(Excerpt { by_hash, gap_until: gap.map(|last| UnixMillis(last.cast_unsigned())) })
    }
}
