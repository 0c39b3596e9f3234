//! `thalweg deliver`: creating, describing, moving and deleting deliveries to storage outside the cluster.
//!
//! [`show`] prints results.

mod show;

use std::collections::BTreeMap;
use std::time::Duration;

use clap::{Args, Subcommand};
use thalweg_cli::confirm;
use thalweg_client::deliveries::{DeliverySettings, GroupShardState};
use thalweg_client::readers::ReaderKind;
use thalweg_client::sizes::LossSubject;
use thalweg_input::duration;

use super::group::group_start;
use crate::cli::{ConnectArgs, OutputArgs};
use crate::connection::Connection;
use crate::exit::{Exit, Failure};
use crate::human::Size;
use crate::loss::Deletion;
use crate::names::{self, StreamArg};
use crate::output::{print_facts, tell};
use crate::start::{Start, for_all_shards};

/// The command that lists the deliveries, for error messages.
const LOOK: &str = "thalweg deliver ls";
/// How long a flush may take if the command has no time limit.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(300);
/// How often a flush looks whether everything is delivered.
const FLUSH_INTERVAL: Duration = Duration::from_millis(200);

/// What to do with deliveries.
#[derive(Debug, Subcommand)]
pub(crate) enum DeliverCommand {
    /// Let the cluster write the records of a stream to a bucket, a folder or a service
    Create(Box<CreateArgs>),
    /// List the deliveries of all streams, or of one
    #[command(visible_alias = "list")]
    Ls(LsArgs),
    /// Show a delivery: what it waits for, and how far it is behind
    Describe(NameArgs),
    /// Show the names that objects would get; nothing is written
    Preview(Box<PreviewArgs>),
    /// Change where a delivery writes to, and how
    Change(Box<ChangeArgs>),
    /// Deliver what has arrived so far, without waiting for more
    Flush(FlushArgs),
    /// Stop a delivery until it is resumed; it keeps its position
    Pause(NameArgs),
    /// Let a paused delivery go on
    Resume(NameArgs),
    /// Move a delivery to another position; records after it are written again, to new objects
    Seek(SeekArgs),
    /// Deliver records again that are in the error output
    Retry(NameArgs),
    /// Deliver what has arrived, and delete the delivery; its objects stay
    Delete(DeleteArgs),
}

/// How a delivery writes.
#[derive(Args, Debug)]
pub(crate) struct SettingsArgs {
    /// How long a record may wait for others of its object [default: 5min]
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    every: Option<Duration>,
    /// Bytes of records in an object, before compression [default: 64MiB]
    #[arg(long)]
    size: Option<Size>,
    /// What stands between records: lines, json-lines (with key, time and number), raw (nothing), or parquet
    /// [default: lines]
    #[arg(long)]
    format: Option<String>,
    /// The columns of Parquet, such as "customer string, total decimal(10,2)" [default: those of the records]
    #[arg(long, value_name = "COLUMNS")]
    columns: Option<String>,
    /// A schema with the columns of Parquet: see `thalweg admin schema`
    #[arg(long, value_name = "DB/TABLE", conflicts_with = "columns")]
    schema: Option<String>,
    /// none, gzip, zstd, snappy, hadoop-snappy or zip [default: none]
    #[arg(long, value_name = "KIND")]
    compress: Option<String>,
    /// The place with the address and the key of the storage: see `thalweg admin place` [default: default]
    #[arg(long, value_parser = names::plain)]
    place: Option<String>,
    /// Where records go that cannot be delivered as they should [default: errors/NAME/]
    #[arg(long, value_name = "PREFIX")]
    errors: Option<String>,
    /// For a service: the place of the bucket in --errors [default: default]
    #[arg(long, value_name = "PLACE", value_parser = names::plain)]
    errors_place: Option<String>,
    /// The time zone of names, such as Europe/Berlin [default: UTC]
    #[arg(long, value_name = "ZONE")]
    time_zone: Option<String>,
    /// A value in JSON records for the prefix, such as customer=.customer.id for !{partitionKeyFromQuery:customer}
    #[arg(long, value_name = "NAME=PATH", value_parser = partition)]
    partition_by: Vec<(String, String)>,
    /// Decompress records first: auto (gzip, zstd and plain ones), or gzip (others go to the error output); "" for neither
    #[arg(long, value_name = "KIND")]
    decompress: Option<String>,
    /// With cloudwatch-logs, each message in a decompressed record becomes a record; "" for none
    #[arg(long, value_name = "KIND")]
    extract: Option<String>,
    /// Divide records: json (between values), lines, or base64:DELIMITER; "" for none
    #[arg(long, value_name = "KIND")]
    split: Option<String>,
    /// A Lambda function that transforms, drops and routes the records as in Firehose: see `thalweg function`; "" for none
    #[arg(long, value_name = "NAME")]
    function: Option<String>,
    /// How often a failed call of it is repeated before its records go to the error output [default: 3]
    #[arg(long, value_name = "N")]
    function_retries: Option<u32>,
    /// How much longer than retention records stay if the delivery is behind, such as 7d [default: no longer]
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    hold: Option<Duration>,
    /// The ending of the names of objects, such as .jsonl.gz
    #[arg(long, value_name = "TEXT")]
    extension: Option<String>,
}

