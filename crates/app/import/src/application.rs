//! Moves a stopped KCL application: reads its lease table at the source, and loads the translated leases into the cluster.
//!
//! Holds: the source's table is only read, because it is the rollback. The new table is loaded in one step, and only if
//! no lease on either side has changed since the command began.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::{StreamExt, TryStreamExt};
use serde_json::{Value as Json, json};
use thalweg_client::internal::LeaseTable;
use thalweg_client::tables::{Operation, RefusalKind};
use thalweg_client::{Client, ListShards};
use thalweg_types::{ShardId, UnixMillis};
use tokio::time::Instant;

use crate::reader::SourceReader;
use crate::retries::Retries;
use crate::rules::layout::Shards;
use crate::rules::leases::{self, Lease, SHARD_END, Start, TRIM_HORIZON, Unfit};
use crate::rules::lineage::{ShardState, children};
use crate::rules::record::{SourceNumber, Stamp};
use crate::source::Service;
use crate::target::index_after;
use crate::{Import, ImportError};

const SCAN_INTERVAL: Duration = Duration::from_secs(2);
/// A sub-sequence number above those of all user records in an aggregate.
const WHOLE_RECORD: i32 = i32::MAX;

/// How to move an application.
#[derive(Clone, Copy, Debug)]
pub struct MoveOptions {
    /// For how long the leases must stay unchanged, to show that no worker runs.
    pub idle: Duration,
    /// How long to wait for the copy to reach the checkpoints.
    pub wait: Duration,
    /// Where the application starts in shards without a checkpoint, by the source's arrival time.
    pub from: Option<UnixMillis>,
    /// Whether to overwrite leases that the cluster already has for this stream.
    pub replaces: bool,
}

/// The outcome of moving an application in one stream.
#[derive(Clone, Debug)]
pub struct MovedApplication {
    /// One lease for each shard of the target.
    pub leases: Vec<Moved>,
    /// The application's other streams, in which it has yet to move.
    pub unmoved_streams: Vec<String>,
}

/// The new lease of one shard.
#[derive(Clone, Debug)]
pub struct Moved {
    /// The source shard; `None` for a shard that only the target has.
    pub source: Option<ShardId>,
    /// The checkpoint at the source, if the shard had a lease.
    pub source_checkpoint: Option<String>,
    /// The target shard.
    pub target: ShardId,
    /// The new checkpoint.
    pub checkpoint: String,
    item: Json,
}

/// Where an application continues in a source shard.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Cut<'n> {
    After(&'n SourceNumber),
    At(UnixMillis),
}

impl Cut<'_> {
    const OLDEST: Self = Cut::At(UnixMillis(0));
    const NEWEST: Self = Cut::At(UnixMillis(u64::MAX));

    fn follows(self, number: &SourceNumber, arrived: UnixMillis) -> bool {
        match self {
            Cut::After(checkpoint) => number <= checkpoint,
            Cut::At(time) => arrived < time,
        }
    }
}

/// Workers also write locks and metrics, but only the leases matter.
fn leases_of(items: &[Json]) -> BTreeMap<(&str, ShardId), &Json> {
    items.iter().filter_map(Lease::of).map(|lease| ((lease.prefix, lease.shard), lease.item)).collect()
}

fn items_of(saved: &Json) -> &[Json] {
    saved["Items"].as_array().map_or(&[], Vec::as_slice)
}

/// The streams that have leases at the source, but none in the cluster.
fn unmoved_streams(source: &[Json], cluster: &[Json], just_moved: Option<&str>) -> Vec<String> {
    let streams = |items: &[Json]| -> BTreeSet<String> {
        items.iter().filter_map(|item| Some(Lease::of(item)?.stream()?.to_owned())).collect()
    };
    let source = streams(source);
    let cluster = streams(cluster);
    // A copy may have another name than its source, so the numbers decide whether any stream remains.
    let remains = |name: &&String| cluster.len() < source.len() && Some(name.as_str()) != just_moved;
    source.difference(&cluster).filter(remains).cloned().collect()
}

