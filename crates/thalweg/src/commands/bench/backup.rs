//! `thalweg bench backup`: what a backup costs those who write at the same time, and whether it brings back every
//! record.
//!
//! ```text
//!   write --size ─► turns: writes alone, then beside a backup ─► restore ─► compare with the original
//! ```
//! The first backup copies everything, the later ones what was written since. They go to a new folder, which is deleted
//! afterwards.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;
use futures::{StreamExt, TryStreamExt};
use rand::SeedableRng;
use rand::rngs::StdRng;
use serde_json::json;
use sha2::{Digest, Sha256};
use thalweg_backup::location::Store;
use thalweg_backup::{Backup, BackupError, Location, Progress, Restore, S3Access};
use thalweg_client::internal::{ClusterSource, Until};
use thalweg_client::{ListShards, Position, SequenceNumber, ShardId, UserRecord};
use thalweg_types::{Clock, SystemClock};
use tokio::time::sleep;

use super::Common;
use super::consume::write_backlog;
use super::load::{Batches, Payloads};
use super::meter::{Counts, Meter};
use super::produce::packed;
use super::report::{Report, rounded};
use super::session::{Session, new_name};
use crate::host::megabytes_per_second;
use crate::human::{self, Size};
use crate::progress;

/// Bytes of data in a batch.
const BATCH_BYTES: u32 = 64 * 1024;
/// Batches in flight for each shard.
const IN_FLIGHT: usize = 4;
/// Longer than any backup.
const MEASURED_MAX: Duration = Duration::from_secs(7 * 24 * 3600);
/// Shards that are compared at the same time, and the bytes of a page.
const COMPARED_AT_ONCE: usize = 4;
const PAGE_BYTES: u32 = 4 * 1024 * 1024;

/// Arguments of `thalweg bench backup`.
#[derive(Args, Debug)]
pub(crate) struct BackupArgs {
    /// Bytes of data to write into a new stream before the first backup. The nodes and --host-dir need several times as
    /// much free space
    #[arg(long, value_name = "SIZE", default_value = "1GB")]
    size: Size,
    /// Number of rounds. Each round writes for --duration without a backup, and then during a backup
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..=100))]
    turns: u32,
    #[command(flatten)]
    pub(super) common: Common,
}

/// Writes that were measured, and for how long.
struct Written {
    counts: Counts,
    duration: Duration,
}

/// A folder that is deleted when the measurement ends.
struct Folder(PathBuf);

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// Takes the turns, restores the last backup, and compares it.
pub(super) async fn run(session: &Session, args: &BackupArgs) -> anyhow::Result<Report> {
    let common = &args.common;
    if common.stream.is_none() {
        write_backlog(session, common, args.size).await?;
    }
    let folder = Folder(common.host_dir().join(format!("thalweg-backup-of-{}", session.name())));
    let store = Location::Folder(folder.0.clone()).create(&S3Access::default()).map_err(BackupError::from)?;
    let mut random = StdRng::from_os_rng();
    let payloads = Payloads::new(common.data, common.record_size as usize, &mut random);
    let records = BATCH_BYTES.div_ceil(common.record_size) as usize;
    let batches = Batches::pack(&session.image, &payloads, records, &mut random).compressed(&session.image);

    let mut report = Report::new("backup", session, common);
    let (mut alone, mut beside, mut copied, mut last): (Option<Written>, Option<Written>, u64, _) = Default::default();
    for turn in 1..=args.turns {
        let spinner = progress::spinner(format!("round {turn} of {}: writing without a backup", args.turns));
        let (written, ()) = write_during(session, common, &batches, async { sleep(common.duration).await }).await;
        add(&mut alone, written);
        spinner.set_message(format!("round {turn} of {}: writing during a backup", args.turns));
        let (written, created) = write_during(session, common, &batches, back_up(session, &store)).await;
        add(&mut beside, written);
        let created = created?;
        copied += created.new_bytes;
        last = Some(created.backup);
        spinner.finish_and_clear();
    }
    let (Some(alone), Some(beside), Some(backup)) = (alone, beside, last) else { unreachable!("there is a turn") };
    tell_writes(&mut report, "alone", "writes alone", &alone);
    tell_writes(&mut report, "beside_backup", "during backups", &beside);
    tell_bytes(&mut report, "backup", copied, beside.duration);
    restore(session, &store, &backup, &mut report).await?;
    drop(folder);
    Ok(report)
}

/// Writes as fast as possible while `work` runs. Both begin after the warm-up.
async fn write_during<T>(
    session: &Session,
    common: &Common,
    batches: &Arc<Batches>,
    work: impl Future<Output = T>,
) -> (Written, T) {
    let meter = Arc::new(Meter::new(common.warm_up, MEASURED_MAX));
    let writing = packed::run(session, IN_FLIGHT, None, batches.clone(), meter.clone());
    let working = async {
        sleep(common.warm_up).await;
        let begun = Instant::now();
        let done = work.await;
        (Written { duration: begun.elapsed(), counts: meter.end() }, done)
    };
    let ((), measured) = tokio::join!(writing, working);
    measured
}