fn partition(given: &str) -> Result<(String, String), String> {
    let (name, path) = given.split_once('=').ok_or("write NAME=PATH, such as customer=.customer.id")?;
    Ok((name.trim().to_owned(), path.trim().to_owned()))
}

impl SettingsArgs {
    fn is_empty(&self) -> bool {
        [&self.function, &self.decompress, &self.extract, &self.split].iter().all(|removable| removable.is_none())
            && self.applied_to(DeliverySettings::default()) == DeliverySettings::default()
    }

    /// Warns of the options that the cluster keeps, but that do nothing for this destination.
    fn warn_of_unused(&self, settings: &DeliverySettings) {
        let scheme = |address: &str| address.split_once("://").map(|(scheme, _)| scheme.trim().to_ascii_lowercase());
        let is_service = scheme(&settings.to).is_some_and(|scheme| scheme.contains("http"));
        let is_folder =
            [&settings.to, &settings.errors].iter().all(|to| scheme(to).is_none_or(|scheme| scheme == "file"));
        for (given, is_unused, text) in [
            (&self.format, is_service, "--format has no effect on a service, which gets each record as it is"),
            (&self.extension, is_service, "--extension has no effect on a service"),
            (&self.errors_place, !is_service, "--errors-place has an effect only on a service"),
            (&self.place, is_folder, "--place has no effect on the folder of the nodes"),
        ] {
            if is_unused && given.as_ref().is_some_and(|given| !given.is_empty()) {
                tell(&format!("warning: {text}"));
            }
        }
    }

    fn applied_to(&self, settings: DeliverySettings) -> DeliverySettings {
        let or = |given: &Option<String>, present: String| given.clone().unwrap_or(present);
        // The API has underscores.
        let choice =
            |given: &Option<String>, present: String| given.as_ref().map_or(present, |given| given.replace('-', "_"));
        DeliverySettings {
            to: settings.to,
            place: or(&self.place, settings.place),
            format: choice(&self.format, settings.format),
            // Columns would take the place of the schema.
            columns: if self.schema.is_some() { String::new() } else { or(&self.columns, settings.columns) },
            schema: or(&self.schema, settings.schema),
            compression: choice(&self.compress, settings.compression),
            every_ms: self.every.map(|every| every.as_millis() as u64).or(settings.every_ms),
            size_bytes: self.size.map(|size| size.0).or(settings.size_bytes),
            errors: or(&self.errors, settings.errors),
            errors_place: or(&self.errors_place, settings.errors_place),
            time_zone: or(&self.time_zone, settings.time_zone),
            partition_by: match self.partition_by.as_slice() {
                [] => settings.partition_by,
                given => given.iter().cloned().collect::<BTreeMap<_, _>>().into_iter().collect(),
            },
            extension: or(&self.extension, settings.extension),
            decompress: or(&self.decompress, settings.decompress),
            extract: or(&self.extract, settings.extract),
            split: or(&self.split, settings.split),
            function: or(&self.function, settings.function),
            function_retries: self
                .function_retries
                .or(settings.function_retries.filter(|_| self.function.as_deref() != Some(""))),
            hold_ms: self.hold.map_or(settings.hold_ms, |hold| hold.as_millis() as u64),
            ..settings
        }
    }
}

