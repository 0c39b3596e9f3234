//! `thalweg standby open`: lets a standby take over, waits until it has, and says what is left to do.

use std::cell::RefCell;
use std::time::Duration;

use clap::Args;
use thalweg_client::standby::{StandbyDescription, StandbyState};
use thalweg_client::{Client, UnixMillis};
use thalweg_types::visible;
use tokio::time::{Instant, sleep};

use super::{LOOK, existing, print};
use crate::cli::{ConnectArgs, OutputArgs};
use crate::commands::admin::take_over::take_over;
use crate::commands::backup::{keys, tell_what_jobs_need, warn_of_local_state};
use crate::commands::offset_gap::OffsetGapArgs;
use crate::exit::{Exit, Failure};
use crate::human;
use crate::output::tell;

/// How long the command waits if `--timeout` is not given.
const PATIENCE: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(100);

/// Arguments of `thalweg standby open`.
#[derive(Args, Debug)]
#[command(after_help = "\
This cannot be undone: the cluster stops loading backups. Deliveries, triggers, queues and SQL schedules start \
paused. Without --take-over, the source is not affected, so you can use this command for a failover drill. The \
promotion continues in the background if the command is interrupted or reaches its --timeout [default: 2m].")]
pub(crate) struct OpenArgs {
    /// Promote the standby even if it cannot load some of the records in the backups
    #[arg(long)]
    force: bool,
    /// Also run `thalweg admin take-over`, so that the source holds its jobs if it returns. Do not use this in a drill
    #[arg(long)]
    take_over: bool,
    #[command(flatten)]
    offsets: OffsetGapArgs,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

pub(super) async fn run(args: OpenArgs) -> anyhow::Result<()> {
    let deadline = Instant::now() + args.connect.timeout.unwrap_or(PATIENCE);
    let connection = args.connect.open()?;
    existing(&connection).await?;
    let calls = connection.client().standby();
    let opening = calls.begin_open_with_offset_gap(args.force, args.offsets.offset_gap);
    let begun = connection.change("opening the standby", LOOK, opening).await?;
    let seen = RefCell::new(begun);
    let doing = || match &seen.borrow().failure {
        Some(failure) => format!("opening the standby: {}; trying again", visible(&failure.text)),
        None => "opening the standby".to_owned(),
    };
    connection.watch(doing, until_open(connection.watcher(), &seen, deadline)).await?;
    let standby = seen.into_inner();
    print(&standby, args.output.format())?;
    if !standby.unread.is_empty() {
        tell(&format!("newer backups may exist, and were not loaded: {}", visible(&standby.unread)));
    }
    let lacking = match standby.complete {
        true => {
            let until = human::instant(UnixMillis(standby.loaded_backup_ms));
            format!("records that the source accepted after {until}")
        }
        false => "both old and recent records".to_owned(),
    };
    tell(&format!("{lacking} may be missing; when the source returns, `thalweg standby remainder` finds them"));
    if !standby.position_warning.is_empty() {
        tell(&format!("warning: backup {}: {}", standby.loaded_backup, visible(&standby.position_warning)));
    }
    keys::warn_of_missing(connection.watcher()).await;
    warn_of_local_state(connection.watcher(), None).await;
    // The standby is open, whatever becomes of this.
    if let Err(error) = tell_what_jobs_need(connection.watcher()).await {
        tell(&format!("jobs are paused, and cannot be listed: {error}"));
    }
    if args.take_over {
        return take_over(&args.connect.open()?).await;
    }
    tell("unless this is a drill, run `thalweg admin take-over`, so that the source holds its jobs if it returns");
    Ok(())
}

async fn until_open(client: &Client, seen: &RefCell<StandbyDescription>, deadline: Instant) -> Result<(), Failure> {
    let mut silence = None;
    loop {
        let standby = seen.borrow().clone();
        let why =
            standby.failure.as_ref().map(|failure| format!("{}\n next: {}", visible(&failure.text), failure.remedy));
        if standby.state() == StandbyState::Open {
            return Ok(());
        }
        if standby.failure.as_ref().is_some_and(|failure| failure.cause == "incomplete") {
            return Err(Failure::new(Exit::Conflict, why.unwrap_or_default()));
        }
        if Instant::now() >= deadline {
            let why = silence.or(why).unwrap_or_else(|| "it is still loading".to_owned());
            let text = format!(
                "the standby is not open yet (the nodes keep trying; run the command again to wait longer): {why}"
            );
            return Err(Failure::new(Exit::Unavailable, text));
        }
        sleep(POLL).await;
        // The controller may be electing a leader.
        let described = client
            .with_request_timeout(deadline.duration_since(Instant::now()).max(POLL * 10))
            .standby()
            .describe()
            .await;
        silence = described.as_ref().err().map(ToString::to_string);
        if let Ok(described) = described {
            seen.replace(
                described.ok_or_else(|| Failure::new(Exit::Conflict, "the standby was stopped in the meantime"))?,
            );
        }
    }
}
