//! Loading the batches of a backup: which refusals of a node are final.

use std::sync::Mutex;
use std::time::Duration;

use thalweg_client::backup::{LoadBatches, LoadingShard, RestoringStream};
use thalweg_client::{CallError, Client, Options, Reason, ShardId, StreamId, WireError};
use thalweg_proto::v1;
use thalweg_proto::v1::load_service_server::{LoadService, LoadServiceServer};
use tokio::time::Instant;
use tonic::transport::Server;
use tonic::{Request, Response, Status};

use crate::fake::Fake;

const NEXT_INDEX: u64 = 7;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);

/// A node that refuses for each reason until its time, and takes batches afterwards.
struct Loader(Mutex<Vec<(Reason, Instant)>>);

#[tonic::async_trait]
impl LoadService for Loader {
    async fn load_batches(
        &self,
        _: Request<v1::LoadBatchesRequest>,
    ) -> Result<Response<v1::LoadBatchesResponse>, Status> {
        let mut refusals = self.0.lock().unwrap();
        refusals.retain(|(_, until)| Instant::now() < *until);
        match refusals.first() {
            Some((reason, _)) => Err(WireError::new(*reason, "as the test says").into()),
            None => Ok(Response::new(v1::LoadBatchesResponse { next_index: NEXT_INDEX, base_cut_index: 0 })),
        }
    }

    async fn list_positions(
        &self,
        _: Request<v1::ListPositionsRequest>,
    ) -> Result<Response<v1::ListPositionsResponse>, Status> {
        Err(Status::unimplemented("not needed"))
    }

    async fn get_job_positions(
        &self,
        _: Request<v1::GetJobPositionsRequest>,
    ) -> Result<Response<v1::GetJobPositionsResponse>, Status> {
        Err(Status::unimplemented("not needed"))
    }

    async fn read_unconfirmed(
        &self,
        _: Request<v1::ReadUnconfirmedRequest>,
    ) -> Result<Response<v1::ReadUnconfirmedResponse>, Status> {
        Err(Status::unimplemented("not needed"))
    }
}

/// Loads a shard at a node that refuses for each reason until so many seconds have passed.
async fn load(refusals: &[(Reason, u64)]) -> Result<u64, CallError> {
    let until = |(reason, seconds): &(Reason, u64)| (*reason, Instant::now() + Duration::from_secs(*seconds));
    let loader = Loader(Mutex::new(refusals.iter().map(until).collect()));
    let fake = Fake::start(1);
    fake.network.serve(4, Server::builder().add_service(LoadServiceServer::new(loader)));
    let client = Client::connect(Options { request_timeout: REQUEST_TIMEOUT, ..fake.options(["n1:1"]) }).unwrap();
    let shard = LoadingShard { shard: ShardId(0), address: "n4:1".to_owned() };
    let stream = RestoringStream { id: StreamId(1), shards: vec![shard.clone()], group_generation: 0 };
    client.backups().load(&stream, &shard, LoadBatches::default()).await
}

#[tokio::test(start_paused = true)]
async fn a_restore_does_not_take_in_use_from_a_node_whose_catalog_lags_as_final() {
    assert_eq!(load(&[(Reason::StreamNotFound, 2), (Reason::InUse, 5)]).await.unwrap(), NEXT_INDEX);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_was_unavailable_for_long_still_gets_time_to_hear_of_the_stream() {
    assert_eq!(load(&[(Reason::Unavailable, 30), (Reason::StreamNotFound, 35)]).await.unwrap(), NEXT_INDEX);
}

#[tokio::test(start_paused = true)]
async fn a_shard_that_is_not_being_restored_is_refused_long_before_the_timeout() {
    let began = Instant::now();
    let error = load(&[(Reason::InUse, 1_000)]).await.unwrap_err();
    assert_eq!(error.reason(), Some(Reason::InUse), "{error}");
    assert!(began.elapsed() < Duration::from_secs(12), "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_damaged_batch_is_refused_at_once() {
    let error = load(&[(Reason::CorruptBatch, 1)]).await.unwrap_err();
    assert_eq!(error.reason(), Some(Reason::CorruptBatch), "{error}");
}