/// Arguments of `thalweg deliver create`.
#[derive(Args, Debug)]
#[command(after_help = "\
Expressions in the prefix: !{timestamp:yyyy/MM/dd}, !{partitionKeyFromQuery:NAME}, !{firehose:random-string}.
Examples:
  thalweg deliver create archive --stream orders --to s3://lake/orders/ --every 5min --compress zstd
  thalweg deliver create days --stream orders --to 's3://lake/day=!{timestamp:yyyy-MM-dd}/'")]
pub(crate) struct CreateArgs {
    /// Its name: letters, digits, `_`, `-` and `.`; unique in the cluster
    #[arg(value_parser = names::plain)]
    name: String,
    /// The stream
    #[arg(long)]
    stream: StreamArg,
    /// Where the records go: s3://BUCKET/PREFIX, file:///PREFIX for the folder of the nodes, https://HOST/PATH for a
    /// service that takes the requests of Firehose, or opensearch+https://HOST/INDEX
    #[arg(long, value_name = "URL")]
    to: String,
    /// Where it starts: trim-horizon (the oldest record), latest, -1h (an hour ago), or a time such as
    /// 2026-12-20T06:36:38+01:00 (without an offset: UTC)
    #[arg(long, value_name = "PLACE", default_value = "trim-horizon", allow_hyphen_values = true,
        value_parser = for_all_shards)]
    from: Start,
    #[command(flatten)]
    settings: SettingsArgs,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg deliver preview`.
#[derive(Args, Debug)]
pub(crate) struct PreviewArgs {
    /// The name of the delivery
    #[arg(value_parser = names::plain, default_value = "NAME")]
    name: String,
    /// The stream
    #[arg(long)]
    stream: StreamArg,
    /// Where the objects would go
    #[arg(long, value_name = "URL")]
    to: String,
    #[command(flatten)]
    settings: SettingsArgs,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg deliver change`.
