//! `thalweg admin extract`: reads replicas from the data directory of a stopped node.

use std::ops::ControlFlow;
use std::path::PathBuf;

use anyhow::Context;
use clap::Args;
use serde_json::{Value, json};
use thalweg_cli::output::{json_line, print_text};
use thalweg_server::{Config, StoppedNode, StoredLog, StoredReplica, StoredShard, WithdrawnReader, extract_records};
use thalweg_types::{Clock, GroupId, SequenceNumber, SystemClock, UnixMillis};

use crate::cli::{Format, OutputArgs};
use crate::exit::{Exit, Failure};
use crate::output::{Listing, tell};

/// Arguments of `thalweg admin extract`.
#[derive(Args, Debug)]
#[command(after_help = "\
Use this command to get back the records of replicas that `thalweg admin recover` has set aside, and those on the disk of \
a node that it has excluded. It needs no running cluster. Stop the node first; it can start again afterwards.

The records are printed oldest first, as JSON lines that `thalweg put STREAM --input json` writes to a stream. The last \
ones may never have been acknowledged. Records that are only in tiered storage are not printed.")]
pub(crate) struct ExtractArgs {
    /// The data directory of a stopped node
    #[arg(value_name = "DATA_DIR")]
    data_dir: PathBuf,
    /// Print the records of the replica of this Raft group, instead of listing the replicas
    #[arg(long, value_name = "N")]
    group: Option<u64>,
    /// Print only the records after the one with this sequence number, such as the last record of a recovered shard
    #[arg(long, value_name = "SEQUENCE_NUMBER", requires = "group")]
    after: Option<SequenceNumber>,
    /// The key file of the nodes, if the records are encrypted
    #[arg(long, value_name = "FILE", env = "THALWEG_ENCRYPTION_KEY_FILE")]
    encryption_key_file: Option<PathBuf>,
    /// The node's sealing key file, if it has one; without it, streams and shards have no names
    #[arg(long, value_name = "FILE", env = "THALWEG_SEALING_KEY_FILE")]
    sealing_key_file: Option<PathBuf>,
    /// The node's configuration file, if the records are encrypted with a key from AWS KMS; the `outgoing_*` settings in
    /// this file and in the environment determine how KMS is reached
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    #[command(flatten)]
    output: OutputArgs,
}

/// Runs the command.
pub(super) async fn run(args: ExtractArgs) -> anyhow::Result<()> {
    thalweg_server::create_files_privately(&args.data_dir);
    let node = StoppedNode::open(&args.data_dir, args.sealing_key_file.clone(), SystemClock.now())?;
    if let Some(error) = node.catalog_error() {
        tell(&format!("the streams of the replicas are unknown, because the catalog cannot be read: {error}"));
    }
    let outcome = match args.group {
        Some(group) => print_records(&node, GroupId(group), &args).await,
        None => list(&node, args.output.format()).await,
    };
    node.close().context("cannot close the data directory")?;
    outcome
}

async fn list(node: &StoppedNode, format: Format) -> anyhow::Result<()> {
    let mut listing = Listing::new(&["GROUP", "STREAM", "SHARD", "STATE", "LOG ENTRIES", "FIRST KEY"]);
    for replica in node.replicas() {
        let (stream, shard) = replica.shard.as_ref().map(|it| (it.stream.to_string(), it.id.to_string())).unzip();
        let state = match &stream {
            _ if replica.is_set_aside => "set aside",
            Some(_) => "known",
            None => "unknown",
        };
        let group = replica.group.0;
        let indexes = replica.log.indexes();
        let entries = indexes.end.saturating_sub(indexes.start);
        let first_key = first_key(&replica).await;
        let object = json!({
            "group": group, "stream": stream, "shard": shard, "state": state, "entries": entries, "first_key": first_key,
        });
        let [stream, shard, first_key] = [stream, shard, first_key].map(Option::unwrap_or_default);
        listing.push(vec![group.to_string(), stream, shard, state.to_owned(), entries.to_string(), first_key], object);
    }
    Ok(listing.print(format)?)
}

/// Helps to recognise the stream of a replica that the catalog does not know.
async fn first_key(replica: &StoredReplica) -> Option<String> {
    let first = extract_records(&replica.log, async |object| ControlFlow::Break(object)).await.ok()?.break_value()?;
    first["partition_key"].as_str().map(str::to_owned)
}

