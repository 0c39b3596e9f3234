//! `thalweg dev`: a whole cluster in this process, for a laptop or CI.
//!
//! Prints the endpoints once the nodes are ready and the [`contents`] exist, then runs until Ctrl-C or SIGTERM.

mod calls;
mod contents;
mod variables;

use std::io::Write;
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::Context;
use clap::builder::BoolishValueParser;
use clap::{Args, Parser};
use serde::Serialize;
use thalweg_server::dev::{DevCluster, DevOptions, DevReady};
use thalweg_server::{Auth, Regions, available_memory_bytes, create_files_privately};
use thalweg_types::trim_invisible;

use super::logging;
use super::signals::Signals;
use crate::dev_key::DevKeyLink;
use crate::output::{print_text, tell};
use crate::{allocator, names};
use contents::{Contents, StreamList};
pub(crate) use variables::is_entry_point;
use variables::{switch, usable};

const AFTER_HELP: &str = "\
A flag overrides its environment variable. GET /health on the public port returns 200 once the initial streams and \
definitions exist. POST /reset deletes everything, and recreates them.

Environment:
  THALWEG_DEV  if 1, `thalweg` without a command runs `dev` for a container: one node, on 0.0.0.0
  THALWEG_LOG  what to log to stderr, for example info or thalweg_raft=debug; default warn";

/// `thalweg` without a command, in a container: clients come from outside, and only one port is published.
#[derive(Debug, Parser)]
#[command(name = "thalweg")]
#[command(mut_arg("nodes", |nodes| nodes.default_value("1")), mut_arg("listen", |ip| ip.default_value("0.0.0.0")))]
pub(crate) struct EntryPoint {
    #[command(flatten)]
    args: DevArgs,
}

impl EntryPoint {
    pub(crate) async fn run(self) -> anyhow::Result<ExitCode> {
        run(self.args).await.map(|()| ExitCode::SUCCESS)
    }
}

/// Arguments of `thalweg dev`.
#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP, mut_args(|flag| flag.hide_env_values(true)))]
pub(crate) struct DevArgs {
    #[command(subcommand)]
    call: Option<Box<calls::DevCall>>,
    /// A stream to create at startup, such as orders:4; repeat the flag, or separate streams with commas
    #[arg(long, alias = "streams", value_name = "NAME[:SHARDS]", env = variables::of_streams())]
    stream: Vec<StreamList>,
    /// A definitions file to apply at startup, in the format of `thalweg apply`
    #[arg(long, value_name = "FILE", env = usable("THALWEG_DEV_APPLY"))]
    apply: Option<PathBuf>,
    /// Number of nodes
    #[arg(long, default_value_t = 3, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=9))]
    #[arg(env = usable("THALWEG_DEV_NODES"))]
    nodes: u32,
    /// Directory for the data, kept between runs [default: a temporary directory, deleted at the end]
    #[arg(long, value_name = "DIR", env = usable("THALWEG_DEV_DATA_DIR"))]
    data_dir: Option<PathBuf>,
    /// Keep the temporary directory
    #[arg(long, conflicts_with = "data_dir")]
    #[arg(env = switch("THALWEG_DEV_RETAIN"), value_parser = BoolishValueParser::new())]
    retain: bool,
    /// Public port of the first node; 0 picks a free port
    #[arg(long, default_value_t = 4567, env = usable("THALWEG_DEV_PORT"))]
    port: u16,
    /// Address on which the nodes listen for clients; 0.0.0.0 in a container
    #[arg(long, default_value = "127.0.0.1", value_name = "IP", env = usable("THALWEG_DEV_LISTEN"))]
    listen: IpAddr,
    /// Host name at which clients reach the nodes, if it is not the address of --listen
    #[arg(long, value_name = "HOST", value_parser = names::plain, env = usable("THALWEG_DEV_ADVERTISE"))]
    advertise: Option<String>,
    /// Accept TLS on the public ports too, with a generated certificate
    #[arg(long, env = switch("THALWEG_DEV_TLS"), value_parser = BoolishValueParser::new())]
    tls: bool,
    /// Require an access key of this cluster for Kinesis requests and gRPC calls
    #[arg(long, env = switch("THALWEG_DEV_AUTH"), value_parser = BoolishValueParser::new())]
    auth: bool,
    /// Whether a request sees the streams of all regions (shared) or only those of its own region (separate)
    #[arg(long, value_name = "HOW", default_value = "shared", value_parser = regions)]
    #[arg(env = usable("THALWEG_DEV_REGIONS"))]
    regions: Regions,
    /// The 12-digit account ID used in all ARNs
    #[arg(long, value_name = "DIGITS", default_value = "000000000000", value_parser = account)]
    #[arg(env = usable("THALWEG_DEV_ACCOUNT"))]
    account: String,
    /// Hosts that deliveries and triggers may call besides this machine, such as moto:5000
    #[arg(long, value_name = "HOSTS", value_delimiter = ',', value_parser = names::plain)]
    #[arg(env = usable("THALWEG_DEV_OUTGOING_HOSTS"))]
    outgoing_hosts: Vec<String>,
    /// How long the records of compacted topics stay uncompacted; at least 1s
    #[arg(long, value_name = "DURATION", default_value = "15min", value_parser = compaction_window)]
    #[arg(env = usable("THALWEG_DEV_COMPACTION_WINDOW"))]
    compaction_window: Duration,
    /// A file with encryption keys, one `NAME KEY` per line; `thalweg admin encryption enable` then starts to use them
    #[arg(long, value_name = "FILE", env = usable("THALWEG_DEV_ENCRYPTION_KEY_FILE"))]
    encryption_key_file: Option<PathBuf>,
    /// Write one JSON line with the endpoints to this file once the cluster is ready
    #[arg(long, value_name = "PATH", env = usable("THALWEG_DEV_READY_FILE"))]
    ready_file: Option<PathBuf>,
}

