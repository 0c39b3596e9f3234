//! The public LoadService: batches of a backup for the shards that this node restores, and what its replicas know of
//! consumer groups, for backups of a cluster that has lost its majority.

use std::sync::Arc;

use thalweg_proto::convert;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::load_service_server::{LoadService, LoadServiceServer};
use thalweg_proto::v1::{
    GroupPosition, GroupRef, ListPositionsRequest, ListPositionsResponse, LoadBatchesRequest, LoadBatchesResponse,
    ReadUnconfirmedRequest, ReadUnconfirmedResponse, StoredBatch,
};
use thalweg_raft::LoadError as LogError;
use thalweg_types::{ShardId, StreamId, UnixMillis};
use tonic::{Request, Response, Status};

use super::cursor::{consumer_group_key, to_message};
use super::wire::ErrorMapper;
use super::{Directory, MESSAGE_BYTES_MAX, wire};
use crate::cursor::ReaderKey;
use crate::cursor::{Cursor, CursorChange, DonePosition};
use crate::host::ShardHost;
use crate::load::{LoadError, LoadedBatch, LoadedPage};
use crate::read::DataEntry;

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
        let cursors = request.positions.into_iter().map(cursor).collect::<Result<_, _>>()?;
        let page = LoadedPage {
            first_index: request.first_index,
            batches: request.batches.into_iter().map(loaded).collect(),
            closed: request.closed_ms.map(UnixMillis),
            cursors,
            continue_at: request.continue_at,
        };
        let loaded = self.host.load(stream, shard, page).await;
        let next_index = loaded.map_err(|error| self.refusal(stream, shard, &error))?;
        Ok(LoadBatchesResponse { next_index })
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
        Ok(ListPositionsResponse { positions: cursors.into_iter().filter_map(position).collect() })
    }

    async fn unconfirmed(&self, request: ReadUnconfirmedRequest) -> Result<ReadUnconfirmedResponse, WireError> {
        let (stream, shard) = convert::shard_ref(request.shard.as_ref())?;
        let replica = wire::find(&self.host, &*self.directory, stream, shard)?;
        let max_bytes = (request.max_bytes as usize).min(MESSAGE_BYTES_MAX / 2);
        let read = replica.read_unconfirmed(request.from_index, max_bytes).await;
        let spec = replica.spec();
        let page = read.map_err(|error| ErrorMapper { directory: &*self.directory, spec: &spec }.read(error))?;
        let stored = |entry: DataEntry| StoredBatch {
            index: entry.facts.index,
            arrived_ms: entry.facts.arrived.0,
            skip_records: 0,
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

fn loaded(stored: StoredBatch) -> LoadedBatch {
    LoadedBatch { index: stored.index, arrived: UnixMillis(stored.arrived_ms), batch: stored.batch }
}

/// The cursor of a consumer group that has no owner yet.
fn cursor(position: GroupPosition) -> Result<CursorChange, WireError> {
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
    let cursor =
        Cursor { generation, token, owner: String::new(), released: true, done, finished, note: Default::default() };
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

    async fn read_unconfirmed(
        &self,
        request: Request<ReadUnconfirmedRequest>,
    ) -> Result<Response<ReadUnconfirmedResponse>, Status> {
        Ok(Response::new(self.unconfirmed(request.into_inner()).await?))
    }
}
