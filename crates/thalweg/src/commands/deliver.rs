//! `thalweg deliver`: creating, describing, moving and deleting deliveries to storage outside the cluster.
//!
//! [`show`] prints results, [`mapping`] has the options that turn records into rows, and [`table`] has what is only for
//! PostgreSQL and Iceberg. [`trial`] tries changes, [`flush`] waits for records, and [`retry`] repeats refused ones.

mod delete;
mod flush;
mod mapping;
mod retry;
mod show;
mod table;
pub(super) mod trial;

use std::collections::BTreeMap;
use std::time::Duration;

use clap::{Args, Subcommand};
use thalweg_cli::confirm;
use thalweg_client::deliveries::{Delivery, DeliveryDescription, DeliveryPreview, DeliverySettings, DestinationKind};
use thalweg_client::readers::ReaderKind;
use thalweg_client::sizes::LossSubject;
use thalweg_client::{CallError, Client, GroupStart, StreamName};
use thalweg_definitions::delivery_check;
use thalweg_input::duration;

use super::group::group_start;
use super::job::{self, ConfirmedArgs, Job, LsArgs, NameArgs, SeekArgs, SourceArgs};
use crate::cli::{ConnectArgs, OutputArgs};
use crate::exit::Failure;
use crate::human::Size;
use crate::names::{self, StreamArg};
use crate::output::tell;

/// The command that lists the deliveries, for error messages.
const LOOK: &str = "thalweg deliver ls";

/// What to do with deliveries.
#[derive(Debug, Subcommand)]
pub(crate) enum DeliverCommand {
    /// Create a delivery, which writes the records of a stream to a bucket, a folder, a table or a service
    Create(Box<CreateArgs>),
    /// List the deliveries of all streams, or of one
    #[command(visible_alias = "list")]
    Ls(LsArgs),
    /// Show a delivery's settings, state and lag
    #[command(visible_alias = "show")]
    Describe(NameArgs),
    /// Dry run: show the object names that a delivery would use, or any problems with its table
    Preview(Box<PreviewArgs>),
    /// Change where a delivery writes to, and how
    #[command(visible_alias = "set", alias = "update")]
    Change(Box<ChangeArgs>),
    /// Deliver all buffered records now, without waiting for more
    ///
    /// Exits with code 6 if records are still waiting after --timeout, which is 5 minutes by default for this command.
    Flush(flush::FlushArgs),
    /// Stop a delivery until it is resumed; it keeps its position
    Pause(NameArgs),
    /// Resume a paused delivery
    Resume(NameArgs),
    /// Move a delivery to another position; records after it are written again
    Seek {
        /// For a table: skip the records that it already contains, for example after a database restore
        #[arg(long)]
        only_missing: bool,
        /// With --only-missing: skip the records that were written to the old table. Use this after you replace the
        /// table with a complete copy
        #[arg(long, requires = "only_missing")]
        keep_positions: bool,
        #[command(flatten)]
        args: SeekArgs,
    },
    /// Retry the records in the error output
    Retry(retry::RetryArgs),
    /// Deliver pending records, then delete the delivery; its output is kept
    #[command(visible_alias = "rm")]
    Delete(delete::DeleteArgs),
}

