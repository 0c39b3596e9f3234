//! `thalweg table`: the lease tables of the Kinesis Client Library.

mod file;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::{Value as Json, json};
use thalweg_cli::confirm;
use thalweg_client::tables::{Operation, RefusalKind, TableError, Tables, checked_name};
use thalweg_types::{UnixMillis, trim_invisible, visible};

use crate::cli::{ConnectArgs, Format, OutputArgs};
use crate::exit::{Exit, Failure};
use crate::human;
use crate::output::{Listing, print_text, tell};

/// The command that lists the tables, for error messages.
const LOOK: &str = "thalweg table ls";
/// How long a load may take without `--timeout`.
const LOAD_TIMEOUT: Duration = Duration::from_secs(300);

/// What to do with lease tables.
#[derive(Debug, Subcommand)]
pub(crate) enum TableCommand {
    /// List the tables
    #[command(visible_alias = "list")]
    Ls(LsArgs),
    /// Show the leases of a table, with their owners and checkpoints
    Describe(DescribeArgs),
    /// The same as `describe`
    Show(DescribeArgs),
    /// Print a consistent snapshot of a table, in the JSON format of `aws dynamodb scan`
    #[command(alias = "export")]
    Save(SaveArgs),
    /// Create a table from the output of `aws dynamodb scan` or of `thalweg table save`
    #[command(alias = "import")]
    Load(LoadArgs),
    /// Delete a table; its application then starts again from its initial position
    #[command(visible_alias = "rm")]
    Delete(DeleteArgs),
}

