//! Metrics about the sizes of streams.

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::registry::Unit;
use thalweg_catalog::Stream;
use tokio::sync::watch;

use super::encode::{Encoded, gauges};
use crate::sizes::Sizes;
use crate::sizes::limits::Limited;

/// What a node knows of the sizes of streams.
pub(crate) struct SizeMetrics {
    pub(crate) sizes: Sizes,
    pub(crate) limited: watch::Receiver<Vec<Limited>>,
}

impl std::fmt::Debug for SizeMetrics {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SizeMetrics")
    }
}

impl Collector for SizeMetrics {
    fn encode(&self, mut to: DescriptorEncoder<'_>) -> Encoded {
        let catalog = self.sizes.catalog();
        let help = "Size of the stream's records on disk, in the shards that this node leads";
        let values = catalog.streams().filter(|stream| !stream.name.is_internal()).filter_map(|stream| {
            let bytes = self.sizes.led(stream).iter().map(|replica| replica.size().bytes).reduce(|a, b| a + b)?;
            Some(([label(stream)], bytes as i64))
        });
        gauges(&mut to, "size", help, Some(&Unit::Bytes), values)?;
        let help = "Size of the stream's tiered objects, in the shards that this node leads";
        let values = catalog.streams().filter(|_| catalog.tiering().is_some()).filter_map(|stream| {
            let bytes: u64 = self.sizes.led(stream).iter().map(|replica| replica.extent().tiered_bytes()).sum();
            (bytes > 0 || stream.settings.keep_local_secs.is_some()).then(|| ([label(stream)], bytes as i64))
        });
        gauges(&mut to, "tiered", help, Some(&Unit::Bytes), values)?;
        let limited = self.limited.borrow().clone();
        let help = "Size limit of the stream, if it has one; every node reports it";
        let values = limited.iter().map(|Limited { stream, limit, .. }| {
            let when_full = ("when_full", limit.when_full.as_str().to_owned());
            ([label(stream), when_full], i64::try_from(limit.bytes).unwrap_or(i64::MAX))
        });
        gauges(&mut to, "size_limit", help, Some(&Unit::Bytes), values)?;
        let help = "1 while a stream with a size limit refuses writes; every node reports it";
        let values = limited.iter().map(|it| ([label(&it.stream)], i64::from(it.limit.refuses_at(it.bytes))));
        gauges(&mut to, "full", help, None, values)
    }
}

fn label(stream: &Stream) -> (&'static str, String) {
    ("stream", stream.name.to_string())
}
