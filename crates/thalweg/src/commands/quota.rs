//! `thalweg quota`: the limits of teams, and their usage.

use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use thalweg_client::CallError;
use thalweg_client::quotas::{Quota, QuotaLimits, QuotaSubject, QuotaUsage};
use thalweg_input::size;
use thalweg_types::trim_invisible;

use super::storing::{Storing, not_found, retrying};
use crate::cli::{ConnectArgs, Format, OutputArgs, UnaskedArgs};
use crate::exit::{Exit, Failure};
use crate::human;
use crate::output::{Listing, print_facts, tell};

/// The command that lists the quotas, for error messages.
const LOOK: &str = "thalweg quota ls";
const LISTING: &str = "listing the quotas";
/// How long a command waits until the node that answers has its change.
const LIST_ATTEMPTS_MAX: u32 = 20;
const LIST_PAUSE: Duration = Duration::from_millis(50);

/// What to do with quotas.
#[derive(Debug, Subcommand)]
pub(crate) enum QuotaCommand {
    /// Create a quota for a stream prefix or an access key
    Create(SetArgs),
    /// List the quotas, with their usage
    #[command(visible_alias = "list")]
    Ls(LsArgs),
    /// Show the limits and the usage of a quota
    #[command(visible_alias = "show")]
    Describe(DescribeArgs),
    /// Change a quota; limits that are not given stay as they are
    #[command(alias = "update")]
    Change(SetArgs),
    /// Change a quota, or create it if it does not exist
    Set(SetArgs),
    /// Delete a quota; its streams and records are kept
    #[command(visible_alias = "rm")]
    Delete(DeleteArgs),
}

/// Arguments of `thalweg quota create`, `change` and `set`.
#[derive(Args, Debug)]
#[command(after_help = "\
Limits apply to the whole cluster, and to all APIs together. The value `none` removes a limit. A quota without limits \
only measures usage.

Examples:
  thalweg quota create search --prefix search- --write-rate 10MiB --read-rate 30MiB --max-size 500GiB
  thalweg quota create reports --access-key reports --read-rate 5MiB
  thalweg quota change search --max-shards 100 --read-rate none")]
