//! Names in the event log what readers lose when a stream or a job is deleted.
//!
//! Holds: the count takes a bounded time and never refuses a deletion, which may be the way out of a failure.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use thalweg_catalog::{CatalogOperation, FeatureLevel, LossCause, Stream, StreamNote, UnhandledRecords};
use thalweg_controller::BeforeDeletion;
use thalweg_node_handles::ChangeCatalog;
use thalweg_proto::v1::MeasureShardsRequest;
use thalweg_types::{StreamName, UnixMillis};

use super::Sizes;

impl Sizes {
    /// What the readers of a stream, or `only` one of them, have not handled of the records before a time.
    pub(super) async fn unhandled(
        &self,
        stream: &Arc<Stream>,
        only: Option<&str>,
        before: Option<UnixMillis>,
    ) -> Vec<UnhandledRecords> {
        let mut groups: Vec<String> =
            stream.groups.keys().filter(|name| only.is_none_or(|only| only == *name)).cloned().collect();
        let survey = if only.is_none() { self.kcl_leases.survey(Duration::ZERO).await } else { Arc::default() };
        let (known, has_others) = survey.of_stream(stream);
        let applications = Vec::from_iter(known.iter().map(|found| found.positions(stream)));
        // The shards report an unknown number of records for a reader whose positions they do not receive.
        let names = known.iter().map(|found| found.table.name.as_str()).chain(has_others.then_some("(unidentified)"));
        groups.extend(names.map(|name| format!("{}{name}", UnhandledRecords::KCL_PREFIX)));
        if groups.is_empty() || !stream.serves() {
            return Vec::new();
        }
        let before_ms = before.map(|time| time.0);
        let request =
            MeasureShardsRequest { groups: groups.clone(), applications, before_ms, ..MeasureShardsRequest::default() };
        let measured = self.measure(std::slice::from_ref(stream), request).await;
        let lacks_shards = measured.shards(stream).any(|shard| shard.is_none());
        let sum = |group: String| {
            let parts = measured.shards(stream).flatten().flat_map(|shard| &shard.unhandled);
            let parts: Vec<_> = parts.filter(|part| part.group == group).collect();
            let has_more = lacks_shards || parts.iter().any(|part| part.has_more);
            UnhandledRecords { group, records: parts.iter().map(|part| part.records).sum(), has_more }
        };
        groups.into_iter().map(sum).filter(|sum| sum.records > 0 || sum.has_more).collect()
    }

    pub(super) async fn note_loss(&self, stream: &StreamName, cause: LossCause, lost: &[UnhandledRecords]) {
        for note in StreamNote::of_loss(cause, lost) {
            self.note(stream, note).await;
        }
    }

    /// Writes a note into the log of this node, and into the event log if all nodes understand it.
    pub(super) async fn note(&self, stream: &StreamName, note: StreamNote) {
        tracing::warn!(%stream, why = note.why(), "{}", note.what());
        if self.catalog().feature_level() >= FeatureLevel::MANAGED_JOBS
            && let Err(error) = (self.change)(CatalogOperation::NoteStream { stream: stream.clone(), note }).await
        {
            tracing::warn!(%stream, %error, "cannot write to the event log");
        }
    }

    /// For the service that deletes streams.
    #[expect(clippy::async_yields_async, reason = "the service awaits the inner future after the deletion")]
    pub(crate) fn before_deletion(&self) -> BeforeDeletion {
        let sizes = self.clone();
        Arc::new(move |stream| {
            let sizes = sizes.clone();
            Box::pin(async move {
                let lost = sizes.unhandled(&stream, None, None).await;
                async move { sizes.note_loss(&stream.name, LossCause::StreamDeleted, &lost).await }.boxed()
            })
        })
    }

    /// Changes the catalog for the services that delete jobs.
    pub(crate) fn changer(&self) -> ChangeCatalog {
        let sizes = self.clone();
        Arc::new(move |operation| {
            let Some((stream, group)) = sizes.deleted_job(&operation) else { return (sizes.change)(operation) };
            let sizes = sizes.clone();
            Box::pin(async move {
                let lost = sizes.unhandled(&stream, Some(&group), None).await;
                let applied = (sizes.change)(operation).await?;
                sizes.note_loss(&stream.name, LossCause::JobDeleted, &lost).await;
                Ok(applied)
            })
        })
    }

    fn deleted_job(&self, operation: &CatalogOperation) -> Option<(Arc<Stream>, String)> {
        match operation {
            CatalogOperation::OfIncarnation { operation, .. } => self.deleted_job(operation),
            CatalogOperation::DeleteGroup { stream, group } => {
                let stream = self.catalog().stream(stream)?.clone();
                stream.groups.get(group)?.job.is_some().then(|| (stream.clone(), group.clone()))
            }
            _ => None,
        }
    }
}
