//! Finds the stream of the delivery or trigger that a call names, because permissions are those for its stream.
//!
//! Holds: a call about a job that this node does not know never reaches the service with a key that may be limited.
//! The service waits for unknown jobs, and would act on one whose stream was not checked.

use std::sync::Arc;

use thalweg_access::cut_for_log;
use thalweg_catalog::JobKind;
use thalweg_controller::ClusterImage;
use thalweg_node_handles::CATALOG_DELAY_MAX;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_types::visible;
use tokio::sync::watch;

/// The name of the stream of a job.
pub(super) fn stream_of(image: &ClusterImage, (kind, name): (JobKind, &str)) -> Option<String> {
    image.catalog.find_job(kind, name).map(|(stream, _)| stream.name.to_string())
}

/// As [`stream_of`], after a short wait for a job that is missing.
pub(super) async fn wait_for_stream_of(
    mut image: watch::Receiver<Arc<ClusterImage>>,
    (kind, name): (JobKind, &str),
) -> Result<String, WireError> {
    let arrived = image.wait_for(|image| stream_of(image, (kind, name)).is_some());
    let _ = tokio::time::timeout(CATALOG_DELAY_MAX, arrived).await;
    let stream = stream_of(&image.borrow(), (kind, name));
    stream.ok_or_else(|| {
        WireError::new(
            Reason::JobNotFound,
            format!("there is no {} `{}`; create it first", kind.noun(), visible(cut_for_log(name))),
        )
    })
}
