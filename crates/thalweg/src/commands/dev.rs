//! `thalweg dev`: a whole cluster in this process, for a laptop or CI.
//!
//! Prints the endpoints once every node is ready, then runs until Ctrl-C or SIGTERM.

use std::io::Write;
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::Context;
use clap::Args;
use serde::Serialize;
use thalweg_server::dev::{DevCluster, DevOptions, DevReady};
use thalweg_server::{Auth, Regions, available_memory_bytes, create_files_privately};
use thalweg_types::trim_invisible;

use super::{logging, signals};
use crate::dev_key::DevKeyLink;
use crate::output::{print_text, tell};
use crate::{allocator, names};

/// Arguments of `thalweg dev`.
#[derive(Args, Debug)]
#[command(
    after_help = "Environment:\n  THALWEG_LOG  what to log to stderr, for example info or thalweg_raft=debug; default warn"
)]
pub(crate) struct DevArgs {
    /// Number of nodes
    #[arg(long, default_value_t = 3, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=9))]
    nodes: u32,
    /// Directory for the data, kept between runs [default: a temporary directory, deleted at the end]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Keep the temporary directory
    #[arg(long, conflicts_with = "data_dir")]
    retain: bool,
    /// Public port of the first node; 0 takes a free one
    #[arg(long, default_value_t = 4567)]
    port: u16,
    /// Address on which the nodes listen for clients; 0.0.0.0 in a container
    #[arg(long, default_value = "127.0.0.1", value_name = "IP")]
    listen: IpAddr,
    /// Host name at which clients reach the nodes, if it is not the address of --listen
    #[arg(long, value_name = "HOST", value_parser = names::plain)]
    advertise: Option<String>,
    /// Accept TLS on the public ports too, with a generated certificate
    #[arg(long)]
    tls: bool,
    /// Refuse Kinesis requests and gRPC calls that do not show a key of this cluster
    #[arg(long)]
    auth: bool,
    /// Whether a request finds the streams of all regions (shared) or only those of its own region (separate)
    #[arg(long, value_name = "HOW", default_value = "shared", value_parser = regions)]
    regions: Regions,
    /// The account in all ARNs: 12 digits
    #[arg(long, value_name = "DIGITS", default_value = "000000000000", value_parser = account)]
    account: String,
    /// Write one JSON line with the endpoints to this file once the cluster is ready
    #[arg(long, value_name = "PATH")]
    ready_file: Option<PathBuf>,
}

/// Runs the cluster until Ctrl-C or SIGTERM, or until a node fails.
pub(crate) async fn run(args: DevArgs) -> anyhow::Result<()> {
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
    };
    create_files_privately(options.data_dir.as_deref().unwrap_or(&std::env::temp_dir()));
    let cluster = tokio::select! {
        cluster = DevCluster::start(options) => cluster?,
        () = signals::asked_to_end() => return Ok(()),
    };
    let _key_link = link_key(cluster.ready());
    if let Some(path) = &args.ready_file {
        write_ready_file(path, cluster.ready())?;
    }
    print_text(&greeting(cluster.ready(), args.nodes, args.auth, begun))?;
    let failed = tokio::select! {
        () = signals::asked_to_end() => None,
        reason = cluster.failed() => Some(reason),
    };
    log.errors_only();
    tell("ending");
    if let Some(kept) = cluster.shutdown().await {
        let (dir, nodes) = (kept.display(), args.nodes);
        tell(&format!("the data is in {dir}; `thalweg dev --nodes {nodes} --data-dir {dir}` continues with it"));
    }
    failed.map_or(Ok(()), |reason| Err(anyhow::anyhow!("a node failed: {reason}")))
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
        _ => Err("give `shared` or `separate`".to_owned()),
    }
}

/// Parses an AWS account id. Dashes are accepted, because the AWS console shows them: `1234-5678-9012`.
fn account(given: &str) -> Result<String, String> {
    let digits = trim_invisible(given).replace('-', "");
    match digits.len() == 12 && digits.bytes().all(|byte| byte.is_ascii_digit()) {
        true => Ok(digits),
        false => Err("an account has 12 digits, such as 123456789012".to_owned()),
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
         \u{20} thalweg tail orders --from trim-horizon\n\
         \n\
         Or point any AWS SDK, or the AWS CLI, at it:\n{}\
         \n\
         Ctrl-C ends the cluster.\n",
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
