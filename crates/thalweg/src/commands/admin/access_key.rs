//! `thalweg admin access-key`: access keys, which clients show to the Kinesis API and to the gRPC API.
//!
//! Holds: no secret is taken from the command line, where other users of the machine could read it.

use std::collections::BTreeSet;

use clap::{Args, Subcommand};
use serde_json::json;
use thalweg_aws_protocol::Operation;
use thalweg_cli::unread;
use thalweg_client::{AccessKey, NewAccessKey};
use thalweg_server::ADMINISTER;
use thalweg_types::trim_invisible;

use crate::cli::{ConnectArgs, OutputArgs, UnaskedArgs};
use crate::commands::secret;
use crate::output::{Listing, print_facts, tell};
use crate::{human, names};

/// The command that lists the keys, for error messages.
const KEYS_COMMAND: &str = "thalweg admin access-key ls";

/// What to do with access keys.
#[derive(Debug, Subcommand)]
pub(crate) enum AccessKeyCommand {
    /// Create an access key; its secret is shown only once
    Create(CreateArgs),
    /// List the access keys, without their secrets
    #[command(visible_alias = "list")]
    Ls(LsArgs),
    /// Delete an access key, and list the jobs that were created with it
    #[command(alias = "revoke")]
    Delete(DeleteArgs),
    /// The same as `delete`
    Rm(DeleteArgs),
}

/// Arguments of `thalweg admin access-key create`.
#[derive(Args, Debug)]
pub(crate) struct CreateArgs {
    /// Import an existing access key with this ID; its secret is read from standard input
    #[arg(long, value_name = "ID", value_parser = names::plain)]
    id: Option<String>,
    /// A description, such as the purpose of the access key
    #[arg(long, value_name = "TEXT", default_value = "")]
    description: String,
    /// Allow only the actions in --allow and those granted by resource policies on streams and consumers
    #[arg(long)]
    restricted: bool,
    /// Actions to allow: action names, patterns such as Get*, or the presets `read`, `write`, `consume`, `queue` and
    /// `leases`. Use `functions:NAMES` or `RunFunction:NAMES` for specific functions, and `UsePlace:NAMES` for specific
    /// connections. Implies --restricted
    #[arg(long, value_name = "ACTION,...", value_delimiter = ',', value_parser = actions)]
    allow: Vec<Actions>,
    /// Limit the access key to streams and lease tables with these names, or patterns such as orders*
    #[arg(long, value_name = "STREAM,...", value_delimiter = ',')]
    streams: Vec<String>,
    /// Also allow cluster administration: nodes, access keys, events and account limits
    #[arg(long)]
    admin: bool,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

impl CreateArgs {
    /// The actions of the key, or `None` for a key that may do everything but administer the cluster.
    fn allowed(&self) -> Option<BTreeSet<String>> {
        let is_restricted = self.restricted || !self.allow.is_empty();
        let mut allowed: BTreeSet<String> = self.allow.iter().flat_map(|actions| actions.0.iter().cloned()).collect();
        if self.admin {
            allowed.insert(ADMINISTER.to_owned());
            allowed.extend((!is_restricted).then(|| "*".to_owned()));
        }
        (is_restricted || self.admin).then_some(allowed)
    }

