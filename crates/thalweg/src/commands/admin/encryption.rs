//! `thalweg admin encryption`: which streams the cluster encrypts, and with which keys.
//!
//! [`report`] prints the keys and the streams, and [`overview`] is the short form for `thalweg status`.

mod fingerprints;
pub(crate) mod overview;
mod report;
mod withdrawn;

use std::time::Duration;

use clap::{Args, Subcommand};
use thalweg_cli::confirm;
use thalweg_client::EncryptionMode;
use thalweg_types::{KeyName, trim_invisible};
use tokio::time::{Instant, sleep};

use self::report::Report;
use crate::cli::{ConnectArgs, OutputArgs};
use crate::connection::Connection;
use crate::exit::{Exit, Failure};
use crate::output::tell;

const STATUS_COMMAND: &str = "thalweg admin encryption status";
/// How long a command waits for the shards to start encrypting, and how often it checks.
pub(crate) const START_TIMEOUT: Duration = Duration::from_secs(60);
pub(crate) const START_POLL: Duration = Duration::from_millis(200);
/// Most names in one sentence or table cell.
const NAMES_SHOWN: usize = 5;

/// What to do with the encryption of records.
#[derive(Debug, Subcommand)]
pub(crate) enum EncryptionCommand {
    /// Encrypt the new records of streams that name a key, or of all streams
    Enable(EnableArgs),
    /// Do not encrypt any more streams; streams that are already encrypted stay encrypted
    Disable(DisableArgs),
    /// Show the keys, the nodes that lack them, and the streams that need them
    #[command(after_help = "The exit code is 1 if a node cannot use a key that a stream needs.")]
    Status(Common),
    /// Give a key in AWS KMS a name that streams can use, or point that name at another KMS key
    AddKmsKey(AddKmsKeyArgs),
    /// Encrypt with the last line of a name in the key file, although the current key is lost or newer
    #[command(after_help = "\
A normal rotation does not need this command: the cluster uses a line that you append as soon as all nodes have it. \
Earlier records still need the key that encrypted them.")]
    UseKey(KeyArgs),
    /// Make the cluster forget a key that no stream needs; this changes neither the key file nor AWS KMS
    #[command(alias = "remove-kms-key")]
    RemoveKey(KeyArgs),
    /// Check a key file, and list its fingerprints in the order of its lines; this needs no running node
    Fingerprints(fingerprints::FingerprintsArgs),
    /// Print the encrypted records that a replica has withdrawn, as JSON lines; this needs no running node
    DecryptWithdrawn(withdrawn::DecryptArgs),
}

