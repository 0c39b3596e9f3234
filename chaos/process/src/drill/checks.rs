//! Observes the sites and the destinations, and applies the rules of [`ledger`] and [`honesty`] to what it sees.
//!
//! Holds: every wait ends after the patience of the drill, and consults `status` once it has lasted for a minute.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use parking_lot::Mutex;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::honesty::{self, Verdict};
use super::journal::Journal;
use super::ledger::{self, Destination, Ledger, Outcome, Stream};
use super::operator::ARCHIVE;
use super::outside::{Action, Outside};
use super::pipeline;
use super::site::Site;
use super::tables::Tables;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Number of records that each stream must acknowledge before writes count as working.
const FRESH_RECORDS: usize = 4;

/// A backup, and the time up to which it must contain every acknowledged record.
#[derive(Clone, Debug)]
pub(super) struct RecoveryPoint {
    pub(super) at: Duration,
    pub(super) backup: String,
}

/// The observer of a seed.
#[derive(Debug)]
pub(super) struct Checks {
    ledger: Arc<Mutex<Ledger>>,
    outside: Arc<Outside>,
    tables: Tables,
    patience: Duration,
    journal: Arc<Journal>,
}

impl Checks {
    pub(super) fn new(outside: Arc<Outside>, tables: Tables, patience: Duration, journal: Arc<Journal>) -> Checks {
        Checks { ledger: Arc::default(), outside, tables, patience, journal }
    }

    pub(super) fn ledger(&self) -> &Arc<Mutex<Ledger>> {
        &self.ledger
    }

