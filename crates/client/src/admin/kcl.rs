//! Lists and moves applications of the Kinesis Client Library. Any node answers.

use std::time::Duration;

use thalweg_catalog::GroupStart;
use thalweg_proto::errors::WireError;
use thalweg_proto::v1::kcl_service_client::KclServiceClient;
use thalweg_proto::v1::{
    KclApplication, KclReport, ListKclApplicationsRequest, SeekKclApplicationRequest, ShareKclReportsRequest,
};
use thalweg_proto::wire;
use thalweg_types::{ShardId, StreamName};
use tokio::time::Instant;

use super::groups::{ShardStart, to_shard_start};
use crate::client::Client;
use crate::transport::call::ask_line_at;
use crate::transport::retry::{CallError, Idempotency};
use crate::transport::version::or_not_upgraded;

/// Where a KCL application is moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KclSeek {
    /// In all shards.
    InAll(GroupStart),
    /// In one shard that it has not finished.
    In(ShardId, ShardStart),
}

impl Client {
    /// Rewrites the checkpoints of a stopped KCL application, and returns the number of changed leases. A `dry_run` changes
    /// nothing. The request timeout must allow for 20 seconds, in which the node checks that no worker runs.
    pub async fn seek_kcl_application(
        &self,
        stream: &StreamName,
        application: &str,
        to: KclSeek,
        dry_run: bool,
    ) -> Result<u32, CallError> {
        let (start, shard_start) = match to {
            KclSeek::InAll(start) => (Some(wire::to_group_start(start)), None),
            KclSeek::In(shard, start) => (None, Some(to_shard_start(shard, start))),
        };
        let seek = |channel| {
            let request = SeekKclApplicationRequest {
                stream_name: stream.to_string(),
                application: application.to_owned(),
                start,
                shard_start: shard_start.clone(),
                dry_run,
            };
            async move {
                let answer = KclServiceClient::new(channel).seek_kcl_application(request).await;
                or_not_upgraded(answer, "seeks of KCL applications")
            }
        };
        Ok(self.call(Idempotency::NotIdempotent, seek).await?.leases)
    }

    /// The applications of the KCL that read a stream, according to their leases or their recent metrics.
    pub async fn kcl_applications(&self, stream: &StreamName) -> Result<Vec<KclApplication>, CallError> {
        let list = |channel| {
            let request = ListKclApplicationsRequest { stream_name: stream.to_string() };
            async move { KclServiceClient::new(channel).list_kcl_applications(request).await }
        };
        Ok(self.call(Idempotency::IdempotentAndSlow, list).await?.applications)
    }

    /// For nodes: passes reports on to the node at this address, once.
    pub async fn share_kcl_reports(
        &self,
        address: &str,
        reports: Vec<KclReport>,
        timeout: Duration,
    ) -> Result<(), WireError> {
        let request = ShareKclReportsRequest { reports };
        let share = |channel| async move { KclServiceClient::new(channel).share_kcl_reports(request).await };
        ask_line_at(self, address, "answer", Instant::now() + timeout, share).await.map(drop)
    }
}
