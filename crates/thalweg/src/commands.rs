//! One module for each command: its arguments and its implementation. [`job`], [`secret`] and [`storing`] have what several
//! commands share.

pub(crate) mod access_key;
pub(crate) mod admin;
pub(crate) mod apply;
pub(crate) mod backup;
pub(crate) mod bench;
pub(crate) mod certs;
pub(crate) mod completions;
pub(crate) mod connection;
pub(crate) mod console;
pub(crate) mod context;
pub(crate) mod dead_letters;
pub(crate) mod deliver;
pub(crate) mod dev;
pub(crate) mod doctor;
pub(crate) mod export;
pub(crate) mod function;
pub(crate) mod group;
pub(crate) mod import;
pub(crate) mod job;
pub(crate) mod offset_gap;
pub(crate) mod put;
pub(crate) mod queue;
pub(crate) mod quota;
pub(crate) mod role;
pub(crate) mod schema;
pub(crate) mod secret;
pub(crate) mod server;
pub(crate) mod sql;
pub(crate) mod standby;
pub(crate) mod status;
pub(crate) mod storing;
pub(crate) mod stream;
pub(crate) mod table;
pub(crate) mod tail;
pub(crate) mod tiering;
pub(crate) mod trigger;
pub(crate) mod video;
pub(crate) mod work;

use std::process::ExitCode;

use thalweg_cli::logging;
use thalweg_cli::signals::{self, interruptible};

use crate::cli::{Cli, Command};

/// Runs the command. Ctrl-C and SIGTERM abort `stream`, `group`, `deliver`, `tail`, `backup` and `admin`. `dev`, `server`, `put`
/// and `work` handle the signals themselves, because they shut down in order.
pub(crate) async fn run(cli: Cli) -> anyhow::Result<ExitCode> {
    match cli.command {
        Command::Dev(args) => dev::run(args).await.map(|()| ExitCode::SUCCESS),
        Command::Server(args) => server::run(args).await.map(|()| ExitCode::SUCCESS),
        Command::Bench(command) => bench::run(command).await.map(|()| ExitCode::SUCCESS),
        Command::Certs(command) => certs::run(command).map(|()| ExitCode::SUCCESS),
        Command::Completions(args) => completions::run(&args).map(|()| ExitCode::SUCCESS),
        Command::Doctor(args) => doctor::run(args).await,
        Command::Standby(command) => interruptible(standby::run(command)).await,
        Command::Backup(command) => interruptible(backup::run(command)).await,
        Command::Import(command) => import::run(command).await,
        Command::Status(args) => interruptible(status::run(args)).await,
        Command::Apply(args) => interruptible(apply::run(args)).await,
        Command::Export(args) => interruptible(export::run(args)).await,
        Command::Connection(command) => interruptible(connection::run(command)).await,
        Command::Schema(command) => interruptible(schema::run(command)).await,
        Command::Quota(command) => interruptible(quota::run(command)).await,
        Command::Tiering(command) => interruptible(tiering::run(command)).await,
        Command::Context(command) => context::run(command).map(|()| ExitCode::SUCCESS),
        Command::Console(args) => interruptible(console::run(args)).await,
        Command::Stream(command) => interruptible(stream::run(command)).await,
        Command::Put(args) => put::run(args).await.map(|()| ExitCode::SUCCESS),
        Command::Group(command) => interruptible(group::run(command)).await,
        Command::Deliver(command) => interruptible(deliver::run(command)).await,
        Command::Trigger(command) => interruptible(trigger::run(command)).await,
        Command::Queue(command) => interruptible(queue::run(command)).await,
        Command::Function(function::FunctionCommand::Run(args)) => {
            function::run_runtimes(args).await.map(|()| ExitCode::SUCCESS)
        }
        Command::Function(function::FunctionCommand::Manage(command)) => interruptible(function::run(command)).await,
        Command::Table(command) => interruptible(table::run(command)).await,
        Command::Work(args) => work::run(args).await,
        Command::DeadLetters(command) => interruptible(dead_letters::run(command)).await,
        Command::Tail(args) => interruptible(tail::run(args)).await,
        Command::Video(command) => video::run(command).await,
        Command::Sql(args) => sql::run(*args).await,
        Command::AccessKey(command) => interruptible(access_key::run(command)).await,
        Command::Role(command) => interruptible(role::run(command)).await,
        Command::Admin(command) => interruptible(admin::run(command)).await,
    }
}