pub(crate) struct SetArgs {
    /// The name of the quota, such as the name of the team
    name: String,
    /// Apply it to all streams, topics and delivery streams whose names start with this prefix
    #[arg(long, conflicts_with = "access_key")]
    prefix: Option<String>,
    /// Apply it to all calls with this access key or role
    #[arg(long, value_name = "ID")]
    access_key: Option<String>,
    /// Bytes written per second, before compression, such as 10MiB
    #[arg(long, value_name = "SIZE", value_parser = rate)]
    write_rate: Option<Limit<u64>>,
    /// Bytes read per second, before compression
    #[arg(long, value_name = "SIZE", value_parser = rate)]
    read_rate: Option<Limit<u64>>,
    /// The size of the prefix's streams, in one replica, at which they refuse writes
    #[arg(long, value_name = "SIZE", value_parser = bytes)]
    max_size: Option<Limit<u64>>,
    /// The maximum number of streams with the prefix
    #[arg(long, value_name = "N", value_parser = count)]
    max_streams: Option<Limit<u32>>,
    /// The maximum number of open shards in those streams
    #[arg(long, value_name = "N", value_parser = count)]
    max_shards: Option<Limit<u32>>,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg quota ls`.
#[derive(Args, Debug)]
pub(crate) struct LsArgs {
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg quota describe`.
#[derive(Args, Debug)]
pub(crate) struct DescribeArgs {
    /// The quota
    name: String,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg quota delete`.
#[derive(Args, Debug)]
pub(crate) struct DeleteArgs {
    /// The quota
    name: String,
    #[command(flatten)]
    _unasked: UnaskedArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// The value of an option; `None` removes the limit.
#[derive(Clone, Copy, Debug)]
struct Limit<T>(Option<T>);

fn limit<T>(given: &str, parse: impl FnOnce(&str) -> Result<T, String>) -> Result<Limit<T>, String> {
    let given = trim_invisible(given);
    let is_none = ["none", "unlimited", "off"].iter().any(|word| given.eq_ignore_ascii_case(word));
    (!is_none).then(|| parse(given)).transpose().map(Limit)
}

fn bytes(given: &str) -> Result<Limit<u64>, String> {
    limit(given, |text| size::parse(text).map_err(|error| error.to_string()))
}

fn rate(given: &str) -> Result<Limit<u64>, String> {
    bytes(trim_invisible(given).trim_end_matches("/s"))
}

fn count(given: &str) -> Result<Limit<u32>, String> {
    limit(given, |text| text.parse().map_err(|_| "give a whole number, or `none`".to_owned()))
}

/// Runs the command.
pub(super) async fn run(command: QuotaCommand) -> anyhow::Result<()> {
    match command {
        QuotaCommand::Create(args) => store(args, Storing::Create).await,
        QuotaCommand::Change(args) => store(args, Storing::Change).await,
        QuotaCommand::Set(args) => store(args, Storing::Put).await,
        QuotaCommand::Ls(args) => {
            let cluster = args.connect.open()?;
            let all = cluster.wait(LISTING, cluster.client().quotas().list()).await?;
            Ok(list(&all, args.output.format())?)
        }
        QuotaCommand::Describe(args) => {
            let cluster = args.connect.open()?;
            let all = cluster.wait(LISTING, cluster.client().quotas().list()).await?;
            Ok(show(find(&all, &args.name)?, args.output.format())?)
        }
        QuotaCommand::Delete(args) => {
            let cluster = args.connect.open()?;
            let quotas = cluster.client().quotas();
            let all = cluster.wait(LISTING, quotas.list_all()).await?;
            let name = &find(&all, &args.name)?.quota.name;
            cluster.change(format!("deleting the quota `{name}`"), LOOK, quotas.delete(name)).await?;
            tell(&format!("deleted the quota `{name}`"));
            Ok(())
        }
    }
}

async fn store(args: SetArgs, storing: Storing) -> anyhow::Result<()> {
    let cluster = args.connect.open()?;
    let quotas = cluster.client().quotas();
    let quota = retrying(async || {
        let all = cluster.wait(LISTING, quotas.list_all()).await?;
        let known = find(&all, &args.name).ok();
        storing.check("quota", &args.name, known.is_some())?;
        let quota = args.applied_to(known.map(|usage| &usage.quota))?;
        let expected = known.map_or(Some(0), |usage| usage.version);
        cluster.change(format!("storing the quota `{}`", quota.name), LOOK, quotas.put_if(&quota, expected)).await?;
        Ok(quota)
    })
    .await?;
    // Another node may answer, and learn of the change a moment later.
    let stored = async {
        for _ in 0..LIST_ATTEMPTS_MAX {
            match quotas.list_all().await?.into_iter().find(|usage| usage.quota == quota) {
                Some(usage) => return Ok(Some(usage)),
                None => tokio::time::sleep(LIST_PAUSE).await,
            }
        }
        Ok::<_, CallError>(None)
    };
    let Some(usage) = cluster.wait(LISTING, stored).await? else {
        tell(&format!("stored the quota `{}`; `{LOOK}` shows its usage", quota.name));
        return Ok(());
    };
    show(&usage, args.output.format())?;
    if quota.prefix().is_some() && !usage.applies_to_caller {
        tell("the operator's access key is exempt from rates: use one of the team's keys to test them");
    }
    Ok(())
}

impl SetArgs {
    fn applied_to(&self, known: Option<&Quota>) -> Result<Quota, Failure> {
        // The same streams are `search-*` in the patterns of an access key.
        let prefix = self
            .prefix
            .as_deref()
            .map(|prefix| QuotaSubject::Prefix(trim_invisible(prefix).trim_end_matches('*').to_owned()));
        let key = self.access_key.as_deref().map(|id| QuotaSubject::AccessKey(trim_invisible(id).to_owned()));
        let subject = prefix.or(key).or_else(|| known.map(|quota| quota.subject.clone()));
        let subject =
            subject.ok_or_else(|| Failure::new(Exit::Usage, "a new quota requires --prefix or --access-key"))?;
        let before = known.map(|quota| quota.limits).unwrap_or_default();
        let limits = QuotaLimits {
            write_bytes_per_second: self.write_rate.map_or(before.write_bytes_per_second, |limit| limit.0),
            read_bytes_per_second: self.read_rate.map_or(before.read_bytes_per_second, |limit| limit.0),
            stored_bytes: self.max_size.map_or(before.stored_bytes, |limit| limit.0),
            streams: self.max_streams.map_or(before.streams, |limit| limit.0),
            shards: self.max_shards.map_or(before.shards, |limit| limit.0),
        };
        Ok(Quota { name: trim_invisible(&self.name).to_owned(), subject, limits })
    }
}

fn find<'q>(all: &'q [QuotaUsage], name: &str) -> Result<&'q QuotaUsage, Failure> {
    all.iter().find(|usage| usage.quota.name == trim_invisible(name)).ok_or_else(|| not_found("quota", name))
}

/// Each resource that the quota measures, with its usage and its limit.
fn amounts(usage: &QuotaUsage) -> Vec<(&'static str, String)> {
    let of = |used: u64, limit: Option<u64>, format: fn(u64) -> String| match limit {
        Some(limit) => format!("{} of {}", format(used), format(limit)),
        None => format(used),
    };
    let per_second = |bytes: u64| format!("{}/s", human::bytes(bytes));
    let number = |count: u64| count.to_string();
    let limits = usage.quota.limits;
    let mut amounts = vec![
        ("writes", of(usage.write.bytes_per_second, limits.write_bytes_per_second, per_second)),
        ("reads", of(usage.read.bytes_per_second, limits.read_bytes_per_second, per_second)),
    ];
    if usage.quota.prefix().is_some() {
        amounts.extend([
            ("size", of(usage.stored_bytes, limits.stored_bytes, human::bytes)),
            ("streams", of(usage.streams.into(), limits.streams.map(u64::from), number)),
            ("shards", of(usage.shards.into(), limits.shards.map(u64::from), number)),
        ]);
    }
    amounts
}

/// The usage of a quota in one line.
pub(super) fn summary(usage: &QuotaUsage) -> String {
    let amounts = Vec::from_iter(amounts(usage).iter().map(|(what, amount)| format!("{what} {amount}")));
    format!("{} ({}): {}", usage.quota.name, usage.state(), amounts.join(", "))
}

/// A quota and its usage, for programs.
pub(super) fn object(usage: &QuotaUsage) -> Value {
    let QuotaUsage { quota, write, read, .. } = usage;
    let has_streams = quota.prefix().is_some();
    json!({
        "quota": quota.name,
        "prefix": quota.prefix(),
        "access_key": quota.access_key(),
        "state": usage.state(),
        "limits": quota.limits,
        "usage": {
            "write_bytes_per_second": write.bytes_per_second,
            "read_bytes_per_second": read.bytes_per_second,
            "stored_bytes": has_streams.then_some(usage.stored_bytes),
            "streams": has_streams.then_some(usage.streams),
            "shards": has_streams.then_some(usage.shards),
        },
        "writes_throttled": write.is_throttled,
        "reads_throttled": read.is_throttled,
        "throttled_streams": throttled_streams(usage),
        "warning": usage.warning,
    })
}

fn throttled_streams(usage: &QuotaUsage) -> Vec<String> {
    let mut names = [&usage.write.throttled_streams[..], &usage.read.throttled_streams[..]].concat();
    names.sort();
    names.dedup();
    names
}

fn list(all: &[QuotaUsage], format: Format) -> std::io::Result<()> {
    const COLUMNS: [&str; 8] = ["QUOTA", "FOR", "STATE", "WRITES", "READS", "SIZE", "STREAMS", "SHARDS"];
    let mut listing = Listing::new(&COLUMNS);
    for usage in all {
        let mut cells = vec![usage.quota.name.clone(), usage.quota.subject.to_string(), usage.state().to_owned()];
        cells.extend(amounts(usage).into_iter().map(|(_, amount)| amount));
        cells.resize(COLUMNS.len(), "-".to_owned());
        listing.push(cells, object(usage));
    }
    listing.print(format)
}

fn show(usage: &QuotaUsage, format: Format) -> std::io::Result<()> {
    let mut facts = vec![
        ("quota", usage.quota.name.clone()),
        ("for", usage.quota.subject.to_string()),
        ("state", usage.state().to_owned()),
    ];
    facts.extend(amounts(usage));
    let throttled = throttled_streams(usage);
    facts.extend((!throttled.is_empty()).then(|| ("throttled", throttled.join(", "))));
    facts.extend(usage.excesses().into_iter().map(|excess| ("warning", excess)));
    facts.extend(usage.problems().into_iter().map(|problem| ("problem", problem)));
    facts.extend(usage.warning.clone().map(|warning| ("warning", warning)));
    print_facts(format, &facts, &object(usage))
}
