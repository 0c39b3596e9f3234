//! The KclService: the applications that read a stream, and the reports of other nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_catalog::Stream;
use thalweg_client::readers::LATE_AFTER_MS;
use thalweg_proto::convert::stream_name;
use thalweg_proto::permit::{CallerPermit, Shown};
use thalweg_proto::v1::kcl_service_server::{KclService, KclServiceServer};
use thalweg_proto::v1::{
    KclApplication, KclPositions, ListKclApplicationsRequest, ListKclApplicationsResponse, SeekKclApplicationRequest,
    SeekKclApplicationResponse, ShareKclReportsRequest, ShareKclReportsResponse,
};
use thalweg_types::UnixMillis;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use super::namespaces::Namespaces;
use super::survey::Found;
use super::{KclCheckpoints, KclLeases, KclProgress, KclReports, KclSubject, KclSurvey};
use crate::context::{Context, Parts};

/// A client lists the applications of many streams in a row.
const SURVEY_AGE_MAX: Duration = Duration::from_secs(1);
/// A record processor that has not reported for this long may hang.
const REPORT_AGE_MAX: Duration = Duration::from_secs(60);

type Row = (KclSubject, KclProgress);

/// An application as a reader of one stream.
#[derive(Clone, Debug, Default)]
pub struct KclReader {
    /// Its name, and what it has reported.
    pub application: KclApplication,
    /// `None` if its leases are not in this cluster.
    pub positions: Option<KclPositions>,
    /// The largest lag that it has reported for a shard without a checkpoint.
    pub reported_lag_ms: u64,
    /// Whether it has not run since the cluster began to track workers.
    pub is_abandoned: bool,
    /// Whether no metrics of its leases are known, so that an idle application looks like one that hangs.
    pub lacks_metrics: bool,
}

/// Answers operators and other nodes.
pub struct KclApi {
    pub(super) context: Arc<Context>,
    reports: Arc<KclReports>,
    namespaces: Mutex<Namespaces>,
    /// The checkpoints.
    pub leases: Arc<KclLeases>,
}

/// The public service for applications of the KCL.
pub fn kcl_service(api: Arc<KclApi>) -> KclServiceServer<KclApi> {
    KclServiceServer::from_arc(api)
}

impl KclApi {
    /// Answers from these reports and leases.
    pub fn new(parts: Parts, reports: Arc<KclReports>, leases: Arc<KclLeases>) -> KclApi {
        KclApi { context: Context::new(parts), reports, namespaces: Mutex::default(), leases }
    }

    /// The applications that read a stream, in the order of their names.
    pub fn readers(&self, stream: &Stream, survey: &KclSurvey, permit: &CallerPermit) -> Vec<KclReader> {
        let found = survey.found_in(stream.id);
        let mut reports: BTreeMap<String, Vec<Row>> = found.keys().map(|name| (name.to_string(), Vec::new())).collect();
        let tables = self.tables_by_namespace(&found, stream, survey);
        let is_known = |name: &str| tables.contains_key(name) || stream.consumers.contains_key(name);
        let rows = self.reports.board.lock().of_readers(Instant::now(), stream.name.local(), is_known);
        for row in rows {
            let name = tables.get(&row.0.application).map_or(row.0.application.as_str(), |table| table);
            reports.entry(name.to_owned()).or_default().push(row);
        }
        let now = self.context.parts.node.clock.now();
        let reader = |(name, mut rows): (String, Vec<Row>)| {
            // Only an application that reads several streams names them in its reports.
            let names_streams = rows.iter().any(|(subject, _)| !subject.stream.is_empty());
            rows.retain(|(subject, _)| subject.stream.is_empty() || subject.stream == stream.name.local());
            // Any owner of a stream can register a consumer with the name of another team's application.
            let is_visible = || permit.covers(Shown::Application(&name));
            match found.get(name.as_str()) {
                Some(found) => {
                    (found.is_confirmed || is_visible()).then(|| with_leases(&found.checkpoints, &rows, stream, now))
                }
                None if names_streams => {
                    let names_this = rows.iter().any(|(subject, _)| !subject.stream.is_empty());
                    (names_this && (self.leases.may_read)(&name, &stream.name)).then(|| reported(&name, &rows))
                }
                None => (stream.consumers.contains_key(&name) && is_visible()).then(|| reported(&name, &rows)),
            }
        };
        reports.into_iter().filter_map(reader).collect()
    }

