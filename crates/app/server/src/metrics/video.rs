//! Metrics of the API of Kinesis Video.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use thalweg_aws_api::Gateway;

use super::encode::{Encoded, counter, counters, gauge};

/// Reads the front's counts at every scrape.
pub(crate) struct VideoMetrics(pub(crate) Gateway);

impl fmt::Debug for VideoMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("metrics of video")
    }
}

impl Collector for VideoMetrics {
    fn encode(&self, mut to: DescriptorEncoder<'_>) -> Encoded {
        let to = &mut to;
        let counts = self.0.video_counts();
        gauge(to, "uploads", "Open PutMedia requests", None, counts.uploads as i64)?;
        gauge(to, "readers", "Open read requests in the Kinesis Video API", None, counts.readers as i64)?;
        counter(to, "incoming_fragments", "Fragments that PutMedia has persisted", None, counts.fragments)?;
        counter(to, "incoming_bytes", "Bytes that PutMedia has persisted", None, counts.incoming_bytes)?;
        counter(
            to,
            "outgoing_bytes",
            "Bytes of video sent through the Kinesis Video API",
            None,
            counts.outgoing_bytes,
        )?;
        let errors = counts.upload_errors().map(|(id, count)| ([("id", id.to_string())], count));
        counters(
            to,
            "upload_errors",
            "Failed uploads, by ErrorId; 5001 includes uploads that were rejected for lack of memory",
            errors,
        )
    }
}
