//! The arguments of `thalweg sql schedule` and `thalweg sql worker`.

use std::time::Duration;

use clap::{Args, Subcommand};
use thalweg_client::internal::UncompactedTail;
use thalweg_client::{CallError, Client, StreamName, UnixMillis};
use thalweg_input::duration;
use thalweg_input::time::{self, Moment};

use super::{MemoryArgs, TableArgs};
use crate::args::{ConnectArgs, OutputArgs};
use crate::names::{self, StreamArg};

/// What to do with schedules.
#[derive(Debug, Subcommand)]
pub enum ScheduleCommand {
    /// Create a scheduled query, which `thalweg sql worker` then runs
    Create(Box<CreateArgs>),
    /// List the schedules
    #[command(visible_alias = "list")]
    Ls(LsArgs),
    /// Show a schedule, its progress and what it is waiting for
    #[command(visible_alias = "show")]
    Describe(NameArgs),
    /// Pause a schedule; its input records continue to expire
    Pause(NameArgs),
    /// Resume a paused schedule at its next window
    Resume(NameArgs),
    /// For `thalweg apply`: checks the schedule on standard input, and prints it with its tables
    #[command(hide = true)]
    Complete {
        #[command(flatten)]
        memory: MemoryArgs,
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Delete a schedule; the rows that it has written are kept
    #[command(visible_alias = "rm")]
    Delete {
        #[command(flatten)]
        args: NameArgs,
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
    },
}

/// Arguments of `thalweg sql schedule create`.
#[derive(Args, Debug)]
#[command(after_help = "\
Example:
  thalweg sql schedule create failed-per-minute --every 1m --into alerts \\
    \"SELECT customer, count(*) AS failed FROM orders WHERE status = 'failed' GROUP BY customer\"")]
pub struct CreateArgs {
    /// Name of the schedule: letters, digits, `_`, `-` and `.`
    #[arg(value_parser = names::plain)]
    pub name: String,
    /// The query. In each run, its tables contain only the records of one window
    pub query: String,
    /// The interval between windows
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    pub every: Duration,
    /// The output stream. Each row is written as JSON, with window_start and window_end
    #[arg(long, value_name = "STREAM")]
    pub into: StreamArg,
    /// The length of a window; a value greater than --every gives sliding windows [default: as --every]
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    pub over: Option<Duration>,
    /// The event time column that assigns records to windows; requires --delay. If omitted, the arrival time of each
    /// record is used [default: their arrival]
    #[arg(long, value_name = "COLUMN")]
    pub by: Option<String>,
    /// How long a window waits for late records when --by is used
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    pub delay: Option<Duration>,
    /// Start with the window that contains this time, such as -1h, 12:00 or oldest [default: now]
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = time::parse)]
    pub from: Option<Moment>,
    /// The unit of numbers in timestamp and date columns: seconds, milliseconds, microseconds, nanoseconds or days
    /// [default: inferred for each number if only one unit is plausible]
    #[arg(long, value_name = "UNIT")]
    pub time_unit: Option<String>,
    #[command(flatten)]
    pub tables: TableArgs,
    #[command(flatten)]
    pub memory: MemoryArgs,
    #[command(flatten)]
    pub common: LsArgs,
}

/// The time in the first window of a new schedule. `reach_ms` is how long before its end a window reads `streams`.
pub async fn start(
    from: Option<Moment>,
    client: &Client,
    streams: Vec<StreamName>,
    reach_ms: u64,
    now: UnixMillis,
) -> Result<UnixMillis, CallError> {
    let requested = from.map_or(now, |from| crate::moment::resolve("from", from, now));
    for stream in &streams {
        UncompactedTail::check_schedule(client, stream, requested.minus_ms(reach_ms), now).await?;
    }
    if from != Some(Moment::Oldest) {
        return Ok(requested);
    }
    // Earlier windows are empty, or would be reported as lost to retention.
    let mut created = now;
    let mut retained = UnixMillis(0);
    for stream in &streams {
        let stream = client.streams().describe(stream).await?;
        let retention_ms = u64::from(stream.retention_hours) * 3_600_000;
        created = created.min(stream.created);
        retained = retained.max(now.minus_ms(retention_ms.saturating_sub(reach_ms)));
    }
    Ok(created.max(retained))
}

/// Arguments of `thalweg sql schedule ls`, which the other commands have too.
#[derive(Args, Debug)]
pub struct LsArgs {
    #[command(flatten)]
    pub connect: ConnectArgs,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// Arguments of a command about one schedule.
#[derive(Args, Debug)]
pub struct NameArgs {
    /// The schedule
    #[arg(value_parser = names::plain)]
    pub name: String,
    #[command(flatten)]
    pub common: LsArgs,
}

/// Arguments of `thalweg sql worker`.
#[derive(Args, Debug)]
pub struct WorkerArgs {
    /// Maximum number of windows to compute concurrently, each for a different schedule
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = clap::value_parser!(u8).range(1..=64))]
    pub concurrency: u8,
    #[command(flatten)]
    pub memory: MemoryArgs,
    #[command(flatten)]
    pub connect: ConnectArgs,
}