fn other_stream(table: &str, shard: ShardId) -> ImportError {
    ImportError::conflict(
        format!("the lease of {shard} in the table `{table}` does not belong to the source stream"),
        "check the application's name, and that the table is the one that it used with the source",
    )
}

fn not_copied(shard: ShardId) -> ImportError {
    ImportError::Busy(format!("the copy has not reached the application's checkpoint in the source's {shard}"))
}

impl Import {
    /// Translates the leases in `table`, and loads them into the cluster under the same name.
    pub async fn move_application(
        &self,
        dynamodb: &Service,
        table: &str,
        options: MoveOptions,
    ) -> Result<MovedApplication, ImportError> {
        let stream = &self.parts.stream;
        self.refuse_own_tables(dynamodb).await?;
        let items = dynamodb.scan(table).await?;
        let leases = self.own_leases(table, &items)?;
        let existing = self.existing(table).await?;
        let mut saved = self.without_own_leases(table, &existing, options)?;
        let check_stopped = async || {
            let side = if leases_of(&dynamodb.scan(table).await?) != leases_of(&items) {
                "at the source"
            } else if leases_of(items_of(&self.existing(table).await?)) != leases_of(items_of(&existing)) {
                "in the cluster"
            } else {
                return Ok(());
            };
            Err(ImportError::conflict(
                format!("the KCL application `{table}` is running: its leases {side} are changing"),
                "stop all its workers, and repeat the command",
            ))
        };
        self.parts.progress.begin("checking that no worker renews a lease");
        let began = Instant::now();
        while began.elapsed() < options.idle {
            tokio::time::sleep(SCAN_INTERVAL.min(options.idle)).await;
            check_stopped().await?;
        }
        self.parts.progress.begin("translating the checkpoints");
        let mut retries = Retries::new(&self.parts.progress, options.wait);
        let moved = loop {
            match self.translate(table, &leases, options).await {
                Ok(moved) => break moved,
                Err(error) => retries.pause_if_transient(error).await.map_err(|error| match error {
                    ImportError::Busy(cause) => ImportError::conflict(
                        cause,
                        format!("keep `thalweg import copy {stream}` running until it has caught up, and try again"),
                    ),
                    error => error,
                })?,
            }
        };
        check_stopped().await?;
        saved["Items"].as_array_mut().expect("it is a list").extend(moved.iter().map(|moved| moved.item.clone()));
        let tables = self.parts.client.tables();
        tables.load(table, &saved, !existing.is_null()).await?;
        if leases[0].prefix.is_empty() {
            let tag = json!({ "Key": LeaseTable::STREAM_TAG, "Value": stream });
            tables.call_json(Operation::TagResource, &json!({ "ResourceArn": table, "Tags": [tag] })).await?;
        }
        let unmoved_streams = unmoved_streams(&items, items_of(&saved), leases[0].stream());
        Ok(MovedApplication { leases: moved, unmoved_streams })
    }

    /// The new table would replace the very table that was read.
    async fn refuse_own_tables(&self, dynamodb: &Service) -> Result<(), ImportError> {
        let nodes = self.parts.client.cluster().describe().await?.nodes;
        let address = dynamodb.address().replace("localhost", "127.0.0.1");
        match nodes.iter().any(|node| address.ends_with(&format!("//{}", node.public_address))) {
            true => Err(ImportError::Usage(format!(
                "the DynamoDB at {address} is this cluster itself: specify the source's with --dynamodb-endpoint"
            ))),
            false => Ok(()),
        }
    }

