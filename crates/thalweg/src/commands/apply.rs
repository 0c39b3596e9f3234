//! `thalweg apply`: makes a cluster match a file. [`show`] prints the plan, and [`engine`] has scheduled queries checked.

pub(super) mod consent;
mod engine;
mod show;
mod watch;

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::time::Duration;

use thalweg_cli::text_file;
use thalweg_client::Client;
use thalweg_definitions::{
    Action, ApplyError, Cluster, Definitions, Drift, Kind, Mistake, Plan, Present, Sources, Step, StepError,
};
use thalweg_input::duration;
use thalweg_types::{Clock, SystemClock, visible};

use self::consent::Consent;
use crate::cli::{ConnectArgs, OutputArgs};
use crate::exit::{Exit, Failure};
use crate::output::tell;

/// More than the export of a full catalog.
const FILE_MIB_MAX: u64 = 64;
const MISTAKES_SHOWN: usize = 20;

/// Arguments of `thalweg apply`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Settings in the file have the same names as the command-line options. For example:
  streams:
    orders: {shards: 4, retention: 7d}
  queues:
    invoices: {stream: orders}
  triggers:
    mail: {stream: orders, url: 'https://mail.example/hook', secret: {env: MAIL_SECRET}}")]
pub(crate) struct Args {
    /// A YAML or JSON file in the format that `thalweg export` prints; `-` reads standard input
    file: PathBuf,
    /// Has no effect; accepted for compatibility with kubectl
    #[arg(short = 'f', long = "file", hide = true)]
    _before_file: bool,
    /// Show the plan without applying it
    #[arg(long)]
    dry_run: bool,
    /// With --dry-run: compare again at this interval, and print the differences whenever they change
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, requires = "dry_run")]
    watch: Option<Duration>,
    /// Delete everything that the file does not define, including streams and their records
    #[arg(long)]
    prune: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// The definitions of a file.
#[derive(Clone)]
pub(crate) struct SetUp {
    /// What errors call the file.
    name: String,
    definitions: Definitions,
}

/// The variables of this process, and the files beside the one with the definitions.
struct Beside<'p>(&'p Path);

impl Sources for Beside<'_> {
    fn variable(&self, name: &str) -> Option<String> {
        std::env::var(name).ok()
    }

    fn file(&self, path: &str) -> Result<String, String> {
        text_file::read(&self.0.with_file_name("").join(path)).map_err(|error| error.to_string())
    }
}

/// Runs the command.
pub(crate) async fn run(args: Args) -> anyhow::Result<()> {
    let set_up = SetUp::read(&args.file)?;
    // A failed `export` in a pipe looks like this.
    if args.prune && set_up.definitions.is_empty() {
        return Err(
            Failure::usage(format!("{} defines nothing, so --prune would delete everything", set_up.name)).into()
        );
    }
    if let Some(interval) = args.watch {
        return watch::run(&args, &set_up, interval).await;
    }
    let cluster = args.connect.open()?;
    let present = cluster.wait("reading the definitions", read_cluster(&cluster.client())).await?;
    let (plan, drift) = match args.consent.no_loss {
        true => set_up.plan_without_loss(&present, args.prune)?,
        false => (set_up.plan(&present, args.prune)?, Vec::new()),
    };
    plan.check_quotas(&present).map_err(|mistakes| refusal(&set_up.name, &mistakes))?;
    show::plan(&plan, &drift, args.output.format())?;
    cluster.wait("checking the deliveries", plan.warn_of_renames(&target(cluster.advisory_client()))).await;
    if plan.steps.iter().any(|step| step.loss.is_some()) {
        let (_, losses) = set_up.plan_without_loss(&present, args.prune)?;
        let id = plan_id(&cluster.client(), &losses).await?;
        tell(&format!("plan ID: {id}"));
        if !args.dry_run {
            let question = "The data marked as lost in the plan cannot be recovered. Type `yes` to confirm: ";
            args.consent.require(&id, "apply a plan that deletes data", question)?;
        }
    }
    if args.dry_run {
        let checked = cluster.wait("checking the plan", plan.dry_run(&target(cluster.advisory_client()))).await;
        return Ok(checked.map_err(|mistakes| refusal(&set_up.name, &mistakes))?);
    }
    let all = plan.steps.iter().filter(|step| is_change(step)).count();
    let done = Cell::new(0);
    let applying =
        set_up.carry_out(&plan, cluster.client(), |step| done.set(done.get() + usize::from(is_change(step))));
    let outcome = cluster.watch(|| format!("applying: {} of {all} steps are done", done.get()), applying).await;
    if all > 0 {
        let rest = if outcome.is_ok() { "" } else { "; fix the cause, and apply the file again" };
        tell(&format!("steps done: {} of {all}{rest}", done.get()));
    }
    if plan.steps.iter().any(|step| step.kind == Kind::BackupSchedule && is_change(step))
        && let Ok(Some(schedule)) = cluster.client().standby().schedule().await
        && !schedule.suspended.is_empty()
    {
        tell(&format!("warning: {}", visible(&schedule.suspended)));
    }
    outcome
}

