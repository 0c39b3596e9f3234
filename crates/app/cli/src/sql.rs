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
Each stream is a table with the members of its records, and _time, _key, _shard, _seq, _data and _error.
Examples:
  thalweg sql \"SELECT status, count(*) FROM orders WHERE _time > now() - interval '1 hour' GROUP BY 1\"
  thalweg sql \"SELECT * FROM orders WHERE _key = 'customer-42'\" --to orders.csv
  thalweg sql \"SELECT count(*) FROM history.orders\"    with what a delivery wrote as Parquet
  thalweg sql                                          a prompt
  thalweg sql --listen 127.0.0.1:5432                  for psql, Grafana and others"
)]
pub struct SqlArgs {
    #[command(subcommand)]
    pub command: Option<SqlCommand>,
    /// One statement, or several with `;` [default: those of stdin, or a prompt on a terminal]
    pub query: Option<String>,
    /// File with the statements
    #[arg(short, long, value_name = "FILE", conflicts_with = "query")]
    pub file: Option<PathBuf>,
    /// Output format [default: by the ending of --to; else a table on a terminal, and JSON lines otherwise]
    #[arg(short, long, value_enum)]
    pub output: Option<Form>,
    /// Write the rows to this file, which appears when it is complete
    #[arg(long, value_name = "FILE")]
    pub to: Option<PathBuf>,
    /// Say afterwards how long the query took, and how much it has read
    #[arg(long)]
    pub stats: bool,
    /// Ask before a query reads more; --listen refuses it
    #[arg(long, value_name = "SIZE", default_value = "10GB", value_parser = size::parse)]
    pub max_read: u64,
    /// Do not ask
    #[arg(short, long)]
    pub yes: bool,
    /// Read all records, whatever the conditions say. It finds by _key what was written with an explicit hash key
    #[arg(long)]
    pub no_pushdown: bool,
    /// For `history`: the folder that the nodes deliver to; for `thalweg dev`, DATA_DIR/delivered [default: S3, with the key
    /// in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, at AWS_ENDPOINT_URL_S3]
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
    /// Create, list, describe and delete queries that run for each window of time
    #[command(subcommand)]
    Schedule(schedule::ScheduleCommand),
    /// Compute the windows of all schedules, beside any number of other workers
    Worker(schedule::WorkerArgs),
}

/// The memory of queries.
#[derive(Args, Debug)]
pub struct MemoryArgs {
    /// Memory for sorting, grouping and joining; beyond it, queries use files in TMPDIR
    #[arg(long, value_name = "SIZE", default_value = "1GiB", value_parser = size::parse)]
    pub memory: u64,
}

/// The options of the listener for Postgres' clients.
#[derive(Args, Debug)]
pub struct ListenArgs {
    /// Answer the clients of Postgres at this address. Their user and password are an access key
    #[arg(long, value_name = "HOST:PORT", conflicts_with_all = ["query", "file", "output", "to", "yes", "stats"])]
    pub listen: Option<String>,
    /// PEM file with the certificate of --listen, which clients on other machines need
    #[arg(long, value_name = "FILE", requires_all = ["listen", "key"])]
    pub certificate: Option<PathBuf>,
    /// PEM file with its private key
    #[arg(long, value_name = "FILE", requires = "certificate")]
    pub key: Option<PathBuf>,
    /// Let other machines ask without TLS, and without an access key if the cluster demands none
    #[arg(long, requires = "listen")]
    pub insecure: bool,
}

/// The forms in which rows are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Form {
    /// Aligned columns
    Table,
    /// One JSON object a line
    Json,
    /// With a line of names; a text that a spreadsheet would compute gets a ' in front
    Csv,
    /// Compressed with zstd
    Parquet,
}

/// Without these, records are JSON, and their columns follow from a sample.
#[derive(Args, Debug)]
pub struct TableArgs {
    /// The columns of a stream, with the types of Hive: 'orders=customer string, total decimal(10,2)'
    #[arg(long, value_name = "STREAM=COLUMNS", value_parser = of_stream)]
    pub columns: Vec<(StreamName, String)>,
    /// The schema of a stream: a file order.avsc of Avro, order.proto or order.proto#Message of Protobuf, a file with columns,
    /// or DATABASE/TABLE of `thalweg schema`
    #[arg(long, value_name = "STREAM=SCHEMA", value_parser = of_stream)]
    pub schema: Vec<(StreamName, String)>,
    /// A stream whose records are lines with commas, semicolons or tabs. Without columns, it has c1, c2 and so on
    #[arg(long, value_name = "STREAM")]
    pub csv: Vec<StreamName>,
}

fn of_stream(given: &str) -> Result<(StreamName, String), String> {
    let (stream, rest) = given.split_once('=').ok_or("begin with the name of the stream and `=`")?;
    let stream = trim_invisible(stream).parse().map_err(|error: thalweg_types::StreamNameError| error.to_string())?;
    Ok((stream, trim_invisible(rest).to_owned()))
}
