//! The agreement of replicas: its service, its problems, its metrics, and the appends of a repair.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use thalweg_client::Client;
use thalweg_proto::convert::to_producer_tag;
use thalweg_proto::errors::Reason;
use thalweg_proto::v1::ProducerTag;
use thalweg_proto::v1::agreement_service_server::AgreementServiceServer;
use thalweg_shard::agreement::{CopyOutcome, RecordCopy};

use super::{Front, FrontParts};
use crate::agreement::Agreement;
use crate::metrics::agreement::AgreementMetrics;

/// The repair repeats a copy that takes longer.
const COPY_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn front(parts: &FrontParts<'_>) -> Front {
    let client = parts.calling.client.clone();
    parts.core.host().append_copies_with(Box::new(move |copy| append_copy(client.clone(), copy).boxed()));
    let agreement = Arc::new(Agreement::new(parts.core));
    Front::default()
        .service(AgreementServiceServer::from_arc(agreement.clone()))
        .metrics(Some("agreement"), AgreementMetrics(agreement.clone()))
        .task(agreement.catalog.clone().run())
        .task(agreement.report(parts.core.controller().problems(), parts.sizes.kcl_leases.clone()))
}

async fn append_copy(client: Client, copy: RecordCopy) -> Result<CopyOutcome, String> {
    let RecordCopy { stream, shard, batch, producer, sequence } = copy;
    let tag = ProducerTag { has_gaps: true, ..to_producer_tag(producer, sequence) };
    match client.append_numbered(&stream, shard, &batch, &tag, COPY_TIMEOUT).await {
        Ok(_) => Ok(CopyOutcome::Stored),
        Err(failure) if failure.error.reason() == Some(Reason::ShardClosed) => Ok(CopyOutcome::ShardClosed),
        Err(failure) => Err(failure.error.to_string()),
    }
}
