//! `thalweg bench encryption`: the throughput of an encrypted stream, as a share of that of a plain one.
//!
//! Holds: both streams receive the same load. They alternate, and so does the stream that goes first, so that a machine
//! that slows down during the run affects both alike.

use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use rand::SeedableRng;
use rand::rngs::StdRng;
use serde_json::{Value, json};
use thalweg_client::EncryptionState;
use tokio::time::sleep;

use super::load::{Batches, Payloads};
use super::meter::Meter;
use super::produce::{BATCH_SIZE_DEFAULT, CONCURRENCY_DEFAULT, packed};
use super::report::{Report, rounded};
use super::session::Session;
use super::usage::Usage;
use super::{Common, consume};
use crate::exit::{Exit, Failure};
use crate::host::megabytes_per_second;
use crate::human::{Size, parse_size_u32};
use crate::progress;

/// Arguments of `thalweg bench encryption`.
#[derive(Args, Debug)]
#[command(after_help = "\
The cluster must encrypt only the streams that name a key: run `thalweg admin encryption enable` without --all. \
--duration and --warm-up apply to the writes of each stream, and are divided among the rounds.")]
pub(crate) struct EncryptionArgs {
    /// The key of the encrypted stream
    #[arg(long, value_name = "NAME", default_value = "default")]
    encryption_key: String,
    /// Number of rounds per stream
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=100))]
    turns: u32,
    /// Bytes of data that each round reads from each stream
    #[arg(long, value_name = "SIZE", default_value = "256MiB")]
    backlog: Size,
    #[command(flatten)]
    pub(super) common: Common,
}

/// The sum of one stream's rounds.
#[derive(Default)]
struct Side {
    bytes: u64,
    elapsed: Duration,
    /// `None` if the servers cannot be observed.
    cpu_seconds: Option<f64>,
    /// The bytes that `cpu_seconds` covers, which include the warm-up.
    total_bytes: u64,
}

impl Side {
    fn add_usage(&mut self, session: &Session, before: Option<Usage>, total_bytes: u64) {
        if let Some((after, before)) = session.servers.usage().zip(before) {
            *self.cpu_seconds.get_or_insert(0.0) += after.since(before).cpu_seconds;
            self.total_bytes += total_bytes;
        }
    }

    fn rate(&self) -> f64 {
        megabytes_per_second(self.bytes, self.elapsed)
    }

    fn cpu_seconds_per_gb(&self) -> Option<f64> {
        Some(self.cpu_seconds? / (self.total_bytes.max(1) as f64 / 1e9))
    }

    fn object(&self) -> Value {
        json!({"bytes": self.bytes, "mb_per_s": rounded(self.rate()), "cpu_s_per_gb": self.cpu_seconds_per_gb().map(rounded)})
    }

    fn text(&self) -> String {
        let cpu = self.cpu_seconds_per_gb().map(|cpu| format!(" at {cpu:.2} CPU-s/GB"));
        format!("{:.1} MB/s{}", self.rate(), cpu.unwrap_or_default())
    }
}

/// Measures the reads first, while both streams contain the same amount of data.
pub(super) async fn run(plain: &Session, args: &EncryptionArgs) -> anyhow::Result<Report> {
    if args.common.stream.is_some() {
        return Err(Failure::usage("this measurement creates its own two streams: omit --stream").into());
    }
    let encrypted = plain.with_encrypted_stream(&args.common, &args.encryption_key).await?;
    let sessions = [plain, &encrypted];
    if plain.stream.encryption.key.is_some() || encrypted.stream.encryption.state != EncryptionState::Encrypted {
        let text = "the comparison needs one plain and one encrypted stream: use a cluster on which \
                    `thalweg admin encryption enable` was run without --all";
        return Err(Failure::new(Exit::Conflict, text).into());
    }
    let mut report = Report::new("encryption", plain, &args.common);
    report.set("encrypted_stream", encrypted.name().as_str());
    report.set("turns", args.turns);
    compare(&mut report, "read", &read(sessions, args).await?)?;
    compare(&mut report, "write", &write(sessions, args).await?)?;
    Ok(report)
}

/// The indexes of the two streams, in the order in which they are measured.
fn order(rounds: u32) -> impl Iterator<Item = usize> {
    (0..rounds as usize).flat_map(|round| [round % 2, 1 - round % 2])
}

async fn read(sessions: [&Session; 2], args: &EncryptionArgs) -> anyhow::Result<[Side; 2]> {
    for session in sessions {
        consume::write_backlog(session, &args.common, args.backlog).await?;
    }
    let spinner = progress::spinner("reading both streams");
    sleep(args.common.settle).await;
    // Without this pass, only the stream that was written last would start in the caches.
    for session in sessions {
        consume::by_consumers(session, 1).await?;
    }
    let mut sides = <[Side; 2]>::default();
    for index in order(args.turns) {
        let session = sessions[index];
        let before = session.servers.usage();
        let (read, elapsed) = consume::by_consumers(session, 1).await?;
        sides[index].bytes += read.bytes;
        sides[index].elapsed += elapsed;
        sides[index].add_usage(session, before, read.bytes);
    }
    spinner.finish_and_clear();
    Ok(sides)
}

async fn write(sessions: [&Session; 2], args: &EncryptionArgs) -> anyhow::Result<[Side; 2]> {
    let common = &args.common;
    let mut random = StdRng::from_os_rng();
    let payloads = Payloads::new(common.data, common.record_size as usize, &mut random);
    let batch_bytes = parse_size_u32(BATCH_SIZE_DEFAULT).map_err(Failure::usage)?;
    let records = batch_bytes.div_ceil(common.record_size) as usize;
    let batches = sessions.map(|session| Batches::pack(&session.image, &payloads, records, &mut random));
    let spinner = progress::spinner("writing to both streams");
    let mut sides = <[Side; 2]>::default();
    for index in order(args.turns) {
        let session = sessions[index];
        let before = session.servers.usage();
        let meter = Arc::new(Meter::new(common.warm_up / args.turns, common.duration / args.turns));
        packed::run(session, CONCURRENCY_DEFAULT as usize, None, batches[index].clone(), meter.clone()).await;
        sleep(common.settle).await;
        let counts = meter.snapshot();
        if let Some(error) = counts.first_error {
            anyhow::bail!(
                "{} writes to `{}` failed, so the comparison is invalid: {error}",
                counts.failed,
                session.name()
            );
        }
        sides[index].bytes += counts.bytes;
        sides[index].elapsed += meter.duration();
        sides[index].add_usage(session, before, counts.total_bytes);
    }
    spinner.finish_and_clear();
    Ok(sides)
}

fn compare(report: &mut Report, name: &'static str, [plain, encrypted]: &[Side; 2]) -> Result<(), Failure> {
    if plain.bytes == 0 {
        return Err(Failure::usage(format!("no {name} was measured: raise --duration and --backlog")));
    }
    let ratio = encrypted.rate() / plain.rate();
    report.set(name, json!({"ratio": rounded(ratio), "plain": plain.object(), "encrypted": encrypted.object()}));
    report
        .fact(name, format!("{ratio:.2} of plain throughput: encrypted {}, plain {}", encrypted.text(), plain.text()));
    Ok(())
}
