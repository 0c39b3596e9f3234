//! The public LoadService: batches of a backup for the shards that this node restores, and what its replicas know of
//! jobs. They also list the positions of consumer groups, for backups of a cluster that has lost its majority.

use std::sync::Arc;

use thalweg_catalog::with_masked_addresses;
use thalweg_proto::convert;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::load_service_server::{LoadService, LoadServiceServer};
use thalweg_proto::v1::{
    GetJobPositionsRequest, GetJobPositionsResponse, GroupCommits, GroupPosition, GroupRef, JobPosition,
    ListPositionsRequest, ListPositionsResponse, LoadBatchesRequest, LoadBatchesResponse, ReadUnconfirmedRequest,
    ReadUnconfirmedResponse, StoredBatch,
};
use thalweg_raft::LoadError as LogError;
use thalweg_types::{ShardId, StreamId, UnixMillis, is_encrypted};
use tonic::{Request, Response, Status};

use super::cursor::{consumer_group_key, to_message};
use super::partition::{parse_commits, parse_start_offsets, to_commits, to_start_offsets};
use super::wire::ErrorMapper;
use super::{Directory, LeaderCheck, MESSAGE_BYTES_MAX, wire};
use crate::cursor::ReaderKey;
use crate::cursor::commits::commit_changes;
use crate::cursor::{Cursor, CursorChange, DonePosition, NOTE_BYTES_MAX, Note};
use crate::host::ShardHost;
use crate::load::{LoadError, LoadedBatch, LoadedPage};
use crate::queue::saved;
use crate::read::DataEntry;
use crate::replica::Replica;

/// Answers clients that restore a backup.
pub struct LoadApi {
    host: ShardHost,
    directory: Arc<dyn Directory>,
}