    /// The leases of the source stream. There is at least one.
    fn own_leases<'i>(&self, table: &str, items: &'i [Json]) -> Result<Vec<Lease<'i>>, ImportError> {
        let name = self.header.arn.rsplit('/').next();
        let own = Vec::from_iter(
            items.iter().filter_map(Lease::of).filter(|lease| lease.stream().is_none() || lease.stream() == name),
        );
        if own.is_empty() || own.iter().any(|lease| lease.prefix != own[0].prefix) {
            return Err(ImportError::conflict(
                format!(
                    "the table `{table}` has no leases for {}, or has them for several such streams",
                    self.header.arn
                ),
                "specify the application's lease table, which by default has the application's name",
            ));
        }
        Ok(own)
    }

    /// The cluster's table of this name, or else null.
    async fn existing(&self, table: &str) -> Result<Json, ImportError> {
        match self.parts.client.tables().save(table).await {
            Err(error) if error.kind() == Some(RefusalKind::ResourceNotFound) => Ok(Json::Null),
            saved => Ok(serde_json::from_slice(&saved?).unwrap_or_default()),
        }
    }

    /// The table to which the new leases are added. It contains only the leases of other streams.
    fn without_own_leases(&self, table: &str, existing: &Json, options: MoveOptions) -> Result<Json, ImportError> {
        if existing.is_null() {
            return Ok(json!({ "Items": [] }));
        }
        let mut saved = existing.clone();
        let items = items_of(existing);
        let is_other = |lease: &Lease<'_>| lease.stream().is_some_and(|name| name != self.parts.stream.local());
        let (others, own): (Vec<Lease<'_>>, Vec<Lease<'_>>) = items.iter().filter_map(Lease::of).partition(is_other);
        let is_lease_table = saved["Table"]["KeySchema"][0]["AttributeName"] == "leaseKey";
        if !is_lease_table || !own.is_empty() && !options.replaces {
            return Err(ImportError::conflict(
                format!("the cluster already has a table `{table}`, so the application may have moved already"),
                "to discard its progress in the cluster, stop its workers there and add --replace",
            ));
        }
        saved["Items"] = others.iter().map(|lease| lease.item.clone()).collect();
        Ok(saved)
    }

    async fn translate(
        &self,
        table: &str,
        leases: &[Lease<'_>],
        options: MoveOptions,
    ) -> Result<Vec<Moved>, ImportError> {
        let is_finished = self.state.is_finished().await?;
        let source = self.parts.source.list().await?.shards;
        let target = self.target().list().await?;
        let states = self.state.shards(&self.header).await?;
        if is_finished && let Some(shard) = self.first_with_more(&source, &states).await? {
            self.parts.progress.warn(&format!(
                "the source's {shard} has received records since the import was finished. They are not in `{}`, so the \
                 application can process them only at the source",
                self.parts.stream
            ));
        }
        let starts = leases::starts(leases, &source, &states, is_finished).map_err(|unfit| match unfit {
            Unfit::OtherStream(shard) => other_stream(table, shard),
            Unfit::NotCopied(shard) => not_copied(shard),
        })?;
        let prefix = match leases[0].prefix.split(':').collect::<Vec<_>>()[..] {
            [account, _, epoch, ""] => format!("{account}:{}:{epoch}:", self.parts.stream.local()),
            _ => String::new(),
        };
        let translation = Translation { import: self, table, source: &source, is_finished, options };
        let by_shard: BTreeMap<ShardId, &Lease<'_>> = leases.iter().map(|lease| (lease.shard, lease)).collect();
        let translations = futures::stream::iter(states.values()).map(|state| {
            let id = state.pair.source;
            let is_open = target.get(&state.pair.target).is_some_and(|shard| shard.is_open);
            translation.attributes(state, &starts[&id], by_shard.get(&id).copied(), is_open)
        });
        let translated: Vec<Json> = translations.buffered(self.parts.options.parallel).try_collect().await?;
        let translated: BTreeMap<ShardId, (ShardId, Json)> =
            states.values().zip(translated).map(|(it, new)| (it.pair.target, (it.pair.source, new))).collect();
        let children = children(&target);
        let mut moved = Vec::new();
        for shard in target.values() {
            let paired = translated.get(&shard.id);
            // The unpaired shards are the empty ancestors of the first pairs, and children that are newer than the state.
            let unpaired = if shard.id.0 <= self.header.layout { SHARD_END } else { TRIM_HORIZON };
            let checkpoint = paired.and_then(|(_, new)| new["checkpoint"]["S"].as_str()).unwrap_or(unpaired);
            let mut item = leases::item(&prefix, shard, children.get(&shard.id).map_or(&[], Vec::as_slice), checkpoint);
            for (name, value) in paired.and_then(|(_, new)| new.as_object()).into_iter().flatten() {
                item[name] = value.clone();
            }
            let source = paired.map(|(source, _)| *source);
            let source_checkpoint = source.and_then(|id| Some(by_shard.get(&id)?.checkpoint.to_owned()));
            moved.push(Moved { source, source_checkpoint, target: shard.id, checkpoint: checkpoint.to_owned(), item });
        }
        Ok(moved)
    }
}

