//! Metrics of the API of Kinesis Video, and of the sources of video streams.

use std::fmt;
use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::registry::Unit;
use thalweg_aws_api::Gateway;
use thalweg_health::{Camera, CameraMonitor};

use super::encode::{Encoded, counter, counters, gauge, gauges};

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

/// The cameras that a node reports.
#[derive(Debug)]
pub(crate) struct CameraMetrics(pub(crate) Arc<CameraMonitor>);

impl Collector for CameraMetrics {
    fn encode(&self, mut to: DescriptorEncoder<'_>) -> Encoded {
        let cameras = self.0.cameras();
        let labels = |camera: &Camera| [("stream", camera.stream.to_string())];
        let ages = cameras.iter().map(|camera| (labels(camera), (camera.age_ms / 1_000) as i64));
        let help = "Time since the newest fragment of a video stream arrived; each stream is reported by one node";
        gauges(&mut to, "newest_fragment_age", help, Some(&Unit::Seconds), ages)?;
        let stopped = cameras.iter().map(|camera| (labels(camera), i64::from(camera.is_stopped)));
        gauges(&mut to, "stopped", "1 if the live source of a video stream has stopped unexpectedly", None, stopped)
    }
}