/// The ID covers only the losses, so it stays valid after `--no-loss` has made the other changes. It does not extend
/// to a later stream of the same name.
async fn plan_id(client: &Client, losses: &[Drift]) -> anyhow::Result<String> {
    let mut text: String = losses.iter().map(show::drift_lines).collect();
    for stream in client.streams().list().await? {
        let name = stream.name.to_string();
        if losses.iter().any(|loss| loss.kind == Kind::Stream && loss.name == name) {
            text += &format!("{name} {}\n", stream.id.0);
        }
    }
    consent::plan_id(client, &text).await
}

fn target(client: Client) -> Cluster {
    let warn = |text: &str| tell(&format!("warning: {text}"));
    Cluster { client, now: SystemClock.now(), complete_schedule: engine::complete, warn }
}

fn is_change(step: &Step) -> bool {
    matches!(step.action, Action::Create | Action::Change | Action::Delete)
}

impl SetUp {
    /// Reads a file with its secrets.
    pub(crate) fn read(path: &Path) -> anyhow::Result<SetUp> {
        let name =
            if path == Path::new("-") { "stdin".to_owned() } else { visible(&path.to_string_lossy()).to_string() };
        let text = text_file::read_up_to(path, FILE_MIB_MAX)?;
        let definitions = Definitions::parse(&text, &Beside(path)).map_err(|mistakes| refusal(&name, &mistakes))?;
        Ok(SetUp { name, definitions })
    }

    pub(crate) fn has_stream(&self, name: &str) -> bool {
        self.definitions.has(Kind::Stream, name)
    }

    /// Creates and changes what the file has, without output. Refuses a plan that needs a confirmation.
    pub(crate) async fn apply(&self, client: &Client) -> anyhow::Result<()> {
        let plan = self.plan(&read_cluster(client).await?, false)?;
        if let Some((step, loss)) = plan.steps.iter().find_map(|step| Some((step, step.loss?))) {
            return Err(Failure::usage(format!(
                "{} would lose {loss}: to confirm this loss, apply the file with `thalweg apply`",
                self.position(step)
            ))
            .into());
        }
        self.carry_out(&plan, client.clone(), |_| ()).await
    }

    fn plan(&self, present: &Present, prunes: bool) -> Result<Plan, Failure> {
        Plan::new(&self.definitions, present, prunes).map_err(|mistakes| refusal(&self.name, &mistakes))
    }

    fn plan_without_loss(&self, present: &Present, prunes: bool) -> Result<(Plan, Vec<Drift>), Failure> {
        Plan::without_loss(&self.definitions, present, prunes).map_err(|mistakes| refusal(&self.name, &mistakes))
    }

    async fn carry_out(&self, plan: &Plan, client: Client, on_done: impl FnMut(&Step)) -> anyhow::Result<()> {
        plan.apply(&target(client), on_done)
            .await
            .map_err(|StepError { step, error }| with_exit(error).context(self.position(step)))
    }

    fn position(&self, Step { kind, name, line, .. }: &Step) -> String {
        match line {
            Some(line) => format!("{}, line {line}: {kind} `{name}`", self.name),
            None => format!("deleting {kind} `{name}`"),
        }
    }
}

pub(super) async fn read_cluster(client: &Client) -> anyhow::Result<Present> {
    Present::read(client).await.map_err(with_exit)
}

fn with_exit(error: ApplyError) -> anyhow::Error {
    match error {
        ApplyError::Call(error) => error.into(),
        ApplyError::Invalid(why) => Failure::usage(why).into(),
        ApplyError::Conflict(why) => Failure::new(Exit::Conflict, why).into(),
    }
}

fn refusal(file: &str, mistakes: &[Mistake]) -> Failure {
    let mut lines: Vec<_> = mistakes
        .iter()
        .take(MISTAKES_SHOWN)
        .map(|Mistake { line, text }| format!("{file}, line {line}: {text}"))
        .collect();
    if mistakes.len() > MISTAKES_SHOWN {
        lines.push(format!("and {} more", mistakes.len() - MISTAKES_SHOWN));
    }
    Failure::usage(lines.join("\n       "))
}