fn compaction_window(given: &str) -> anyhow::Result<Duration> {
    let window = thalweg_input::duration::parse(given)?;
    anyhow::ensure!(window >= Duration::from_secs(1), "the window must be at least 1s");
    Ok(window)
}

/// Runs the cluster until Ctrl-C or SIGTERM, or until a node fails.
pub(crate) async fn run(args: DevArgs) -> anyhow::Result<()> {
    if let Some(call) = args.call {
        return call.run(args.listen, args.port).await;
    }
    variables::warn_of_unused();
    let contents = Contents::read(args.stream, args.regions, args.apply.as_deref())?;
    let mut signals = Signals::listen();
    // The audit log would repeat here what a refused command says in its own terminal.
    let log = logging::start("warn,thalweg::audit=off");
    allocator::adapt_to(available_memory_bytes());
    let begun = Instant::now();
    let options = DevOptions {
        nodes: args.nodes,
        data_dir: args.data_dir,
        retain: args.retain,
        port: args.port,
        listen: args.listen,
        advertise: args.advertise,
        tls: args.tls,
        auth: if args.auth { Auth::Required } else { Auth::Off },
        regions: args.regions,
        account: args.account,
        outgoing_hosts: args.outgoing_hosts,
        compaction_window: args.compaction_window,
        encryption_key_file: args.encryption_key_file,
    };
    create_files_privately(options.data_dir.as_deref().unwrap_or(&std::env::temp_dir()));
    let cluster = tokio::select! {
        cluster = DevCluster::start(options) => cluster?,
        () = signals.next() => return Ok(()),
    };
    let _key_link = link_key(cluster.ready());
    let serve = async {
        cluster.set_up(async |client| contents.create(client).await).await?;
        if let Some(path) = &args.ready_file {
            write_ready_file(path, cluster.ready())?;
        }
        print_text(&greeting(cluster.ready(), args.nodes, args.auth, begun))?;
        cluster.serve_resets(async |client| contents.create(client).await).await;
        Ok(())
    };
    let outcome = tokio::select! {
        () = signals.next() => Ok(()),
        reason = cluster.failed() => Err(anyhow::anyhow!("a node failed: {reason}")),
        outcome = Box::pin(serve) => outcome,
    };
    log.errors_only();
    tell("shutting down");
    if let Some(kept) = cluster.shutdown().await {
        let (dir, nodes) = (kept.display(), args.nodes);
        tell(&format!("the data is in {dir}; to reuse it, run `thalweg dev --nodes {nodes} --data-dir {dir}`"));
    }
    outcome
}

/// Lets the commands of this user find the cluster's key.
fn link_key(ready: &DevReady) -> Option<DevKeyLink> {
    let linked = DevKeyLink::new(ready.endpoints.first()?, ready.credentials.as_ref()?);
    linked.inspect_err(|error| tracing::warn!(%error, "commands need `--credentials` for this cluster")).ok()
}