/// How a delivery writes.
#[derive(Args, Debug)]
pub(crate) struct SettingsArgs {
    /// The longest time that records are buffered; for PostgreSQL the default is 1s [default: 5min]
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    every: Option<Duration>,
    /// The target size of an object, before compression [default: 64MiB]
    #[arg(long)]
    size: Option<Size>,
    /// The output format: lines, json-lines (with partition key, time and sequence number), raw (no separator), or parquet
    /// [default: lines]
    #[arg(long)]
    format: Option<String>,
    /// The columns of the Parquet files or of a new table, such as "customer string, total decimal(10,2)" [default:
    /// those of the records]
    #[arg(long, value_name = "COLUMNS")]
    columns: Option<String>,
    /// A stored schema that defines the columns of the Parquet files: see `thalweg schema`
    #[arg(long, value_name = "DB/TABLE", conflicts_with = "columns")]
    schema: Option<String>,
    /// none, gzip, zstd, snappy, hadoop-snappy or zip [default: none]
    #[arg(long, value_name = "KIND")]
    compress: Option<String>,
    /// The connection with the address and credentials of the destination: see `thalweg connection` [default: default]
    #[arg(long = "connection", value_name = "NAME", value_parser = names::plain)]
    place: Option<String>,
    /// The same as --connection [default: default]
    #[arg(long = "place", value_name = "NAME", value_parser = names::plain, conflicts_with = "place")]
    place_synonym: Option<String>,
    /// The error output, for records that cannot be delivered; a service or a table needs a full URL
    /// [default: errors/NAME/]
    #[arg(long, value_name = "PREFIX")]
    errors: Option<String>,
    /// If the destination is a service or a table: the connection to use for the --errors bucket [default: default]
    #[arg(long = "errors-connection", visible_alias = "errors-place", value_name = "NAME", value_parser = names::plain)]
    errors_place: Option<String>,
    /// The time zone for object names, such as Europe/Berlin [default: UTC]
    #[arg(long, value_name = "ZONE")]
    time_zone: Option<String>,
    /// Extract a value from each JSON record for use in the prefix. For example, customer=.customer.id defines
    /// !{partitionKeyFromQuery:customer}
    #[arg(long, value_name = "NAME=PATH", value_parser = partition)]
    partition_by: Vec<(String, String)>,
    /// Decompress records first: `auto` accepts gzip, zstd and uncompressed records; `gzip` sends all other records to
    /// the error output; "" turns this off
    #[arg(long, value_name = "KIND")]
    decompress: Option<String>,
    /// Use `cloudwatch-logs` to turn each log message in a decompressed record into a separate record; "" turns this
    /// off
    #[arg(long, value_name = "KIND")]
    extract: Option<String>,
    /// Split records: json (between values), lines, or base64:DELIMITER; "" for none
    #[arg(long, value_name = "KIND")]
    split: Option<String>,
    /// A Lambda function that transforms, drops and routes the records as in Firehose: see `thalweg function`; "" for none
    #[arg(long, value_name = "NAME")]
    function: Option<String>,
    /// How many times a failed function call is retried before its records go to the error output [default: 3]
    #[arg(long, value_name = "N")]
    function_retries: Option<u32>,
    /// How long undelivered records are kept beyond the retention period, such as 7d. By default, they expire with the
    /// retention period [default: no longer]
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    hold: Option<Duration>,
    /// The file extension of objects, such as .jsonl.gz
    #[arg(long, value_name = "TEXT")]
    extension: Option<String>,
    #[command(flatten)]
    mapping: mapping::MappingArgs,
    #[command(flatten)]
    rows: table::RowArgs,
}

fn partition(given: &str) -> Result<(String, String), String> {
    let (name, path) = given.split_once('=').ok_or("write NAME=PATH, such as customer=.customer.id")?;
    Ok((name.trim().to_owned(), path.trim().to_owned()))
}

impl SettingsArgs {
    fn place(&self) -> Option<String> {
        self.place.clone().or_else(|| self.place_synonym.clone())
    }

    fn is_empty(&self) -> bool {
        [&self.function, &self.decompress, &self.extract, &self.split].iter().all(|removable| removable.is_none())
            && self.rows == table::RowArgs::default()
            && self.applied_to(DeliverySettings::default()) == DeliverySettings::default()
    }