/// Arguments of `thalweg table ls`.
#[derive(Args, Debug)]
pub(crate) struct LsArgs {
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg table describe`.
#[derive(Args, Debug)]
pub(crate) struct DescribeArgs {
    /// The table; the KCL names it after its application
    #[arg(value_parser = name)]
    table: String,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg table save`.
#[derive(Args, Debug)]
pub(crate) struct SaveArgs {
    /// The table
    #[arg(value_parser = name)]
    table: String,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Arguments of `thalweg table load`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  aws dynamodb scan --table-name billing --consistent-read --output json > billing.json
  thalweg table load billing billing.json

The checkpoints must belong to a stream of this cluster. To move an application together with its
stream, use `thalweg import`.")]
pub(crate) struct LoadArgs {
    /// Name of the new table; the KCL expects the name of its application
    #[arg(value_parser = name)]
    table: String,
    /// File with the items; `-` reads standard input
    file: PathBuf,
    /// Replace an existing table with the same name. Stop its application's workers first
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg table delete`.
#[derive(Args, Debug)]
pub(crate) struct DeleteArgs {
    /// The table
    #[arg(value_parser = name)]
    table: String,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    /// Delete it even if it is protected against deletion
    #[arg(long)]
    even_if_protected: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Runs the command.
pub(crate) async fn run(command: TableCommand) -> anyhow::Result<()> {
    match command {
        TableCommand::Ls(args) => {
            let cluster = args.connect.open()?;
            let described = cluster.wait("listing the tables", describe_all(&cluster.client().tables())).await;
            list(&described.map_err(failure)?, args.output.format())
        }
        TableCommand::Describe(args) | TableCommand::Show(args) => {
            show(&serde_json::from_str(&saved(&args.connect, &args.table).await?)?, &args)
        }
        TableCommand::Save(args) => Ok(print_text(&format!("{}\n", saved(&args.connect, &args.table).await?))?),
        TableCommand::Load(args) => load(args).await,
        TableCommand::Delete(args) => delete(args).await,
    }
}

/// The name of a table, which may be given as its ARN.
pub(super) fn name(given: &str) -> Result<String, &'static str> {
    checked_name(trim_invisible(given)).map(str::to_owned).ok_or("use 3 to 128 characters from a-z A-Z 0-9 _ . -")
}

/// The error with its exit code and the next step.
fn failure(error: TableError) -> anyhow::Error {
    let refusal = match error {
        TableError::Failed(error) => return error.into(),
        TableError::Refused(refusal) => refusal,
    };
    let (exit, next) = match refusal.kind {
        RefusalKind::ResourceNotFound => (Exit::NotFound, format!("\n next: `{LOOK}` lists the tables")),
        RefusalKind::ResourceInUse => (Exit::Conflict, "\n next: add --replace to overwrite it".to_owned()),
        RefusalKind::Validation | RefusalKind::Serialization => (Exit::Usage, String::new()),
        _ => (Exit::Conflict, String::new()),
    };
    Failure::new(exit, format!("{}{next}", visible(&refusal.message))).into()
}

async fn describe(tables: &Tables, name: &str) -> Result<Json, TableError> {
    Ok(tables.call_json(Operation::DescribeTable, &json!({ "TableName": name })).await?["Table"].clone())
}

async fn describe_all(tables: &Tables) -> Result<Vec<Json>, TableError> {
    let mut described = Vec::new();
    for name in tables.names().await? {
        match describe(tables, &name).await {
            Err(error) if error.kind() == Some(RefusalKind::ResourceNotFound) => {}
            table => described.push(table?),
        }
    }
    Ok(described)
}

async fn saved(connect: &ConnectArgs, table: &str) -> anyhow::Result<String> {
    let cluster = connect.open()?;
    let saved = cluster.wait(format!("reading the table `{table}`"), cluster.client().tables().save(table)).await;
    Ok(String::from_utf8(saved.map_err(failure)?.into())?)
}

fn list(described: &[Json], format: Format) -> anyhow::Result<()> {
    let mut listing = Listing::new(&["TABLE", "ITEMS", "SIZE", "CREATED", "PROTECTED"]);
    for table in described {
        let number = |member: &str| table[member].as_u64().unwrap_or_default();
        let (name, is_protected) = (table["TableName"].as_str().unwrap_or_default(), is_protected(table));
        let (items, bytes) = (number("ItemCount"), number("TableSizeBytes"));
        let created = human::instant(UnixMillis(number("CreationDateTime") * 1_000));
        let object =
            json!({ "table": name, "items": items, "bytes": bytes, "created": created, "protected": is_protected });
        let protected = if is_protected { "yes" } else { "no" }.to_owned();
        listing.push(vec![name.to_owned(), items.to_string(), human::bytes(bytes), created, protected], object);
    }
    Ok(listing.print(format)?)
}

fn is_protected(described: &Json) -> bool {
    described["DeletionProtectionEnabled"] == true
}

/// Other items than leases, such as the lock of the KCL's leader, have only some of the columns.
fn show(saved: &Json, args: &DescribeArgs) -> anyhow::Result<()> {
    let key = saved["Table"]["KeySchema"][0]["AttributeName"].as_str().unwrap_or_default();
    let mut listing = Listing::new(&["KEY", "OWNER", "COUNTER", "CHECKPOINT"]);
    for item in saved["Items"].as_array().into_iter().flatten() {
        let text = |name: &str| item[name]["S"].as_str().or(item[name]["N"].as_str());
        let values = [text(key), text("leaseOwner").or(text("ownerName")), text("leaseCounter"), text("checkpoint")];
        let cells = values.map(|value| visible(value.unwrap_or("-")).to_string());
        let [key, owner, counter, checkpoint] = values;
        let object = json!({ "key": key, "owner": owner, "counter": counter, "checkpoint": checkpoint, "item": item });
        listing.push(cells.to_vec(), object);
    }
    Ok(listing.print(args.output.format())?)
}

async fn load(args: LoadArgs) -> anyhow::Result<()> {
    let (saved, cluster) = (file::read(&args.file)?, args.connect.open()?);
    // An unreachable cluster fails within the usual time.
    cluster.wait("listing the tables", cluster.client().tables().names()).await.map_err(failure)?;
    let client = cluster.client().with_request_timeout(args.connect.patience(None, LOAD_TIMEOUT));
    let load = async { client.tables().load(&args.table, &saved, args.replace).await.map_err(failure) };
    let described = cluster.change(format!("loading the table `{}`", args.table), LOOK, load).await?;
    let items = saved["Items"].as_array().map_or(&[][..], Vec::as_slice);
    match thalweg_import::foreign_checkpoints(&cluster.advisory_client(), items).await.as_deref() {
        Ok([]) => {}
        Ok(keys @ [first, ..]) => tell(&format!(
            "warning: {} of the checkpoints, such as that of {}, do not belong to a stream of this cluster, or their \
             shards have expired. Workers would fail or skip records\n next: for an imported stream, use `thalweg import \
             application {} --stream STREAM --replace`, which translates the checkpoints",
            keys.len(),
            visible(first),
            args.table
        )),
        Err(error) => tell(&format!("warning: cannot check whether the checkpoints belong to a stream: {error}")),
    }
    list(&[described], args.output.format())
}

async fn delete(args: DeleteArgs) -> anyhow::Result<()> {
    let (cluster, name) = (args.connect.open()?, &args.table);
    let described = cluster.wait(format!("describing `{name}`"), describe(&cluster.client().tables(), name)).await;
    let is_protected = is_protected(&described.map_err(failure)?);
    if is_protected && !args.even_if_protected {
        let text =
            format!("table `{name}` is protected against deletion\n next: add --even-if-protected to delete it anyway");
        return Err(Failure::new(Exit::Conflict, text).into());
    }
    confirm::by_name("delete the table", name, args.yes)?;
    // The time for the answer does not count against the time limit.
    let cluster = args.connect.open()?;
    let tables = cluster.client().tables();
    let delete = async {
        if is_protected {
            let unprotected = json!({ "TableName": name, "DeletionProtectionEnabled": false });
            tables.call_json(Operation::UpdateTable, &unprotected).await.map_err(failure)?;
        }
        tables.call_json(Operation::DeleteTable, &json!({ "TableName": name })).await.map_err(failure)
    };
    cluster.change(format!("deleting the table `{name}`"), LOOK, delete).await?;
    tell(&format!("deleted the table `{name}`"));
    Ok(())
}
