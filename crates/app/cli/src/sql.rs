//! The arguments of `thalweg sql`.
//!
//! The program `thalweg-sql` runs these commands. Their arguments are here, so that `thalweg` has their help, their completions
//! and their usage errors without it.

#![expect(missing_docs, reason = "a field without a help text is a group of options, which its type describes")]

pub mod schedule;

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use thalweg_input::size;
use thalweg_types::{StreamName, trim_invisible};

use crate::args::ConnectArgs;

/// Arguments of `thalweg sql`.
#[derive(Args, Debug)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "\
Each stream is a table whose columns are the fields of its records, plus _time, _key, _shard, _seq, _data and _error.
Examples:
  thalweg sql \"SELECT status, count(*) FROM orders WHERE _time > now() - interval '1 hour' GROUP BY 1\"
  thalweg sql \"SELECT * FROM orders WHERE _key = 'customer-42'\" --to orders.csv
  thalweg sql \"SELECT count(*) FROM history.orders\"    include delivered Parquet files
  thalweg sql                                          open an interactive prompt
  thalweg sql --listen 127.0.0.1:5432                  serve psql, Grafana and other clients"
)]
pub struct SqlArgs {
    #[command(subcommand)]
    pub command: Option<SqlCommand>,
    /// One or more SQL statements, separated by `;` [default: read from standard input, or an interactive prompt on a
    /// terminal]
    pub query: Option<String>,
    /// Read the statements from this file
    #[arg(short, long, value_name = "FILE", conflicts_with = "query")]
    pub file: Option<PathBuf>,
    /// Output format [default: by the ending of --to; else a table on a terminal, and JSON lines otherwise]
    #[arg(short, long, value_enum)]
    pub output: Option<Form>,
    /// Write the rows to this file, which appears only once it is complete
    #[arg(long, value_name = "FILE")]
    pub to: Option<PathBuf>,
    /// Print how long the query took and how much data it read
    #[arg(long)]
    pub stats: bool,
    /// Ask for confirmation before a query reads more than this; with --listen, such a query is rejected
    #[arg(long, value_name = "SIZE", default_value = "10GB", value_parser = size::parse)]
    pub max_read: u64,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub yes: bool,
    /// Disable predicate pushdown and scan all records. Needed to find records by _key if they were written with an
    /// explicit hash key
    #[arg(long)]
    pub no_pushdown: bool,
    /// The unit of numbers in timestamp and date columns: seconds, milliseconds, microseconds, nanoseconds or days
    /// [default: inferred for each number if only one unit is plausible]
    #[arg(long, value_name = "UNIT")]
    pub time_unit: Option<String>,
    /// For `history` tables: the folder that the nodes deliver to (DATA_DIR/delivered for `thalweg dev`) [default: S3,
    /// with the key in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, at AWS_ENDPOINT_URL_S3]
    #[arg(long, value_name = "DIR")]
    pub archive_dir: Option<PathBuf>,
    #[command(flatten)]
    pub tables: TableArgs,
    #[command(flatten)]
    pub memory: MemoryArgs,
    #[command(flatten)]
    pub listen: ListenArgs,
    #[command(flatten)]
    pub connect: ConnectArgs,
}

/// What `thalweg sql` does in place of a query.
#[derive(Debug, Subcommand)]
pub enum SqlCommand {
    /// Manage scheduled queries, which run once for each time window
    #[command(subcommand)]
    Schedule(schedule::ScheduleCommand),
    /// Run the scheduled queries; any number of workers can run at the same time
    Worker(schedule::WorkerArgs),
}

/// The memory of queries.
#[derive(Args, Debug)]
pub struct MemoryArgs {
    /// Memory limit for sorting, grouping and joining; larger queries spill to files in TMPDIR
    #[arg(long, value_name = "SIZE", default_value = "1GiB", value_parser = size::parse)]
    pub memory: u64,
}

/// The options of the listener for Postgres' clients.
#[derive(Args, Debug)]
pub struct ListenArgs {
    /// Serve PostgreSQL clients on this address. The user name and password are the ID and secret of an access key
    #[arg(long, value_name = "HOST:PORT", conflicts_with_all = ["query", "file", "output", "to", "yes", "stats"])]
    pub listen: Option<String>,
    /// PEM file with the TLS certificate for --listen; required for clients on other machines
    #[arg(long, value_name = "FILE", requires_all = ["listen", "key"])]
    pub certificate: Option<PathBuf>,
    /// PEM file with the private key for --certificate
    #[arg(long, value_name = "FILE", requires = "certificate")]
    pub key: Option<PathBuf>,
    /// Allow other machines to connect without TLS, and without an access key if the cluster does not require one
    #[arg(long, requires = "listen")]
    pub insecure: bool,
}

/// The forms in which rows are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Form {
    /// Aligned columns
    #[value(alias = "text")]
    Table,
    /// One JSON object per line
    Json,
    /// CSV with a header row; strings that a spreadsheet would treat as formulas are prefixed with '
    Csv,
    /// Compressed with zstd
    Parquet,
}

/// Without these, records are JSON, and their columns follow from a sample.
#[derive(Args, Debug)]
pub struct TableArgs {
    /// The columns of a stream, with Hive types: 'orders=customer string, total decimal(10,2)'
    #[arg(long, value_name = "STREAM=COLUMNS", value_parser = of_stream)]
    pub columns: Vec<(StreamName, String)>,
    /// The schema of a stream: an Avro file (order.avsc), a Protobuf file (order.proto or order.proto#Message), a file
    /// with column definitions, or a DATABASE/TABLE from `thalweg schema`
    #[arg(long, value_name = "STREAM=SCHEMA", value_parser = of_stream)]
    pub schema: Vec<(StreamName, String)>,
    /// Parse this stream's records as values separated by commas, semicolons or tabs. Unless you define the columns,
    /// they are named c1, c2 and so on
    #[arg(long, value_name = "STREAM")]
    pub csv: Vec<StreamName>,
}

fn of_stream(given: &str) -> Result<(StreamName, String), String> {
    let (stream, rest) = given.split_once('=').ok_or("the value must start with a stream name followed by `=`")?;
    let stream = trim_invisible(stream).parse().map_err(|error: thalweg_types::StreamNameError| error.to_string())?;
    Ok((stream, trim_invisible(rest).to_owned()))
}
