//! `thalweg group ls`, `describe` and `seek` for KCL applications.

use std::time::Duration;

use serde_json::{Value, json};
use thalweg_cli::{confirm, health};
use thalweg_client::readers::{KclSeek, ReaderHealth, ReaderKind};
use thalweg_client::{CallError, KclApplication, Reason, StreamName};
use thalweg_types::visible;

use super::list::of_each;
use super::show::{counted, duration};
use super::{Move, SeekArgs, shown};
use crate::cli::Format;
use crate::connection::Connection;
use crate::exit::{Exit, Failure};
use crate::output::{Listing, print_facts, tell};

/// How long a seek may take without `--timeout`. The node first waits to see that the workers have stopped.
const SEEK_TIMEOUT: Duration = Duration::from_secs(120);

pub(super) struct Application {
    health: ReaderHealth,
    /// `None` if its stream is unknown, or the access key may not list it.
    reported: Option<KclApplication>,
}

impl Application {
    fn stream(&self) -> Option<&str> {
        Some(self.health.stream_name.as_str()).filter(|name| !name.is_empty())
    }

    fn waiting(&self) -> String {
        counted(self.health.records_behind, self.health.has_more_records)
    }

    fn object(&self) -> Value {
        json!({
            "application": self.health.name,
            "stream": self.stream(),
            "records_behind": self.health.records_behind,
            "has_more_records": self.health.has_more_records,
            "failures": self.reported.as_ref().map(|reported| reported.failures),
            "silent_ms": self.reported.as_ref().map(|reported| reported.silent_ms),
            "health": health::object(&self.health),
        })
    }
}

/// The applications of one stream or of all. An empty `name` selects all.
pub(super) async fn find(
    cluster: &Connection,
    stream: Option<&StreamName>,
    name: &str,
) -> Result<Vec<Application>, CallError> {
    let measuring = cluster.client().readers().of_kind(ReaderKind::Kcl).of_stream(stream).named(name).health();
    let report = cluster.wait("checking the KCL applications", measuring).await?;
    report.problems.iter().for_each(|problem| tell(problem));
    let mut streams: Vec<StreamName> =
        report.readers.iter().filter_map(|reader| reader.stream_name.parse().ok()).collect();
    streams.dedup();
    let listing = of_each(&streams, async |stream| match cluster.client().kcl_applications(stream).await {
        Err(error) if matches!(error.reason(), Some(Reason::StreamNotFound | Reason::PermissionDenied)) => {
            Ok(Vec::new())
        }
        listed => listed,
    });
    let listed = cluster.wait("listing the KCL applications", listing).await?;
    let application = |health: ReaderHealth| {
        let found =
            listed.iter().find(|(stream, found)| stream.as_str() == health.stream_name && found.name == health.name);
        Application { reported: found.map(|(_, found)| found.clone()), health }
    };
    Ok(report.readers.into_iter().map(application).collect())
}

/// Whether a KCL application of this name reads the stream, or may do so.
pub(super) async fn exists(cluster: &Connection, stream: &StreamName, name: &str) -> bool {
    let readers = cluster.advisory_client().readers().of_kind(ReaderKind::Kcl).named(name);
    let Ok(report) = readers.health().await else { return false };
    report.readers.iter().any(|reader| [stream.as_str(), ""].contains(&reader.stream_name.as_str()))
}

pub(super) fn list(applications: &[Application], format: Format) -> std::io::Result<()> {
    let mut listing = Listing::new(&[
        "KCL APPLICATION",
        "STREAM",
        "BEHIND",
        "WAITING",
        "RECORDS",
        "FAILURES",
        "SEEN",
        "STATE",
        "REASON",
    ]);
    for application in applications {
        let Application { health, reported } = application;
        let [state, behind, reason] = health::cells(health);
        let figures = match reported {
            Some(reported) => [
                behind,
                format!("{}{}", health.records_behind, if health.has_more_records { "+" } else { "" }),
                reported.records.to_string(),
                reported.failures.to_string(),
                format!("{} ago", duration(reported.silent_ms)),
            ],
            None => ["-"; 5].map(str::to_owned),
        };
        let names = [visible(&health.name).to_string(), application.stream().unwrap_or("unknown").to_owned()];
        listing.push(names.into_iter().chain(figures).chain([state, reason]).collect(), application.object());
    }
    listing.print(format)
}

pub(super) async fn describe(
    cluster: &Connection,
    stream: &StreamName,
    name: &str,
    format: Format,
) -> anyhow::Result<()> {
    let shown = visible(name).to_string();
    let Some(application) = find(cluster, Some(stream), name).await?.pop() else {
        let text = format!(
            "no KCL application `{shown}` is known to read `{stream}`\n next: `thalweg group ls --kcl` lists the applications"
        );
        return Err(Failure::new(Exit::NotFound, text).into());
    };
    let health = &application.health;
    let mut facts = vec![
        ("KCL application", shown.clone()),
        ("stream", stream.to_string()),
        ("behind", duration(health.millis_behind)),
        ("waiting", application.waiting()),
    ];
    facts.extend(health.millis_to_loss.map(|left| ("oldest expires in", duration(left))));
    facts.extend(health::facts(Some(health), false));
    facts.push(("leases", format!("see `thalweg table describe {shown}`")));
    Ok(print_facts(format, &facts, &application.object())?)
}

pub(super) async fn seek(
    cluster: &Connection,
    stream: &StreamName,
    name: &str,
    to: Move,
    args: &SeekArgs,
) -> anyhow::Result<()> {
    let client = cluster.client().with_request_timeout(args.connect.patience(None, SEEK_TIMEOUT));
    let target = match to {
        Move::InAll(start) => KclSeek::InAll(start),
        Move::In(shard, start) => KclSeek::In(shard, start),
    };
    let checking = format!("checking that the workers of `{}` have stopped", visible(name));
    cluster.wait(checking, client.seek_kcl_application(stream, name, target, true)).await?;
    if !args.yes {
        let present = find(cluster, Some(stream), name).await?.pop().map(|application| {
            format!(
                "it is {} behind, with {} left; ",
                duration(application.health.millis_behind),
                application.waiting()
            )
        });
        let effect = format!(
            "{}its checkpoints will be replaced, so that it resumes from {}",
            present.unwrap_or_default(),
            shown(to)
        );
        confirm::by_typing("move the KCL application", name, &effect, false)?;
    }
    let look = format!("thalweg group describe {name} --kcl --stream {stream}");
    let leases = cluster
        .change(format!("moving `{name}`"), &look, client.seek_kcl_application(stream, name, target, false))
        .await?;
    let facts =
        [("KCL application", name.to_owned()), ("resumes from", shown(to)), ("leases changed", leases.to_string())];
    let object = json!({ "application": name, "stream": stream.as_str(), "start": shown(to), "leases": leases });
    Ok(print_facts(args.output.format(), &facts, &object)?)
}
