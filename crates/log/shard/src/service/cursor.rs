//! The CursorService: the cursors of consumer groups, for the nodes that serve the groups' members.

use std::sync::Arc;

use thalweg_catalog::{FeatureLevel, ReplicaSpec};
use thalweg_proto::convert;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::readers::reader_counts;
use thalweg_proto::v1::cursor_service_server::{CursorService, CursorServiceServer};
use thalweg_proto::v1::{
    self, AdvanceCursorRequest, AdvanceCursorResponse, AdvanceCursorsRequest, AdvanceCursorsResponse,
    ClaimCursorRequest, ClaimCursorResponse, CursorLag, DescribeCursorRequest, DescribeCursorResponse, GroupRef,
};
use thalweg_types::{SequenceNumber, UnixMillis};
use tonic::{Request, Response, Status};

use super::{Directory, LeaderCheck};
use crate::cursor::keeper::{Advance, Claim, CursorError};
use crate::cursor::lag::{COUNTED_BYTES, CursorStart};
use crate::cursor::{Cursor, DonePosition, GROUP_BYTES_MAX, NAME_BYTES_MAX, NOTE_BYTES_MAX, Note, ReaderKey};
use crate::host::ShardHost;
use crate::replica::Replica;
use crate::replica::spec::ReplicaRules;

/// Answers other nodes. Cheap to clone.
#[derive(Clone)]
pub struct CursorApi(LeaderCheck);

/// The service for the cursors of consumer groups.
pub fn cursor_service(host: ShardHost, directory: Arc<dyn Directory>) -> CursorServiceServer<CursorApi> {
    CursorServiceServer::new(CursorApi(LeaderCheck::new(host, directory)))
}

impl CursorApi {
    fn cursor_error(&self, replica: &Replica, error: CursorError) -> WireError {
        match error {
            CursorError::NotReplicated(error) => self.0.append_error(replica, error),
            error @ CursorError::NotFree { .. } => WireError::new(Reason::InUse, error.to_string()),
            error => WireError::new(Reason::TakenOver, error.to_string()),
        }
    }

    async fn claim(&self, request: ClaimCursorRequest) -> Result<ClaimCursorResponse, WireError> {
        let replica = self.0.replica(request.shard.as_ref())?;
        let start = number(&request.start_after, &replica.spec())?.map(DonePosition::from);
        let key = consumer_group_key(request.group)?;
        let claim = Claim {
            key: key.clone(),
            member: name("member", request.member, NAME_BYTES_MAX)?,
            only_free: request.only_free,
            token_floor: request.token_floor,
            start,
            // These are only compared. With its prefix, the name of a queue may be longer than that of a cursor.
            known: request
                .known_groups
                .into_iter()
                .map(|GroupRef { group, generation }| ReaderKey { group, generation })
                .collect(),
            revision: request.revision,
        };
        let claimed = replica.claim_cursor(claim).await;
        let cursor = claimed.map_err(|error| self.cursor_error(&replica, error))?;
        let counts = Some((&replica.reader_counts(&key)).into());
        Ok(ClaimCursorResponse { cursor: Some(v1::Cursor { counts, ..to_message(&cursor, &replica.spec()) }) })
    }

    async fn advance(&self, request: AdvanceCursorRequest) -> Result<AdvanceCursorResponse, WireError> {
        let replica = self.0.replica(request.shard.as_ref())?;
        let done = number(&request.done, &replica.spec())?.map(DonePosition::from);
        let (release, finish) = (request.release, request.finish);
        let keeps_destination = replica.node().feature_level() >= FeatureLevel::CURSOR_DESTINATIONS;
        let note = request.note.map(|note| Note {
            number: note.number,
            text: note.text,
            destination: if keeps_destination { note.destination } else { 0 },
        });
        if let Some(bytes) = note.as_ref().map(|note| note.text.len()).filter(|bytes| *bytes > NOTE_BYTES_MAX) {
            let text = format!("`note` has {bytes} bytes, which exceeds the maximum of {NOTE_BYTES_MAX}");
            return Err(WireError::new(Reason::InvalidArgument, text));
        }
        let counts = reader_counts(request.counts.as_ref());
        let advance = Advance {
            key: consumer_group_key(request.group)?,
            token: request.token,
            done,
            release,
            finish,
            note,
            counts,
        };
        let advanced = replica.advance_cursor(advance).await;
        let cursor = advanced.map_err(|error| self.cursor_error(&replica, error))?;
        Ok(AdvanceCursorResponse { cursor: Some(to_message(&cursor, &replica.spec())) })
    }

    async fn advance_all(&self, request: AdvanceCursorsRequest) -> AdvanceCursorsResponse {
        let mut answers = Vec::with_capacity(request.advances.len());
        for advance in request.advances {
            let waits = advance.release || advance.finish || advance.note.is_some();
            let advanced = if waits { None } else { self.advance(advance).await.ok() };
            answers.push(advanced.unwrap_or_default());
        }
        AdvanceCursorsResponse { answers }
    }

