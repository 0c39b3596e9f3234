//! `thalweg sql schedule` and `thalweg sql worker`.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use thalweg_cli::args::{ConnectArgs, Format};
use thalweg_cli::connection::Connection;
use thalweg_cli::health::{self, ReaderListing};
use thalweg_cli::member::made_up_member;
use thalweg_cli::output::{print_facts, print_text, tell};
use thalweg_cli::signals::Signals;
use thalweg_cli::sql::MemoryArgs;
use thalweg_cli::sql::schedule::{CreateArgs, LsArgs, NameArgs, ScheduleCommand, WorkerArgs, start};
use thalweg_cli::{confirm, human, logging};
use thalweg_client::readers::ReaderKind;
use thalweg_client::{Credentials, Secret};
use thalweg_input::duration::format_millis;
use thalweg_sql::schedule::{Schedule, Schedules, Stored, Timing, WindowProcesses, Worker, complete};
use thalweg_sql::{Engine, Options, process};
use thalweg_types::{Clock, SystemClock, UnixMillis, visible};

use crate::{options, parse_time_unit, tables};

/// A window that no worker has taken after this time shows that none runs, or that all are busy.
const UNTAKEN_MS: u64 = 5_000;

pub(super) async fn run(command: ScheduleCommand) -> anyhow::Result<()> {
    match command {
        ScheduleCommand::Create(args) => {
            process::supervise(args.memory.memory, async move || create(*args).await).await?
        }
        ScheduleCommand::Ls(LsArgs { connect, output }) => {
            let cluster = connect.open()?;
            let listed = cluster.wait("listing the schedules", Schedules::of(&cluster.client()).list()).await?;
            let health = cluster.health(|all| all.of_kind(ReaderKind::Schedule)).await;
            let mut listing = ReaderListing::new(&["SCHEDULE", "EVERY", "INTO", "NEXT WINDOW ENDS"], Some(&health));
            for stored in listed {
                let Ok(stored) = stored.inspect_err(|error| tell(&error.to_string())) else { continue };
                let (Schedule { name, into, timing, .. }, end) =
                    (&stored.schedule, human::instant(stored.progress.end));
                listing.push(
                    vec![name.clone(), format_millis(timing.every_ms), into.to_string(), end],
                    object(&stored),
                    stored.is_paused,
                );
            }
            Ok(listing.print(output.format())?)
        }
        ScheduleCommand::Describe(NameArgs { name, common }) => {
            let cluster = common.connect.open()?;
            let stored =
                cluster.wait(format!("describing `{name}`"), Schedules::of(&cluster.client()).get(&name)).await?;
            describe(&cluster, &stored, common.output.format()).await
        }
        ScheduleCommand::Complete { memory, connect } => {
            process::supervise(memory.memory, async move || complete_for_apply(memory, connect).await).await?
        }
        ScheduleCommand::Pause(args) => set_paused(args, true).await,
        ScheduleCommand::Resume(args) => set_paused(args, false).await,
        ScheduleCommand::Delete { args: NameArgs { name, common }, yes } => {
            confirm::by_typing("delete the schedule", &name, "no more windows will be computed", yes)?;
            let cluster = common.connect.open()?;
            let schedules = Schedules::of(&cluster.client());
            let deleting = async { schedules.delete(&name).await.map_err(|error| super::with_exit(error.into())) };
            cluster.change(format!("deleting `{name}`"), "thalweg sql schedule ls", deleting).await
        }
    }
}

async fn set_paused(NameArgs { name, common }: NameArgs, is_paused: bool) -> anyhow::Result<()> {
    let cluster = common.connect.open()?;
    let schedules = Schedules::of(&cluster.client());
    let changing =
        async { schedules.set_paused(&name, is_paused).await.map_err(|error| super::with_exit(error.into())) };
    let stored = cluster.change(format!("changing `{name}`"), "thalweg sql schedule ls", changing).await?;
    describe(&cluster, &stored, common.output.format()).await
}

async fn create(args: CreateArgs) -> anyhow::Result<()> {
    let cluster = args.common.connect.open_for(&args.into).await?;
    let (client, now) = (cluster.client(), SystemClock.now());
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let (every_ms, over_ms) = (millis(args.every), millis(args.over.unwrap_or(args.every)));
    let timing = Timing { every_ms, over_ms, by: args.by, delay_ms: args.delay.map_or(0, millis) };
    let tables = tables::definitions(&args.tables, &client).await?;
    let time_unit = parse_time_unit(args.time_unit.as_deref())?;
    let engine = Engine::new(Options { tables, time_unit, ..options(&args.memory) })?;
    let (name, query, into) = (args.name, args.query, (*args.into).clone());
    let schedule = Schedule { name: name.clone(), query, into, timing, tables: Default::default(), created: now };
    let schedule = cluster.wait("checking the query", complete(schedule, &engine, &client)).await?;
    let reach_ms = over_ms.saturating_add(schedule.timing.delay_ms);
    let from = start(args.from, &client, schedule.tables.keys().cloned().collect(), reach_ms, now).await?;
    let schedules = Schedules::of(&client);
    let creating = async { schedules.create(schedule, from).await.map_err(|error| super::with_exit(error.into())) };
    let stored = cluster.change(format!("creating `{name}`"), "thalweg sql schedule ls", creating).await?;
    if let reads @ 2.. = stored.schedule.timing.reads_per_record() {
        tell(&format!("each record is read for {reads} windows"));
    }
    describe(&cluster, &stored, args.common.output.format()).await
}

