//! `thalweg connection`: storage and services outside the cluster, with the credentials for them.
//!
//! The API calls a connection a place.
//!
//! Holds: no secret is taken from the command line, where other users of the machine could read it.

use anyhow::Context;
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use thalweg_cli::unread;
use thalweg_client::Secret;
use thalweg_client::backup::JobResource;
use thalweg_client::deliveries::{DeliverySettings, Place};
use thalweg_types::UnixMillis;

use super::secret;
use super::storing::{Storing, not_found, retrying};
use crate::cli::{ConnectArgs, Format, OutputArgs, UnaskedArgs};
use crate::exit::Failure;
use crate::human;
use crate::names;
use crate::output::{Listing, tell};

/// The command that lists the connections, for error messages.
const LOOK: &str = "thalweg connection ls";

/// What to do with connections.
#[derive(Debug, Subcommand)]
pub(crate) enum ConnectionCommand {
    /// Create a connection; its secret is read from standard input
    Create(PutArgs),
    /// List the connections, without their secrets
    #[command(visible_alias = "list")]
    Ls(LsArgs),
    /// Show a connection, without its secret
    #[command(visible_alias = "show")]
    Describe(DescribeArgs),
    /// Change the specified settings; if the connection has an access key, pass its secret again on standard input
    #[command(visible_alias = "set", alias = "update")]
    Change(PutArgs),
    /// Create a connection, or replace all its settings
    Put(PutArgs),
    /// Delete a connection; deliveries that use it stall until it is created again
    Delete(DeleteArgs),
    /// The same as `delete`
    Rm(DeleteArgs),
}

/// Arguments of `thalweg connection create`, `change` and `put`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  thalweg connection create default --url http://minio:9000 --key-id lake < secret.txt
  thalweg connection create default --region eu-west-1 --role arn:aws:iam::123456789012:role/lake
  thalweg connection create azure --url https://shop.blob.core.windows.net --key-id shop < key.txt
  thalweg connection create logs --url https://logs.example < key.txt")]
