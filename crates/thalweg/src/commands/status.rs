//! `thalweg status`: the cluster and all that needs attention, on one screen.
//!
//! Holds: the exit code is 0 only if everything that the access key may see was measured, and is well. The checks run
//! concurrently and share one deadline, so a faulty node costs the timeout only once.

use std::time::Duration;

use clap::Args;
use serde_json::{Value, json};
use thalweg_cli::health;
use thalweg_client::internal::ClusterView;
use thalweg_client::ownership::OwnershipDescription;
use thalweg_client::quotas::QuotaUsage;
use thalweg_client::readers::{ReaderHealth, ReaderState};
use thalweg_client::standby::{BackupScheduleDescription, StandbyDescription, StandbyState};
use thalweg_client::{CallError, Client, NodeDescription, NodeState, Reason};
use thalweg_definitions::ADMINISTER;
use thalweg_types::{Clock, SystemClock, visible};
use tokio::time::{Instant, timeout_at};

use super::access_key::health::KeyHealth;
use super::admin::encryption::overview::Overview;
use super::admin::take_over;
use super::backup::schedule;
use super::video::sources::Sources;
use super::{quota, standby};
use crate::cli::{ConnectArgs, Format, OutputArgs};
use crate::connection::TIMEOUT_DEFAULT;
use crate::exit::{Exit, Failure};
use crate::output::{Listing, print_facts, print_text};

/// Most readers in the table.
const READERS_SHOWN: usize = 20;
/// Most quotas whose usage is printed.
const QUOTAS_SHOWN: usize = 10;
/// Most notices that are printed as text.
const NOTICES_SHOWN: usize = 10;
/// How long to wait for the schedule, the standby and the ownership. No node answers while the controller has no leader.
const SITES_TIMEOUT: Duration = Duration::from_secs(2);
/// Lets a call that ends at its own timeout report the cause.
const ERROR_GRACE: Duration = Duration::from_millis(250);

/// Arguments of `thalweg status`.
#[derive(Args, Debug)]
#[command(after_help = "\
Readers are consumer groups, KCL applications, deliveries, triggers, queues and scheduled queries. \
Only readers that the access key is allowed to list are checked.

