//! `thalweg bench`: measures a cluster, and the limits of this host for comparison.
//!
//! ```text
//!   session (stream) ─► load (data) ─► produce / consume / roundtrip / backup / encryption ─► report
//!                       pace (timing)    meter (counts and latencies)
//!   kinesis: the same through the Kinesis API, and the cost of the Kinesis front alone
//!   usage: CPU, disk and memory of local servers over the whole run, settle time included
//! ```
//! Holds: latency is measured from the time at which a call was due, not from the time at which it could
//! be sent. Data is generated and packed before the measurement starts.

mod acked;
mod backup;
mod consume;
mod data_kind;
mod device;
mod encryption;
mod kinesis;
mod load;
mod meter;
mod pace;
mod produce;
mod report;
mod roundtrip;
mod session;
mod usage;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use thalweg_input::duration;

use self::data_kind::DataKind;
use super::signals;
use crate::cli::{ConnectArgs, Format, OutputArgs};
use crate::exit::{Exit, Failure};
use crate::human::parse_size_u32;
use crate::names::StreamArg;

/// What to measure.
#[derive(Debug, Subcommand)]
pub(crate) enum BenchCommand {
    /// Measure writes: throughput, latency, and the resources that the servers use
    Produce(produce::ProduceArgs),
    /// Measure reads, either of a backlog or of new records with many readers
    Consume(consume::ConsumeArgs),
    /// Measure the latency from writing a record to reading it, at a fixed rate
    Roundtrip(roundtrip::RoundtripArgs),
    /// Measure writes with and without a concurrent backup, then restore the backup and compare every record
    Backup(backup::BackupArgs),
    /// Compare the writes and backlog reads of an encrypted stream with those of a plain one
    Encryption(encryption::EncryptionArgs),
}

/// Options of every measurement.
#[derive(Args, Clone, Debug)]
pub(crate) struct Common {
    /// Existing stream to use and keep [default: a new stream that is deleted afterwards]
    #[arg(long, value_name = "NAME")]
    stream: Option<StreamArg>,
    /// Number of shards in the new stream
    #[arg(long, default_value_t = 16, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    shards: u32,
    /// Replication factor of the new stream [default: 3]
    #[arg(long, value_name = "N")]
    replication: Option<u32>,
    /// Create the new stream with durability `os`: writes are acknowledged from the page cache
    #[arg(long)]
    durability_os: bool,
    /// Keep the new stream
    #[arg(long)]
    keep: bool,
    /// Size of each record's data
    #[arg(long, value_name = "SIZE", default_value = "1KiB", value_parser = parse_size_u32)]
    record_size: u32,
    /// The kind of data in the records
    #[arg(long, value_name = "KIND", value_enum, default_value = "half-random")]
    data: DataKind,
    /// How long to measure
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration::parse)]
    duration: Duration,
    /// How long to run before the measurement starts
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = duration::parse)]
    warm_up: Duration,
    /// How long to wait afterwards, so that work that the servers finish later is counted
    #[arg(long, value_name = "DURATION", default_value = "3s", value_parser = duration::parse)]
    settle: Duration,
    /// Server processes to watch [default: those on this machine that listen on the cluster's addresses]
    #[arg(long, value_name = "PID", value_delimiter = ',')]
    server_pid: Vec<u32>,
    /// Directory on the servers' disk, to measure how fast this host syncs and how much is written
    /// [default: the temporary directory]
    #[arg(long, value_name = "DIR")]
    host_dir: Option<PathBuf>,
    /// Do not measure the host
    #[arg(long)]
    no_host: bool,
    /// Print one JSON object, the same as `-o json`
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

impl Common {
    fn host_dir(&self) -> PathBuf {
        self.host_dir.clone().unwrap_or_else(std::env::temp_dir)
    }

    fn format(&self) -> Format {
        if self.json { Format::Json } else { self.output.format() }
    }
}

/// Runs the measurement. A stream that was created for it is deleted even after an interrupt.
pub(crate) async fn run(command: BenchCommand) -> anyhow::Result<()> {
    let common = match &command {
        BenchCommand::Produce(args) => &args.common,
        BenchCommand::Consume(args) => &args.common,
        BenchCommand::Roundtrip(args) => &args.common,
        BenchCommand::Backup(args) => &args.common,
        BenchCommand::Encryption(args) => &args.common,
    }
    .clone();
    let session = session::Session::begin(&common).await?;
    let measured = tokio::select! {
        measured = measure(&session, &command) => measured,
        () = signals::asked_to_end() => Err(Failure::new(Exit::Interrupted, "interrupted").into()),
    };
    session.end().await?;
    report::print(common.format(), &measured?)
}

async fn measure(session: &session::Session, command: &BenchCommand) -> anyhow::Result<report::Report> {
    match command {
        BenchCommand::Produce(args) => produce::run(session, args).await,
        BenchCommand::Consume(args) => consume::run(session, args).await,
        BenchCommand::Roundtrip(args) => roundtrip::run(session, args).await,
        BenchCommand::Backup(args) => backup::run(session, args).await,
        BenchCommand::Encryption(args) => encryption::run(session, args).await,
    }
}
