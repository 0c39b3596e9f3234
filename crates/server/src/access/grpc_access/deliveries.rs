//! Finds the stream of the delivery that a call names, because permissions are those for its stream.
//!
//! Holds: a call about a delivery that this node does not know never reaches the service with a key that may be limited.
//! The service waits for unknown deliveries, and would act on one whose stream was not checked.

use std::sync::Arc;
use std::time::Duration;

use thalweg_catalog::JobKind;
use thalweg_controller::ClusterImage;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_types::visible;
use tokio::sync::watch;

/// How long a delivery that was created at another node may take to arrive in this node's catalog.
const CATALOG_DELAY_MAX: Duration = Duration::from_secs(1);

/// The name of the stream of a delivery.
pub(super) fn stream_of(image: &ClusterImage, delivery: &str) -> Option<String> {
    image.catalog.find_job(JobKind::Deliver, delivery).map(|(stream, _)| stream.name.to_string())
}

/// As [`stream_of`], after a short wait for a delivery that is missing.
pub(super) async fn wait_for_stream_of(
    mut image: watch::Receiver<Arc<ClusterImage>>,
    delivery: &str,
) -> Result<String, WireError> {
    let arrived = image.wait_for(|image| stream_of(image, delivery).is_some());
    let _ = tokio::time::timeout(CATALOG_DELAY_MAX, arrived).await;
    let stream = stream_of(&image.borrow(), delivery);
    stream.ok_or_else(|| {
        WireError::new(Reason::JobNotFound, format!("there is no delivery `{}`; create it first", visible(delivery)))
    })
}