/// Options of every subcommand.
#[derive(Args, Debug)]
pub(crate) struct Common {
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg admin encryption enable`.
#[derive(Args, Debug)]
#[command(after_help = "\
First give every node the same key file, with the setting `encryption_key_file`, or add a key with `add-kms-key`. \
Records that are already stored stay unencrypted.

Keep a copy of the keys. If a key is lost, so are the records that it encrypted, including those in backups.")]
pub(crate) struct EnableArgs {
    /// Also encrypt streams that do not name a key, with the key `default`
    #[arg(long)]
    all: bool,
    /// Do not ask for confirmation if the cluster has encrypted all streams so far, and --all is not given
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    common: Common,
}

/// Arguments of `thalweg admin encryption disable`.
#[derive(Args, Debug)]
#[command(after_help = "To stop encrypting a stream, use `thalweg stream change STREAM --no-encryption-key`.")]
pub(crate) struct DisableArgs {
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    common: Common,
}

/// Arguments of `thalweg admin encryption add-kms-key`.
#[derive(Args, Debug)]
pub(crate) struct AddKmsKeyArgs {
    /// The name by which streams choose the key, or `default`
    name: KeyName,
    /// The connection with the address of KMS and the credentials for it
    #[arg(long, value_name = "NAME")]
    connection: String,
    /// The ID, ARN or alias of the key in KMS
    #[arg(long, value_name = "ID")]
    key_id: String,
    #[command(flatten)]
    common: Common,
}

/// Arguments of `thalweg admin encryption use-key` and `remove-key`.
#[derive(Args, Debug)]
pub(crate) struct KeyArgs {
    /// The name of the key
    name: KeyName,
    #[command(flatten)]
    common: Common,
}

/// Runs the command.
pub(crate) async fn run(command: EncryptionCommand) -> anyhow::Result<()> {
    match command {
        EncryptionCommand::Enable(args) => enable(args).await,
        EncryptionCommand::Disable(args) => disable(args).await,
        EncryptionCommand::Status(common) => status(common).await,
        EncryptionCommand::AddKmsKey(args) => add_kms_key(args).await,
        EncryptionCommand::UseKey(args) => use_key(args).await,
        EncryptionCommand::RemoveKey(args) => remove_key(args).await,
        EncryptionCommand::Fingerprints(args) => fingerprints::run(args),
        EncryptionCommand::DecryptWithdrawn(args) => withdrawn::decrypt(args).await,
    }
}

async fn enable(EnableArgs { all, yes, common }: EnableArgs) -> anyhow::Result<()> {
    let cluster = common.connect.open()?;
    let before = cluster.wait("checking the keys", cluster.client().describe_encryption()).await?;
    if before.mode == EncryptionMode::All && !all {
        let question = "The cluster encrypts all streams. Without --all, new streams that do not name a key will not \
                        be encrypted. Type `yes` to confirm: ";
        confirm::by_word("stop encrypting new streams by default, or --all to continue", question, "yes", yes)?;
    }
    // The question must not use up the command's time limit.
    let cluster = common.connect.open()?;
    let mode = if all { EncryptionMode::All } else { EncryptionMode::Marked };
    cluster.change("enabling encryption", STATUS_COMMAND, cluster.client().set_encryption_mode(mode)).await?;
    let patience = common.connect.patience(None, START_TIMEOUT);
    cluster.wait("waiting for the shards to start encrypting", started(&cluster, mode, patience)).await?;
    show(&cluster, &common).await?;
    tell("keep a copy of the keys: if a key is lost, so are the records that it encrypted, including those in backups");
    Ok(())
}

async fn started(cluster: &Connection, mode: EncryptionMode, patience: Duration) -> anyhow::Result<()> {
    let deadline = Instant::now() + patience;
    loop {
        // The node that answers may not have received the change yet.
        let status = cluster.watcher().describe_encryption().await?;
        if status.mode == mode && status.starting_streams.is_empty() {
            return Ok(());
        }
        if Instant::now() >= deadline {
            anyhow::ensure!(status.mode == mode, "the cluster reports another mode; see `{STATUS_COMMAND}`");
            return Err(not_started(&status.starting_streams).into());
        }
        sleep(START_POLL).await;
    }
}

/// The error for streams whose shards have not confirmed their key in time.
pub(crate) fn not_started(streams: &[impl ToString]) -> Failure {
    let text = format!(
        "the change is saved, but some shards of {} have not confirmed that they encrypt: `thalweg stream check` shows \
         whether they have a leader, and `{STATUS_COMMAND}` shows when they are done",
        some_of(streams)
    );
    Failure::new(Exit::Unavailable, text)
}

async fn disable(DisableArgs { yes, common }: DisableArgs) -> anyhow::Result<()> {
    let question = "New streams will not be encrypted, even if they name a key. Type `yes` to confirm: ";
    confirm::by_word("disable encryption for new streams", question, "yes", yes)?;
    let cluster = common.connect.open()?;
    let client = cluster.client();
    cluster.change("disabling encryption", STATUS_COMMAND, client.set_encryption_mode(EncryptionMode::Off)).await?;
    show(&cluster, &common).await?;
    tell(
        "streams that are encrypted stay encrypted, and still need their keys; to stop encrypting one, use \
         `thalweg stream change STREAM --no-encryption-key`",
    );
    Ok(())
}

async fn status(common: Common) -> anyhow::Result<()> {
    match show(&common.connect.open()?, &common).await?.is_ok() {
        true => Ok(()),
        false => Err(Failure::new(Exit::Generic, "encryption needs attention").into()),
    }
}

async fn add_kms_key(AddKmsKeyArgs { name, connection, key_id, common }: AddKmsKeyArgs) -> anyhow::Result<()> {
    let cluster = common.connect.open()?;
    let client = cluster.client();
    let adding = client.add_kms_key(name.as_str(), trim_invisible(&connection), trim_invisible(&key_id));
    cluster.change(format!("adding the key `{name}`"), STATUS_COMMAND, adding).await?;
    show(&cluster, &common).await.map(drop)
}

async fn use_key(KeyArgs { name, common }: KeyArgs) -> anyhow::Result<()> {
    let cluster = common.connect.open()?;
    let doing = format!("making the last line of `{name}` current");
    cluster.change(doing, STATUS_COMMAND, cluster.client().use_encryption_key(name.as_str())).await?;
    show(&cluster, &common).await.map(drop)
}

async fn remove_key(KeyArgs { name, common }: KeyArgs) -> anyhow::Result<()> {
    let cluster = common.connect.open()?;
    let doing = format!("removing the key `{name}`");
    cluster.change(doing, STATUS_COMMAND, cluster.client().remove_encryption_key(name.as_str())).await?;
    if show(&cluster, &common).await?.is_in_a_file(&name) {
        tell(&format!(
            "warning: the key `{name}` stays available until you delete its lines from every node's key file"
        ));
    }
    Ok(())
}

async fn show(cluster: &Connection, common: &Common) -> anyhow::Result<Report> {
    let report = cluster.wait("checking the keys", Report::read(cluster.watcher())).await?;
    report.print(common.output.format())?;
    Ok(report)
}

/// Such as `a, b, c, d, e and 7 more`.
pub(crate) fn some_of(names: &[impl ToString]) -> String {
    let shown = Vec::from_iter(names.iter().take(NAMES_SHOWN).map(ToString::to_string)).join(", ");
    match names.len().saturating_sub(NAMES_SHOWN) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}