async fn print_records(node: &StoppedNode, group: GroupId, args: &ExtractArgs) -> anyhow::Result<()> {
    let Some(StoredReplica { log, shard, .. }) = node.replicas().into_iter().find(|it| it.group == group) else {
        let text = format!("node {} has no replica of group {}: omit --group to list its replicas", node.id(), group.0);
        return Err(Failure::new(Exit::NotFound, text).into());
    };
    let shard = shard.as_ref();
    if let Some(after) = args.after {
        check_after(after, &log, shard).await?;
    }
    if let first @ 2.. = log.indexes().start {
        tell(&format!("the records before log entry {first} have expired, were compacted, or are in tiered storage"));
    }
    let keys = keys(node, args)?;
    let (mut printed, mut skipped) = (0, 0);
    let print = async |object: Value| {
        let count = object["record_count"].as_u64().unwrap_or(1);
        if args.after.is_some_and(|after| object["index"].as_u64() <= Some(after.raft_index())) {
            skipped += count;
            return ControlFlow::Continue(());
        }
        printed += count;
        print_batch(object, &keys, shard).await.map_or_else(ControlFlow::Break, ControlFlow::Continue)
    };
    let stopped = extract_records(&log, print).await.with_context(|| format!("cannot read group {}", group.0))?;
    stopped.break_value().map_or(Ok(()), Err)?;
    tell(&format!("records printed: {printed}; skipped because of --after: {skipped}"));
    Ok(())
}

/// Refuses a number that is not that of a record of this log, because it would skip records that the cluster lacks. The log
/// may end before the record, or begin after it.
async fn check_after(after: SequenceNumber, log: &StoredLog, shard: Option<&StoredShard>) -> anyhow::Result<()> {
    let created = UnixMillis(after.created_secs() * 1000);
    let is_of_shard = shard.is_none_or(|it| (it.id, it.created_at.secs()) == (after.shard(), created.secs()));
    let mut is_record = is_of_shard && after != SequenceNumber::shard_end(created, after.shard());
    if is_record && log.indexes().contains(&after.raft_index()) {
        let is_meant = |object: &Value| {
            let arrived_secs = object["arrived_ms"].as_u64().map(|ms| UnixMillis(ms).secs());
            (object["index"].as_u64(), arrived_secs) == (Some(after.raft_index()), Some(after.record_secs()))
        };
        let find = async |object| if is_meant(&object) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) };
        is_record = extract_records(log, find).await?.is_break();
    }
    if is_record {
        return Ok(());
    }
    let text = "--after is not the sequence number of a record of this replica. Pass the last line of `thalweg tail STREAM \
                --shard SHARD --from oldest --no-follow --format '{seq}'`, or omit --after to print all records";
    Err(Failure::usage(text).into())
}

fn keys(node: &StoppedNode, args: &ExtractArgs) -> anyhow::Result<WithdrawnReader> {
    let keys = match &args.encryption_key_file {
        Some(path) => WithdrawnReader::with_key_file(path)
            .with_context(|| format!("cannot use the key file {}", path.display()))?,
        None => WithdrawnReader::default(),
    };
    if node.has_kms_keys() {
        let required = [("node_id", node.id().to_string()), ("data_dir", args.data_dir.display().to_string())];
        let config = Config::load(args.config.as_deref(), &required);
        let config = config.map_err(|error| Failure::usage(error.to_string()))?;
        keys.set_service(node.kms_keys(&config)?);
    }
    Ok(keys)
}

/// Prints one record, or the records of an encrypted batch.
async fn print_batch(object: Value, keys: &WithdrawnReader, shard: Option<&StoredShard>) -> anyhow::Result<()> {
    let records = keys.decrypt_object(object).await.context(
        "cannot decrypt the records: specify the nodes' key file with --encryption-key-file, or for a key from AWS KMS, \
         the node's --config and --sealing-key-file",
    )?;
    for mut record in records {
        if let Some(number) = shard.and_then(|shard| sequence_number(shard, &record)) {
            record["sequence_number"] = number.to_string().into();
        }
        print_text(&json_line(&record))?;
    }
    Ok(())
}

/// A record of a topic is identified by its offset, because compaction moves it to another log index.
fn sequence_number(shard: &StoredShard, record: &Value) -> Option<SequenceNumber> {
    let (index, place) = (record["index"].as_u64()?, u32::try_from(record["place"].as_u64()?).ok()?);
    let arrived = UnixMillis(record["arrived_ms"].as_u64()?);
    record.get("offset").is_none().then(|| SequenceNumber::new(shard.created_at, shard.id, index, place, arrived))
}
