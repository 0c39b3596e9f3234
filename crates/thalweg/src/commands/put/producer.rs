//! The producer of `thalweg put`. Under a quota it buffers less, or the end of a full buffer would miss its deadline.

use std::time::Duration;

use thalweg_client::{Client, Producer, StreamName};

/// How long to wait for the quotas. If the cluster does not answer, the write reports that.
const QUOTAS_TIMEOUT: Duration = Duration::from_secs(1);
/// The part of the deadline in which the whole rate drains the buffer. Other writers may share the rate.
const BUFFERED_PART: f64 = 1.0 / 16.0;
/// The producer's default buffer.
const BUFFER_BYTES_MAX: usize = 32 * 1024 * 1024;

pub(super) async fn build(client: &Client, stream: &StreamName, deadline: Duration) -> Producer {
    let quotas = tokio::time::timeout(QUOTAS_TIMEOUT.min(deadline / 10), client.quotas().list()).await;
    let quotas = quotas.ok().and_then(Result::ok).unwrap_or_default();
    let own = quotas.iter().filter(|usage| usage.applies_to_caller).map(|usage| &usage.quota);
    let matching = own.filter(|quota| quota.prefix().is_none() || quota.covers(stream));
    let rates = matching.filter_map(|quota| quota.limits.write_bytes_per_second);
    let buffers = rates.map(|rate| (rate as f64 * deadline.as_secs_f64() * BUFFERED_PART) as usize);
    client
        .producer(stream)
        .delivery_deadline(deadline)
        .max_buffered_bytes(buffers.fold(BUFFER_BYTES_MAX, usize::min))
        .build()
}