    /// The lease tables of a stream, by the namespaces of their metrics. A namespace of another team is never used, because
    /// its reports would show in this stream's readers.
    fn tables_by_namespace<'s>(
        &self,
        found: &BTreeMap<&'s str, &Found>,
        stream: &Stream,
        survey: &KclSurvey,
    ) -> BTreeMap<String, &'s str> {
        let applications_of = |worker: &str| self.reports.board.lock().applications_of(worker);
        let by_namespace = found.iter().map(|(table, found)| {
            let namespace = self.namespaces.lock().find(&found.checkpoints, survey, applications_of);
            let is_allowed = namespace == *table || (self.leases.may_read)(&namespace, &stream.name);
            (if is_allowed { namespace } else { (*table).to_owned() }, *table)
        });
        by_namespace.collect()
    }
}

fn reported(name: &str, rows: &[Row]) -> KclReader {
    let sum = rows.iter().map(|(_, row)| *row).reduce(KclProgress::with);
    let shards = rows.iter().filter(|(subject, row)| subject.shard.is_some() && row.millis_behind.is_some());
    let application = KclApplication {
        name: name.to_owned(),
        shards: shards.count() as u32,
        millis_behind: sum.and_then(|sum| sum.millis_behind),
        records: sum.map_or(0, |sum| sum.records),
        failures: sum.map_or(0, |sum| sum.failures),
        silent_ms: sum.map_or(u64::MAX, |sum| sum.silent.as_millis() as u64),
    };
    KclReader { reported_lag_ms: application.millis_behind.unwrap_or(0), application, ..KclReader::default() }
}

fn with_leases(checkpoints: &KclCheckpoints, rows: &[Row], stream: &Stream, now: UnixMillis) -> KclReader {
    let table = &checkpoints.table;
    let mut application = reported(&table.name, rows).application;
    let idle_ms = now.0.saturating_sub(checkpoints.renewed_ms().max(table.created_ms));
    application.silent_ms = application.silent_ms.min(idle_ms);
    let mut positions = checkpoints.positions(stream);
    let mut reported_lag_ms = 0;
    for (subject, row) in rows.iter().filter(|(_, row)| row.silent < REPORT_AGE_MAX) {
        let Some((shard, lag_ms)) = subject.shard.zip(row.millis_behind) else { continue };
        if lag_ms <= LATE_AFTER_MS {
            positions.caught_up.push(shard.0);
        } else if !positions.after.contains_key(&shard.0) {
            reported_lag_ms = reported_lag_ms.max(lag_ms);
        }
    }
    let lacks_metrics = !rows.iter().any(|(subject, _)| subject.shard.is_some());
    let is_abandoned = table.activity.is_none() && rows.is_empty();
    KclReader { application, positions: Some(positions), reported_lag_ms, is_abandoned, lacks_metrics }
}

#[tonic::async_trait]
impl KclService for KclApi {
    async fn list_kcl_applications(
        &self,
        request: Request<ListKclApplicationsRequest>,
    ) -> Result<Response<ListKclApplicationsResponse>, Status> {
        let permit = CallerPermit::of(&request);
        let name = stream_name(&request.get_ref().stream_name)?;
        let stream = self.context.parts.node.lookup.stream(&name).await?;
        let survey = self.leases.survey(SURVEY_AGE_MAX).await;
        let applications =
            self.readers(&stream, &survey, &permit).into_iter().map(|reader| reader.application).collect();
        Ok(Response::new(ListKclApplicationsResponse { applications }))
    }

    async fn seek_kcl_application(
        &self,
        request: Request<SeekKclApplicationRequest>,
    ) -> Result<Response<SeekKclApplicationResponse>, Status> {
        let permit = CallerPermit::of(&request);
        Ok(Response::new(SeekKclApplicationResponse { leases: self.seek(request.into_inner(), &permit).await? }))
    }

    async fn share_kcl_reports(
        &self,
        request: Request<ShareKclReportsRequest>,
    ) -> Result<Response<ShareKclReportsResponse>, Status> {
        self.reports.note(&request.into_inner().reports);
        Ok(Response::new(ShareKclReportsResponse {}))
    }
}