fn regions(given: &str) -> Result<Regions, String> {
    match given.to_lowercase().as_str() {
        "shared" => Ok(Regions::Shared),
        "separate" => Ok(Regions::Separate),
        _ => Err("expected `shared` or `separate`".to_owned()),
    }
}

/// Parses an AWS account id. Dashes are accepted, because the AWS console shows them: `1234-5678-9012`.
fn account(given: &str) -> Result<String, String> {
    let digits = trim_invisible(given).replace('-', "");
    match digits.len() == 12 && digits.bytes().all(|byte| byte.is_ascii_digit()) {
        true => Ok(digits),
        false => Err("an account ID must have 12 digits, such as 123456789012".to_owned()),
    }
}

/// Writes the file under a temporary name and renames it, so that a reader never sees half of the line.
pub(super) fn write_ready_file(path: &Path, ready: &impl Serialize) -> anyhow::Result<()> {
    let write = || -> std::io::Result<()> {
        let partial = path.with_extension("partial");
        let mut file = std::fs::File::create(&partial)?;
        writeln!(file, "{}", serde_json::to_string(ready)?)?;
        // It has no secrets, and programs of other users may wait for it.
        file.set_permissions(std::fs::Permissions::from_mode(0o644))?;
        std::fs::rename(&partial, path)
    };
    write().with_context(|| format!("cannot write {}", path.display()))
}

/// Scripts wait for `ready after` in the first line, or for the last line, which is that of LocalStack.
fn greeting(ready: &DevReady, nodes: u32, auth: bool, begun: Instant) -> String {
    let first = ready.endpoints.first().map_or("", String::as_str);
    let mut at = if first.ends_with(":4567") { String::new() } else { format!("  export THALWEG_ENDPOINT={first}\n") };
    if let Some(credentials) = &ready.credentials {
        at += &format!("  export THALWEG_CREDENTIALS={}\n", credentials.display());
    }
    let scheme = scheme(ready);
    let nodes = if nodes == 1 { "1 node is".to_owned() } else { format!("{nodes} nodes are") };
    format!(
        "{nodes} ready after {:.0} ms\n\
         \n\
         console   {scheme}://{first}/console/\n\
         clients   {}\n\
         admin     {}\n\
         data      {}\n\
         \n\
         Try this in a second terminal:\n{at}\
         \u{20} thalweg stream create orders --shards 4\n\
         \u{20} thalweg put orders hello --key k\n\
         \u{20} thalweg tail orders --from oldest\n\
         \n\
         Or point any AWS SDK, or the AWS CLI, at it:\n{}\
         \n\
         Ctrl-C stops the cluster.\n\
         Ready.\n",
        begun.elapsed().as_secs_f64() * 1e3,
        ready.endpoints.join("  "),
        ready.admin.iter().map(|address| format!("http://{address}")).collect::<Vec<_>>().join("  "),
        ready.data_dir.display(),
        sdk_lines(ready, first, auth),
    )
}

fn scheme(ready: &DevReady) -> &'static str {
    if ready.certificate.is_some() { "https" } else { "http" }
}

/// Shell commands that point an AWS SDK at this cluster.
fn sdk_lines(ready: &DevReady, first: &str, auth: bool) -> String {
    let scheme = scheme(ready);
    let mut lines = format!(
        "  export AWS_ENDPOINT_URL_KINESIS={scheme}://{first}\n  export AWS_REGION=us-east-1 AWS_DEFAULT_REGION=us-east-1\n"
    );
    lines += match auth {
        true => {
            "  thalweg admin access-key create   # the id and secret for AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY\n"
        }
        false => "  export AWS_ACCESS_KEY_ID=any AWS_SECRET_ACCESS_KEY=any\n",
    };
    if let Some(certificate) = &ready.certificate {
        lines += &format!("  export AWS_CA_BUNDLE={}\n", certificate.display());
    }
    lines
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn each_flag_has_the_variable_of_its_name() {
        for flag in EntryPoint::command().get_arguments() {
            let name = format!("THALWEG_DEV_{}", flag.get_long().unwrap().replace('-', "_").to_uppercase());
            assert_eq!(flag.get_env().and_then(|variable| variable.to_str()), Some(name.as_str()));
        }
    }

    #[test]
    fn a_container_has_one_node_that_others_can_reach() {
        let args = EntryPoint::try_parse_from(["thalweg"]).unwrap().args;
        assert_eq!((args.nodes, args.listen.is_unspecified()), (1, true));
    }
}
