//! The command line: the commands, the options that they share, and the help texts.
//!
//! The arguments of each command are in its file under [`crate::commands`].

mod headings;

use clap::{Parser, Subcommand};
pub(crate) use thalweg_cli::args::{ConnectArgs, Format, OutputArgs, UnaskedArgs};

use self::headings::WithHeadings;
use crate::commands::{
    access_key, admin, apply, backup, bench, certs, completions, connection, console, context, dead_letters, deliver,
    dev, doctor, export, function, group, import, put, queue, quota, role, schema, server, sql, standby, status,
    stream, table, tail, tiering, trigger, video, work,
};

const ABOUT: &str = "A durable, replicated stream service: the Kinesis you run yourself";
const START_HERE: &str = "\
Start here: `thalweg dev`, then from a second terminal `thalweg stream create orders`,
`thalweg put orders hello --key k`, `thalweg tail orders --from oldest`.";
/// Exit codes and environment, below the help of every command line.
const AFTER_HELP: &str = "\
Commands have the form `thalweg NOUN VERB NAME --stream STREAM`, with the verbs ls, create,
describe, change and delete. A stream in the first argument can also be passed with --stream.

Exit codes:
  0  success
  1  failure; see the error message
  2  invalid command line or argument
  3  no such stream, shard, node, consumer, consumer group, table or access key
  4  conflict with the current state (name taken, stream busy, limit reached)
  6  no node responded in time
  130  interrupted

Environment:
  THALWEG_CONTEXT        the context to use, as listed by `thalweg context ls`
  THALWEG_ENDPOINT       nodes of the cluster: host:port, separated by commas
  THALWEG_CREDENTIALS    file with the access key, for clusters that require one; without it,
                         AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY are used
  THALWEG_TOKEN_FILE     file with an OpenID Connect token, to use a role instead of an access key
  THALWEG_ROLE           the role to assume with that token
  THALWEG_TLS_AUTHORITY  file with the trusted CA certificates
  NO_COLOR               if set, output has no colour";

/// A durable, replicated stream service: the Kinesis you run yourself.
#[derive(Debug, Parser)]
#[command(name = "thalweg", version, about = ABOUT, before_help = START_HERE, after_help = AFTER_HELP, subcommand_required = true)]
#[command(arg_required_else_help = true, max_term_width = 100, mut_subcommands = with_output, with_headings())]
pub(crate) struct Cli {
    /// What to do.
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// Lets the commands that print no result accept `-o`, because scripts pass it to every command.
fn with_output(command: clap::Command) -> clap::Command {
    /// These print something that has no other format.
    const UNFORMATTED: [&str; 8] =
        ["completions", "console", "decrypt-withdrawn", "invoke", "run", "save", "server", "work"];
    let has_option = command.get_arguments().any(|it| it.get_short() == Some('o') || it.get_id() == "output");
    if command.has_subcommands() || has_option || UNFORMATTED.contains(&command.get_name()) {
        return command.mut_subcommands(with_output);
    }
    command.arg(clap::Arg::new("output").short('o').long("output").value_parser(clap::value_parser!(Format)).hide(true))
}

/// The commands, in the order of `--help`, where [`headings`] divides them.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a whole cluster in this process, for development
    Dev(dev::DevArgs),
    /// Run one node of a production cluster
    Server(server::ServerArgs),
    /// Show the health of the cluster and everything that needs attention
    Status(status::StatusArgs),
    /// Open the web console of a cluster in a browser
    Console(console::ConsoleArgs),
    /// Save connection settings for clusters, and switch between them
    #[command(subcommand)]
    Context(context::ContextCommand),
    /// Create, describe, change, split, merge, scale and delete streams
    #[command(subcommand, visible_alias = "topic")]
    Stream(stream::StreamCommand),
    /// Write records to a stream
    #[command(visible_alias = "produce")]
    Put(put::PutArgs),
    /// Read the records of a stream
    #[command(visible_alias = "consume")]
    Tail(tail::TailArgs),
    /// Copy a running Kinesis stream, and move its KCL applications
    #[command(subcommand)]
    Import(import::ImportCommand),
    /// Query streams with SQL: once, on a schedule, or through the PostgreSQL protocol
    Sql(Box<sql::SqlArgs>),
    /// Record cameras into video streams, and cut clips from them
    #[command(subcommand)]
    Video(video::VideoCommand),
    /// Manage consumer groups, whose workers share the shards of a stream
    #[command(subcommand)]
    Group(group::GroupCommand),
    /// Manage queues, in which any worker can receive any record
    #[command(subcommand)]
    Queue(queue::QueueCommand),
    /// Run a program as a worker of a consumer group or a queue
    Work(work::WorkArgs),
    /// List, count and redrive the records that handlers failed to process
    #[command(subcommand)]
    DeadLetters(dead_letters::DeadLettersCommand),
    /// List, describe, save, load and delete the lease tables of KCL applications
    #[command(subcommand)]
    Table(table::TableCommand),
    /// Deliver the records of streams to buckets, folders and tables
    #[command(subcommand, visible_alias = "delivery")]
    Deliver(deliver::DeliverCommand),
    /// Call webhooks and Lambda functions with the records of streams
    #[command(subcommand)]
    Trigger(trigger::TriggerCommand),
    /// Register, run and invoke the Lambda functions of triggers and deliveries
    #[command(subcommand)]
    Function(function::FunctionCommand),
    /// Manage the addresses and credentials of external storage and services
    #[command(subcommand)]
    Connection(connection::ConnectionCommand),
    /// Manage table schemas for Parquet and SQL
    #[command(subcommand)]
    Schema(schema::SchemaCommand),
    /// Limit what a team may use, and show its usage
    #[command(subcommand)]
    Quota(quota::QuotaCommand),
    /// Make the cluster match a file of definitions
    Apply(apply::Args),
    /// Print the definitions of the cluster as a file for `apply`, without secrets
    Export(export::Args),
    /// Back up streams to a folder or to S3-compatible storage, and restore them
    #[command(subcommand)]
    Backup(backup::BackupCommand),
    /// Follow the backups of another site, and take over when it is lost
    #[command(subcommand)]
    Standby(standby::StandbyCommand),
    /// Manage the storage to which streams with --keep-local move their older records
    #[command(subcommand)]
    Tiering(tiering::TieringCommand),
    /// Manage the access keys with which clients sign their requests
    #[command(subcommand)]
    AccessKey(access_key::AccessKeyCommand),
    /// Manage roles, which give short-lived credentials for OIDC tokens
    #[command(subcommand)]
    Role(role::RoleCommand),
    /// Manage nodes, leaders and access keys
    #[command(subcommand)]
    Admin(admin::AdminCommand),
    /// Create certificates for TLS
    #[command(subcommand)]
    Certs(certs::CertsCommand),
    /// Check whether this machine is suitable for a node
    Doctor(doctor::DoctorArgs),
    /// Measure a cluster, and the limits of this host for comparison
    #[command(subcommand)]
    Bench(bench::BenchCommand),
    /// Print a completion script for a shell
    Completions(completions::CompletionsArgs),
}

#[cfg(test)]
#[path = "cli_test.rs"]
mod cli_test;
#[cfg(test)]
#[path = "conventions_test.rs"]
mod conventions_test;
#[cfg(test)]
#[path = "released_test.rs"]
mod released_test;
