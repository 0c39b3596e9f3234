//! `thalweg server`: one node of a real cluster.
//!
//! The settings of the node, with their defaults and bounds, come from the server's table of settings.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};
use thalweg_server::{Config, Listeners, Node, Setting, available_memory_bytes, create_files_privately, start_again};
use tokio::signal::unix::{SignalKind, signal};

use super::logging;
use super::signals::{Signals, unless_asked};
use crate::allocator;
use crate::exit::Failure;
use crate::output::tell;

/// How long a start may go on after a signal, so that the node then ends in order.
const START_PATIENCE: Duration = Duration::from_secs(30);

/// Arguments of `thalweg server`.
#[derive(Args, Debug)]
#[command(after_help = "\
Each setting is also available as a key in the TOML file and as an environment variable: `node_id = 1`, \
THALWEG_NODE_ID=1. Flags override environment variables, which override the file. Keys in a TOML table are written \
with a dot: tls.key. Durations need a unit (30s, \"1h 30min\"). Sizes are in bytes unless they have a unit (64MiB).

THALWEG_LOG filters the log on stderr (default: info), which is JSON unless stderr is a terminal. On Ctrl-C or \
SIGTERM, the node transfers leadership to other nodes and then exits.")]
pub(crate) struct ServerArgs {
    /// The TOML configuration file
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Write one JSON line with this node's addresses to this file once the node is ready
    #[arg(long, value_name = "PATH")]
    ready_file: Option<PathBuf>,
    /// Validate the configuration and exit: with code 0 if a node can start with it, otherwise with code 2 and the
    /// reason
    #[arg(long)]
    check: bool,
    #[command(flatten)]
    settings: SettingFlags,
}

/// A flag for each setting of a node, made from their table.
#[derive(Clone, Debug, Default)]
struct SettingFlags(Vec<(&'static str, String)>);

impl Args for SettingFlags {
    fn augment_args(command: Command) -> Command {
        command.args(Setting::all().iter().map(flag))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for SettingFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given = Setting::all().iter().filter_map(|setting| {
            let texts = matches.get_many::<String>(&setting.key)?;
            Some((setting.key.as_str(), texts.cloned().collect::<Vec<String>>().join(",")))
        });
        Ok(SettingFlags(given.collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

fn flag(setting: &'static Setting) -> Arg {
    let default = setting.default.as_ref().map(|default| format!("default: {default}"));
    let notes = [Some(format!("env: {}", setting.variable)), default, setting.bound.clone()];
    let notes = notes.into_iter().flatten().map(|note| format!(" [{note}]")).collect::<String>();
    let action = if setting.is_list() { ArgAction::Append } else { ArgAction::Set };
    let about = setting.about.trim_end_matches('.');
    let flag = Arg::new(setting.key.as_str()).long(setting.flag.as_str()).value_name(setting.placeholder);
    flag.action(action).help(format!("{about}{notes}"))
}

fn warn_of_unused_proxy(config: &Config) {
    let is_set = |name: &&str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    let variable = ["HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy"].into_iter().find(is_set);
    if let Some(variable) = variable.filter(|_| config.outgoing_proxy.is_none() && !config.outgoing_hosts.is_empty()) {
        tracing::warn!(variable, "the node ignores this proxy variable; to use a proxy, set `outgoing_proxy`");
    }
}

/// Runs the node until Ctrl-C or SIGTERM, or until it fails.
pub(crate) async fn run(args: ServerArgs) -> anyhow::Result<()> {
    logging::start("info");
    let config = load(&args)?;
    warn_of_unused_proxy(&config);
    if args.check {
        Node::check(&config).map_err(|error| Failure::usage(error.to_string()))?;
        tell("the configuration is valid");
        return Ok(());
    }
    // Before the data is opened, which can take long. The first process of a container ignores signals without a handler.
    let mut signals = Signals::listen();
    // With a handler, a write beyond the limit for file sizes fails and is logged, instead of ending the process silently.
    drop(signal(SignalKind::from_raw(rustix::process::Signal::XFSZ.as_raw())));
    allocator::adapt_to(config.memory_bytes.unwrap_or_else(available_memory_bytes));
    create_files_privately(&config.data_dir);
    let listeners = Listeners::bind(&config).await?;
    let ready = serde_json::json!({
        "endpoints": [listeners.public().to_string()],
        "peer": [listeners.peer().to_string()],
        "admin": [listeners.admin().to_string()],
        "data_dir": config.data_dir,
        "pid": std::process::id(),
    });
    let (node, is_asked) = unless_asked(Node::start(config, listeners), signals.next(), START_PATIENCE).await;
    let Some(node) = node.transpose()? else { return Ok(()) };
    let (mut failed, mut restarts) = (None, false);
    tokio::select! {
        biased;
        () = async { if !is_asked { signals.next().await } } => {}
        () = node.restart_due() => restarts = true,
        reason = serve(&node, &ready, args.ready_file.as_deref()) => failed = Some(reason),
    }
    node.shutdown().await;
    if restarts {
        tell("restarting to recover the cluster");
        return Err(anyhow::Error::new(start_again()).context("cannot restart"));
    }
    failed.map_or(Ok(()), Err)
}

fn load(args: &ServerArgs) -> Result<Config, Failure> {
    Config::load(args.config.as_deref(), &args.settings.0).map_err(|error| Failure::usage(error.to_string()))
}

/// Writes the ready file once the node is ready. Returns the reason when the node fails.
async fn serve(node: &Node, ready: &serde_json::Value, ready_file: Option<&std::path::Path>) -> anyhow::Error {
    let announce = async {
        if let Err(reason) = node.wait_ready().await {
            return Err(anyhow::anyhow!("{reason}"));
        }
        if let Some(path) = ready_file {
            super::dev::write_ready_file(path, ready)?;
        }
        tell(&format!("ready: {ready}"));
        std::future::pending::<anyhow::Result<()>>().await
    };
    tokio::select! {
        // A failure also ends `wait_ready`. `biased` polls `failed` first, so that the error always has
        // the same text.
        biased;
        reason = node.failed() => anyhow::anyhow!("the node failed: {reason}"),
        Err(error) = announce => error,
    }
}