The exit code is 0 if all is well, 1 if something needs attention, and 6 if no node responds.")]
pub(crate) struct StatusArgs {
    /// List all readers, including healthy ones
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Runs the command.
pub(crate) async fn run(args: StatusArgs) -> anyhow::Result<()> {
    let limit = args.connect.timeout.unwrap_or(TIMEOUT_DEFAULT);
    let deadline = Instant::now() + limit + ERROR_GRACE;
    let connection = ConnectArgs { timeout: Some(limit), ..args.connect }.open()?;
    let view = connection.wait("querying the nodes", ClusterView::read(&connection.client())).await?;
    let client = connection.client();
    let checks = async {
        tokio::join!(
            until(deadline, KeyHealth::read(client.clone(), SystemClock.now())),
            until(deadline, async { client.readers().health().await }),
            until(deadline, async { client.quotas().list().await }),
            until(deadline, Overview::read(&client)),
            optional(hidden_records(&client)),
            async {
                let sites = timeout_at(deadline, Sites::read(&client)).await.unwrap_or_default();
                (Sources::survey(&client, sites.is_restricted, deadline).await, sites)
            },
        )
    };
    let (keys, report, quotas, encryption, hidden, (mut video, sites)) =
        connection.wait("checking the cluster", checks).await;
    let mut problems = view.problems();
    let keys = keys.inspect_err(|error| problems.push(format!("cannot check the access keys: {error}")));
    let KeyHealth { mut warnings, problems: of_keys } = keys.ok().flatten().unwrap_or_default();
    problems.extend(of_keys);
    warnings.extend_from_slice(&view.warnings);
    let report =
        report.inspect_err(|error| problems.push(format!("cannot list the readers: {error}"))).unwrap_or_default();
    problems.extend(report.problems);
    let mut quotas =
        quotas.inspect_err(|error| problems.push(format!("cannot list the quotas: {error}"))).unwrap_or_default();
    quotas.sort_by_key(|usage| usage.problems().is_empty());
    problems.extend(quotas.iter().flat_map(QuotaUsage::problems));
    warnings.extend(quotas.iter().flat_map(QuotaUsage::excesses));
    let encryption =
        encryption.inspect_err(|error| warnings.push(format!("cannot check the encryption: {error}"))).ok();
    let mut readers = report.readers;
    readers.sort_by_key(|reader| (is_well(reader), is_only_warned(reader), std::cmp::Reverse(reader.state)));
    let warned = readers.iter().filter(|reader| reader.state().is_warning());
    warnings.extend(warned.map(|reader| format!("KCL application `{}`: {}", reader.name, reader.reason())));
    problems.append(&mut video.problems);
    let mut notices = hidden.unwrap_or_default();
    notices.extend(encryption.iter().flat_map(|overview| overview.notices.clone()));
    let status = Status { view, video, problems, warnings, notices, readers, quotas, sites, encryption };
    status.print(args.all, args.output.format())?;
    match status.problems.len() + status.troubled().len() {
        0 => Ok(()),
        1 => Err(Failure::new(Exit::Generic, "1 thing needs attention").into()),
        things => Err(Failure::new(Exit::Generic, format!("{things} things need attention")).into()),
    }
}

/// What only administrators may query. Its problems are among those of the cluster.
#[derive(Default)]
struct Sites {
    /// Whether the caller is not an administrator, and so may not see all readers.
    is_restricted: bool,
    schedule: Option<BackupScheduleDescription>,
    standby: Option<StandbyDescription>,
    ownership: Option<OwnershipDescription>,
}

impl Sites {
    async fn read(client: &Client) -> Sites {
        let asking = async { client.cluster().would_deny(&[ADMINISTER], None).await.map(Some) };
        let mut is_restricted = optional(asking).await == Some(true);
        if is_restricted {
            return Sites { is_restricted, ..Sites::default() };
        }
        let (sites, owner) = (client.standby(), client.ownership());
        // A node of an earlier version reveals the restriction only by refusing.
        let standby = async {
            let described = sites.describe().await;
            is_restricted = matches!(&described, Err(error) if error.reason() == Some(Reason::PermissionDenied));
            described
        };
        let (schedule, standby, ownership) =
            tokio::join!(optional(sites.schedule()), optional(standby), optional(owner.describe()));
        let standby = standby.filter(|standby| standby.state() != StandbyState::Open);
        Sites { is_restricted, schedule, standby, ownership }
    }
}

/// The streams in which a lower retention hides records, if the caller may list streams.
async fn hidden_records(client: &Client) -> Result<Option<Vec<String>>, CallError> {
    if client.cluster().would_deny(&["ListStreams"], None).await? {
        return Ok(None);
    }
    let streams = client.streams().list().await?;
    let notices = streams.iter().filter_map(|stream| {
        Some(format!("the lower retention of `{}` hides {}", stream.name, super::stream::retention::hidden(stream)?))
    });
    Ok(Some(notices.collect()))
}

/// Bounds a check that makes several calls, each of which has the whole timeout.
async fn until<T>(deadline: Instant, check: impl Future<Output = Result<T, CallError>>) -> Result<T, String> {
    let checked = timeout_at(deadline, check).await.map_err(|_| "no response within --timeout".to_owned())?;
    checked.map_err(|error| error.to_string())
}

async fn optional<T>(question: impl Future<Output = Result<Option<T>, CallError>>) -> Option<T> {
    tokio::time::timeout(SITES_TIMEOUT, question).await.ok()?.ok()?
}

fn is_well(reader: &ReaderHealth) -> bool {
    !reader.state().needs_attention()
}

/// The numbers of all other states rise with their urgency.
fn is_only_warned(reader: &ReaderHealth) -> bool {
    matches!(reader.state(), ReaderState::UnmappedFields | ReaderState::TableWarning)
}

struct Status {
    view: ClusterView,
    video: Sources,
    problems: Vec<String>,
    /// What does not fail yet, and so does not affect the exit code.
    warnings: Vec<String>,
    notices: Vec<String>,
    /// The worst first.
    readers: Vec<ReaderHealth>,
    /// Those with problems first.
    quotas: Vec<QuotaUsage>,
    sites: Sites,
    encryption: Option<Overview>,
}

impl Status {
    fn troubled(&self) -> &[ReaderHealth] {
        &self.readers[..self.readers.partition_point(|reader| !is_well(reader))]
    }

    fn nodes(&self) -> impl Iterator<Item = &NodeDescription> {
        self.view.cluster.nodes.iter().filter(|node| node.state != NodeState::Removed && !node.is_retired())
    }