/// The public service for restoring shards.
pub fn load_service(host: ShardHost, directory: Arc<dyn Directory>) -> LoadServiceServer<LoadApi> {
    LoadServiceServer::new(LoadApi { host, directory })
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

impl LoadApi {
    async fn load(&self, request: LoadBatchesRequest) -> Result<LoadBatchesResponse, WireError> {
        let (stream, shard) = convert::shard_ref(request.shard.as_ref())?;
        let cursors = request.positions.into_iter().map(|position| cursor(position, String::new()));
        let mut cursors = cursors.collect::<Result<Vec<_>, _>>()?;
        let mut queues = Vec::new();
        for job in request.jobs {
            let position = job.cursor.unwrap_or_default();
            match job.queue {
                Some(queue) => queues.extend(saved::changes(position.group.unwrap_or_default().generation, &queue)),
                None => cursors.push(cursor(position, job.note)?),
            }
        }
        for GroupCommits { group, commits } in request.commits {
            // A commit of another shard does no harm, because no reader asks for it here.
            let commits = parse_commits(commits, |_| true)?;
            cursors.extend(commit_changes(&consumer_group_key(group)?, commits, self.host.host().node.feature_level()));
        }
        let page = LoadedPage {
            first_index: request.first_index,
            batches: request.batches.into_iter().map(loaded).collect(),
            closed: request.closed_ms.map(UnixMillis),
            cursors,
            queues,
            start_offsets: parse_start_offsets(&request.start_offsets)?,
            continue_at: request.continue_at,
        };
        let loaded = self.host.load(stream, shard, page).await;
        let next_index = loaded.map_err(|error| self.refusal(stream, shard, &error))?;
        let cut = self.host.loaded_cut(stream, shard).await.map_err(|error| self.refusal(stream, shard, &error))?;
        Ok(LoadBatchesResponse { next_index, base_cut_index: cut.map_or(0, |cut| cut.index) })
    }

    fn refusal(&self, stream: StreamId, shard: ShardId, error: &LoadError) -> WireError {
        let reason = match error {
            LoadError::NotPlaced { .. } => return wire::absent(&*self.directory, stream, shard, false),
            LoadError::NotLoading { .. } => Reason::InUse,
            LoadError::Batch { .. } => Reason::CorruptBatch,
            LoadError::Misplaced { .. } => Reason::InvalidArgument,
            LoadError::Log(LogError::DiskFull) => Reason::DiskFull,
            LoadError::NotUpgraded(_) => Reason::Unavailable,
            LoadError::Log(LogError::Busy) => Reason::Throttled,
            // A repeated request writes nothing twice.
            LoadError::Log(LogError::Log(_)) | LoadError::Open(_) => Reason::Unavailable,
        };
        WireError::new(reason, error.to_string())
    }

    fn positions(&self, request: &ListPositionsRequest) -> Result<ListPositionsResponse, WireError> {
        let (stream, shard) = convert::shard_ref(request.shard.as_ref())?;
        let replica = wire::find(&self.host, &*self.directory, stream, shard)?;
        let spec = replica.spec();
        let cursors: Vec<_> =
            replica.state().with(|state| state.cursors().iter().map(|(group, _)| group.clone()).collect());
        let position = |group: String| {
            let cursor = to_message(&replica.newest_cursor(&group)?, &spec);
            let group = Some(GroupRef { group, generation: cursor.generation });
            Some(GroupPosition { group, token: cursor.token, done: cursor.done, finished: cursor.finished })
        };
        let positions = cursors.into_iter().filter_map(position).collect();
        let applied_index = replica.applied();
        let commits = replica.state().with(|state| {
            let commits = state.cursors().all_commits().map(|(reader, commits)| GroupCommits {
                group: Some(GroupRef { group: reader.group.clone(), generation: reader.generation }),
                commits: to_commits(commits),
            });
            commits.collect()
        });
        Ok(ListPositionsResponse { positions, commits, applied_index, start_offsets: to_start_offsets(&replica) })
    }

    async fn job_positions(&self, request: GetJobPositionsRequest) -> Result<GetJobPositionsResponse, WireError> {
        let (stream, shard) = convert::shard_ref(request.shard.as_ref())?;
        let replica = wire::find(&self.host, &*self.directory, stream, shard)?;
        if !request.without_majority {
            let leaders = LeaderCheck::new(self.host.clone(), self.directory.clone());
            leaders.check(stream, shard)?;
            replica.read_barrier().await.map_err(|error| leaders.read_error(&replica, error))?;
        }
        let cursors = request.cursors.into_iter().filter_map(|group| cursor_position(&replica, group));
        let queues = request.queues.into_iter().filter_map(|group| queue_position(&replica, group));
        Ok(GetJobPositionsResponse { positions: cursors.chain(queues).collect() })
    }

    async fn unconfirmed(&self, request: ReadUnconfirmedRequest) -> Result<ReadUnconfirmedResponse, WireError> {
        let (stream, shard) = convert::shard_ref(request.shard.as_ref())?;
        let replica = wire::find(&self.host, &*self.directory, stream, shard)?;
        let max_bytes = (request.max_bytes as usize).min(MESSAGE_BYTES_MAX / 2);
        let read = replica.read_unconfirmed(request.from_index, max_bytes).await;
        let spec = replica.spec();
        let page = read.map_err(|error| ErrorMapper { directory: &*self.directory, spec: &spec }.read(error))?;
        if !request.accepts_encrypted && page.entries.iter().any(|entry| is_encrypted(&entry.batch)) {
            let text = "the stream has encrypted records, which this version of the program cannot back up: upgrade the \
                        program";
            return Err(WireError::new(Reason::InvalidArgument, text));
        }
        let stored = |entry: DataEntry| StoredBatch {
            index: entry.facts.index,
            arrived_ms: entry.facts.arrived.0,
            skip_records: 0,
            encrypted: is_encrypted(&entry.batch),
            batch: entry.batch,
        };
        Ok(ReadUnconfirmedResponse {
            batches: page.entries.into_iter().map(stored).collect(),
            next_index: page.next_index,
            last_term: page.log_end.0,
            last_index: page.log_end.1,
        })
    }
}

fn cursor_position(replica: &Replica, group: GroupRef) -> Option<JobPosition> {
    let found = replica.newest_cursor(&group.group).filter(|cursor| cursor.generation == group.generation)?;
    let done = to_message(&found, &replica.spec()).done;
    let cursor = Some(GroupPosition { group: Some(group), token: found.token, done, finished: found.finished });
    let note = String::from_utf8_lossy(&found.note.text).into_owned();
    let masked = with_masked_addresses(&note);
    Some(JobPosition { cursor, note_masked: masked.is_some(), note: masked.unwrap_or(note), queue: None })
}

fn queue_position(replica: &Replica, group: GroupRef) -> Option<JobPosition> {
    let queue = replica.state().with(|state| state.queues().get(group.generation).map(saved::position))?;
    let cursor = Some(GroupPosition { group: Some(group), ..GroupPosition::default() });
    Some(JobPosition { cursor, queue: Some(queue), ..JobPosition::default() })
}

fn loaded(stored: StoredBatch) -> LoadedBatch {
    LoadedBatch { index: stored.index, arrived: UnixMillis(stored.arrived_ms), batch: stored.batch }
}

/// The cursor of a consumer group that has no owner yet.
fn cursor(position: GroupPosition, note: String) -> Result<CursorChange, WireError> {
    if note.len() > NOTE_BYTES_MAX {
        let text = format!("`note` has {} bytes, which exceeds the maximum of {NOTE_BYTES_MAX}", note.len());
        return Err(WireError::new(Reason::InvalidArgument, text));
    }
    let note = Note { number: u64::from(!note.is_empty()), text: note.into(), destination: 0 };
    let ReaderKey { group, generation } = consumer_group_key(position.group)?;
    let done = match position.done.as_str() {
        "" => None,
        number => {
            let number = convert::sequence_number(number)?;
            Some(DonePosition {
                index: number.raft_index(),
                record: number.record(),
                arrived_secs: number.record_secs(),
            })
        }
    };
    let GroupPosition { token, finished, .. } = position;
    let cursor = Cursor { generation, token, owner: String::new(), released: true, done, finished, note };
    Ok(CursorChange::Set { group, cursor })
}

#[tonic::async_trait]
impl LoadService for LoadApi {
    async fn load_batches(
        &self,
        request: Request<LoadBatchesRequest>,
    ) -> Result<Response<LoadBatchesResponse>, Status> {
        Ok(Response::new(self.load(request.into_inner()).await?))
    }

    async fn list_positions(
        &self,
        request: Request<ListPositionsRequest>,
    ) -> Result<Response<ListPositionsResponse>, Status> {
        Ok(Response::new(self.positions(request.get_ref())?))
    }

    async fn get_job_positions(
        &self,
        request: Request<GetJobPositionsRequest>,
    ) -> Result<Response<GetJobPositionsResponse>, Status> {
        Ok(Response::new(self.job_positions(request.into_inner()).await?))
    }

    async fn read_unconfirmed(
        &self,
        request: Request<ReadUnconfirmedRequest>,
    ) -> Result<Response<ReadUnconfirmedResponse>, Status> {
        Ok(Response::new(self.unconfirmed(request.into_inner()).await?))
    }
}
