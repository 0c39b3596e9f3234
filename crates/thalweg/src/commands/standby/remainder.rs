//! `thalweg standby remainder`: the records that the other site has and an open standby never got.

use std::time::Duration;

use clap::Args;
use serde_json::json;
use thalweg_backup::remainder::{Remainder, ShardRemainder};
use thalweg_backup::{BackupError, Progress};
use thalweg_client::readers::ReaderKind;
use thalweg_client::standby::{SourceStream, StandbyDescription, StandbyState};
use thalweg_client::{Client, StreamName, UnixMillis};
use thalweg_types::{Clock, SystemClock, visible};

use super::existing;
use crate::cli::{ConnectArgs, OutputArgs};
use crate::commands::backup::watched;
use crate::exit::{Exit, Failure};
use crate::names::StreamArg;
use crate::output::{Listing, tell};
use crate::{human, names};

/// The time limit of each call if `--timeout` is not given.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Arguments of `thalweg standby remainder`.
#[derive(Args, Debug)]
#[command(group = clap::ArgGroup::new("source").required(true).multiple(true).args(["source_context", "source_endpoint"]))]
#[command(after_help = "\
Run this command against the standby after it has been promoted. Appended records get new sequence numbers, and \
follow the records that the standby has accepted since its promotion. Each record is appended only once, even if the \
command is interrupted or repeated.

Example:
  thalweg standby remainder --context site-b --source-context site-a
  thalweg standby remainder --context site-b --source-context site-a --put")]
pub(crate) struct RemainderArgs {
    /// The context of the source cluster, as listed by `thalweg context ls`
    #[arg(long, value_name = "NAME", value_parser = names::plain)]
    source_context: Option<String>,
    /// Addresses of the source cluster's nodes
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    source_endpoint: Vec<String>,
    /// File with the access key for the source cluster
    #[arg(long, value_name = "FILE")]
    source_credentials: Option<std::path::PathBuf>,
    /// Only this stream
    #[arg(long, value_name = "NAME")]
    stream: Option<StreamArg>,
    /// Append the records to the streams of this cluster, and create any missing streams
    #[arg(long)]
    put: bool,
    /// Also append to compacted topics that have newer records, although older values then replace them
    #[arg(long, requires = "put")]
    overwrite: bool,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Both clusters, and what the standby knows.
struct Sites {
    source: Client,
    standby: Client,
    described: StandbyDescription,
    known: Vec<SourceStream>,
}

pub(super) async fn run(args: RemainderArgs) -> anyhow::Result<()> {
    let sites = Sites::open(&args).await?;
    if !sites.described.unread.is_empty() {
        tell(&format!("this standby was opened without the newest backups: {}", visible(&sites.described.unread)));
    }
    let names = match &args.stream {
        Some(stream) => vec![(**stream).clone()],
        None => sites.source.streams().list().await?.into_iter().map(|stream| stream.name).collect(),
    };
    let mut listing = Listing::new(&["STREAM", "SHARD", "RECORDS", "SIZE", "FIRST", "LAST"]);
    let (mut records, mut failed) = (0, None);
    let mut affected = Vec::new();
    for name in &names {
        match sites.remainder(name, &args).await {
            Ok(shards) => {
                records += shards.iter().map(|shard| shard.records).sum::<u64>();
                affected.extend((!shards.is_empty()).then_some(name.as_str()));
                shards.iter().for_each(|shard| push(&mut listing, name, shard, args.put));
            }
            // The other streams go on.
            Err(error) => {
                tell(&format!("stream {name}: {error}"));
                failed.get_or_insert(error);
            }
        }
    }
    listing.print(args.output.format())?;
    sites.warn_of_repeats(&affected).await;
    if let Some(error) = failed {
        return Err(error.context("some streams failed; run the same command again to retry them"));
    }
    tell(&match (records, args.put) {
        (0, _) => "this cluster already has all of the source's records".to_owned(),
        (_, true) => format!("records appended: {records}"),
        (_, false) => {
            format!(
                "records that exist only in the source: {records}; use --put to append them to this cluster's streams"
            )
        }
    });
    Ok(())
}

impl Sites {
    async fn open(args: &RemainderArgs) -> anyhow::Result<Sites> {
        let described = existing(&args.connect.open()?).await?;
        if described.state() != StandbyState::Open {
            return Err(Failure::new(
                Exit::Conflict,
                "the standby is not open yet, and is still loading its source's backups",
            )
            .into());
        }
        let timeout = args.connect.timeout.unwrap_or(CALL_TIMEOUT);
        let other = ConnectArgs {
            context: args.source_context.clone(),
            endpoint: args.source_endpoint.clone(),
            credentials: args.source_credentials.clone(),
            timeout: args.connect.timeout,
            ..ConnectArgs::default()
        };
        let connection = other.open()?;
        let found = connection.wait("contacting the source cluster", connection.cluster().describe()).await?.cluster_id;
        if found != described.source_cluster {
            let text = format!(
                "the specified source is cluster {found}, but this standby followed cluster {}",
                described.source_cluster
            );
            return Err(Failure::new(Exit::Conflict, text).into());
        }
        let standby = args.connect.client()?.with_request_timeout(timeout);
        let known = standby.standby().source_streams().await?;
        Ok(Sites { source: connection.watcher().with_request_timeout(timeout), standby, described, known })
    }