    fn print(&self, all: bool, format: Format) -> std::io::Result<()> {
        let listed = if all { &self.readers } else { self.troubled() };
        let is_ok = self.problems.is_empty() && self.troubled().is_empty();
        let nodes = self.nodes().count();
        let connected = self.nodes().filter(|node| node.connected).count();
        let active = self.readers.iter().filter(|reader| reader.state() == ReaderState::Active).count();
        let reader = |reader: &ReaderHealth| json!({"kind": reader.kind().name(), "is_kafka": reader.is_kafka, "name": reader.name, "stream": reader.stream_name, "health": health::object(reader)});
        let notices = &self.notices;
        let mut object = json!({
            "ok": is_ok,
            "cluster": self.view.cluster.cluster_id,
            "nodes": nodes,
            "nodes_connected": connected,
            "problems": self.problems,
            "warnings": self.warnings,
            "notices": notices,
            "readers_active": active,
            "readers": listed.iter().map(reader).collect::<Value>(),
        });
        let readers = match self.readers.len() {
            0 if self.sites.is_restricted => "none visible to this access key".to_owned(),
            0 => "none".to_owned(),
            all => format!("{active} of {all} active"),
        };
        let verdict = match is_ok {
            true if self.view.is_degraded() => "working, but degraded",
            true if !self.warnings.is_empty() => "working, with warnings",
            true => "all is well",
            false => "needs attention",
        };
        let mut facts = vec![
            ("status", verdict.to_owned()),
            ("cluster", self.view.cluster.cluster_id.clone()),
            ("nodes", self.view.headline()),
            ("readers", readers),
        ];
        if let Some(summary) = self.video.summary() {
            facts.push(("video", summary));
            object["video"] = self.video.object();
        }
        if let Some(overview) = &self.encryption {
            facts.extend(overview.is_used().then(|| ("encryption", overview.summary())));
            object["encryption"] = overview.object();
        }
        if let Some(described) = &self.sites.ownership {
            facts.push(("ownership", take_over::summary(described)));
            object["ownership"] = take_over::object(described);
        }
        if let Some(described) = &self.sites.schedule {
            facts.push(("last backup", schedule::summary(described)));
            facts.extend(standby::stale_facts(described.stale.as_ref()));
            object["backup_schedule"] = schedule::object(described);
        }
        if let Some(described) = &self.sites.standby {
            facts.push(("standby", standby::summary(described)));
            facts.extend(standby::stale_facts(described.stale.as_ref()));
            object["standby"] = standby::object(described);
        }
        if !self.quotas.is_empty() {
            facts.extend(self.quotas.iter().take(QUOTAS_SHOWN).map(|usage| ("quota", quota::summary(usage))));
            let more = self.quotas.len().saturating_sub(QUOTAS_SHOWN);
            facts.extend((more > 0).then(|| ("quota", format!("and {more} more: see `thalweg quota ls`"))));
            object["quotas"] = self.quotas.iter().map(quota::object).collect();
        }
        // The table below gives only the most urgent reason, and omits healthy readers.
        let others = self.readers.iter().filter(|reader| reader.state() != ReaderState::UnmappedFields);
        let unmapped = others.filter_map(|reader| Some(format!("{}: {}", reader.name, reader.unmapped_summary()?)));
        facts.extend(unmapped.take(READERS_SHOWN).map(|text| ("unmapped fields", text)));
        facts.extend(notices.iter().take(NOTICES_SHOWN).map(|notice| ("notice", visible(notice).to_string())));
        let more = notices.len().saturating_sub(NOTICES_SHOWN);
        facts.extend((more > 0).then(|| ("notice", format!("and {more} more: see `thalweg status -o json`"))));
        facts.extend(self.warnings.iter().map(|warning| ("warning", visible(warning).to_string())));
        facts.extend(self.problems.iter().map(|problem| ("problem", visible(problem).to_string())));
        print_facts(format, &facts, &object)?;
        if format == Format::Json || listed.is_empty() {
            return Ok(());
        }
        print_readers(listed, if all { usize::MAX } else { READERS_SHOWN })
    }
}

fn print_readers(readers: &[ReaderHealth], shown: usize) -> std::io::Result<()> {
    let mut listing = Listing::new(&[["KIND", "NAME", "STREAM"], health::COLUMNS].concat());
    for reader in readers.iter().take(shown) {
        let kind = if reader.is_kafka { "kafka-group" } else { reader.kind().name() };
        let names = [
            kind.to_owned(),
            health::name_cell(&reader.name, reader.is_kafka),
            visible(&reader.stream_name).to_string(),
        ];
        listing.push([names, health::cells(reader)].concat(), Value::Null);
    }
    print_text("\n")?;
    listing.print(Format::Table)?;
    match readers.len().saturating_sub(shown) {
        0 => Ok(()),
        more => print_text(&format!("and {more} more: see `thalweg status --all`\n")),
    }
}