async fn complete_for_apply(memory: MemoryArgs, connect: ConnectArgs) -> anyhow::Result<()> {
    let (schedule, key): (Schedule, Option<(String, String)>) = serde_json::from_reader(std::io::stdin())?;
    let client = connect.client_with(|_| Ok(key.map(|(id, secret)| Credentials::new(id, Secret::new(secret)))))?;
    let engine = Engine::new(Options { tables: schedule.tables.clone(), ..options(&memory) })?;
    let completed = complete(schedule, &engine, &client).await?;
    Ok(print_text(&serde_json::to_string(&completed)?)?)
}

/// Computes windows until a signal. A second one does not wait for the windows that are begun.
pub(super) async fn work(args: WorkerArgs) -> anyhow::Result<()> {
    args.connect.pin_context()?;
    let _log = logging::start("warn,thalweg_sql=info");
    let processes = WindowProcesses::new(options(&args.memory));
    let client = args.connect.client()?;
    let name = made_up_member();
    let worker = Worker { name, processes, client, clock: Arc::new(SystemClock), at_once: args.concurrency.into() };
    let (mut first, mut both) = (Signals::listen(), Signals::listen());
    tokio::select! {
        ended = worker.run(first.next()) => Ok(ended?),
        () = async { both.next().await; both.next().await } => Ok(()),
    }
}

/// How long the next window has been due.
fn behind_ms(stored: &Stored, now: UnixMillis) -> u64 {
    now.0.saturating_sub(stored.schedule.timing.due(stored.progress.end).0)
}

/// The state of the next window as a word, and what it means.
fn state(stored: &Stored) -> (&'static str, String) {
    let now = SystemClock.now();
    match (&stored.progress.problem, stored.progress.owner.as_ref().filter(|owner| owner.until > now)) {
        _ if stored.is_paused => ("paused", "it is not computed until the schedule is resumed".to_owned()),
        (Some(problem), _) => ("failing", visible(problem).to_string()),
        (None, Some(owner)) => ("running", format!("on worker {}", visible(&owner.name))),
        (None, None) if behind_ms(stored, now) > UNTAKEN_MS => {
            ("behind", "waiting for an available `thalweg sql worker`".to_owned())
        }
        (None, None) => ("waiting", "`thalweg sql worker` computes a window when it has ended".to_owned()),
    }
}

fn object(stored: &Stored) -> Value {
    let Stored { schedule, progress, .. } = stored;
    json!({
        "schedule": schedule.name,
        "query": schedule.query,
        "into": schedule.into.to_string(),
        "every_ms": schedule.timing.every_ms,
        "over_ms": schedule.timing.over_ms,
        "by": schedule.timing.by,
        "delay_ms": schedule.timing.delay_ms,
        "state": state(stored).0,
        "problem": progress.problem,
        "next_window_end": human::instant(progress.end),
        "behind_ms": behind_ms(stored, SystemClock.now()),
        "windows": progress.windows,
        "expired_windows": progress.expired_windows,
        "rows": progress.rows,
        "unfit_rows": progress.unfit_rows,
        "notices": progress.notices,
        "late_rows": progress.missed.late_rows,
        "early_rows": progress.missed.early_rows,
        "untimed_rows": progress.missed.untimed_rows,
    })
}

async fn describe(cluster: &Connection, stored: &Stored, format: Format) -> anyhow::Result<()> {
    let (Stored { schedule, progress, .. }, (state, meaning)) = (stored, state(stored));
    let Timing { every_ms, over_ms, by, delay_ms } = &schedule.timing;
    let by = by.as_ref().map_or_else(
        || "arrival".to_owned(),
        |by| format!("{}, with a delay of {}", visible(by), format_millis(*delay_ms)),
    );
    let mut facts = vec![
        ("schedule", schedule.name.clone()),
        ("query", schedule.query.lines().map(|line| format!("{}\n", visible(line))).collect()),
        ("into", schedule.into.to_string()),
        ("windows", format!("of {}, every {}, by {by}", format_millis(*over_ms), format_millis(*every_ms))),
        ("next window", format!("{state}: {meaning}")),
        ("next window ends", human::instant(progress.end)),
        ("rows", progress.rows.to_string()),
    ];
    let counts = [
        ("rows that did not fit their columns", progress.unfit_rows),
        ("rows that arrived too late", progress.missed.late_rows),
        ("rows that arrived too early", progress.missed.early_rows),
        ("rows without a time", progress.missed.untimed_rows),
    ];
    facts.extend(counts.into_iter().filter(|(_, count)| *count > 0).map(|(name, count)| (name, count.to_string())));
    facts.extend(progress.notices.iter().map(|notice| ("notice", visible(notice).to_string())));
    let health = cluster.health_of(ReaderKind::Schedule, &schedule.name).await;
    facts.extend(health::facts(health.as_ref(), stored.is_paused));
    let mut object = object(stored);
    object["health"] = health.as_ref().map(health::member).into();
    Ok(print_facts(format, &facts, &object)?)
}
