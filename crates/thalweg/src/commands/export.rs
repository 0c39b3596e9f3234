//! `thalweg export`: all definitions of a cluster as a file for `thalweg apply`.

use super::apply::read_cluster;
use crate::cli::ConnectArgs;
use crate::output::{print_text, tell};

/// Arguments of `thalweg export`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
The output contains no records or positions. Secrets are replaced by the names of environment variables.
Example:
  thalweg export > thalweg.yaml")]
pub(crate) struct Args {
    /// Has no effect; accepted for compatibility with kubectl
    #[arg(short = 'o', long = "output", value_parser = ["yaml"], hide = true)]
    _output: Option<String>,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Runs the command.
pub(crate) async fn run(args: Args) -> anyhow::Result<()> {
    let cluster = args.connect.open()?;
    let present = cluster.wait("reading the definitions", read_cluster(&cluster.client())).await?;
    for kind in &present.hidden {
        tell(&format!(
            "warning: the section `{}` is omitted, because this access key is not allowed to list it",
            kind.section()
        ));
    }
    if present.is_standby {
        tell(
            "warning: this cluster is a standby; streams, readers and schemas are omitted, because they are loaded \
             from its source",
        );
    }
    Ok(print_text(&present.to_file())?)
}
