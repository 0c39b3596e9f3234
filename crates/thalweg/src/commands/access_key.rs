//! `thalweg access-key`: access keys, which clients show to the Kinesis API and to the gRPC API.
//!
//! Holds: no secret is taken from the command line, where other users of the machine could read it.

pub(crate) mod health;
pub(crate) mod rights;
pub(crate) mod show;

use clap::{Args, Subcommand};
use serde_json::json;
use thalweg_cli::unread;
use thalweg_client::access_keys::JobOfKey;
use thalweg_client::{AccessKeyDescription, KeyPatch, NewAccessKey, Secret};
use thalweg_types::{Clock, SystemClock};

use self::rights::{RightsArgs, RightsChange};
use super::storing::retrying;
use crate::cli::{ConnectArgs, OutputArgs, UnaskedArgs};
use crate::commands::secret;
use crate::exit::{Exit, Failure};
use crate::output::{Listing, print_facts, tell};
use crate::{human, names};

/// The command that lists the keys, for error messages.
const KEYS_COMMAND: &str = "thalweg admin access-key ls";

/// What to do with access keys.
#[derive(Debug, Subcommand)]
pub(crate) enum AccessKeyCommand {
    /// Create an access key; its secret is shown only once
    Create(CreateArgs),
    /// List the access keys with their expiry and last use, without their secrets
    #[command(visible_alias = "list")]
    Ls(LsArgs),
    /// Change the rights, the expiry or the secret of an access key
    #[command(aliases = ["change", "set"])]
    Update(UpdateArgs),
    /// Delete an access key, and list the jobs that were created with it
    #[command(alias = "revoke")]
    Delete(DeleteArgs),
    /// The same as `delete`
    Rm(DeleteArgs),
}

