//! The TableService: the lease tables, for the nodes that speak DynamoDB's protocol and for administration.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_catalog::FeatureLevel;
use thalweg_lease_tables::limits::{REQUEST_BYTES_MAX, WRITES_PER_ENTRY_MAX};
use thalweg_lease_tables::{Operation, RecentActivity, Request as TableRequest};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::table_service_server::{TableService, TableServiceServer};
use thalweg_proto::v1::{
    ReadTablesRequest, ReadTablesResponse, ShardRef, TableCall, WriteTablesRequest, WriteTablesResponse,
};
use tonic::{Request, Response, Status};

use super::{Directory, LeaderCheck, MESSAGE_BYTES_MAX};
use crate::host::ShardHost;
use crate::replica::Replica;
use crate::replica::commit::COMMIT_TIMEOUT;
use crate::tables::{decoding, to_message};

/// How often a table is in memory while it is loaded: as an entry, in the log, decoded, and applied.
const LOAD_COPIES: usize = 4;
/// Decoding a large table takes seconds on each replica. The caller's deadline usually ends the wait before this does.
const LOAD_TIMEOUT: Duration = Duration::from_secs(600);

/// Answers calls about lease tables. Cheap to clone.
#[derive(Clone)]
pub struct TableApi {
    check: LeaderCheck,
    /// Held while a large table is loaded, so that only one has its copies in memory.
    loading: Arc<tokio::sync::Mutex<()>>,
    activity: Arc<Mutex<RecentActivity>>,
}

/// The service for lease tables.
pub fn table_service(host: ShardHost, directory: Arc<dyn Directory>) -> TableServiceServer<TableApi> {
    let api = TableApi { check: LeaderCheck::new(host, directory), loading: Arc::default(), activity: Arc::default() };
    TableServiceServer::new(api).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

impl TableApi {
    fn leader(&self, shard: Option<&ShardRef>) -> Result<Arc<Replica>, WireError> {
        let replica = self.check.replica(shard)?;
        let stream = &replica.spec().stream;
        if stream.is_internal() { Ok(replica) } else { Err(invalid(format!("stream `{stream}` has no lease tables"))) }
    }

    async fn read(&self, request: ReadTablesRequest) -> Result<ReadTablesResponse, WireError> {
        let replica = self.leader(request.shard.as_ref())?;
        let call = request.call.unwrap_or_default();
        // Below feature level 4 this operation is a read, and its caller may not know of a higher level yet.
        let is_below_level_4 = call.operation == Operation::UpdateContinuousBackups.name();
        let (_, TableRequest::Read(read)) = parse(&call, is_below_level_4)? else {
            return Err(invalid("this is a write operation; use WriteTables"));
        };
        let recent = self.activity.lock().clone();
        let answer =
            replica.read_tables(&read, &recent).await.map_err(|error| self.check.read_error(&replica, error))?;
        Ok(ReadTablesResponse { answer: Some(to_message(answer)) })
    }

    async fn write(&self, request: WriteTablesRequest, changes_tables: bool) -> Result<WriteTablesResponse, WireError> {
        let replica = self.leader(request.shard.as_ref())?;
        if !(1..=WRITES_PER_ENTRY_MAX).contains(&request.calls.len()) {
            return Err(invalid(format!("`calls` must have 1 to {WRITES_PER_ENTRY_MAX} elements")));
        }
        let bytes: usize = request.calls.iter().map(|call| call.request.len()).sum();
        let _load = match changes_tables && bytes > REQUEST_BYTES_MAX {
            true => Some((self.loading.lock().await, replica.node().options.memory.count(LOAD_COPIES * bytes))),
            false => None,
        };
        let is_below_level_4 = replica.node().feature_level() < FeatureLevel::MANAGED_JOBS;
        let write = |call| match parse(&call, is_below_level_4)? {
            (operation, TableRequest::Write(write)) if operation.changes_table() == changes_tables => Ok(write),
            (operation, _) => Err(invalid(format!("{} is not supported by this method", operation.name()))),
        };
        let calls = request.calls.len();
        let is_load = request.calls.iter().any(|call| call.operation == Operation::LoadTable.name());
        let limit = if is_load { LOAD_TIMEOUT } else { COMMIT_TIMEOUT };
        let mut writes: Vec<_> = decoding(bytes, || request.calls.into_iter().map(write).collect::<Result<_, _>>())?;
        if let Some(key) = request.creator.filter(|_| replica.node().feature_level() >= FeatureLevel::CREATORS) {
            writes.iter_mut().for_each(|write| write.set_creator(&key));
        }
        let activity = self.activity.lock().note(&writes, &replica.tables(), replica.node().clock.now());
        if replica.node().feature_level() >= FeatureLevel::LEASE_ACTIVITY {
            writes.extend(activity);
        }
        let mut answers =
            replica.write_tables(writes, limit).await.map_err(|error| self.check.append_error(&replica, error))?;
        answers.truncate(calls);
        Ok(WriteTablesResponse { answers })
    }
}

/// Callers check each request before they send it, so that a wrong one does not fail the others of its call.
fn parse(call: &TableCall, is_below_level_4: bool) -> Result<(Operation, TableRequest), WireError> {
    let parse = |operation| {
        let request = TableRequest::parse(operation, &call.request)?;
        Ok((operation, if is_below_level_4 { request.below_level_4(operation)? } else { request }))
    };
    Operation::by_name(&call.operation).and_then(parse).map_err(|refusal| invalid(refusal.message))
}

fn invalid(message: impl Into<String>) -> WireError {
    WireError::new(Reason::InvalidArgument, message)
}

#[tonic::async_trait]
impl TableService for TableApi {
    async fn read_tables(&self, request: Request<ReadTablesRequest>) -> Result<Response<ReadTablesResponse>, Status> {
        Ok(Response::new(self.read(request.into_inner()).await?))
    }

    async fn write_tables(
        &self,
        request: Request<WriteTablesRequest>,
    ) -> Result<Response<WriteTablesResponse>, Status> {
        Ok(Response::new(self.write(request.into_inner(), false).await?))
    }

    async fn change_tables(
        &self,
        request: Request<WriteTablesRequest>,
    ) -> Result<Response<WriteTablesResponse>, Status> {
        Ok(Response::new(self.write(request.into_inner(), true).await?))
    }
}
