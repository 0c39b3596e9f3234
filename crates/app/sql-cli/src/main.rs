//! `thalweg-sql`: the program that `thalweg sql` starts. Typed directly, it takes the same arguments.

use std::process::ExitCode;

use clap::Parser;
use thalweg_cli::sql::SqlArgs;
use thalweg_cli::{exit, program};

/// The allocator of `thalweg`, so that queries behave alike in both programs.
#[cfg(all(feature = "jemalloc", target_os = "linux", target_arch = "x86_64"))]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Query streams with SQL: once, on a schedule, or for the clients of Postgres
// `thalweg` compares the answer to `--version` with its own version.
#[derive(Debug, Parser)]
#[command(name = "thalweg-sql", version, max_term_width = 100)]
struct Cli {
    #[command(flatten)]
    sql: SqlArgs,
}

fn main() -> ExitCode {
    program::main(async |cli: Cli| thalweg_sql_cli::run(cli.sql).await, exit::report)
}