    /// The records get new sequence numbers here, so no reader can tell that the other site has handled them.
    async fn warn_of_repeats(&self, streams: &[&str]) {
        if streams.is_empty() {
            return;
        }
        let mut readers = match self.source.readers().health().await {
            Ok(report) => report.readers,
            Err(error) => {
                return tell(&format!(
                    "warning: cannot list the readers that may process these records twice: {error}"
                ));
            }
        };
        readers.retain(|reader| streams.contains(&reader.stream_name.as_str()));
        for reader in readers {
            let (kind, name, stream) = (reader.kind().name(), visible(&reader.name), visible(&reader.stream_name));
            let effect = match reader.kind() {
                ReaderKind::Delivery => "appending them creates duplicates in its objects, or in a table without --key",
                _ => "it will process them again in this cluster once they are appended",
            };
            tell(&format!(
                "warning: the {kind} `{name}` may have handled some of these records of {stream} in the source \
                 cluster; {effect}"
            ));
        }
    }

    async fn remainder(&self, name: &StreamName, args: &RemainderArgs) -> anyhow::Result<Vec<ShardRemainder>> {
        let put = args.put;
        let remainder = Remainder::of(&self.source, &self.standby, name, &self.known).await?;
        let definition = remainder.definition();
        let expired_until = definition.expired_until(SystemClock.now());
        if expired_until > UnixMillis(self.described.loaded_backup_ms).max(definition.created_at) {
            tell(&format!(
                "records of {name} before {} have expired in the source cluster",
                human::instant(expired_until)
            ));
        }
        if let Some(conflict) = remainder.conflict().filter(|_| !put) {
            tell(&format!("warning: {conflict}"));
        }
        for (shard, error) in remainder.uncompared() {
            tell(&format!(
                "warning: cannot compare {shard} of {name} between the sites, so records may be overlooked if the source's \
                 disks were rolled back: {error}"
            ));
        }
        let age_ms = SystemClock.now().0.saturating_sub(self.described.loaded_backup_ms);
        if definition.settings.compaction().is_some_and(|policy| age_ms > policy.tombstone_retention_ms) {
            tell(&format!(
                "warning: the remainder of {name} is older than its `delete.retention.ms`, so keys that were deleted in \
                 the source cluster may remain here"
            ));
        }
        let is_protected = !args.overwrite && remainder.may_overwrite().await?;
        let (done, is_video) = (Progress::default(), definition.settings.video.is_some());
        let work = async {
            match put && !is_video && !is_protected {
                true => remainder.put(&done).await,
                false => remainder.list(&done).await,
            }
        };
        let shards: Result<_, BackupError> = watched(Some(&self.source), &format!("reading {name}"), &done, work).await;
        match shards? {
            shards if put && is_video && !shards.is_empty() => {
                let text = "cannot append older video after newer video: export it from the source cluster with \
                    `thalweg video clip`";
                Err(Failure::new(Exit::Conflict, text).into())
            }
            shards if is_protected && !shards.is_empty() => {
                let text = format!(
                    "the compacted topic {name} has received records since the promotion, and the remainder would \
                     overwrite or undelete their keys: to accept that, use --put --overwrite"
                );
                if put {
                    return Err(Failure::new(Exit::Conflict, text).into());
                }
                tell(&format!("warning: {text}"));
                Ok(shards)
            }
            shards => Ok(shards),
        }
    }
}

fn push(listing: &mut Listing, name: &StreamName, remainder: &ShardRemainder, is_put: bool) {
    let ShardRemainder { shard, records, bytes, first, last } = remainder;
    let (first_arrived, last_arrived) = (human::instant(first.1), human::instant(last.1));
    let object = json!({
        "stream": name.as_str(), "shard": shard.to_string(), "records": records, "bytes": bytes, "put": is_put,
        "first_sequence_number": first.0.to_string(), "first_arrived": first_arrived,
        "last_sequence_number": last.0.to_string(), "last_arrived": last_arrived,
    });
    let cells = vec![
        name.to_string(),
        shard.to_string(),
        records.to_string(),
        human::bytes(*bytes),
        first_arrived,
        last_arrived,
    ];
    listing.push(cells, object);
}