struct Translation<'t> {
    import: &'t Import,
    table: &'t str,
    source: &'t Shards,
    /// If so, a checkpoint beyond the copy continues at the end of the copy.
    is_finished: bool,
    options: MoveOptions,
}

impl Translation<'_> {
    /// The attributes of a shard's new lease that contain positions.
    async fn attributes(
        &self,
        state: &ShardState,
        start: &Start,
        lease: Option<&Lease<'_>>,
        is_open: bool,
    ) -> Result<Json, ImportError> {
        let shard = state.pair.source;
        let cut = match (start, self.options.from) {
            (Start::Finished, _) if is_open => return Err(not_copied(shard)),
            (Start::Finished, _) => return Ok(json!({ "checkpoint": { "S": SHARD_END } })),
            (Start::AfterCopy, _) => Cut::NEWEST,
            (Start::After(number), _) => Cut::After(number),
            (Start::Unknown, Some(time)) => Cut::At(time),
            (Start::Unknown, None) if state.records() > 0 || self.next_in_source(shard, None).await?.is_some() => {
                return Err(ImportError::Usage(format!(
                    "the application has no checkpoint in the source's {shard}, which has records\n next: add --from with \
                     the time at which it should start there, such as the time when its workers were started, or `oldest`"
                )));
            }
            (Start::Oldest | Start::Unknown, _) => Cut::OLDEST,
        };
        let old = lease.map_or(&Json::Null, |lease| lease.item);
        let mut new = json!({});
        self.set(&mut new, old, "checkpoint", state, cut).await?;
        // A two-phase checkpoint that the application has prepared, but not committed.
        match old["pendingCheckpoint"]["S"].as_str().map(|pending| (pending, pending.to_owned().try_into())) {
            Some((_, Ok(number))) => self.set(&mut new, old, "pendingCheckpoint", state, Cut::After(&number)).await?,
            Some((word, Err(_))) => {
                new["pendingCheckpoint"] = json!({ "S": word });
                new["pendingCheckpointSubSequenceNumber"] = json!({ "N": "0" });
            }
            None => {}
        }
        if !old["pendingCheckpointState"].is_null() {
            new["pendingCheckpointState"] = old["pendingCheckpointState"].clone();
        }
        Ok(new)
    }

    /// Sets the attribute `name` and its sub-sequence number.
    async fn set(
        &self,
        new: &mut Json,
        old: &Json,
        name: &str,
        state: &ShardState,
        cut: Cut<'_>,
    ) -> Result<(), ImportError> {
        let sub_name = format!("{name}SubSequenceNumber");
        let last = self.last_processed(state, cut).await?;
        new[name] = json!({ "S": last.as_ref().map_or(TRIM_HORIZON.to_owned(), |last| last.target.to_string()) });
        new[&sub_name] = match (last, cut) {
            (Some(last), Cut::After(number)) if last.source != *number => json!({ "N": WHOLE_RECORD.to_string() }),
            (Some(_), Cut::At(_)) => json!({ "N": WHOLE_RECORD.to_string() }),
            (Some(_), Cut::After(_)) if !old[&sub_name].is_null() => old[&sub_name].clone(),
            _ => json!({ "N": "0" }),
        };
        Ok(())
    }

    /// The last copied record before the cut; `None` if the application must read all that the target retains.
    async fn last_processed(&self, state: &ShardState, cut: Cut<'_>) -> Result<Option<Stamp>, ImportError> {
        let shard = state.pair.source;
        let is_before = |stamp: &Stamp| cut.follows(&stamp.source, stamp.arrived);
        let last = state.position.last.as_ref();
        let (before, after) = match last.is_none_or(is_before) {
            true => (last.cloned(), None),
            false => self.import.target().search(state.pair.target, index_after(last), is_before).await?,
        };
        let checkpoint = match cut {
            Cut::After(number) if before.as_ref().is_some_and(|before| before.source == *number) => return Ok(before),
            Cut::After(number) => Some(number),
            Cut::At(_) => None,
        };
        let has_expired = last.is_some() && before.is_none() && after.as_ref().is_none_or(|first| first.ordinal > 1);
        if checkpoint.is_none() && !has_expired && (after.is_some() || cut == Cut::OLDEST) {
            return Ok(before);
        }
        // The source refuses a number of another stream, and knows which record the application would read next.
        let next = match self.next_in_source(shard, checkpoint).await {
            Err(error) if error.is_exception("InvalidArgumentException") => {
                return Err(other_stream(self.table, shard));
            }
            next => next?,
        };
        if last.is_none_or(is_before) {
            let uncopied = self.next_in_source(shard, last.map(|last| &last.source)).await?;
            if !self.is_finished && uncopied.is_some_and(|(number, arrived)| cut.follows(&number, arrived)) {
                return Err(not_copied(shard));
            }
        } else if has_expired && next.is_some_and(|(next, _)| after.is_none_or(|first| next < first.source)) {
            return Err(ImportError::conflict(
                format!("the copy of {shard} has expired records that the application may not have processed"),
                "let the application catch up at the source, stop it, and repeat the command",
            ));
        }
        Ok(before)
    }

    async fn next_in_source(
        &self,
        shard: ShardId,
        after: Option<&SourceNumber>,
    ) -> Result<Option<(SourceNumber, UnixMillis)>, ImportError> {
        if !self.source.contains_key(&shard) {
            return Ok(None);
        }
        let next = SourceReader::new(self.import, shard, after.cloned()).first().await?;
        Ok(next.map(|next| (next.number, next.arrived)))
    }
}

/// The keys of the leases whose checkpoints are not positions in the stream that fits them best.
pub async fn foreign_checkpoints(client: &Client, items: &[Json]) -> Result<Vec<String>, ImportError> {
    let mut by_stream = BTreeMap::<&str, Vec<Lease<'_>>>::new();
    items.iter().filter_map(Lease::of).for_each(|lease| by_stream.entry(lease.prefix).or_default().push(lease));
    let streams = if by_stream.is_empty() { Vec::new() } else { client.streams().list().await? };
    let mut keys = Vec::new();
    for leases in by_stream.values() {
        let mut fits = Vec::new();
        for stream in streams.iter().filter(|it| leases[0].stream().is_none_or(|name| name == it.name.local())) {
            fits.push(leases::fit(leases, &client.streams().list_shards(&stream.name, ListShards::default()).await?));
        }
        let best = fits.into_iter().min_by_key(|fit| (Reverse(fit.positions), fit.foreign.len()));
        let foreign = best.unwrap_or_else(|| leases::fit(leases, &[])).foreign;
        keys.extend(foreign.iter().map(|shard| format!("{}{shard}", leases[0].prefix)));
    }
    Ok(keys)
}
