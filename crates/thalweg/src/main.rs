//! `thalweg`: the command line, one node of a cluster, or a whole cluster.
//!
//! ```text
//!   main ─ parse ─► cli::Command ─► commands::* ─► thalweg-client / thalweg-server
//!                                       │
//!              output (tables, JSON lines) · progress (stderr) · exit (codes and next steps)
//! ```
//! Results go to stdout and everything else to stderr. A broken pipe, as after `thalweg … | head`, is not
//! an error. The exit code says what kind of failure it was ([`exit`]). [`thalweg_cli`] has what this program shares
//! with `thalweg-sql`, which [`commands::sql`] starts.

mod allocator;
mod cli;
mod commands;
mod condition;
mod exit;
mod host;
mod http;
mod loss;
mod start;

use std::process::ExitCode;

use thalweg_cli::{connection, dev_key, human, names, output, progress, text_file};

fn main() -> ExitCode {
    if commands::dev::is_entry_point() {
        return thalweg_cli::program::main(commands::dev::EntryPoint::run, exit::report);
    }
    thalweg_cli::program::main(commands::run, exit::report)
}
