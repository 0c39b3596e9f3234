//! `thalweg admin repairs`: pauses the rebuilding of dead nodes' replicas for a planned outage.

use std::time::Duration;

use clap::{Args, Subcommand};
use thalweg_client::internal::balancing::{self, Balancing, UpdateBalancingRequest};
use thalweg_input::duration;
use thalweg_types::UnixMillis;

use crate::cli::ConnectArgs;
use crate::exit::{Exit, Failure};
use crate::human;
use crate::output::tell;

/// What to do with repairs.
#[derive(Debug, Subcommand)]
pub(crate) enum RepairsCommand {
    /// Do not rebuild the replicas of dead nodes for a while; running copies finish, and drains continue
    Pause(PauseArgs),
    /// Rebuild the replicas of dead nodes again
    Resume(ConnectArgs),
}

/// Arguments of `thalweg admin repairs pause`.
#[derive(Args, Debug)]
pub(crate) struct PauseArgs {
    /// How long the pause lasts, at most 7 days
    #[arg(long = "for", value_name = "DURATION", value_parser = duration::parse, default_value = "4h")]
    lasts: Duration,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Runs the command.
pub(super) async fn run(command: RepairsCommand) -> anyhow::Result<()> {
    let (connect, lasts) = match command {
        RepairsCommand::Pause(PauseArgs { lasts, connect }) => (connect, lasts),
        RepairsCommand::Resume(connect) => (connect, Duration::ZERO),
    };
    let connection = connect.open()?;
    let client = connection.client();
    let pause_repairs_ms = Some(u64::try_from(lasts.as_millis()).unwrap_or(u64::MAX));
    let update = balancing::update(&client, UpdateBalancingRequest { pause_repairs_ms, ..Default::default() });
    connection.change("changing the pause of repairs", "thalweg admin balancing describe", update).await?;
    match resume_at(&connection.wait("querying the controller", balancing::describe(&client)).await?) {
        Some(until) => tell(&format!("repairs are paused until {until}")),
        None if lasts.is_zero() => tell("repairs are on"),
        // Such a node ignores the request.
        None => return Err(Failure::new(Exit::Conflict, "repairs are not paused: upgrade all nodes first").into()),
    }
    Ok(())
}

/// When repairs resume, if they are paused.
pub(super) fn resume_at(described: &Balancing) -> Option<String> {
    (described.repairs_paused_until_ms > 0).then(|| human::instant(UnixMillis(described.repairs_paused_until_ms)))
}
