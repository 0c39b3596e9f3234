//! `thalweg console`: opens the web console in a browser, logged in with the command's access key.
//!
//! Holds: the secret stays in this process. The address has a code for one login within a minute, in its fragment, which
//! browsers send to no server.

use std::process::Stdio;
use std::time::Duration;

use clap::Args;
use thalweg_client::Credentials;

use crate::cli::ConnectArgs;
use crate::names;
use crate::output::{print_text, tell};

/// A program that still runs after this time is the browser itself.
const OPENER_TIMEOUT: Duration = Duration::from_secs(2);

/// Arguments of `thalweg console`.
#[derive(Args, Debug)]
#[command(after_help = "Environment:\n  BROWSER  the program that opens the address; default xdg-open")]
pub(crate) struct ConsoleArgs {
    /// Print the URL instead of opening it. If you use an access key, the URL works once and expires after one minute
    #[arg(long)]
    print: bool,
    /// The console's URL, if it differs from the first endpoint, such as `https://tools.example/log/console/`
    #[arg(long, value_name = "URL", value_parser = folder)]
    url: Option<String>,
    #[command(flatten)]
    connect: ConnectArgs,
}

fn folder(given: &str) -> Result<String, String> {
    let url = names::plain(given).map_err(|error| error.to_string())?;
    match (url.starts_with("http://") || url.starts_with("https://")) && !url.contains(['?', '#']) {
        true => Ok(format!("{}/", url.trim_end_matches('/'))),
        false => {
            Err("expected the console's base URL, starting with http:// or https:// and without a query or fragment"
                .to_owned())
        }
    }
}

/// Runs the command.
pub(crate) async fn run(args: ConsoleArgs) -> anyhow::Result<()> {
    let cluster = args.connect.open()?;
    // A wrong endpoint or key is better explained here than by a browser.
    cluster.wait("contacting the cluster", cluster.cluster().describe()).await?;
    let client = cluster.client();
    let scheme = if client.tls().is_some() { "https" } else { "http" };
    let folder = args.url.unwrap_or_else(|| format!("{scheme}://{}/console/", client.endpoints()[0]));
    let address = match client.credentials().and_then(Credentials::console_code) {
        Some(code) => {
            format!("{folder}login#code={}", form_urlencoded::byte_serialize(code.as_bytes()).collect::<String>())
        }
        None => folder.clone(),
    };
    if !args.print {
        if open(&address).await {
            tell(&format!("opened {folder}"));
            return Ok(());
        }
        tell("cannot start a browser; open this URL yourself");
    }
    Ok(print_text(&format!("{address}\n"))?)
}

/// Whether a browser has taken the address.
async fn open(address: &str) -> bool {
    let program =
        std::env::var_os("BROWSER").filter(|program| !program.is_empty()).unwrap_or_else(|| "xdg-open".into());
    let mut command = tokio::process::Command::new(program);
    let Ok(mut opener) = command.arg(address).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()
    else {
        return false;
    };
    let ended = tokio::time::timeout(OPENER_TIMEOUT, opener.wait()).await;
    ended.ok().is_none_or(|status| status.is_ok_and(|status| status.success()))
}