// Here `--role` is the role of the connection.
#[command(mut_arg("cluster_role", |role| role.long("cluster-role")))]
pub(crate) struct PutArgs {
    /// Name of the connection; deliveries that do not specify a connection use `default`
    #[arg(value_parser = names::plain)]
    name: String,
    /// The address of the storage or the service, such as http://minio:9000; omit it for Amazon S3
    #[arg(long, value_name = "URL")]
    url: Option<String>,
    /// The region for signing requests [default: us-east-1]
    #[arg(long)]
    region: Option<String>,
    /// The access key id, user name or Azure storage account; a service may have a secret without one
    #[arg(long, value_name = "ID")]
    key_id: Option<String>,
    /// Instead of an access key: a role that the nodes assume with the token in their `outgoing_token_file`
    #[arg(long, value_name = "ARN", conflicts_with_all = ["key_id", "profile"])]
    role: Option<String>,
    /// Instead of an access key: a section in the `outgoing_credentials_file` of the nodes
    #[arg(long, value_name = "NAME", conflicts_with = "key_id")]
    profile: Option<String>,
    /// Upload without the checksum header, which Google Cloud Storage and some other services reject
    #[arg(long)]
    no_checksums: bool,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg connection ls`.
#[derive(Args, Debug)]
pub(crate) struct LsArgs {
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg connection delete`.
#[derive(Args, Debug)]
pub(crate) struct DeleteArgs {
    /// The connection
    #[arg(value_parser = names::plain)]
    name: String,
    #[command(flatten)]
    _unasked: UnaskedArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Arguments of `thalweg connection describe`.
#[derive(Args, Debug)]
pub(crate) struct DescribeArgs {
    /// The connection
    #[arg(value_parser = names::plain)]
    name: String,
    #[command(flatten)]
    common: LsArgs,
}

/// Runs the command.
pub(super) async fn run(command: ConnectionCommand) -> anyhow::Result<()> {
    match command {
        ConnectionCommand::Create(args) => store(args, Storing::Create).await,
        ConnectionCommand::Change(args) => store(args, Storing::Change).await,
        ConnectionCommand::Put(args) => store(args, Storing::Put).await,
        ConnectionCommand::Describe(DescribeArgs { name, common }) => {
            let cluster = common.connect.open()?;
            let places = cluster.wait("listing the connections", cluster.client().deliveries().places()).await?;
            let place = places.into_iter().find(|place| place.name == name);
            show(&[place.ok_or_else(|| not_found("connection", &name))?], common.output.format())
        }
        ConnectionCommand::Ls(args) => {
            let cluster = args.connect.open()?;
            let places = cluster.wait("listing the connections", cluster.client().deliveries().places()).await?;
            show(&places, args.output.format())
        }
        ConnectionCommand::Delete(args) | ConnectionCommand::Rm(args) => {
            let cluster = args.connect.open()?;
            let deliveries = cluster.client().deliveries();
            cluster
                .change(format!("deleting the connection `{}`", args.name), LOOK, deliveries.delete_place(&args.name))
                .await?;
            tell(&format!("deleted the connection `{}`", args.name));
            for delivery in deliveries.list(None).await.unwrap_or_default() {
                if delivery.settings.is_some_and(|settings| is_used(&args.name, &settings)) {
                    tell(&format!(
                        "warning: the delivery `{}` needs it, and stalls until the connection is created again",
                        delivery.name
                    ));
                }
            }
            Ok(())
        }
    }
}

fn is_used(name: &str, settings: &DeliverySettings) -> bool {
    let DeliverySettings { to, place, errors, errors_place, rows, mapping, .. } = settings;
    let rows = rows.as_ref().map(|rows| json!({"storage_place": rows.storage_place}));
    JobResource::is_place_used(
        name,
        &json!({"to": to, "place": place, "errors": errors, "errors_place": errors_place, "rows": rows, "mapping": mapping}),
    )
}

impl PutArgs {
    fn applied_to(&self, mut present: Place) -> Place {
        // A key, a role and a profile replace each other.
        if self.key_id.is_some() || self.role.is_some() || self.profile.is_some() {
            present.key_id = self.key_id.clone().unwrap_or_default();
            present.role = self.role.clone().unwrap_or_default();
            present.profile = self.profile.clone().unwrap_or_default();
        }
        Place {
            name: self.name.clone(),
            endpoint: self.url.clone().unwrap_or(present.endpoint),
            region: self.region.clone().unwrap_or(present.region),
            no_checksums: self.no_checksums || present.no_checksums,
            changed_ms: 0,
            ..present
        }
    }
}

async fn store(args: PutArgs, storing: Storing) -> anyhow::Result<()> {
    let mut secret = None;
    retrying(async || try_store(&args, storing, &mut secret).await).await
}

/// `read` keeps the secret between attempts, because standard input can be read only once.
async fn try_store(args: &PutArgs, storing: Storing, read: &mut Option<Secret>) -> anyhow::Result<()> {
    let cluster = args.connect.open()?;
    let deliveries = cluster.client().deliveries();
    let present = storing.base(&cluster, "connection", &args.name, deliveries.places(), |place| &place.name).await?;
    let expected = storing.expected(present.changed_ms);
    let place = args.applied_to(present);
    let has_key_of_nodes = !place.role.is_empty() || !place.profile.is_empty();
    let secret =
        match storing {
            _ if has_key_of_nodes => None,
            _ if read.is_some() => read.clone(),
            // The cluster neither shows the present secret, nor keeps it for other settings.
            Storing::Change => Some(secret::read().context(
                "a change needs the secret again (to remove the secret instead, use `thalweg connection put`)",
            )?),
            _ if args.key_id.is_some() => Some(secret::read()?),
            _ => secret::read_if_given().await?,
        };
    read.clone_from(&secret);
    if secret.is_some() && place.key_id.is_empty() && place.endpoint.is_empty() {
        return Err(
            Failure::usage("the secret on standard input needs --key-id for storage, or --url for a service").into()
        );
    }
    // The time limit begins anew, because the user may have typed the secret.
    let cluster = args.connect.open()?;
    let deliveries = cluster.client().deliveries();
    let putting = deliveries.put_place_if(place, secret.as_ref().map_or("", |secret| secret.reveal()), expected);
    let place = cluster.change(format!("storing the connection `{}`", args.name), LOOK, putting).await?;
    if has_key_of_nodes {
        unread::warn("a connection with a role or a profile has no secret");
    } else if secret.is_none() {
        tell(&format!("the connection `{}` has no secret, because none was passed on standard input", args.name));
    }
    show(&[place], args.output.format())
}

fn show(places: &[Place], format: Format) -> anyhow::Result<()> {
    let mut listing = Listing::new(&["CONNECTION", "URL", "REGION", "KEY", "CHANGED"]);
    for place in places {
        let changed = human::instant(UnixMillis(place.changed_ms));
        let endpoint = if place.endpoint.is_empty() { "AWS" } else { &place.endpoint };
        let endpoint = format!("{endpoint}{}", if place.no_checksums { " (no checksums)" } else { "" });
        let cells = vec![place.name.clone(), endpoint, place.region.clone(), key(place), changed.clone()];
        listing.push(cells, object(place, &changed));
    }
    Ok(listing.print(format)?)
}

fn key(place: &Place) -> String {
    match (place.role.as_str(), place.profile.as_str()) {
        ("", "") => place.key_id.clone(),
        ("", profile) => format!("profile {profile}"),
        (role, _) => role.to_owned(),
    }
}

fn object(place: &Place, changed: &str) -> Value {
    json!({
        "connection": place.name,
        "place": place.name,
        "url": place.endpoint,
        "region": place.region,
        "key_id": place.key_id,
        "role": place.role,
        "profile": place.profile,
        "no_checksums": place.no_checksums,
        "changed": changed,
    })
}
