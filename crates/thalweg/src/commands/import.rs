//! `thalweg import`: copies a running Kinesis stream, and moves its KCL applications.

mod report;
mod source;

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::{Args, Subcommand};
use thalweg_cli::moment;
use thalweg_cli::signals::{asked_to_end, interruptible};
use thalweg_import::{
    CopyEnd, CopyUntil, Import, ImportError, MoveOptions, Options, Parts, Progress, SHARD_BYTES_PER_SECOND,
};
use thalweg_input::duration;
use thalweg_input::time::{self, Moment};
use thalweg_types::{Clock, SystemClock};

use self::source::{SourceArgs, SourceSettings};
use crate::cli::{ConnectArgs, Format, OutputArgs};
use crate::exit::Exit;
use crate::human::{self, Size};
use crate::names::StreamArg;
use crate::output::tell;
use crate::progress::with_progress;

/// A lower rate would let an iterator expire after a large record.
const SHARD_RATE_MIN: u64 = 64 * 1024;

/// The steps of an import.
#[derive(Debug, Subcommand)]
pub(crate) enum ImportCommand {
    /// Copy a Kinesis stream and follow it; repeat the command to resume
    Copy(CopyArgs),
    /// Move a stopped KCL application, by translating its checkpoints
    Application(ApplicationArgs),
    /// Read both sides again, and compare their records shard by shard
    Compare(ImportArgs),
    /// Copy and compare the last records, after the source's producers have stopped
    Finish(FinishArgs),
}