    async fn describe(&self, request: DescribeCursorRequest) -> Result<DescribeCursorResponse, WireError> {
        let replica = self.0.replica(request.shard.as_ref())?;
        let key = consumer_group_key(request.group)?;
        let cursor = replica.newest_cursor(&key.group).filter(|cursor| cursor.generation == key.generation);
        let (since, spec) = ((request.start_ms > 0).then_some(UnixMillis(request.start_ms)), replica.spec());
        let mut partitions = Vec::new();
        let lag = match request.with_lag {
            true => {
                let start = CursorStart { after: number(&request.start_after, &spec)?, since };
                let lag = replica.group_lag(&key, start, if request.without_count { 1 } else { COUNTED_BYTES }).await;
                let lag = lag.map(|(lag, by_partition)| {
                    partitions = by_partition;
                    lag
                });
                Some(replica.or_least(lag).map_err(|error| self.0.read_error(&replica, error))?)
            }
            false => None,
        };
        let counts = Some((&replica.reader_counts(&key)).into());
        Ok(DescribeCursorResponse {
            cursor: Some(cursor.map(|cursor| v1::Cursor { counts, ..to_message(&cursor, &spec) }).unwrap_or_default()),
            lag: lag.map(CursorLag::from),
            partitions,
        })
    }
}

pub(super) fn consumer_group_key(group: Option<GroupRef>) -> Result<ReaderKey, WireError> {
    let GroupRef { group, generation } = group.unwrap_or_default();
    Ok(ReaderKey { group: name("group", group, GROUP_BYTES_MAX)?, generation })
}

fn name(field: &str, name: String, bytes_max: usize) -> Result<String, WireError> {
    match name.len() {
        bytes if (1..=bytes_max).contains(&bytes) => Ok(name),
        bytes => {
            let message = format!("`{field}` has {bytes} bytes; it must have 1 to {bytes_max}");
            Err(WireError::new(Reason::InvalidArgument, message))
        }
    }
}

/// The sequence number of a record of the shard; `None` if the text is empty.
pub(super) fn number(number: &str, spec: &ReplicaSpec) -> Result<Option<SequenceNumber>, WireError> {
    if number.is_empty() {
        return Ok(None);
    }
    let number = convert::sequence_number(number)?;
    if !spec.owns(number) {
        return Err(WireError::new(Reason::InvalidArgument, format!("`{number}` belongs to another shard")));
    }
    Ok(Some(number))
}

pub(super) fn to_message(cursor: &Cursor, spec: &ReplicaSpec) -> v1::Cursor {
    let number = |done: DonePosition| {
        let arrived = UnixMillis(done.arrived_secs * 1_000);
        SequenceNumber::new(spec.created_at, spec.shard, done.index, done.record, arrived).to_string()
    };
    v1::Cursor {
        generation: cursor.generation,
        token: cursor.token,
        owner: cursor.owner.clone(),
        released: cursor.released,
        done: cursor.done.map(number).unwrap_or_default(),
        finished: cursor.finished,
        note: (cursor.note.number > 0).then(|| v1::CursorNote {
            number: cursor.note.number,
            text: cursor.note.text.clone(),
            destination: cursor.note.destination,
        }),
        counts: None,
    }
}

#[tonic::async_trait]
impl CursorService for CursorApi {
    async fn claim_cursor(
        &self,
        request: Request<ClaimCursorRequest>,
    ) -> Result<Response<ClaimCursorResponse>, Status> {
        Ok(Response::new(self.claim(request.into_inner()).await?))
    }

    async fn advance_cursor(
        &self,
        request: Request<AdvanceCursorRequest>,
    ) -> Result<Response<AdvanceCursorResponse>, Status> {
        Ok(Response::new(self.advance(request.into_inner()).await?))
    }

    async fn advance_cursors(
        &self,
        request: Request<AdvanceCursorsRequest>,
    ) -> Result<Response<AdvanceCursorsResponse>, Status> {
        Ok(Response::new(self.advance_all(request.into_inner()).await))
    }

    async fn add_counts(
        &self,
        request: Request<v1::AddCountsRequest>,
    ) -> Result<Response<v1::AddCountsResponse>, Status> {
        let v1::AddCountsRequest { shard, group, counts } = request.into_inner();
        self.0.replica(shard.as_ref())?.count_soon(&consumer_group_key(group)?, &reader_counts(counts.as_ref()));
        Ok(Response::new(v1::AddCountsResponse {}))
    }

    async fn describe_cursor(
        &self,
        request: Request<DescribeCursorRequest>,
    ) -> Result<Response<DescribeCursorResponse>, Status> {
        Ok(Response::new(self.describe(request.into_inner()).await?))
    }
}
