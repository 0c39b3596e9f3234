//! `thalweg admin place`: storage outside the cluster, with the credentials for it.
//!
//! Holds: no secret is taken from the command line, where other users of the machine could read it.

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use thalweg_client::deliveries::Place;
use thalweg_types::UnixMillis;

use super::access_key::read_secret;
use crate::cli::{ConnectArgs, Format, OutputArgs};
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
    Rm(RmArgs),
}

/// Arguments of `thalweg admin place put`.
#[derive(Args, Debug)]
#[command(after_help = "\
Example:
  thalweg admin place put default --url http://minio:9000 --key-id lake < secret.txt")]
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
    /// The id of the access key
    #[arg(long, value_name = "ID")]
    key_id: Option<String>,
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
        PlaceCommand::Put(args) => {
            let secret = args.key_id.is_some().then(read_secret).transpose()?;
            let place = Place {
                name: args.name.clone(),
                endpoint: args.url.unwrap_or_default(),
                region: args.region.unwrap_or_default(),
                key_id: args.key_id.unwrap_or_default(),
                changed_ms: 0,
            };
            let cluster = args.connect.open()?;
            let (deliveries, secret) =
                (cluster.client().deliveries(), secret.as_ref().map_or("", |secret| secret.reveal()));
            let putting = deliveries.put_place(place, secret);
            let place = cluster.change(format!("creating the place `{}`", args.name), LOOK, putting).await?;
            show(&[place], args.output.format())
        }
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
            Ok(())
        }
    }
}

fn show(places: &[Place], format: Format) -> anyhow::Result<()> {
    let mut listing = Listing::new(&["PLACE", "URL", "REGION", "KEY", "CHANGED"]);
    for place in places {
        let changed = human::instant(UnixMillis(place.changed_ms));
        let endpoint = if place.endpoint.is_empty() { "AWS" } else { &place.endpoint };
        let cells =
            vec![place.name.clone(), endpoint.to_owned(), place.region.clone(), place.key_id.clone(), changed.clone()];
        listing.push(cells, object(place, &changed));
    }
    Ok(listing.print(format)?)
}

fn object(place: &Place, changed: &str) -> Value {
    json!({
        "place": place.name,
        "url": place.endpoint,
        "region": place.region,
        "key_id": place.key_id,
        "changed": changed,
    })
}
