//! `thalweg function`: naming, describing, calling and deleting Lambda functions. [`runtimes`] runs them.

mod runtimes;

use std::time::Duration;

use clap::{Args, Subcommand};
use rand::SeedableRng;
use rand::distr::{Alphanumeric, SampleString};
use rand::rngs::StdRng;
use serde_json::{Value, json};
use thalweg_cli::unread;
use thalweg_client::CallError;
use thalweg_client::functions::{Function, FunctionDescription, Outcome};
use thalweg_input::duration;
use thalweg_lambda::error_text;
use thalweg_types::UnixMillis;

pub(crate) use self::runtimes::run as run_runtimes;
use super::storing::{Storing, not_found, retrying};
use crate::cli::{ConnectArgs, Format, OutputArgs, UnaskedArgs};
use crate::connection::Connection;
use crate::exit::Failure;
use crate::output::{Listing, print_facts, print_text, tell};
use crate::{human, names};

/// The command that lists the functions, for error messages.
const LOOK: &str = "thalweg function ls";
const SECRET_CHARS: usize = 40;

/// What to do with functions.
#[derive(Debug, Subcommand)]
pub(crate) enum FunctionCommand {
    #[command(flatten)]
    Manage(ManageCommand),
    /// Run a function's runtime on this machine, and pass it invocations from the cluster
    Run(runtimes::RunArgs),
}

/// The commands that end by themselves.
#[derive(Debug, Subcommand)]
pub(crate) enum ManageCommand {
    /// Register a function with the cluster; its code runs outside the cluster
    Create(PutArgs),
    /// List the functions, with the triggers and deliveries that call them
    #[command(visible_alias = "list")]
    Ls(LsArgs),
    /// Show a function with its runtimes
    #[command(visible_alias = "show")]
    Describe(DescribeArgs),
    /// Change the specified settings and keep the others
    #[command(visible_alias = "set", alias = "update")]
    Change(PutArgs),
    /// Create a function, or replace all its settings
    Put(PutArgs),
    /// Invoke a function once, and print its response
    Invoke(InvokeArgs),
    /// Delete a function that is not used by any trigger or delivery
    #[command(visible_alias = "rm")]
    Delete {
        #[command(flatten)]
        function: NameArgs,
        #[command(flatten)]
        _unasked: UnaskedArgs,
    },
}