/// Arguments of `thalweg access-key create`.
#[derive(Args, Debug)]
pub(crate) struct CreateArgs {
    /// Import an existing access key with this ID; its secret is read from standard input
    #[arg(long, value_name = "ID", value_parser = names::plain)]
    id: Option<String>,
    /// A description, such as the purpose of the access key
    #[arg(long, value_name = "TEXT", default_value = "")]
    description: String,
    #[command(flatten)]
    rights: RightsArgs,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg access-key update`.
#[derive(Args, Debug)]
#[command(after_help = "Each option replaces one setting. The other settings stay as they are.")]
pub(crate) struct UpdateArgs {
    /// The access key ID
    #[arg(value_parser = names::plain)]
    id: String,
    #[command(flatten)]
    change: RightsChange,
    /// Generate a new secret, and print it. The old secret is refused at once
    #[arg(long)]
    new_secret: bool,
    /// Read a new secret from standard input. The old secret is refused at once
    #[arg(long, conflicts_with = "new_secret")]
    secret_stdin: bool,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg access-key ls`.
#[derive(Args, Debug)]
pub(crate) struct LsArgs {
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg access-key delete`.
#[derive(Args, Debug)]
pub(crate) struct DeleteArgs {
    /// The access key ID
    #[arg(value_parser = names::plain)]
    id: String,
    #[command(flatten)]
    _unasked: UnaskedArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Runs the command.
pub(super) async fn run(command: AccessKeyCommand) -> anyhow::Result<()> {
    match command {
        AccessKeyCommand::Create(args) => create(args).await,
        AccessKeyCommand::Ls(args) => ls(args).await,
        AccessKeyCommand::Update(args) => update(args).await,
        AccessKeyCommand::Delete(args) | AccessKeyCommand::Rm(args) => {
            let connection = args.connect.open()?;
            let doing = format!("deleting access key {}", args.id);
            let jobs = connection.change(doing, KEYS_COMMAND, connection.cluster().revoke_access_key(&args.id)).await?;
            tell_deleted("access key", &args.id, &jobs);
            Ok(())
        }
    }
}

pub(super) fn tell_deleted(noun: &str, id: &str, jobs: &[JobOfKey]) {
    tell(&format!("deleted {noun} {id}"));
    if !jobs.is_empty() {
        tell(&format!("the jobs created with this {noun} keep running; delete any that you no longer need:"));
    }
    for job in jobs {
        tell(&format!("  {} {} of stream {}", job.kind, job.name, job.stream_name));
    }
}

pub(super) fn tell_changed(noun: &str, key: &AccessKeyDescription) {
    tell(&format!("changed {noun} {}", key.id));
    if key.created_by_apply {
        tell("warning: `thalweg apply` created it, so change its file too, or the next run undoes this change");
    }
}

pub(super) fn nothing_to_change() -> Failure {
    Failure::usage("nothing to change: give an option such as --allow, --streams or --expires")
}

async fn create(args: CreateArgs) -> anyhow::Result<()> {
    let allowed = args.rights.allowed();
    let mut options = args.rights.options(SystemClock.now())?;
    if options.streams.take_if(|streams| streams.is_empty()).is_some() {
        tell("warning: --streams is empty, so the access key is not limited to streams");
    }
    let import = match args.id {
        Some(id) => Some((id, secret::read()?)),
        None => None,
    };
    let makes_secret = import.is_none();
    let wanted = NewAccessKey { import, description: args.description, allowed };
    let connection = args.connect.open()?;
    let creating = connection.cluster();
    let key = connection
        .change("creating an access key", KEYS_COMMAND, creating.create_access_key_with(wanted, options))
        .await?;
    // The environment variables from which every AWS SDK reads them.
    let facts = [("AWS_ACCESS_KEY_ID", key.id.clone()), ("AWS_SECRET_ACCESS_KEY", key.secret.reveal().to_owned())];
    let object = json!({
        "id": key.id,
        "secret": key.secret.reveal(),
        "description": key.description,
        "created": human::instant(key.created_at),
        "allowed": key.allowed,
        "streams": key.streams,
        "groups": key.groups,
        "expires": key.expires_at.map(human::instant),
    });
    print_facts(args.output.format(), &facts, &object)?;
    tell("save the secret now: it will not be shown again");
    if makes_secret {
        unread::warn("a new secret was generated; to import an existing one, add --id");
    }
    Ok(())
}

async fn update(args: UpdateArgs) -> anyhow::Result<()> {
    let secret = args.secret_stdin.then(secret::read).transpose()?;
    retrying(async || try_update(&args, secret.clone()).await).await
}

async fn try_update(args: &UpdateArgs, secret: Option<Secret>) -> anyhow::Result<()> {
    let id = &args.id;
    let connection = args.connect.open()?;
    let cluster = connection.cluster();
    let keys = connection.wait("listing the access keys", cluster.access_keys()).await?;
    let key = keys.into_iter().find(|key| key.id == *id).ok_or_else(|| {
        Failure::new(Exit::NotFound, format!("access key `{id}` does not exist: see `{KEYS_COMMAND}`"))
    })?;
    if key.trust.is_some() {
        return Err(Failure::usage(format!("`{id}` is a role: use `thalweg role update`")).into());
    }
    let now = SystemClock.now();
    let patch = KeyPatch { secret, ..args.change.patch(&key, now)? };
    let doing = format!("changing access key {id}");
    if patch == KeyPatch::default() && !args.new_secret {
        return Err(nothing_to_change().into());
    }
    let updating = cluster.update_access_key_if(id, patch, args.new_secret, key.version);
    let (key, secret) = connection.change(doing, KEYS_COMMAND, updating).await?;
    if args.new_secret {
        let mut object = show::object(&key, now);
        object["secret"] = secret.reveal().into();
        let facts = [("AWS_ACCESS_KEY_ID", id.clone()), ("AWS_SECRET_ACCESS_KEY", secret.reveal().to_owned())];
        print_facts(args.output.format(), &facts, &object)?;
        tell_changed("access key", &key);
        tell("save the secret now: it will not be shown again");
        return Ok(());
    }
    tell_changed("access key", &key);
    Ok(print_facts(args.output.format(), &show::facts(&key, now), &show::object(&key, now))?)
}

async fn ls(args: LsArgs) -> anyhow::Result<()> {
    let mut listing = Listing::new(&["ID", "CREATED", "EXPIRES", "LAST USED", "PERMISSIONS", "DESCRIPTION"]);
    let connection = args.connect.open()?;
    let keys = connection.wait("listing the access keys", connection.cluster().access_keys()).await?;
    let now = SystemClock.now();
    for key in keys.iter().filter(|key| key.trust.is_none()) {
        let cells = vec![
            key.id.clone(),
            human::instant(key.created),
            show::expiry(key, now),
            show::last_use(key),
            show::permissions(key),
            key.description.clone(),
        ];
        listing.push(cells, show::object(key, now));
    }
    Ok(listing.print(args.output.format())?)
}
