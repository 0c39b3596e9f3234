//! Moves a stopped application by rewriting its leases.
//!
//! Checkpoints become sequence numbers: `LATEST` would skip the records that arrive until the workers start, and
//! `AT_TIMESTAMP` takes its time from their configuration.
//!
//! Holds: each write is conditional on the lease's counter and raises it, so a worker that still runs either fails the seek
//! or loses its lease. Children name their parents, so the records of a key stay in order.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::{StreamExt, TryStreamExt};
use serde_json::{Value as Json, json};
use thalweg_catalog::{GroupStart, Stream};
use thalweg_client::internal::{LeaseTable, lease_attributes};
use thalweg_client::tables::limits::TRANSACTION_ITEMS_MAX;
use thalweg_client::tables::{Operation, TableError};
use thalweg_proto::convert::stream_name;
use thalweg_proto::errors::{Reason, WireError, not_upgraded};
use thalweg_proto::permit::{CallerPermit, Shown};
use thalweg_proto::v1::SeekKclApplicationRequest;
use thalweg_proto::wire;
use thalweg_types::{SequenceNumber, ShardId, visible};

use super::KclApi;
use super::checkpoints::{KclCheckpoints, SHARD_END};
use super::survey::Found;
use crate::starts;

/// Twice the KCL's default failover time, within which a worker renews its leases three times.
const STOPPED_AFTER_SECS: u64 = 20;
/// How far the clock of a caller that means "now" may be ahead.
const AHEAD_MS_MAX: u64 = 5_000;

/// The new checkpoint of each shard; `None` deletes its lease.
type Plan = BTreeMap<ShardId, Option<String>>;

/// The new position in a shard.
#[derive(Clone, Copy, Debug)]
struct Target {
    after: SequenceNumber,
    /// Whether the shard is closed, and no record follows.
    is_end: bool,
}

impl KclApi {
    /// Returns the number of changed leases.
    pub(super) async fn seek(
        &self,
        request: SeekKclApplicationRequest,
        permit: &CallerPermit,
    ) -> Result<u32, WireError> {
        let name = stream_name(&request.stream_name)?;
        let stream = &self.context.parts.node.lookup.stream(&name).await?;
        let catalog = self.context.parts.node.catalog.borrow().clone();
        let mut application = self.stopped(stream, &request.application, permit).await?;
        let plan = match &request.shard_start {
            None => plan(stream, &application, &self.targets(stream, wire::group_start(request.start)).await?),
            Some(start) => {
                let (shard, after) = starts::in_shard(&self.context, stream, start).await?;
                if application.leases.get(&shard).is_none_or(|lease| lease.checkpoint == SHARD_END) {
                    let text =
                        format!("the application has finished {shard}, or has not reached it: move it in all shards");
                    return Err(WireError::new(Reason::InvalidArgument, text));
                }
                Plan::from([(shard, Some(after.to_string()))])
            }
        };
        let writes = Vec::from_iter(plan.iter().map(|(shard, to)| write(stream, &application, *shard, to.as_deref())));
        if request.dry_run {
            return Ok(writes.len() as u32);
        }
        // The new checkpoints lie between records, so they cannot distinguish streams that are alike.
        for (shard, checkpoint) in plan {
            application.leases.entry(shard).or_default().checkpoint = checkpoint.unwrap_or_default();
        }
        let is_identified = matches!(application.candidates(&catalog)[..], [only] if only.id == stream.id);
        let tables = &self.leases.tables;
        if !is_identified && application.prefix.is_empty() {
            let tag = json!({ "Key": LeaseTable::STREAM_TAG, "Value": name.as_str() });
            let tagging = json!({ "ResourceArn": application.table.name, "Tags": [tag] });
            tables.call_json(Operation::TagResource, &tagging).await.map_err(interrupted)?;
        }
        for writes in writes.chunks(TRANSACTION_ITEMS_MAX) {
            tables
                .call_json(Operation::TransactWriteItems, &json!({ "TransactItems": writes }))
                .await
                .map_err(interrupted)?;
        }
        Ok(writes.len() as u32)
    }

    /// Waits until the application's last renewal is long enough ago. Fails if a worker renews a lease meanwhile.
    async fn stopped(&self, stream: &Stream, name: &str, permit: &CallerPermit) -> Result<KclCheckpoints, WireError> {
        let application = self.movable(stream, name, permit).await?;
        let idle_secs = self.context.parts.node.clock.now().0.saturating_sub(application.renewed_ms()) / 1_000;
        for _ in idle_secs..STOPPED_AFTER_SECS {
            tokio::time::sleep(Duration::from_secs(1)).await;
            let read = self.leases.read(Some(name)).await;
            let newest = read.map_err(|error| WireError::new(Reason::Unavailable, error.to_string()))?;
            if !newest.iter().any(|newest| newest.leases == application.leases) {
                let text = format!("the KCL application `{name}` is running: stop all its workers, then try again");
                return Err(WireError::new(Reason::InUse, text));
            }
        }
        Ok(application)
    }