/// Names a function.
#[derive(Args, Debug)]
pub(crate) struct NameArgs {
    /// Name of the function: letters, digits, `_` and `-`
    #[arg(value_parser = names::plain)]
    name: String,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Arguments of `thalweg function create`, `change` and `put`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  thalweg function create mail && thalweg function run mail -- python -m awslambdaric app.handler
  thalweg function create mail --url http://mail:8080")]
pub(crate) struct PutArgs {
    #[command(flatten)]
    function: NameArgs,
    /// URL of the function's Runtime Interface Emulator. If omitted, the function's runtimes poll the cluster [default:
    /// its runtimes ask the cluster for invocations]
    #[arg(long, value_parser = names::plain)]
    url: Option<String>,
    /// Maximum number of concurrent calls to --url, up to 256 [default: 1]
    #[arg(long, value_name = "N")]
    concurrency: Option<u32>,
    /// How long an invocation may take, up to 15min [default: 5min]
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    call_timeout: Option<Duration>,
    /// Generate and print the secret that runtimes need in order to poll a node directly
    #[arg(long, conflicts_with = "url")]
    new_secret: bool,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg function ls`.
#[derive(Args, Debug)]
pub(crate) struct LsArgs {
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg function describe`.
#[derive(Args, Debug)]
pub(crate) struct DescribeArgs {
    #[command(flatten)]
    function: NameArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg function invoke`.
#[derive(Args, Debug)]
pub(crate) struct InvokeArgs {
    #[command(flatten)]
    function: NameArgs,
    /// The event, as JSON
    #[arg(default_value = "{}", value_parser = event)]
    event: String,
}

fn event(given: &str) -> Result<String, String> {
    let parsed = serde_json::from_str::<Value>(given);
    parsed
        .map(|_| given.to_owned())
        .map_err(|error| format!("the event must be valid JSON, such as '{{\"id\":7}}': {error}"))
}

/// Runs the command.
pub(crate) async fn run(command: ManageCommand) -> anyhow::Result<()> {
    match command {
        ManageCommand::Create(args) => store(args, Storing::Create).await,
        ManageCommand::Change(args) => store(args, Storing::Change).await,
        ManageCommand::Put(args) => store(args, Storing::Put).await,
        ManageCommand::Ls(args) => list(&all(&args.connect.open()?).await?, args.output.format()),
        ManageCommand::Describe(DescribeArgs { function: NameArgs { name, connect }, output }) => {
            let cluster = connect.open()?;
            let described =
                cluster.wait(format!("describing `{name}`"), cluster.client().functions().describe(&name)).await;
            if described.is_err() {
                must_exist(&cluster, &name).await?;
            }
            description(&described.map_err(CallError::Refused)?, output.format())
        }
        ManageCommand::Invoke(args) => invoke(args).await,
        ManageCommand::Delete { function: NameArgs { name, connect }, .. } => {
            let cluster = connect.open()?;
            must_exist(&cluster, &name).await?;
            cluster.change(format!("deleting `{name}`"), LOOK, cluster.client().functions().delete(&name)).await?;
            tell(&format!("deleted the function `{name}`"));
            Ok(())
        }
    }
}

async fn all(cluster: &Connection) -> Result<Vec<Function>, CallError> {
    cluster.wait("listing the functions", cluster.client().functions().list()).await
}

async fn must_exist(cluster: &Connection, name: &str) -> anyhow::Result<()> {
    if all(cluster).await?.iter().any(|function| function.name == name) {
        return Ok(());
    }
    Err(not_found("function", name).into())
}

async fn store(args: PutArgs, storing: Storing) -> anyhow::Result<()> {
    let PutArgs { function: NameArgs { name, connect }, url, concurrency, call_timeout, new_secret, output } = args;
    let secret = new_secret.then(|| Alphanumeric.sample_string(&mut StdRng::from_os_rng(), SECRET_CHARS));
    if storing == Storing::Change && url.is_none() && concurrency.is_none() && call_timeout.is_none() && !new_secret {
        return Err(
            Failure::usage("specify what to change: --url, --concurrency, --call-timeout or --new-secret").into()
        );
    }
    let (cluster, doing) = (connect.open()?, format!("storing the function `{name}`"));
    let functions = cluster.client().functions();
    let function = retrying(async || {
        let present = storing.base(&cluster, "function", &name, functions.list(), |function| &function.name).await?;
        let given = Function {
            name: name.clone(),
            url: url.clone().unwrap_or(present.url),
            concurrency: concurrency.or(present.concurrency),
            timeout_ms: call_timeout.map(|timeout| timeout.as_millis() as u64).or(present.timeout_ms),
            ..Default::default()
        };
        if concurrency.is_some() && given.url.is_empty() {
            return Err(Failure::usage(
                "--concurrency needs --url; for a function without a URL, start more runtimes instead",
            )
            .into());
        }
        let expected = storing.expected(present.changed_ms);
        cluster.change(&doing, LOOK, functions.put_if(given, secret.as_deref().unwrap_or_default(), expected)).await
    })
    .await?;
    unread::warn("a function's secret can only be generated with --new-secret");
    let (mut facts, mut object) = (facts(&function), object(&function));
    if let Some(secret) = secret {
        let name = &function.name;
        tell(&format!(
            "the secret will not be shown again; use AWS_LAMBDA_RUNTIME_API=HOST:PORT/functions/{name}/SECRET"
        ));
        object["secret"] = secret.as_str().into();
        facts.push(("secret", secret));
    }
    Ok(print_facts(output.format(), &facts, &object)?)
}

async fn invoke(InvokeArgs { function: NameArgs { name, connect }, event }: InvokeArgs) -> anyhow::Result<()> {
    let cluster = connect.open()?;
    let outcome = cluster.client().functions().invoke(&name, event.into(), None).await;
    unread::warn("pass the event as an argument, such as \"$(cat event.json)\"");
    let print = |payload: &[u8]| print_text(&format!("{}\n", String::from_utf8_lossy(payload).trim_end()));
    match outcome.map_err(CallError::Refused)? {
        Outcome::Answer(answer) => Ok(print(&answer)?),
        Outcome::Error(error) => {
            print(&error)?;
            anyhow::bail!("the function failed: {}", error_text(&error))
        }
        Outcome::NotStarted(why) => anyhow::bail!("{why}"),
        Outcome::Lost(why) => anyhow::bail!("it is unknown whether the function has handled the event: {why}"),
    }
}

fn called(function: &Function) -> String {
    match function.url.as_str() {
        "" => "by its runtimes".to_owned(),
        url => format!("at {url}, {} at a time", function.concurrency()),
    }
}

fn timeout(function: &Function) -> String {
    duration::format_millis(function.timeout_ms())
}

fn object(function: &Function) -> Value {
    json!({
        "function": function.name,
        "url": Some(&function.url).filter(|url| !url.is_empty()),
        "concurrency": function.concurrency,
        "call_timeout_ms": function.timeout_ms,
        "has_secret": function.has_secret,
        "used_by": function.used_by,
        "changed": human::instant(UnixMillis(function.changed_ms)),
    })
}

fn facts(function: &Function) -> Vec<(&'static str, String)> {
    let mut facts =
        vec![("function", function.name.clone()), ("served", called(function)), ("timeout", timeout(function))];
    facts.extend(function.used_by.iter().map(|job| ("used by", job.clone())));
    facts
}

fn list(functions: &[Function], format: Format) -> anyhow::Result<()> {
    let mut listing = Listing::new(&["FUNCTION", "SERVED", "TIMEOUT", "USED BY"]);
    for function in functions {
        let cells = vec![function.name.clone(), called(function), timeout(function), function.used_by.join(", ")];
        listing.push(cells, object(function));
    }
    Ok(listing.print(format)?)
}

fn description(described: &FunctionDescription, format: Format) -> anyhow::Result<()> {
    let FunctionDescription { node_id, idle_runtimes, running_invocations, waiting_invocations, start_error, .. } =
        described;
    let function = described.function.clone().unwrap_or_default();
    let (mut facts, mut object) = (facts(&function), object(&function));
    facts.push((
        "invocations",
        format!("{running_invocations} running, {waiting_invocations} waiting, on node {node_id}"),
    ));
    facts.extend(function.url.is_empty().then(|| ("idle runtimes", idle_runtimes.to_string())));
    facts.extend((!start_error.is_empty()).then(|| ("cannot start", start_error.clone())));
    object["node"] = json!(node_id);
    object["idle_runtimes"] = json!(idle_runtimes);
    object["running_invocations"] = json!(running_invocations);
    object["waiting_invocations"] = json!(waiting_invocations);
    object["start_error"] = json!(Some(start_error).filter(|error| !error.is_empty()));
    Ok(print_facts(format, &facts, &object)?)
}
