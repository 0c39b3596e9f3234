//! `thalweg sql`: queries over streams, computed in this process.
//!
//! The program `thalweg-sql` is this library, and so is the feature `sql` of `thalweg`. [`thalweg_cli::sql`] has the arguments.
//! [`query`] runs statements and prints their rows, [`prompt`] reads them from a terminal, [`tables`] applies the options that
//! say how records are read, and [`schedule`] has the scheduled queries and their workers.

mod prompt;
mod query;
mod schedule;
mod tables;

use std::io::IsTerminal;
use std::path::Path;
use std::process::ExitCode;

use anyhow::Context;
use thalweg_cli::args::ConnectArgs;
use thalweg_cli::exit::{Exit, Failure};
use thalweg_cli::output::tell;
use thalweg_cli::s3::s3_access;
use thalweg_cli::signals::{self, Signals, interruptible};
use thalweg_cli::sql::{MemoryArgs, SqlArgs, SqlCommand};
use thalweg_cli::{logging, text_file};
use thalweg_client::{Client, TlsFiles};
use thalweg_sql::postgres::Listener;
use thalweg_sql::schedule::ScheduleError;
use thalweg_sql::{ArchiveAccess, Engine, Options, SqlError, TimeUnit, process};
use tokio::net::TcpListener;

use crate::query::Runner;

/// Options for streams of JSON, of which any amount may be read.
fn options(memory: &MemoryArgs) -> Options {
    let (tables, archives) = Default::default();
    Options {
        tables,
        archives,
        read_bytes_max: u64::MAX,
        memory_bytes: memory.memory,
        pushes_down: true,
        time_unit: None,
    }
}

/// Runs the command.
pub async fn run(mut args: SqlArgs) -> anyhow::Result<ExitCode> {
    let outcome = match args.command.take() {
        Some(SqlCommand::Worker(args)) if process::is_child() => {
            serve_parent(options(&args.memory), &args.connect).await
        }
        Some(SqlCommand::Worker(args)) => schedule::work(args).await.map(|()| ExitCode::SUCCESS),
        Some(SqlCommand::Schedule(command)) => interruptible(schedule::run(command)).await,
        None if process::is_child() => serve_parent(query_options(&args)?, &args.connect).await,
        None if args.listen.listen.is_some() => listen(args).await,
        None => process::supervise(args.memory.memory, async move || ask(args).await)
            .await
            .unwrap_or_else(|error| Err(error.into())),
    };
    outcome.map_err(with_exit)
}

fn parse_time_unit(given: Option<&str>) -> anyhow::Result<Option<TimeUnit>> {
    let unit = given.map(str::parse::<TimeUnit>).transpose();
    Ok(unit.map_err(|error| Failure::usage(format!("--time-unit: {error}")))?)
}

/// The options of queries, without the definitions of tables.
fn query_options(args: &SqlArgs) -> anyhow::Result<Options> {
    let archives = ArchiveAccess { folder: args.archive_dir.clone(), s3: s3_access(args.connect.timeout)? };
    let read_bytes_max = if args.yes { u64::MAX } else { args.max_read };
    let time_unit = parse_time_unit(args.time_unit.as_deref())?;
    Ok(Options { archives, time_unit, read_bytes_max, pushes_down: !args.no_pushdown, ..options(&args.memory) })
}

async fn connect(args: &SqlArgs) -> anyhow::Result<(Client, Options)> {
    let client = args.connect.client()?;
    let options = query_options(args)?;
    let tables = tables::definitions(&args.tables, &client).await?;
    Ok((client, Options { tables, ..options }))
}

async fn serve_parent(options: Options, connect: &ConnectArgs) -> anyhow::Result<ExitCode> {
    let _log = logging::start("warn");
    // A terminal and systemd signal all processes, but a worker finishes the windows that it has begun.
    let _ignored = Signals::listen();
    process::serve_parent(options, connect.client_with(|_| Ok(None))?).await?;
    Ok(ExitCode::SUCCESS)
}

async fn ask(args: SqlArgs) -> anyhow::Result<ExitCode> {
    let (client, options) = connect(&args).await?;
    let engine = Engine::new(options)?;
    let runner = Runner::new(engine.session(client.clone())?, client, (args.output, args.to), args.stats)?;
    let text = match (args.query, args.file) {
        (Some(query), _) => query,
        (None, None) if std::io::stdin().is_terminal() => {
            return prompt::run(&runner).await.map(|()| ExitCode::SUCCESS);
        }
        (None, file) => text_file::read(file.as_deref().unwrap_or(Path::new("-")))?,
    };
    let exit = interruptible(runner.run(&text)).await;
    thalweg_cli::unread::warn("statements are read from standard input only if neither a query nor --file is given");
    exit
}

async fn listen(args: SqlArgs) -> anyhow::Result<ExitCode> {
    args.connect.pin_context()?;
    let (client, options) = connect(&args).await?;
    let args = args.listen;
    let _log = logging::start("warn");
    let tls = args.certificate.zip(args.key).map(|identity| TlsFiles { identity: Some(identity), authority: None });
    let (listener, address) = (Listener::new(options, client, tls, args.insecure)?, args.listen.unwrap_or_default());
    let socket = TcpListener::bind(&address).await.with_context(|| format!("cannot listen at `{address}`"))?;
    let bound = socket.local_addr()?;
    tell(&format!("listening at {bound}: psql -h {} -p {} -U ACCESS_KEY_ID thalweg", bound.ip(), bound.port()));
    tokio::select! {
        () = listener.serve(socket) => {}
        () = signals::asked_to_end() => {}
    }
    Ok(ExitCode::SUCCESS)
}

/// The error as one whose exit code is known.
fn with_exit(error: anyhow::Error) -> anyhow::Error {
    let error = error.downcast::<ScheduleError>().map_or_else(|other| other, |error| SqlError::from(error).into());
    let Some(known) = error.downcast_ref::<SqlError>().cloned() else { return error };
    let exit = match known {
        SqlError::Call(error) => return error.into(),
        SqlError::Read(error) => return error.into(),
        SqlError::Invalid(_) | SqlError::TooLarge { .. } | SqlError::Limit(_) => Exit::Usage,
        SqlError::NotFound(_) => Exit::NotFound,
        SqlError::Exists(_) => Exit::Conflict,
        SqlError::Failed(_) | SqlError::OutOfRange(_) | SqlError::Widened(_) => Exit::Generic,
    };
    // The engine quotes the values of records.
    let lines: Vec<_> = format!("{error:#}").lines().map(|line| thalweg_types::visible(line).to_string()).collect();
    Failure::new(exit, lines.join("\n")).into()
}