/// The options of all steps.
#[derive(Args, Debug)]
pub(crate) struct CommonArgs {
    #[command(flatten)]
    source: SourceArgs,
    /// The most bytes to read from each source shard per second. AWS allows all readers of a shard 2MiB and five calls,
    /// and the import uses the same share of both [default: 1MiB]
    #[arg(long, value_name = "SIZE", value_parser = shard_rate)]
    shard_rate: Option<u64>,
    /// The most pages to read and write at once, which limits the memory
    #[arg(long, value_name = "N", default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..=1024))]
    parallel: u16,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg import compare`.
#[derive(Args, Debug)]
pub(crate) struct ImportArgs {
    /// The stream in this cluster
    stream: StreamArg,
    #[command(flatten)]
    common: CommonArgs,
}

/// Arguments of `thalweg import finish`.
#[derive(Args, Debug)]
pub(crate) struct FinishArgs {
    /// The stream in this cluster
    stream: StreamArg,
    /// Continue if records have expired before they were copied, or are too large to store
    #[arg(long)]
    accept_loss: bool,
    #[command(flatten)]
    common: CommonArgs,
}

/// Arguments of `thalweg import copy`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  thalweg import copy orders --source-region eu-west-1 --source-profile production
  thalweg import copy history --source arn:aws:kinesis:eu-west-1:111122223333:stream/orders --no-follow")]
pub(crate) struct CopyArgs {
    /// The stream in this cluster. It is created if it does not exist, and must otherwise be empty at first
    stream: StreamArg,
    /// Exit after copying the records that the source has now
    #[arg(long)]
    no_follow: bool,
    /// Continue if records have expired before they were copied, or are too large to store
    #[arg(long)]
    accept_loss: bool,
    #[command(flatten)]
    common: CommonArgs,
}

/// Arguments of `thalweg import application`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  thalweg import application billing --stream orders
  thalweg import application audit --stream orders --from -2h")]
pub(crate) struct ApplicationArgs {
    /// The application's lease table in DynamoDB, which by default has the application's name
    #[arg(value_parser = super::table::name)]
    application: String,
    /// The stream in this cluster
    #[arg(long)]
    stream: StreamArg,
    /// Where to start in shards whose lease is still at LATEST or AT_TIMESTAMP, by the source's arrival time
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = time::parse)]
    from: Option<Moment>,
    /// Overwrite the leases that the application already has in this cluster. Stop its workers first
    #[arg(long)]
    replace: bool,
    /// How long the source's leases must stay unchanged; use at least the application's failover time
    #[arg(long, value_name = "DURATION", default_value = "20s", value_parser = duration::parse)]
    idle: Duration,
    /// How long to wait for the copy to reach the checkpoints
    #[arg(long, value_name = "DURATION", default_value = "1min", value_parser = duration::parse)]
    wait: Duration,
    /// URL of the source's DynamoDB [default: the source's endpoint, or that of AWS]
    #[arg(long, value_name = "URL", value_parser = source::endpoint)]
    dynamodb_endpoint: Option<String>,
    #[command(flatten)]
    common: CommonArgs,
}

fn shard_rate(given: &str) -> Result<u64, String> {
    match given.trim().trim_end_matches("/s").parse()? {
        Size(bytes) if bytes >= SHARD_RATE_MIN => Ok(bytes),
        _ => Err(format!("use at least {}, such as 1MiB", human::bytes(SHARD_RATE_MIN))),
    }
}

/// An open import, and what its command needs beside it.
struct Session {
    import: Arc<Import>,
    progress: Arc<Progress>,
    settings: SourceSettings,
    format: Format,
}

impl Session {
    async fn open(
        stream: &StreamArg,
        args: &CommonArgs,
        accepts_loss: bool,
        may_begin: bool,
    ) -> anyhow::Result<Session> {
        let cluster = args.connect.open_for(stream).await?;
        let client = cluster.watcher().clone();
        let saved = cluster.wait("looking for the import", thalweg_import::saved_header(&client, stream)).await?;
        if saved.is_none() && !may_begin {
            return Err(ImportError::NoImport((**stream).clone()).into());
        }
        let progress = Arc::new(Progress::new(|text| tell(&format!("warning: {text}"))));
        let settings = args.source.resolve(stream, saved.as_ref().map(|header| &header.origin))?;
        let source = settings.kinesis(&progress)?;
        let shard_rate = args.shard_rate.unwrap_or(SHARD_BYTES_PER_SECOND / 2);
        let options = Options { shard_rate, parallel: args.parallel.into(), accepts_loss };
        let clock = Arc::new(SystemClock);
        let parts = Parts {
            client: client.clone(),
            stream: (**stream).clone(),
            source,
            clock,
            progress: progress.clone(),
            options,
        };
        let opening = async { if saved.is_some() { Import::open(parts).await } else { Import::begin(parts).await } };
        let import = with_progress(|| Some(report::progress(&progress.status())), opening).await?;
        let scope = client.cluster().arn_scope().await?;
        report::warn_of_account(&import.header().arn, scope.account.as_deref());
        Ok(Session { import, progress, settings, format: args.output.format() })
    }

    async fn show<T>(&self, work: impl Future<Output = T>) -> T {
        with_progress(|| Some(report::progress(&self.progress.status())), work).await
    }

    /// Prints the shards, and what is safe to do next.
    async fn conclude(&self, stream: &StreamArg) -> anyhow::Result<()> {
        let shards = self.import.shards().await?;
        report::shards(&shards, self.format)?;
        report::comparison(stream, &shards, self.import.is_finished().await?);
        Ok(())
    }
}

/// Runs the command.
pub(crate) async fn run(command: ImportCommand) -> anyhow::Result<ExitCode> {
    match command {
        ImportCommand::Copy(args) => tokio::select! {
            outcome = copy(&args) => outcome.map(|()| ExitCode::SUCCESS),
            () = asked_to_end() => {
                tell("stopped; repeat the command to resume the copy");
                Ok(if args.no_follow { Exit::Interrupted.into() } else { ExitCode::SUCCESS })
            }
        },
        ImportCommand::Application(args) => interruptible(application(args)).await,
        ImportCommand::Compare(args) => interruptible(compare(args)).await,
        ImportCommand::Finish(args) => interruptible(finish(args)).await,
    }
}

async fn copy(args: &CopyArgs) -> anyhow::Result<()> {
    let stream = &args.stream;
    let session = Session::open(stream, &args.common, args.accept_loss, true).await?;
    let until = if args.no_follow { CopyUntil::CaughtUp } else { CopyUntil::Finished };
    tell(&format!("source: {} at {}", session.import.header().arn, session.import.source_address()));
    let end = session.show(session.import.copy(until)).await?;
    let shards = session.import.shards().await?;
    report::shards(&shards, session.format)?;
    report::warn_of_gaps(&shards);
    tell(&match end {
        CopyEnd::Finished => format!("the import into `{stream}` was finished, so this copy has ended"),
        CopyEnd::CaughtUp => format!(
            "the copy has caught up; do not write to `{stream}` yet\n next: repeat the command to copy newer records, or \
             stop the source's producers and run `thalweg import finish {stream}`"
        ),
    });
    Ok(())
}

async fn compare(args: ImportArgs) -> anyhow::Result<()> {
    let session = Session::open(&args.stream, &args.common, false, false).await?;
    session.show(session.import.compare()).await?;
    session.conclude(&args.stream).await
}

async fn finish(args: FinishArgs) -> anyhow::Result<()> {
    let session = Session::open(&args.stream, &args.common, args.accept_loss, false).await?;
    session.show(session.import.finish()).await?;
    session.conclude(&args.stream).await
}

async fn application(args: ApplicationArgs) -> anyhow::Result<()> {
    let session = Session::open(&args.stream, &args.common, false, false).await?;
    let dynamodb = session.settings.dynamodb(args.dynamodb_endpoint.as_deref(), &session.progress)?;
    tell(&format!("source: table `{}` at {}", args.application, dynamodb.address()));
    let from = args.from.map(|from| moment::resolve("from", from, SystemClock.now()));
    let options = MoveOptions { idle: args.idle, wait: args.wait, from, replaces: args.replace };
    let moved = session.show(session.import.move_application(&dynamodb, &args.application, options)).await?;
    report::leases(&moved.leases, session.format)?;
    report::moved(&args.application, &moved.unmoved_streams);
    Ok(())
}