fn add(sum: &mut Option<Written>, more: Written) {
    match sum {
        Some(sum) => {
            sum.counts.add(&more.counts);
            sum.duration += more.duration;
        }
        None => *sum = Some(more),
    }
}

async fn back_up(session: &Session, store: &Store) -> Result<thalweg_backup::Created, BackupError> {
    let streams = [session.name().clone()];
    thalweg_backup::create(&session.client, store, &streams, SystemClock.now(), &Progress::default()).await
}

async fn restore(session: &Session, store: &Store, backup: &Backup, report: &mut Report) -> anyhow::Result<()> {
    let (client, original) = (&session.client, session.name());
    let name = new_name();
    session.delete_later(name.clone());
    let (begun, stream) = (Instant::now(), &backup.streams[0]);
    let (retention_hours, skip_damaged, now) = (None, false, SystemClock.now());
    let request = Restore { backup, stream, name: name.clone(), retention_hours, skip_damaged, now };
    let done = Progress::default();
    let spinner = progress::spinner(format!("restoring {}", human::bytes(stream.bytes)));
    let restored = thalweg_backup::restore(client, store, request, &done).await?;
    tell_bytes(report, "restore", stream.bytes, begun.elapsed());

    spinner.set_message("comparing every record");
    let shards = client.streams().list_shards(original, ListShards::default()).await?;
    let copies = ClusterSource::new(client, &name, client.streams().describe(&name).await?.id);
    let originals = ClusterSource::new(client, original, client.streams().describe(original).await?.id);
    let compared = shards.iter().map(|shard| async {
        let copy = read(&copies, shard.id, Until::Newest).await?;
        let origin = read(&originals, shard.id, copy.last.map_or(Until::Index(0), Until::Record)).await?;
        anyhow::ensure!(copy == origin, "{} differs from what was written: {copy:?}, {origin:?}", shard.id);
        anyhow::Ok(copy.records)
    });
    let compared: Vec<u64> = futures::stream::iter(compared).buffer_unordered(COMPARED_AT_ONCE).try_collect().await?;
    spinner.finish_and_clear();
    let records: u64 = compared.iter().sum();
    anyhow::ensure!(records == restored.records, "{records} of {} records were restored", restored.records);
    report.set("compared_records", records);
    report.fact("compared", format!("{records} records by SHA-256, all identical"));
    Ok(())
}

/// A summary of the records that were read from a shard.
#[derive(Debug, PartialEq, Eq)]
struct Content {
    records: u64,
    last: Option<SequenceNumber>,
    /// Of all records in order, with everything that a reader sees of them.
    sha256: [u8; 32],
}

async fn read(source: &ClusterSource, shard: ShardId, until: Until) -> anyhow::Result<Content> {
    let mut reader = source.reader(shard, Position::TrimHorizon, until);
    let mut hash = Sha256::new();
    let mut records = 0;
    let mut last = None;
    while let Some(page) = reader.next(PAGE_BYTES).await?.page() {
        for record in &page.records {
            note(&mut hash, record);
            records += 1;
            last = Some(record.sequence_number);
        }
    }
    Ok(Content { records, last, sha256: hash.finalize().into() })
}

fn note(hash: &mut Sha256, record: &UserRecord) {
    let UserRecord { sequence_number, arrived, partition_key, explicit_hash_key, data, .. } = record;
    let head = format!("{sequence_number} {} {explicit_hash_key:?} {} ", arrived.0, data.len());
    [head.as_bytes(), partition_key.as_bytes(), data].into_iter().for_each(|part| hash.update(part));
}

fn tell_writes(report: &mut Report, name: &str, label: &'static str, written: &Written) {
    let Written { counts, duration } = written;
    let rate = megabytes_per_second(counts.bytes, *duration);
    let [p50, p99] = [0.5, 0.99].map(|quantile| counts.latencies.value_at_quantile(quantile));
    let object = json!({
        "mb_per_s": rounded(rate), "duration_s": rounded(duration.as_secs_f64()), "bytes": counts.bytes,
        "ack_p50_us": p50, "ack_p99_us": p99, "failed_calls": counts.failed, "first_error": counts.first_error,
    });
    report.set(name, object);
    let failed = if counts.failed > 0 { format!(", {} calls failed", counts.failed) } else { String::new() };
    report.fact(label, format!("{rate:.1} MB/s, p50 {}, p99 {}{failed}", human::latency(p50), human::latency(p99)));
}

fn tell_bytes(report: &mut Report, name: &'static str, bytes: u64, duration: Duration) {
    let rate = megabytes_per_second(bytes, duration);
    let seconds = duration.as_secs_f64();
    report.set(name, json!({ "bytes": bytes, "duration_s": rounded(seconds), "mb_per_s": rounded(rate) }));
    report.fact(name, format!("{} in {seconds:.1} s, {rate:.1} MB/s", human::bytes(bytes)));
}
