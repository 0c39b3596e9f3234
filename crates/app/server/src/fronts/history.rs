//! The history of streams, readers and disks, and what this node contributes to it.

use std::sync::Arc;

use thalweg_history::History;
use thalweg_memory::Purpose;
use thalweg_proto::v1::history_service_server::HistoryServiceServer;
use thalweg_proto::v1::{ReaderHealth, ReaderSample, ReaderState, SampleNodeResponse};

use super::{Front, FrontParts};

pub(super) fn front(parts: &FrontParts<'_>) -> Front {
    // A simulated cluster has no console, and its hours would be spent on sampling.
    if parts.http.is_none() {
        return Front::default();
    }
    let host = parts.core.host().clone();
    let log = parts.core.log().clone();
    let monitor = parts.monitor.clone();
    let memory = host.memory().share(Purpose::History).clone();
    let history = Arc::new(History::new(parts.core.id(), parts.node.clone(), memory, move |catalog| {
        let stats = log.stats();
        SampleNodeResponse {
            streams: host.sample_streams(catalog),
            readers: monitor.readers().iter().filter_map(sample).collect(),
            disk_used_bytes: stats.wal_bytes + stats.store_bytes,
            disk_free_bytes: stats.free_bytes,
            ..SampleNodeResponse::default()
        }
    }));
    Front::default()
        .service(HistoryServiceServer::from_arc(history.clone()))
        .task(history.clone().collect())
        .task(history.copy_from_voters())
}

/// The lag in only some shards would look like a recovery.
fn sample(reader: &ReaderHealth) -> Option<ReaderSample> {
    reader.conditions.iter().all(|condition| condition.state() != ReaderState::Unknown).then(|| ReaderSample {
        kind: reader.kind,
        name: reader.name.clone(),
        stream_name: reader.stream_name.clone(),
        millis_behind: reader.millis_behind,
    })
}
