//! `thalweg certs`: an authority, and certificates for nodes and clients, for clusters without an authority of their own.

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use serde_json::json;
use thalweg_input::time;
use thalweg_tls::directory::{self, DirectoryError, Wanted, Written};
use thalweg_tls::issue::{IssueError, Role};
use thalweg_types::{Clock, SystemClock, trim_invisible, visible};

use crate::cli::OutputArgs;
use crate::exit::Failure;
use crate::output::{Listing, tell};

/// The commands below `thalweg certs`.
#[derive(Debug, Subcommand)]
pub(crate) enum CertsCommand {
    /// Create certificates, and a certificate authority to sign them if the directory has none
    #[command(after_help = "\
Example: one certificate for each node, and one for an application:

  thalweg certs create --node node-1.example.com,10.0.0.1 --node node-2.example.com --client app

Nodes and clients need authority.pem and their own two files. Keep authority-key.pem off the nodes:
with it, anyone can make certificates that the cluster accepts.")]
    Create(CreateArgs),
    /// Renew all certificates in a directory, keeping their names and private keys
    Renew(RenewArgs),
}

/// Arguments of `thalweg certs create`.
#[derive(Args, Debug)]
pub(crate) struct CreateArgs {
    #[command(flatten)]
    directory: DirectoryArgs,
    /// Host names and IP addresses at which clients reach a node; its files are named after the first. Repeat for each
    /// node
    #[arg(long, value_name = "HOST,...", required_unless_present = "client")]
    node: Vec<String>,
    /// Name of a client. Repeat for each client
    #[arg(long, value_name = "NAME")]
    client: Vec<String>,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg certs renew`.
#[derive(Args, Debug)]
pub(crate) struct RenewArgs {
    #[command(flatten)]
    directory: DirectoryArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Args, Debug)]
struct DirectoryArgs {
    /// Directory for the certificates and private keys
    #[arg(long, value_name = "DIR", default_value = "certs")]
    dir: PathBuf,
}

/// Makes the certificates and lists them.
pub(crate) fn run(command: CertsCommand) -> anyhow::Result<()> {
    let now = SystemClock.now();
    let (made, output) = match command {
        CertsCommand::Create(args) => {
            let nodes = args.node.iter().map(|hosts| node(hosts));
            let wanted: Vec<Wanted> = nodes.chain(args.client.iter().map(|name| client(name))).collect();
            for name in repeated_names(&wanted) {
                tell(&format!(
                    "warning: several certificates are named `{}`, so only the last is kept: begin each with its own name",
                    visible(name)
                ));
            }
            (directory::create(&args.directory.dir, &wanted, now), args.output)
        }
        CertsCommand::Renew(args) => (directory::renew(&args.directory.dir, now), args.output),
    };
    list(&made.map_err(failure)?, output)
}

fn node(given: &str) -> Wanted {
    let hosts = given.split(',').map(trim_invisible).filter(|host| !host.is_empty());
    let hosts: Vec<String> = hosts.map(str::to_owned).collect();
    // A wildcard or an IPv6 address is no file name.
    let name = hosts.first().map_or("", String::as_str).trim_start_matches("*.").replace(':', "-");
    Wanted { role: Role::Node, name, hosts }
}

fn client(name: &str) -> Wanted {
    Wanted { role: Role::Client, name: trim_invisible(name).to_owned(), hosts: Vec::new() }
}

fn repeated_names(wanted: &[Wanted]) -> BTreeSet<&str> {
    let mut seen = BTreeSet::new();
    wanted.iter().map(|one| one.name.as_str()).filter(|name| !seen.insert(*name)).collect()
}

fn failure(error: DirectoryError) -> anyhow::Error {
    match error {
        DirectoryError::Name(_) | DirectoryError::Issue(IssueError::Name(_)) => {
            Failure::usage(error.to_string()).into()
        }
        other => other.into(),
    }
}

fn list(made: &[Written], output: OutputArgs) -> anyhow::Result<()> {
    let mut listing = Listing::new(&["CERTIFICATE", "KEY", "ENDS", "NAMES"]);
    for made in made {
        let (certificate, key) = (made.certificate.display().to_string(), made.key.display().to_string());
        let (ends, names) = (time::format(made.facts.ends), &made.facts.names);
        let object = json!({ "certificate": certificate, "key": key, "ends": ends, "names": names });
        listing.push(vec![certificate, key, ends, names.join(", ")], object);
    }
    Ok(listing.print(output.format())?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificates_that_would_overwrite_each_other_are_found() {
        assert_eq!(repeated_names(&[node("a,b"), node("b,a"), client("a")]), ["a"].into());
    }

    #[test]
    fn the_first_host_names_the_files_of_a_node() {
        for (given, name) in
            [("node-1, 10.0.0.1", "node-1"), ("*.example.com", "example.com"), ("fd00::1", "fd00--1"), (" ,", "")]
        {
            assert_eq!(node(given).name, name);
        }
    }
}