    async fn movable(&self, stream: &Stream, name: &str, permit: &CallerPermit) -> Result<KclCheckpoints, WireError> {
        let shown = visible(name);
        if !permit.covers(Shown::Application(name)) {
            let text = format!("the access key's --streams must also match the lease table `{shown}`");
            return Err(WireError::new(Reason::PermissionDenied, text));
        }
        let survey = self.leases.survey(Duration::ZERO).await;
        if let Some(problem) = &survey.problem {
            return Err(WireError::new(Reason::Unavailable, problem.clone()));
        }
        if survey.is_unsupported {
            return Err(not_upgraded(Reason::InUse, "seeks of KCL applications"));
        }
        // Leases that fit no stream were imported from AWS, or their stream was created again.
        let may_read = |found: &&Found| found.streams.is_empty() || found.streams.contains(&stream.id);
        let unmatched = survey.found.get(&(name.to_owned(), String::new())).filter(may_read);
        let Some(found) = survey.found_in(stream.id).remove(name).or(unmatched) else {
            let text = format!(
                "no KCL application `{shown}` has leases for stream `{}`: see `thalweg group ls --kcl`",
                stream.name
            );
            return Err(WireError::new(Reason::GroupNotFound, text));
        };
        // The node writes with its own credentials, to which the policy does not apply.
        if found.checkpoints.table.has_policy && !permit.covers(Shown::Action("AdministerCluster", None)) {
            let text = format!("the lease table `{shown}` has a resource policy, so only an administrator may move it");
            return Err(WireError::new(Reason::PermissionDenied, text));
        }
        Ok(found.checkpoints.clone())
    }

    async fn targets(&self, stream: &Stream, start: GroupStart) -> Result<BTreeMap<ShardId, Target>, WireError> {
        let node = &self.context.parts.node;
        if matches!(start, GroupStart::At(time) if time.minus_ms(AHEAD_MS_MAX) > node.clock.now()) {
            let text = "a KCL application cannot be moved to a time in the future: use `latest`";
            return Err(WireError::new(Reason::InvalidArgument, text));
        }
        starts::check(&self.context, stream, start).await?;
        let shards = Vec::from_iter(stream.visible_shards().map(|shard| (shard.id, shard.is_open())));
        let reads = shards.into_iter().map(|(shard, is_open)| async move {
            let page = starts::read(&node.client, stream, shard, starts::position_of(start)).await?;
            let is_end = !is_open && page.records.is_empty() && page.end.is_some();
            Ok((shard, Target { after: starts::before(&page), is_end }))
        });
        futures::stream::iter(reads).buffer_unordered(starts::READS_MAX).try_collect().await
    }
}

fn interrupted(error: TableError) -> WireError {
    let text = format!(
        "the application may have been moved in only some shards: keep its workers stopped, and repeat the seek ({error})"
    );
    WireError::new(Reason::InUse, text)
}

fn plan(stream: &Stream, application: &KclCheckpoints, targets: &BTreeMap<ShardId, Target>) -> Plan {
    let mut plan: Plan = application.leases.keys().map(|shard| (*shard, None)).collect();
    let mut finished = BTreeSet::new();
    for (shard, target) in targets {
        // An empty shard between two others must make its children wait for its parents.
        if target.is_end && stream.unfinished_parents(*shard, &finished).is_empty() {
            finished.insert(*shard);
            continue;
        }
        plan.insert(*shard, Some(target.after.to_string()));
        // The KCL finishes one parent of a merge only if the other has a lease too.
        if !stream.unfinished_parents(*shard, &finished).is_empty() {
            let done = stream.parents_of(*shard).into_iter().filter(|parent| finished.contains(&parent.id));
            plan.extend(done.map(|parent| (parent.id, Some(SHARD_END.to_owned()))));
        }
    }
    plan
}

/// One item of a transaction.
fn write(stream: &Stream, application: &KclCheckpoints, shard: ShardId, checkpoint: Option<&str>) -> Json {
    let counter = application.leases.get(&shard).and_then(|lease| lease.counter.as_ref());
    let mut write = json!({
        "TableName": application.table.name,
        "Key": { "leaseKey": { "S": format!("{}{shard}", application.prefix) } },
        "ConditionExpression": "attribute_not_exists(leaseCounter) OR leaseCounter = :counter",
        "ExpressionAttributeValues": { ":counter": { "N": counter.map_or("-1", String::as_str) } },
    });
    let Some((shard, checkpoint)) = stream.shards.get(shard).zip(checkpoint) else { return json!({ "Delete": write }) };
    let mut assignments = Vec::new();
    for (name, value) in lease_attributes(&application.prefix, shard.id, shard.range, &shard.parents, checkpoint) {
        assignments.push(format!("{name} = :{name}"));
        write["ExpressionAttributeValues"][format!(":{name}")] = value;
    }
    write["ExpressionAttributeValues"][":one"] = json!({ "N": "1" });
    write["UpdateExpression"] = Json::from(format!(
        "SET {} ADD leaseCounter :one REMOVE leaseOwner, checkpointOwner, childShardIds, pendingCheckpoint, \
         pendingCheckpointSubSequenceNumber, pendingCheckpointState",
        assignments.join(", ")
    ));
    json!({ "Update": write })
}