#[derive(Args, Debug)]
pub(crate) struct ChangeArgs {
    /// The delivery
    #[arg(value_parser = names::plain)]
    name: String,
    /// Where the objects go from now on
    #[arg(long, value_name = "URL")]
    to: Option<String>,
    #[command(flatten)]
    settings: SettingsArgs,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg deliver ls`.
#[derive(Args, Debug)]
pub(crate) struct LsArgs {
    /// Only those of this stream
    stream: Option<StreamArg>,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Names a delivery.
#[derive(Args, Debug)]
pub(crate) struct NameArgs {
    /// The delivery
    #[arg(value_parser = names::plain)]
    name: String,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg deliver flush`.
#[derive(Args, Debug)]
pub(crate) struct FlushArgs {
    /// The delivery
    #[arg(value_parser = names::plain)]
    name: String,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Arguments of `thalweg deliver seek`.
#[derive(Args, Debug)]
pub(crate) struct SeekArgs {
    /// The delivery
    #[arg(value_parser = names::plain)]
    name: String,
    /// Where it continues: trim-horizon (the oldest record), latest, -1h (an hour ago), or a time such as
    /// 2026-12-20T06:36:38+01:00 (without an offset: UTC)
    #[arg(long, value_name = "PLACE", allow_hyphen_values = true, value_parser = for_all_shards)]
    to: Start,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg deliver delete`.
#[derive(Args, Debug)]
pub(crate) struct DeleteArgs {
    /// The delivery
    #[arg(value_parser = names::plain)]
    name: String,
    /// Do not deliver what still waits
    #[arg(long)]
    now: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Runs the command.
pub(crate) async fn run(command: DeliverCommand) -> anyhow::Result<()> {
    match command {
        DeliverCommand::Create(args) => {
            let CreateArgs { name, stream, to, from, settings: options, connect, output } = *args;
            let cluster = connect.open_for(&stream).await?;
            let settings = options.applied_to(DeliverySettings { to, ..DeliverySettings::default() });
            options.warn_of_unused(&settings);
            let deliveries = cluster.client().deliveries();
            let creating = deliveries.create(&name, &stream, settings, group_start(from));
            let created = cluster.change(format!("creating the delivery `{name}`"), LOOK, creating).await?;
            show::deliveries(&[created], None, output.format())
        }
        DeliverCommand::Ls(args) => {
            let cluster = match &args.stream {
                Some(stream) => args.connect.open_for(stream).await?,
                None => args.connect.open()?,
            };
            let deliveries = cluster.client().deliveries();
            let found = cluster.wait("listing the deliveries", deliveries.list(args.stream.as_deref())).await?;
            let health =
                cluster.health(|all| all.of_kind(ReaderKind::Delivery).of_stream(args.stream.as_deref())).await;
            show::deliveries(&found, Some(&health), args.output.format())
        }
        DeliverCommand::Describe(args) => {
            let cluster = args.connect.open()?;
            let deliveries = cluster.client().deliveries();
            let described = cluster.wait(describing(&args.name), deliveries.describe(&args.name)).await?;
            let health = cluster.health_of(ReaderKind::Delivery, &args.name).await;
            show::delivery(&described, health.as_ref(), args.output.format())
        }
        DeliverCommand::Preview(args) => {
            let PreviewArgs { name, stream, to, settings, connect, output } = *args;
            let cluster = connect.open_for(&stream).await?;
            let settings = settings.applied_to(DeliverySettings { to, ..DeliverySettings::default() });
            let deliveries = cluster.client().deliveries();
            let preview = cluster.wait("reading records", deliveries.preview(&name, &stream, settings)).await?;
            show::preview(&preview, output.format())
        }
        DeliverCommand::Retry(args) => retry(args).await,
        DeliverCommand::Change(args) => change(*args).await,
        DeliverCommand::Flush(args) => {
            let cluster = args.connect.open()?;
            flush(&cluster, &args.name, args.connect.timeout).await?;
            tell(&show::flushed(&args.name, cluster.health_of(ReaderKind::Delivery, &args.name).await.as_ref()));
            Ok(())
        }
        DeliverCommand::Pause(args) => pause(args, true).await,
        DeliverCommand::Resume(args) => pause(args, false).await,
        DeliverCommand::Seek(args) => {
            let effect = "records after the new position are written again, those before it are not written any more";
            confirm::by_typing("move the delivery", &args.name, effect, args.yes)?;
            let cluster = args.connect.open()?;
            let deliveries = cluster.client().deliveries();
            let seeking = deliveries.seek(&args.name, group_start(args.to));
            let moved = cluster.change(format!("moving `{}`", args.name), LOOK, seeking).await?;
            show::deliveries(&[moved], None, args.output.format())
        }
        DeliverCommand::Delete(args) => {
            let deletion = Deletion::of_job(LossSubject::Delivery(args.name.clone()), &args.connect);
            deletion.warn_unless(args.yes).await;
            confirm::by_typing("delete the delivery", &args.name, "its position is lost, its objects stay", args.yes)?;
            let cluster = args.connect.open()?;
            if !args.now {
                flush(&cluster, &args.name, args.connect.timeout).await?;
            }
            let loss = deletion.count(&cluster).await;
            let deliveries = cluster.client().deliveries();
            cluster.change(format!("deleting `{}`", args.name), LOOK, deliveries.delete(&args.name)).await?;
            tell(&format!("the delivery `{}` is deleted", args.name));
            loss.tell();
            Ok(())
        }
    }
}

fn describing(name: &str) -> String {
    format!("describing the delivery `{name}`")
}

async fn change(args: ChangeArgs) -> anyhow::Result<()> {
    if args.to.is_none() && args.settings.is_empty() {
        return Err(Failure::usage("say what to change, such as --every or --to").into());
    }
    let cluster = args.connect.open()?;
    let deliveries = cluster.client().deliveries();
    let present = cluster.wait(describing(&args.name), deliveries.describe(&args.name)).await?.delivery;
    let present = present.unwrap_or_default();
    let settings = args.settings.applied_to(present.settings.unwrap_or_default());
    let loses_keys = args.to.as_ref().is_some_and(|to| !to.contains("!{partitionKey"));
    let mut settings = DeliverySettings { to: args.to.unwrap_or(settings.to.clone()), ..settings };
    // No flag removes them, and the cluster refuses them without a use.
    if loses_keys && args.settings.partition_by.is_empty() {
        settings.partition_by.clear();
    }
    args.settings.warn_of_unused(&settings);
    let changing = deliveries.update(&args.name, settings, present.version);
    let changed = cluster.change(format!("changing `{}`", args.name), LOOK, changing).await?;
    show::deliveries(&[changed], None, args.output.format())
}

/// Delivers the whole error output again.
async fn retry(args: NameArgs) -> anyhow::Result<()> {
    let cluster = args.connect.open()?;
    let deliveries = cluster.client().deliveries();
    let (mut records, mut refused, mut after) = (0, 0, String::new());
    let mut skipped = 0;
    loop {
        let retrying = deliveries.retry(&args.name, &after);
        let retried = cluster.change(format!("delivering records of `{}` again", args.name), LOOK, retrying).await?;
        (records, refused) = (records + retried.records, refused + retried.refused);
        skipped += retried.skipped_objects;
        after = retried.next;
        if after.is_empty() {
            break;
        }
    }
    if skipped > 0 {
        tell(&format!(
            "objects left alone: {skipped}. They may be those of a former delivery of this name. They are \
             delivered only if a key for all streams has created the delivery, and asks for the retry"
        ));
    }
    let object =
        serde_json::json!({"delivery": args.name, "records": records, "refused": refused, "skipped_objects": skipped});
    let facts = [("delivered again", (records - refused).to_string()), ("refused again", refused.to_string())];
    Ok(print_facts(args.output.format(), &facts, &object)?)
}

async fn pause(args: NameArgs, paused: bool) -> anyhow::Result<()> {
    let cluster = args.connect.open()?;
    let deliveries = cluster.client().deliveries();
    let doing = format!("{} `{}`", if paused { "pausing" } else { "resuming" }, args.name);
    let changed = cluster.change(doing, LOOK, deliveries.pause(&args.name, paused)).await?;
    show::deliveries(&[changed], None, args.output.format())
}

/// Delivers what has arrived, and waits for it.
async fn flush(cluster: &Connection, name: &str, timeout: Option<Duration>) -> anyhow::Result<()> {
    let deliveries = cluster.client().deliveries();
    let until = cluster.change(format!("flushing `{name}`"), LOOK, deliveries.flush(name)).await?;
    let deadline = tokio::time::Instant::now() + timeout.unwrap_or(FLUSH_TIMEOUT);
    loop {
        let described = cluster.wait(describing(name), deliveries.describe(name)).await?;
        if described.delivery.as_ref().is_some_and(|delivery| delivery.paused) {
            return Err(Failure::usage(format!("`{name}` is paused: resume it first")).into());
        }
        // A shard whose leader does not answer may have records.
        let is_known = described.shards.iter().all(|shard| shard.state() != GroupShardState::Unknown);
        if is_known && described.oldest_waiting_ms.is_none_or(|oldest| oldest > until.0) {
            return Ok(());
        }
        if tokio::time::Instant::now() >= deadline {
            let problem = described.nodes.into_iter().map(|node| node.problem).find(|problem| !problem.is_empty());
            let problem = problem.unwrap_or_else(|| "it is still working".to_owned());
            return Err(
                Failure::new(Exit::Unavailable, format!("`{name}` has not delivered everything: {problem}")).into()
            );
        }
        tokio::time::sleep(FLUSH_INTERVAL).await;
    }
}
