//! `thalweg schema`: the columns of tables, in the place of those of AWS Glue.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use serde_json::json;
use thalweg_client::deliveries::Schema;
use thalweg_types::{UnixMillis, trim_invisible, visible};

use super::deliver::trial::TrialArgs;
use super::storing::{Storing, not_found, retrying};
use crate::cli::{ConnectArgs, Format, OutputArgs, UnaskedArgs};
use crate::exit::Failure;
use crate::human;
use crate::output::{Listing, tell};
use crate::text_file;

/// The command that lists the schemas, for error messages.
const LOOK: &str = "thalweg schema ls";

/// What to do with schemas.
#[derive(Debug, Subcommand)]
pub(crate) enum SchemaCommand {
    /// Create a schema
    Create(PutArgs),
    /// List the schemas, with the deliveries that use them
    #[command(visible_alias = "list")]
    Ls(LsArgs),
    /// Show the columns of a schema
    Describe(DescribeArgs),
    /// The same as `describe`
    Show(DescribeArgs),
    /// Replace the columns of a schema; deliveries that use the schema apply the new columns to their next objects
    #[command(visible_alias = "set", alias = "update")]
    Change(PutArgs),
    /// Create a schema, or replace it
    Put(PutArgs),
    /// Delete a schema that no delivery uses
    #[command(visible_alias = "rm")]
    Delete(DeleteArgs),
}

/// Arguments of `thalweg schema create`, `change` and `put`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  echo 'customer string, total decimal(10,2)' | thalweg schema create shop/orders -
  aws glue get-table --database-name shop --name orders > orders.json
  thalweg schema create shop/orders orders.json")]
pub(crate) struct PutArgs {
    /// Its name
    #[arg(value_name = "DB/TABLE", value_parser = name)]
    name: String,
    /// A file with columns and their Hive types, a CREATE TABLE statement, or the JSON of a Glue table; `-` for standard input
    file: PathBuf,
    #[command(flatten)]
    trial: TrialArgs,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg schema ls`.
#[derive(Args, Debug)]
pub(crate) struct LsArgs {
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg schema describe`.
#[derive(Args, Debug)]
pub(crate) struct DescribeArgs {
    /// The schema
    #[arg(value_name = "DB/TABLE", value_parser = name)]
    name: String,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg schema delete`.
#[derive(Args, Debug)]
pub(crate) struct DeleteArgs {
    /// The schema
    #[arg(value_name = "DB/TABLE", value_parser = name)]
    name: String,
    #[command(flatten)]
    _unasked: UnaskedArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Runs the command.
pub(super) async fn run(command: SchemaCommand) -> anyhow::Result<()> {
    match command {
        SchemaCommand::Create(args) => store(args, Storing::Create).await,
        SchemaCommand::Change(args) => store(args, Storing::Change).await,
        SchemaCommand::Put(args) => store(args, Storing::Put).await,
        SchemaCommand::Ls(args) => {
            let cluster = args.connect.open()?;
            list(
                &cluster.wait("listing the schemas", cluster.client().deliveries().schemas()).await?,
                args.output.format(),
            )
        }
        SchemaCommand::Describe(args) | SchemaCommand::Show(args) => {
            let cluster = args.connect.open()?;
            let schemas = cluster.wait("listing the schemas", cluster.client().deliveries().schemas()).await?;
            show(find(&schemas, &args.name)?, args.output.format())
        }
        SchemaCommand::Delete(args) => {
            let cluster = args.connect.open()?;
            let (deliveries, doing) = (cluster.client().deliveries(), format!("deleting the schema `{}`", args.name));
            find(&cluster.wait("listing the schemas", deliveries.schemas()).await?, &args.name)?;
            cluster.change(doing, LOOK, deliveries.delete_schema(&args.name)).await?;
            tell(&format!("deleted the schema `{}`", args.name));
            Ok(())
        }
    }
}

async fn store(args: PutArgs, storing: Storing) -> anyhow::Result<()> {
    let text = text_file::read(&args.file)?;
    let cluster = args.connect.open()?;
    let (deliveries, doing) = (cluster.client().deliveries(), format!("storing the schema `{}`", args.name));
    let schema = retrying(async || {
        let present = storing.base(&cluster, "schema", &args.name, deliveries.schemas(), |schema| &schema.name).await?;
        if !matches!(storing, Storing::Create) {
            args.trial.try_schema(&cluster, &args.name, &text).await?;
        }
        cluster
            .change(&doing, LOOK, deliveries.put_schema_if(&args.name, &text, storing.expected(present.changed_ms)))
            .await
    })
    .await?;
    show(&schema, args.output.format())?;
    if !schema.deliveries.is_empty() {
        tell(&format!(
            "these deliveries use the new columns from their next object on: {}",
            schema.deliveries.join(", ")
        ));
    }
    Ok(())
}

/// The name as the cluster keeps it. The cluster checks its characters.
fn name(given: &str) -> Result<String, &'static str> {
    let name = trim_invisible(given).to_ascii_lowercase();
    if name.contains('/') { Ok(name) } else { Err("name the database and the table, such as shop/orders") }
}

fn find<'s>(schemas: &'s [Schema], name: &str) -> Result<&'s Schema, Failure> {
    schemas.iter().find(|schema| schema.name == name).ok_or_else(|| not_found("schema", name))
}

fn list(schemas: &[Schema], format: Format) -> anyhow::Result<()> {
    let mut listing = Listing::new(&["SCHEMA", "COLUMNS", "CHANGED", "DELIVERIES"]);
    for Schema { name, columns, changed_ms, deliveries, fields } in schemas {
        let changed = human::instant(UnixMillis(*changed_ms));
        let object = json!({"schema": name, "columns": columns, "changed": changed, "deliveries": deliveries});
        listing.push(vec![name.clone(), fields.len().to_string(), changed, deliveries.join(", ")], object);
    }
    Ok(listing.print(format)?)
}

fn show(schema: &Schema, format: Format) -> anyhow::Result<()> {
    let mut listing = Listing::new(&["COLUMN", "TYPE"]);
    for field in &schema.fields {
        let cells = [&field.name, &field.r#type].map(|text| visible(text).to_string());
        listing.push(cells.to_vec(), json!({"name": field.name, "type": field.r#type}));
    }
    Ok(listing.print(format)?)
}