    /// Warns of the options that the cluster keeps, but that do nothing for this destination.
    fn warn_of_unused(&self, settings: &DeliverySettings) {
        let scheme = |address: &str| address.split_once("://").map(|(scheme, _)| scheme.trim().to_ascii_lowercase());
        let is_service = DestinationKind::of(&settings.to) != DestinationKind::Storage;
        let is_folder =
            [&settings.to, &settings.errors].iter().all(|to| scheme(to).is_none_or(|scheme| scheme == "file"));
        for (given, is_unused, text) in [
            (&self.format, is_service, "--format has no effect on a service or a table"),
            (&self.extension, is_service, "--extension has no effect on a service or a table"),
            (&self.errors_place, !is_service, "--errors-connection has an effect only on a service or a table"),
            (&self.place(), is_folder, "--connection has no effect on a file:// destination"),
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
            place: or(&self.place(), settings.place),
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
            rows: self.rows.applied_to(settings.rows),
            mapping: self.mapping.applied_to(settings.mapping),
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
  thalweg deliver create rows --stream orders --to postgres://db/shop/public.orders --key id --connection db
  thalweg deliver create days --stream orders --to 's3://lake/day=!{timestamp:yyyy-MM-dd}/'")]
pub(crate) struct CreateArgs {
    #[command(flatten)]
    source: SourceArgs,
    /// Where the records go: s3://BUCKET/PREFIX, file:///PREFIX for the nodes' `outgoing_dir`, https://HOST/PATH for a
    /// Firehose HTTP endpoint, opensearch+https://HOST/INDEX, postgres://HOST/DATABASE/SCHEMA.TABLE, or
    /// iceberg+https://CATALOG/NAMESPACE.TABLE
    #[arg(long, value_name = "URL")]
    to: String,
    /// For a table: continue from a deleted delivery with this name, and skip the records that it wrote to the table
    #[arg(long, value_name = "NAME", value_parser = names::plain)]
    continue_from: Option<String>,
    #[command(flatten)]
    settings: SettingsArgs,
    #[command(flatten)]
    job: NameArgs,
}

/// Arguments of `thalweg deliver preview`.
#[derive(Args, Debug)]
pub(crate) struct PreviewArgs {
    /// The name of the delivery; without --stream and --to, the delivery must already exist
    #[arg(value_parser = names::plain, default_value = "NAME")]
    name: String,
    /// The stream
    #[arg(long, requires = "to", required_unless_present = "name")]
    stream: Option<StreamArg>,
    /// Where the objects would go
    #[arg(long, value_name = "URL", requires = "stream")]
    to: Option<String>,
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
    /// Where the objects go from now on
    #[arg(long, value_name = "URL")]
    to: Option<String>,
    #[command(flatten)]
    trial: trial::TrialArgs,
    #[command(flatten)]
    settings: SettingsArgs,
    #[command(flatten)]
    job: NameArgs,
}

impl Job for Delivery {
    type Description = DeliveryDescription;

    const KIND: ReaderKind = ReaderKind::Delivery;
    const NOUN: &str = "delivery";
    const LOOK: &str = LOOK;
    const SEEK_EFFECT: &str =
        "records after the new position will be written again, and undelivered records before it will be skipped";
    const DELETE_EFFECT: &str = "its position is lost; what it has written is kept";
    const LOSS: fn(String) -> LossSubject = LossSubject::Delivery;
    const PRINT_LIST: job::PrintList<Self> = show::deliveries;
    const PRINT_DESCRIPTION: job::PrintDescription<DeliveryDescription> = show::delivery;

    async fn list(client: Client, stream: Option<&StreamName>) -> Result<Vec<Self>, CallError> {
        client.deliveries().list(stream).await
    }

    async fn describe(client: Client, name: &str) -> Result<DeliveryDescription, CallError> {
        client.deliveries().describe(name).await
    }

    async fn pause(client: Client, name: &str, paused: bool) -> Result<Self, CallError> {
        client.deliveries().pause(name, paused).await
    }

    async fn seek(client: Client, name: &str, to: GroupStart) -> Result<Self, CallError> {
        client.deliveries().seek(name, to).await
    }

    async fn delete(client: Client, name: &str) -> Result<(), CallError> {
        client.deliveries().delete(name).await
    }
}

/// Runs the command.
pub(crate) async fn run(command: DeliverCommand) -> anyhow::Result<()> {
    match command {
        DeliverCommand::Create(args) => create(*args).await,
        DeliverCommand::Preview(args) => preview(*args).await,
        DeliverCommand::Retry(args) => retry::run(args).await,
        DeliverCommand::Change(args) => change(*args).await,
        DeliverCommand::Flush(args) => flush::run(args).await,
        DeliverCommand::Ls(args) => job::list::<Delivery>(args).await,
        DeliverCommand::Describe(args) => job::describe::<Delivery>(args).await,
        DeliverCommand::Pause(args) => job::pause::<Delivery>(args, true).await,
        DeliverCommand::Resume(args) => job::pause::<Delivery>(args, false).await,
        DeliverCommand::Seek { only_missing, keep_positions, args } => seek(args, only_missing, keep_positions).await,
        DeliverCommand::Delete(args) => delete::run(args).await,
    }
}

async fn create(args: CreateArgs) -> anyhow::Result<()> {
    let CreateArgs { source: SourceArgs { stream, from }, to, continue_from, settings: options, job } = args;
    let NameArgs { name, connect, output } = job;
    let cluster = connect.open_for(&stream).await?;
    let settings = options.applied_to(DeliverySettings { to, ..DeliverySettings::default() });
    options.warn_of_unused(&settings);
    let predecessor = continue_from.unwrap_or_default();
    // The check comes first, because the delivery starts to write rows at once.
    let checked = table::check(&cluster, &name, &stream, &settings, &predecessor).await;
    let deliveries = cluster.client().deliveries();
    let start = group_start(from);
    let creating = deliveries.create_continuing(&name, &stream, settings, start, false, &predecessor);
    let created = cluster.change(format!("creating the delivery `{name}`"), LOOK, creating).await;
    if created.is_err() && !predecessor.is_empty() && checked.existing_rows == DeliveryPreview::ROWS_UNKNOWN {
        table::tell_problems(&["--continue-from must read the table: check --to and --connection".to_owned()]);
    }
    let created = created?;
    table::tell_problems(&checked.problems);
    table::tell_problems(delivery_check::possible_gap(&predecessor, start).as_slice());
    if start != GroupStart::Latest {
        table::tell_existing_rows(&checked);
    }
    show::deliveries(&[created], None, output.format())
}

async fn preview(PreviewArgs { name, stream, to, settings, connect, output }: PreviewArgs) -> anyhow::Result<()> {
    let cluster = match &stream {
        Some(stream) => connect.open_for(stream).await?,
        None => connect.open()?,
    };
    let (stream, present) = match stream.zip(to) {
        Some((stream, to)) => (StreamName::clone(&stream), DeliverySettings { to, ..DeliverySettings::default() }),
        None => {
            let delivery = job::description::<Delivery>(&cluster, &name).await?.delivery.unwrap_or_default();
            (delivery.stream_name.parse()?, delivery.settings.unwrap_or_default())
        }
    };
    let deliveries = cluster.client().deliveries();
    let settings = settings.applied_to(present);
    let is_mapped = settings.mapping.is_some();
    let previewing = deliveries.preview(&name, &stream, settings);
    show::preview(&cluster.wait("reading records", previewing).await?, is_mapped, output.format())
}

async fn change(args: ChangeArgs) -> anyhow::Result<()> {
    if args.to.is_none() && args.settings.is_empty() {
        return Err(Failure::usage("specify what to change, such as --every or --to").into());
    }
    let cluster = args.job.connect.open()?;
    let deliveries = cluster.client().deliveries();
    let present = job::description::<Delivery>(&cluster, &args.job.name).await?.delivery;
    let present = present.unwrap_or_default();
    let before = present.settings.clone().unwrap_or_default();
    let settings = args.settings.applied_to(before.clone());
    let loses_keys = args.to.as_ref().is_some_and(|to| !to.contains("!{partitionKey"));
    let mut settings = DeliverySettings { to: args.to.unwrap_or(settings.to.clone()), ..settings };
    // No flag removes them, and the cluster refuses them without a use.
    if loses_keys && args.settings.partition_by.is_empty() {
        settings.partition_by.clear();
    }
    args.settings.warn_of_unused(&settings);
    let mut checked = None;
    if args.trial.check || !delivery_check::is_table_or_mapped(&settings) {
        args.trial.try_settings(&cluster, &present, settings.clone()).await?;
    } else if before.to != settings.to {
        // After the change, the table would soon have positions of this delivery.
        let moved = Delivery { settings: Some(settings.clone()), ..present.clone() };
        table::tell_existing_rows(checked.insert(table::check_delivery(&cluster, &moved).await?));
    }
    let moves_rows = before.to != settings.to && settings.rows.is_some();
    let moves_errors = !before.errors.is_empty() && before.errors != settings.errors;
    let changing = deliveries.update(&args.job.name, settings, present.version);
    let changed = cluster.change(format!("changing `{}`", args.job.name), LOOK, changing).await?;
    if moves_rows {
        let warning =
            "the new table receives only later changes: to load all keys, run `thalweg deliver seek --to oldest`";
        table::warn_if_mirror(&cluster, &args.job.name, warning).await;
    }
    if moves_errors {
        let old = before.errors;
        table::tell_problems(&[format!("`retry` no longer reads `{old}`: move its objects to the new error output")]);
    }
    // Otherwise the check comes last, so that a table that does not respond cannot use up --timeout before the change.
    let checked = match checked {
        Some(checked) => checked,
        None => table::check_delivery(&cluster, &changed).await?,
    };
    table::tell_problems(&checked.problems);
    show::deliveries(&[changed], None, args.job.output.format())
}

async fn seek(args: SeekArgs, only_missing: bool, keep_positions: bool) -> anyhow::Result<()> {
    let SeekArgs { to, confirmed: ConfirmedArgs { yes, job } } = args;
    let to = group_start(to);
    let cluster = job.connect.open()?;
    table::warn_if_mirror(&cluster, &job.name, delivery_check::STALE_ROWS).await;
    if to != GroupStart::Latest {
        retry::warn_of_duplicates(&cluster, &job.name).await;
    }
    // A key that may seek but not describe gets no warning.
    if only_missing
        && !keep_positions
        && let Ok(described) = job::description::<Delivery>(&cluster, &job.name).await
    {
        table::tell_existing_rows(&table::check_delivery(&cluster, &described.delivery.unwrap_or_default()).await?);
    }
    let effect = match only_missing {
        true => "it skips only the records that are already delivered according to the positions stored in the table",
        false => Delivery::SEEK_EFFECT,
    };
    confirm::by_typing("move the delivery", &job.name, effect, yes)?;
    // The time that the user takes to confirm does not count towards --timeout.
    let cluster = if yes { cluster } else { job.connect.open()? };
    let deliveries = cluster.client().deliveries();
    let seeking = async {
        match (only_missing, keep_positions) {
            (true, true) => deliveries.seek_keeping_positions(&job.name, to).await,
            (true, false) => deliveries.seek_with(&job.name, to, true).await,
            (false, _) => Delivery::seek(cluster.client(), &job.name, to).await,
        }
    };
    let moved = cluster.change(format!("moving `{}`", job.name), LOOK, seeking).await?;
    if only_missing {
        tell(
            "the delivery skips only the records that are already delivered according to the positions stored in the \
             table, if any; earlier gaps are not filled. If the table has lost rows that `retry` wrote, their records \
             are back in the error output: run `thalweg deliver flush`, then `thalweg deliver retry`",
        );
    }
    show::deliveries(&[moved], None, job.output.format())
}
