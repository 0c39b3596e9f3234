//! Calls for the jobs in backups: their definitions, what they use, and their positions.
//!
//! Nodes of earlier versions cannot save jobs. A call that reaches one returns `None`, so that a backup during an upgrade
//! still saves the streams.

use serde::{Deserialize, Serialize};
use thalweg_catalog::{DecodeError, JobResource, SavedJob};
use thalweg_proto::convert::{sequence_number, to_shard_ref};
use thalweg_proto::errors::is_unknown_method;
use thalweg_proto::v1;
use thalweg_types::{ShardId, StreamId, StreamName};
use tonic::{Response, Status};

use super::{Backups, GroupPosition};
use crate::admin::quotas::{Quota, quota_of};
use crate::transport::leader_call::ask_leader;
use crate::transport::retry::{CallError, Idempotency};
use crate::transport::stub;

/// How far a job is in one shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobPosition {
    /// The cursor of a delivery or a trigger. For a queue it has only the name.
    pub cursor: GroupPosition,
    /// What a delivery has noted about the object that it is writing, with masked addresses.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub note: String,
    /// Whether an address in the note has lost a secret.
    #[serde(skip)]
    pub is_note_masked: bool,
    /// The state of a queue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queue: Option<QueuePosition>,
}

/// A queue in one shard. A record is named by the log index of its batch, and its number in there.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueuePosition {
    /// The first record that was never handed out.
    pub next: (u64, u32),
    /// The records before it that are not acknowledged, or are dead letters.
    pub open: Vec<OpenRecord>,
}

/// A record of a queue that was handed out and is not done.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenRecord {
    /// Which one.
    pub at: (u64, u32),
    /// How often it was received.
    pub receives: u32,
    /// When it was received first, in milliseconds since the epoch.
    pub first_ms: u64,
    /// The reason, which may be empty, if it is a dead letter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dead: Option<String>,
}

impl JobPosition {
    pub(super) fn from_message(message: v1::JobPosition) -> Result<JobPosition, CallError> {
        let v1::GroupPosition { group, token, done, finished } = message.cursor.unwrap_or_default();
        let done = if done.is_empty() { None } else { Some(sequence_number(&done)?) };
        let record = |open: v1::OpenQueueRecord| OpenRecord {
            at: (open.index, open.record),
            receives: open.receives,
            first_ms: open.first_received_ms,
            dead: open.dead.then_some(open.reason),
        };
        let queue = message.queue.map(|queue| QueuePosition {
            next: (queue.next_index, queue.next_record),
            open: queue.open.into_iter().map(record).collect(),
        });
        let cursor = GroupPosition { group: group.unwrap_or_default().group, token, done, finished };
        Ok(JobPosition { cursor, note: message.note, is_note_masked: message.note_masked, queue })
    }

    pub(super) fn into_message(self, generation: u64) -> v1::JobPosition {
        let record = |open: OpenRecord| v1::OpenQueueRecord {
            index: open.at.0,
            record: open.at.1,
            receives: open.receives,
            first_received_ms: open.first_ms,
            dead: open.dead.is_some(),
            reason: open.dead.unwrap_or_default(),
        };
        let queue = self.queue.map(|queue| v1::QueuePosition {
            next_index: queue.next.0,
            next_record: queue.next.1,
            open: queue.open.into_iter().map(record).collect(),
        });
        let cursor = Some(self.cursor.into_message(generation));
        v1::JobPosition { cursor, note: self.note, note_masked: self.is_note_masked, queue }
    }
}

/// `None` from a node that does not know the method.
fn if_known<T>(answer: Result<Response<T>, Status>) -> Result<Response<Option<T>>, Status> {
    match answer {
        Err(status) if is_unknown_method(&status) => Ok(Response::new(None)),
        answer => Ok(answer?.map(Some)),
    }
}

pub(super) fn positions_request(id: StreamId, shard: ShardId, jobs: &[SavedJob]) -> v1::GetJobPositionsRequest {
    let named = |is_queue: bool| {
        let groups = jobs.iter().map(|job| &job.group).filter(|group| group.is_queue() == is_queue);
        groups.map(|group| v1::GroupRef { group: group.name.clone(), generation: group.generation_in(shard) }).collect()
    };
    let shard = Some(to_shard_ref(id, shard));
    v1::GetJobPositionsRequest { shard, cursors: named(false), queues: named(true), without_majority: false }
}

impl Backups {
    /// The deliveries, triggers and queues of a stream.
    pub async fn jobs(&self, stream: &StreamName, without_majority: bool) -> Result<Option<Vec<SavedJob>>, CallError> {
        let request = v1::GetJobDefinitionsRequest { stream_name: stream.to_string(), without_majority };
        Ok(self.definitions(request, SavedJob::decode_all).await?.0)
    }

    /// The places, functions and schemas of the cluster.
    pub async fn job_resources(&self, without_majority: bool) -> Result<Option<Vec<JobResource>>, CallError> {
        Ok(self.job_resources_and_quotas(without_majority).await?.0)
    }

    /// As [`Backups::job_resources`], with the quotas of the same moment.
    pub async fn job_resources_and_quotas(
        &self,
        without_majority: bool,
    ) -> Result<(Option<Vec<JobResource>>, Vec<Quota>), CallError> {
        let request = v1::GetJobDefinitionsRequest { stream_name: String::new(), without_majority };
        self.definitions(request, JobResource::decode_all).await
    }

    async fn definitions<T>(
        &self,
        request: v1::GetJobDefinitionsRequest,
        decode: fn(&[u8]) -> Result<T, DecodeError>,
    ) -> Result<(Option<T>, Vec<Quota>), CallError> {
        let request = &request;
        let call = |line| async move { if_known(stub::backups(line).get_job_definitions(request.clone()).await) };
        let Some(answer) = self.client.call(Idempotency::Idempotent, call).await? else {
            return Ok((None, Vec::new()));
        };
        let decoded = decode(&answer.definitions).map_err(|error| CallError::BadAnswer(error.to_string()))?;
        Ok((Some(decoded), answer.quotas.into_iter().map(Some).map(quota_of).collect::<Result<_, _>>()?))
    }

    /// How far these jobs are in a shard, as its majority confirms; without those that have not begun.
    pub async fn job_positions(
        &self,
        stream: &StreamName,
        id: StreamId,
        shard: ShardId,
        jobs: &[SavedJob],
    ) -> Result<Option<Vec<JobPosition>>, CallError> {
        let request = &positions_request(id, shard, jobs);
        let call = |_, line| async move { if_known(stub::loads(line).get_job_positions(request.clone()).await) };
        let answer = ask_leader(&self.client, stream, shard, self.client.request_timeout(), call).await?;
        answer.map(|answer| answer.positions.into_iter().map(JobPosition::from_message).collect()).transpose()
    }

    /// Restores places, functions and schemas, and leaves those as they are that exist. Also without any, it fails if the
    /// cluster cannot restore jobs yet.
    pub async fn restore_job_resources(&self, resources: &[JobResource]) -> Result<(), CallError> {
        let resources = JobResource::encode_all(resources).into();
        let request = &v1::RestoreJobResourcesRequest { resources };
        let call = |line| async move { stub::backups(line).restore_job_resources(request.clone()).await };
        self.client.call(Idempotency::IdempotentAndSlow, call).await.map(drop)
    }
}