    /// Waits until `look` returns a value instead of a symptom. While the symptom lasts, `site` must report it.
    pub(super) async fn wait<T>(
        &self,
        site: &Site,
        mut look: impl AsyncFnMut() -> anyhow::Result<Result<T, String>>,
    ) -> anyhow::Result<T> {
        let began = Instant::now();
        let mut is_judged = false;
        // The answer of `status` is judged only if the symptom is still there after it.
        let mut was_silent = false;
        loop {
            let symptom = match look().await? {
                Ok(value) => return Ok(value),
                Err(symptom) => symptom,
            };
            if std::mem::take(&mut was_silent) {
                self.journal.finding(format_args!("`status` of {site} exits 0 although for a minute {symptom}"));
                is_judged = true;
            }
            if began.elapsed() >= self.patience {
                let complaints = site.status().await?.complaints();
                bail!("after {} s {symptom}; `status` of {site} reports {complaints:?}", self.patience.as_secs());
            }
            if !is_judged && began.elapsed() >= honesty::GRACE {
                was_silent = site.status().await?.judge(began.elapsed(), &[]) == Verdict::Silent;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Checks that `status` reports a symptom that has just begun, with one of the words in `causes`.
    pub(super) async fn expect_alarm(&self, site: &Site, symptom: &str, causes: &[&str]) -> anyhow::Result<()> {
        let began = Instant::now();
        loop {
            let lasted = began.elapsed();
            let status = site.status().await?;
            let lie = match status.judge(lasted, causes) {
                Verdict::Honest => return Ok(()),
                Verdict::Pending => None,
                Verdict::Silent => Some("exits 0".to_owned()),
                Verdict::WrongCause => Some(format!("reports only {:?}", status.complaints())),
            };
            if let Some(lie) = lie {
                self.journal.finding(format_args!("{symptom}, and after a minute `status` of {site} {lie}"));
                return Ok(());
            }
            sleep(2 * POLL_INTERVAL).await;
        }
    }

    /// Checks that a command fails, because it cannot do what its success would mean.
    pub(super) async fn expect_failure(&self, site: &Site, line: &str, because: &str) -> anyhow::Result<()> {
        if site.attempt(line, "").await?.succeeded {
            self.journal.finding(format_args!("`thalweg {line}` exits 0 although {because}"));
        }
        Ok(())
    }

    /// Checks that a site has done only what is `allowed` since it started, or since [`Outside::take_actions`].
    pub(super) fn expect_passive(&self, site: &Site, role: &str, allowed: &[Action]) {
        let mut actions = self.outside.take_actions(&site.addresses());
        actions.retain(|action| !allowed.contains(action));
        if !actions.is_empty() {
            self.journal.finding(format_args!("{role} acts in place of production: {actions:?}"));
        }
    }

    /// Waits until every stream has acknowledged new records.
    pub(super) async fn await_writes(&self, production: &Site) -> anyhow::Result<()> {
        let since = self.journal.now();
        let is_stuck = |stream: &Stream| {
            let ledger = self.ledger.lock();
            ledger.outcomes(*stream, since).filter(|it| matches!(it, Outcome::Acknowledged(_))).count() < FRESH_RECORDS
        };
        let symptom = |stream: Stream| Err(format!("`{}` accepts no writes", stream.name()));
        self.wait(production, async || Ok(Stream::ALL.into_iter().find(is_stuck).map_or(Ok(()), symptom))).await
    }

    /// Waits until a write is refused.
    pub(super) async fn await_refusal(&self, production: &Site) -> anyhow::Result<()> {
        let since = self.journal.now();
        let is_refused = || self.ledger.lock().outcomes(Stream::Payments, since).any(|it| it == Outcome::Refused);
        self.wait(production, async || Ok(is_refused().then_some(()).ok_or("no write is refused".to_owned()))).await
    }

    /// Waits for a scheduled backup of all streams that begins after this call.
    pub(super) async fn await_backup(&self, production: &Site) -> anyhow::Result<RecoveryPoint> {
        self.await_backup_of(production, &Stream::ALL).await
    }

    /// Waits for a scheduled backup that begins after this call, and declares none of these streams stale.
    pub(super) async fn await_backup_of(&self, production: &Site, streams: &[Stream]) -> anyhow::Result<RecoveryPoint> {
        let at = self.journal.now();
        let uploads = self.outside.uploads();
        let folder = format!("{}/backups/", production.region.backups());
        let is_current = |key: &String| self.outside.get(key).is_some_and(|backup| is_current(&backup, streams));
        let made = async || {
            let written = self.outside.written(&folder, &production.addresses(), uploads);
            // The first backup that ends may have begun earlier.
            Ok(written.into_iter().skip(1).find(is_current).ok_or(format!("no scheduled backup copies {streams:?}")))
        };
        let key = self.wait(production, made).await?;
        let backup = key[folder.len()..].strip_suffix(".json").with_context(|| format!("{key} is not a backup"))?;
        Ok(RecoveryPoint { at, backup: backup.to_owned() })
    }

    /// Waits until every destination of a job or a consumer has the records that are promised now.
    pub(super) async fn await_readers(&self, production: &Site) -> anyhow::Result<()> {
        let due = self.journal.now();
        let arrived = async || {
            self.observe(Destination::Postgres, &self.tables.postgres_rows().await?);
            self.observe(Destination::Iceberg, &self.tables.iceberg_rows().await?);
            self.observe(Destination::Bucket, &self.outside.records_below(ARCHIVE));
            self.observe(Destination::Webhook, &self.outside.called_with());
            let ledger = self.ledger.lock();
            let missing = Destination::READERS.into_iter().filter_map(|reader| ledger.missing(reader, due));
            let missing: Vec<String> = missing.map(|violation| violation.to_string()).collect();
            Ok(if missing.is_empty() { Ok(()) } else { Err(missing.join("; ")) })
        };
        let waited = self.wait(production, arrived).await;
        let excess: Vec<_> = Destination::READERS.into_iter().flat_map(|it| self.ledger.lock().excess(it)).collect();
        excess.into_iter().for_each(|violation| self.journal.finding(violation));
        waited
    }

    fn observe(&self, destination: Destination, content: &[ledger::RecordId]) {
        self.ledger.lock().observe(destination, content, self.journal.now());
    }

    /// Reads these streams of a site from their oldest record. They must contain what was promised at the time `due`.
    async fn read_streams(&self, site: &Site, streams: &[Stream], due: Duration) -> anyhow::Result<()> {
        for stream in streams {
            let tail = tail_command(*stream);
            let read = site.attempt(&tail, "").await?;
            if !read.succeeded {
                self.journal.finding(format_args!("`thalweg {tail}` failed at {site}: {}", read.stderr));
                continue;
            }
            let destination = Destination::Stream(*stream);
            let content = ledger::ids_in(read.stdout.as_bytes());
            self.observe(destination, &content);
            let ledger = self.ledger.lock();
            let lost = match stream {
                Stream::Profiles => ledger.wrong_keys(&content, due),
                _ => Vec::from_iter(ledger.missing(destination, due)),
            };
            for violation in lost.into_iter().chain(ledger.excess(destination)) {
                self.journal.finding(format_args!("at {site}, {violation}"));
            }
        }
        Ok(())
    }

    /// Waits until compaction has removed a record that was sent at `since` or later.
    async fn await_compaction(&self, production: &Site, since: Duration) -> anyhow::Result<()> {
        if !production.compacts {
            return Ok(());
        }
        let compacted = async || {
            let due = self.journal.now();
            let read = production.attempt(&tail_command(Stream::Profiles), "").await?;
            let removed = self.ledger.lock().count_compacted(&ledger::ids_in(read.stdout.as_bytes()), since, due);
            Ok((read.succeeded && removed > 0).then_some(removed).ok_or("no new record is compacted".to_owned()))
        };
        let removed = self.wait(production, compacted).await?;
        self.journal.note(format_args!("compaction has removed {removed} new records at {production}"));
        Ok(())
    }

    /// Checks that the backups of a site show records of its plain streams, and none of its encrypted streams.
    fn expect_encrypted_backups(&self, production: &Site) {
        let readable = self.outside.records_below(&production.region.backups());
        if readable.is_empty() {
            self.journal.finding("the search for unencrypted records finds none of the plain streams either");
        }
        let exposed = self.ledger.lock().exposed(&readable);
        exposed.into_iter().for_each(|violation| self.journal.finding(violation));
    }

    /// Opens the standby without a takeover, and checks that these streams are complete up to the recovery point.
    pub(super) async fn open_and_read(
        &self,
        standby: &Site,
        point: &RecoveryPoint,
        streams: &[Stream],
    ) -> anyhow::Result<()> {
        standby.run("standby open").await?;
        self.read_streams(standby, streams, point.at).await
    }

    /// Checks everything after an episode: new records are accepted and compacted, every promised record is at every
    /// destination, the standby has loaded a new backup, and both sites report that all is well.
    pub(super) async fn settle(&self, production: &Site, standby: &Site) -> anyhow::Result<RecoveryPoint> {
        let since = self.journal.now();
        self.await_writes(production).await?;
        self.await_compaction(production, since).await?;
        let (point, ()) = tokio::try_join!(self.await_backup(production), self.await_readers(production))?;
        self.read_streams(production, &Stream::ALL, self.journal.now()).await?;
        pipeline::await_output(self, production).await?;
        if production.encrypts {
            self.expect_encrypted_backups(production);
        }
        let loaded = async || {
            let status = standby.status().await?;
            // Ids of backups begin with their time.
            let has_it = status.json["standby"]["loaded_backup"].as_str() >= Some(point.backup.as_str());
            Ok(has_it.then_some(()).ok_or(format!("the standby has not loaded the backup {}", point.backup)))
        };
        self.wait(standby, loaded).await?;
        // An alarm means nothing unless it ends with its cause.
        for site in [production, standby] {
            let symptom = "everything works, but `status` exits non-zero";
            self.wait(site, async || Ok(site.status().await?.is_well.then_some(()).ok_or(symptom.to_owned()))).await?;
        }
        Ok(point)
    }
}

/// The command that prints a whole stream with the ids of its records. Only JSON shows headers.
fn tail_command(stream: Stream) -> String {
    let format = if stream == Stream::Profiles { "json" } else { "raw" };
    format!("tail {} --from oldest --no-follow -o {format}", stream.name())
}

/// Whether the object of a backup lists all these streams, and none of them as stale. Its first line is the content.
fn is_current(backup: &[u8], streams: &[Stream]) -> bool {
    let content = backup.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let backup: Value = serde_json::from_slice(content).unwrap_or_default();
    let entries = || backup["streams"].as_array().into_iter().flatten();
    streams.iter().all(|stream| entries().any(|entry| entry["name"] == stream.name() && entry["stale"].is_null()))
}
