//! The KclService: the applications that read a stream, and the reports of other nodes.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use thalweg_catalog::Stream;
use thalweg_client::tables::{Operation, Tables};
use thalweg_proto::convert::stream_name;
use thalweg_proto::errors::WireError;
use thalweg_proto::permit::{CallerPermit, Shown};
use thalweg_proto::v1::kcl_service_server::{KclService, KclServiceServer};
use thalweg_proto::v1::{
    KclApplication, ListKclApplicationsRequest, ListKclApplicationsResponse, ShareKclReportsRequest,
    ShareKclReportsResponse,
};
use thalweg_types::SequenceNumber;
use tokio::time::{Instant, timeout_at};
use tonic::{Request, Response, Status};

use super::{KclProgress, KclReports, KclSubject};
use crate::context::{Parts, find_stream};

/// How long a listing looks into lease tables. Applications that only they connect with the stream are left out then.
const TABLES_TIMEOUT: Duration = Duration::from_secs(2);

type Row = (KclSubject, KclProgress);

/// Answers operators and other nodes.
pub struct KclApi {
    parts: Parts,
    reports: Arc<KclReports>,
}

/// The public service for applications of the KCL.
pub fn kcl_service(parts: Parts, reports: Arc<KclReports>) -> KclServiceServer<KclApi> {
    KclServiceServer::new(KclApi::new(parts, reports))
}

impl KclApi {
    /// Answers from these reports.
    pub fn new(parts: Parts, reports: Arc<KclReports>) -> KclApi {
        KclApi { parts, reports }
    }

    /// The applications that read a stream.
    pub async fn list(
        &self,
        request: ListKclApplicationsRequest,
        permit: &CallerPermit,
    ) -> Result<Vec<KclApplication>, WireError> {
        let name = stream_name(&request.stream_name)?;
        let stream = find_stream(&self.parts.node.catalog.borrow(), &name)?.clone();
        let rows = self.reports.progress();
        let (tables, deadline) = (self.parts.node.client.tables(), Instant::now() + TABLES_TIMEOUT);
        let mut applications = Vec::new();
        for rows in rows.chunk_by(|(one, _), (other, _)| one.application == other.application) {
            // Only an application that reads several streams names them in its reports.
            let reads = if rows.iter().any(|(subject, _)| !subject.stream.is_empty()) {
                rows.iter().any(|(subject, _)| subject.stream == name.local())
            } else {
                // The KCL names its fan-out consumer and its table after the application. Any owner of a stream can
                // register a consumer of that name.
                stream.consumers.contains_key(&rows[0].0.application)
                    && permit.covers(Shown::Application(&rows[0].0.application))
                    || Instant::now() < deadline
                        && timeout_at(deadline, has_checkpoint_in(&tables, rows, &stream)).await == Ok(Some(true))
            };
            applications.extend(reads.then(|| summary(rows, name.local())).flatten());
        }
        Ok(applications)
    }
}

/// Whether the lease of a shard in which the application has processed records has a checkpoint from this stream. A
/// sequence number contains the second in which its shard was created.
async fn has_checkpoint_in(tables: &Tables, rows: &[Row], stream: &Stream) -> Option<bool> {
    let read = rows.iter().filter(|(subject, row)| subject.shard.is_some() && row.records > 0);
    // The newest one, because the checkpoint of a finished shard is a word.
    let shard = |subject: &KclSubject| stream.shards.get(subject.shard?);
    let (subject, shard) = read.filter_map(|(subject, _)| Some((subject, shard(subject)?))).next_back()?;
    let request = json!({ "TableName": subject.application, "Key": { "leaseKey": { "S": shard.id.to_string() } } });
    let lease = tables.call_json(Operation::GetItem, &request).await.ok()?;
    let checkpoint: SequenceNumber = lease["Item"]["checkpoint"]["S"].as_str()?.parse().ok()?;
    Some(checkpoint.created_secs() == shard.created_at.secs())
}

/// The rows of one application together, without those about other streams.
fn summary(rows: &[Row], stream: &str) -> Option<KclApplication> {
    let rows = rows.iter().filter(|(subject, _)| subject.stream.is_empty() || subject.stream == stream);
    let name = rows.clone().next()?.0.application.clone();
    let shards = rows.clone().filter(|(subject, row)| subject.shard.is_some() && row.millis_behind.is_some()).count();
    let KclProgress { millis_behind, records, failures, silent } =
        rows.map(|(_, row)| *row).reduce(KclProgress::with)?;
    let (shards, silent_ms) = (shards as u32, silent.as_millis() as u64);
    Some(KclApplication { name, shards, millis_behind, records, failures, silent_ms })
}

#[tonic::async_trait]
impl KclService for KclApi {
    async fn list_kcl_applications(
        &self,
        request: Request<ListKclApplicationsRequest>,
    ) -> Result<Response<ListKclApplicationsResponse>, Status> {
        let permit = CallerPermit::of(&request);
        Ok(Response::new(ListKclApplicationsResponse { applications: self.list(request.into_inner(), &permit).await? }))
    }

    async fn share_kcl_reports(
        &self,
        request: Request<ShareKclReportsRequest>,
    ) -> Result<Response<ShareKclReportsResponse>, Status> {
        self.reports.note(&request.into_inner().reports);
        Ok(Response::new(ShareKclReportsResponse {}))
    }
}