    /// The streams to which the key is limited, or `None` for all.
    fn streams(&self) -> Option<BTreeSet<String>> {
        let named = self.streams.iter().map(|name| trim_invisible(name).to_owned()).filter(|name| !name.is_empty());
        Some(named.collect()).filter(|named: &BTreeSet<String>| !named.is_empty())
    }
}

/// The actions that one item of `--allow` stands for.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Actions(Vec<String>);

const READ: [&str; 5] = ["DescribeStream", "DescribeStreamSummary", "GetRecords", "GetShardIterator", "ListShards"];
const WRITE: [&str; 4] = ["DescribeStreamSummary", "ListShards", "PutRecord", "PutRecords"];
const CONSUME: [&str; 5] = [
    "DeregisterStreamConsumer",
    "DescribeStreamConsumer",
    "ListStreamConsumers",
    "RegisterStreamConsumer",
    "SubscribeToShard",
];

const QUEUE: [&str; 4] =
    ["AcknowledgeQueueRecords", "DescribeQueue", "ReceiveQueueRecords", "UpdateQueueRecordsVisibility"];

const FUNCTIONS: [&str; 3] = ["InvokeFunction", "ListFunctions", "RunFunction"];

/// What the KCL does with its lease tables.
const LEASES: [&str; 11] = [
    "ConditionCheckItem",
    "CreateTable",
    "DeleteItem",
    "DescribeTable",
    "GetItem",
    "PutItem",
    "Query",
    "Scan",
    "UpdateContinuousBackups",
    "UpdateItem",
    "UpdateTable",
];

/// The actions for which Kinesis Data Streams has no operations.
const OWN: [&str; 24] = [
    "TrimStream",
    "UpdateStream",
    "UpdateStreamLimits",
    "CreateGroup",
    "DeleteGroup",
    "DescribeGroup",
    "ListGroups",
    "SeekGroup",
    "JoinWorkerGroup",
    "CreateDelivery",
    "DeleteDelivery",
    "DescribeDelivery",
    "ListDeliveries",
    "UpdateDelivery",
    "UsePlace",
    "CreateTrigger",
    "DeleteTrigger",
    "DescribeTrigger",
    "ListTriggers",
    "UpdateTrigger",
    "InvokeFunction",
    "ListFunctions",
    "RunFunction",
    "AssociateStreamsWithQueue",
];

/// Parses an item of `--allow`: a word for several actions, an action or a pattern.
fn actions(text: &str) -> Result<Actions, String> {
    let all = |groups: &[&[&str]]| Ok(Actions(groups.concat().into_iter().map(str::to_owned).collect()));
    match trim_invisible(text).split_once(':') {
        Some(("functions", names)) => return Ok(Actions(FUNCTIONS.map(|action| format!("{action}:{names}")).into())),
        Some((action, _)) if AccessKey::NAMED_ACTIONS.contains(&action) => return all(&[&[trim_invisible(text)]]),
        _ => {}
    }
    match trim_invisible(text) {
        "read" => all(&[&READ]),
        "write" => all(&[&WRITE]),
        "consume" => all(&[&READ, &CONSUME]),
        "queue" => all(&[&QUEUE]),
        "leases" => all(&[&LEASES]),
        text if is_of_tables(text.trim_start_matches("dynamodb:")) => all(&[&[text.trim_start_matches("dynamodb:")]]),
        text => action(text).map(|action| Actions(vec![action])),
    }
}

fn is_of_tables(action: &str) -> bool {
    LEASES.contains(&action) || thalweg_client::tables::Operation::of_dynamodb(action).is_ok()
}

/// Parses an action (`PutRecord`, `kinesis:PutRecord`) or a pattern of actions (`Get*`).
fn action(text: &str) -> Result<String, String> {
    let action = text.strip_prefix("kinesis:").unwrap_or(text);
    if action.is_empty() {
        return Err("the action name is empty".to_owned());
    }
    let is_pattern = action.contains(['*', '?']);
    match is_pattern || Operation::by_name(action).is_some() || OWN.contains(&action) || action == "PutMetricData" {
        true => Ok(action.to_owned()),
        false => {
            Err(format!("`{action}` is not a Kinesis operation; use an operation name or a pattern such as `Get*`"))
        }
    }
}

/// Arguments of `thalweg admin access-key ls`.
#[derive(Args, Debug)]
pub(crate) struct LsArgs {
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg admin access-key delete`.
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
        AccessKeyCommand::Delete(args) | AccessKeyCommand::Rm(args) => {
            let connection = args.connect.open()?;
            let doing = format!("deleting access key {}", args.id);
            let jobs = connection.change(doing, KEYS_COMMAND, connection.cluster().revoke_access_key(&args.id)).await?;
            tell(&format!("deleted access key {}", args.id));
            if !jobs.is_empty() {
                tell("the jobs created with this access key keep running; delete any that you no longer need:");
            }
            for job in jobs {
                tell(&format!("  {} {} of stream {}", job.kind, job.name, job.stream_name));
            }
            Ok(())
        }
    }
}

async fn create(args: CreateArgs) -> anyhow::Result<()> {
    let (allowed, streams) = (args.allowed(), args.streams());
    let import = match args.id {
        Some(id) => Some((id, secret::read()?)),
        None => None,
    };
    let makes_secret = import.is_none();
    let wanted = NewAccessKey { import, description: args.description, allowed };
    let connection = args.connect.open()?;
    let creating = connection.cluster();
    let key = connection
        .change("creating an access key", KEYS_COMMAND, creating.create_access_key_for(wanted, streams))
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
    });
    print_facts(args.output.format(), &facts, &object)?;
    tell("save the secret now: it will not be shown again");
    if makes_secret {
        unread::warn("a new secret was generated; to import an existing one, add --id");
    }
    Ok(())
}

async fn ls(args: LsArgs) -> anyhow::Result<()> {
    let mut listing = Listing::new(&["ID", "CREATED", "PERMISSIONS", "DESCRIPTION"]);
    let connection = args.connect.open()?;
    for key in connection.wait("listing the access keys", connection.cluster().access_keys()).await? {
        let created = human::instant(key.created);
        let may = allowed_text(key.allowed.as_ref(), key.streams.as_ref());
        let object = json!({
            "id": key.id,
            "created": created,
            "description": key.description,
            "allowed": key.allowed,
            "streams": key.streams,
        });
        listing.push(vec![key.id, created, may, key.description], object);
    }
    Ok(listing.print(args.output.format())?)
}

/// What a key may do, for a table cell.
fn allowed_text(allowed: Option<&BTreeSet<String>>, streams: Option<&BTreeSet<String>>) -> String {
    let listed = |names: &BTreeSet<String>| names.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
    let actions = match allowed {
        None => "everything".to_owned(),
        Some(allowed) if allowed.is_empty() => "by policy".to_owned(),
        Some(allowed) => format!("by policy, {}", listed(allowed)),
    };
    streams.map_or(actions.clone(), |streams| format!("{actions} on {}", listed(streams)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_administers_the_cluster_only_if_that_is_asked_for() {
        #[derive(clap::Parser)]
        struct Parsed {
            #[command(flatten)]
            args: CreateArgs,
        }
        let allowed = |line: &str| {
            let args = <Parsed as clap::Parser>::parse_from(format!("create {line}").split_whitespace()).args;
            args.allowed().map(|allowed| Vec::from_iter(allowed).join(" "))
        };
        assert_eq!(allowed(""), None);
        assert_eq!(allowed("--admin").as_deref(), Some("* AdministerCluster"));
        assert_eq!(allowed("--restricted --admin").as_deref(), Some("AdministerCluster"));
        assert_eq!(allowed("--allow write").as_deref(), Some("DescribeStreamSummary ListShards PutRecord PutRecords"));
        assert_eq!(allowed("--allow read,Get*").unwrap().split(' ').count(), READ.len() + 1);
        let named = "InvokeFunction:a-* ListFunctions:a-* RunFunction:a-* UsePlace:lake";
        assert_eq!(allowed("--allow functions:a-*,UsePlace:lake").as_deref(), Some(named));
    }

    #[test]
    fn actions_are_operations_or_patterns_of_some() {
        for (given, kept) in [("kinesis:PutRecord", "PutRecord"), ("GetRecords", "GetRecords"), ("*", "*")] {
            assert_eq!(action(given).as_deref(), Ok(kept));
        }
        for bad in ["PutRecrod", "kinesis:", "s3:GetObject", ""] {
            assert!(action(bad).is_err(), "{bad}");
        }
    }
}
