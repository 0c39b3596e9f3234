//! `thalweg admin place`: storage and services outside the cluster, with the credentials for them.
//!
//! Holds: no secret is taken from the command line, where other users of the machine could read it.

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use thalweg_cli::unread;
use thalweg_client::backup::JobResource;
use thalweg_client::deliveries::{DeliverySettings, Place};
use thalweg_types::UnixMillis;

use super::secret;
use crate::cli::{ConnectArgs, Format, OutputArgs};
use crate::exit::Failure;
use crate::human;
use crate::names;
use crate::output::{Listing, tell};

/// The command that lists the places, for error messages.
const LOOK: &str = "thalweg admin place ls";

/// What to do with places.
#[derive(Debug, Subcommand)]
pub(crate) enum PlaceCommand {
    /// Create a place, or replace it; the secret of its key is read from standard input
    Put(PutArgs),
    /// List the places, without their secrets
    #[command(visible_alias = "list")]
    Ls(LsArgs),
    /// Delete a place; deliveries that use it wait
    #[command(visible_alias = "delete")]
    Rm(RmArgs),
}

/// Arguments of `thalweg admin place put`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  thalweg admin place put default --url http://minio:9000 --key-id lake < secret.txt
  thalweg admin place put default --region eu-west-1 --role arn:aws:iam::123456789012:role/lake
  thalweg admin place put azure --url https://shop.blob.core.windows.net --key-id shop < key.txt
  thalweg admin place put logs --url https://logs.example < key.txt")]
pub(crate) struct PutArgs {
    /// Its name; deliveries without one use `default`
    #[arg(value_parser = names::plain)]
    name: String,
    /// The address of the storage or the service, such as http://minio:9000; without it, that of S3 at AWS
    #[arg(long, value_name = "URL")]
    url: Option<String>,
    /// The region that requests name [default: us-east-1]
    #[arg(long)]
    region: Option<String>,
    /// The id of the access key, a user, or a storage account of Azure; a service may have a secret without one
    #[arg(long, value_name = "ID")]
    key_id: Option<String>,
    /// In place of a key: a role that the nodes assume with the token in their `outgoing_token_file`
    #[arg(long, value_name = "ARN", conflicts_with_all = ["key_id", "profile"])]
    role: Option<String>,
    /// In place of a key: a section in the `outgoing_credentials_file` of the nodes
    #[arg(long, value_name = "NAME", conflicts_with = "key_id")]
    profile: Option<String>,
    /// Upload without the checksum header, which Google's storage and some others refuse
    #[arg(long)]
    no_checksums: bool,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg admin place ls`.
#[derive(Args, Debug)]
pub(crate) struct LsArgs {
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg admin place rm`.
#[derive(Args, Debug)]
pub(crate) struct RmArgs {
    /// The place
    #[arg(value_parser = names::plain)]
    name: String,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Runs the command.
pub(super) async fn run(command: PlaceCommand) -> anyhow::Result<()> {
    match command {
        PlaceCommand::Put(args) => put(args).await,
        PlaceCommand::Ls(args) => {
            let cluster = args.connect.open()?;
            let places = cluster.wait("listing the places", cluster.client().deliveries().places()).await?;
            show(&places, args.output.format())
        }
        PlaceCommand::Rm(args) => {
            let cluster = args.connect.open()?;
            let deliveries = cluster.client().deliveries();
            cluster
                .change(format!("deleting the place `{}`", args.name), LOOK, deliveries.delete_place(&args.name))
                .await?;
            tell(&format!("the place `{}` is deleted", args.name));
            for delivery in deliveries.list(None).await.unwrap_or_default() {
                if delivery.settings.is_some_and(|settings| is_used(&args.name, &settings)) {
                    tell(&format!(
                        "warning: the delivery `{}` needs it, and waits until it is put again",
                        delivery.name
                    ));
                }
            }
            Ok(())
        }
    }
}

fn is_used(name: &str, settings: &DeliverySettings) -> bool {
    let DeliverySettings { to, place, errors, errors_place, .. } = settings;
    JobResource::is_place_used(name, &json!({"to": to, "place": place, "errors": errors, "errors_place": errors_place}))
}

async fn put(args: PutArgs) -> anyhow::Result<()> {
    let has_key_of_nodes = args.role.is_some() || args.profile.is_some();
    let secret = match args.key_id {
        Some(_) => Some(secret::read()?),
        None if has_key_of_nodes => None,
        None => secret::read_if_given().await?,
    };
    if secret.is_some() && args.key_id.is_none() && args.url.is_none() {
        return Err(
            Failure::usage("the secret on standard input needs --key-id for storage, or --url for a service").into()
        );
    }
    let place = Place {
        name: args.name.clone(),
        endpoint: args.url.unwrap_or_default(),
        region: args.region.unwrap_or_default(),
        key_id: args.key_id.unwrap_or_default(),
        role: args.role.unwrap_or_default(),
        profile: args.profile.unwrap_or_default(),
        no_checksums: args.no_checksums,
        changed_ms: 0,
    };
    let cluster = args.connect.open()?;
    let deliveries = cluster.client().deliveries();
    let putting = deliveries.put_place(place, secret.as_ref().map_or("", |secret| secret.reveal()));
    let place = cluster.change(format!("creating the place `{}`", args.name), LOOK, putting).await?;
    if has_key_of_nodes {
        unread::warn("a place with a role or a profile has no secret");
    } else if secret.is_none() {
        tell(&format!("the place `{}` has no secret, because standard input had none", args.name));
    }
    show(&[place], args.output.format())
}

fn show(places: &[Place], format: Format) -> anyhow::Result<()> {
    let mut listing = Listing::new(&["PLACE", "URL", "REGION", "KEY", "CHANGED"]);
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
