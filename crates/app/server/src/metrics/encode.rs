//! Writes single metrics of each kind.
//!
//! A unit becomes the end of the name, and a counter ends in `_total`.

use prometheus_client::encoding::{
    DescriptorEncoder, EncodeCounterValue, EncodeGaugeValue, EncodeLabelSet, EncodeMetric, NoLabelSet,
};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Unit;
use thalweg_shard::metrics::{LATENCY_BOUNDS_US, Latencies};

pub(super) type Encoded = Result<(), std::fmt::Error>;

pub(super) fn counter(
    to: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    unit: Option<&Unit>,
    value: impl EncodeCounterValue,
) -> Encoded {
    ConstCounter::new(value).encode(to.encode_descriptor(name, help, unit, MetricType::Counter)?)
}

pub(super) fn gauge(
    to: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    unit: Option<&Unit>,
    value: impl EncodeGaugeValue,
) -> Encoded {
    ConstGauge::new(value).encode(to.encode_descriptor(name, help, unit, MetricType::Gauge)?)
}

/// A counter with a value for each set of labels.
pub(super) fn counters<L: EncodeLabelSet>(
    to: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    values: impl IntoIterator<Item = (L, u64)>,
) -> Encoded {
    let mut family = to.encode_descriptor(name, help, None, MetricType::Counter)?;
    let mut values = values.into_iter();
    values.try_for_each(|(labels, value)| ConstCounter::new(value).encode(family.encode_family(&labels)?))
}

/// A gauge with a value for each set of labels.
pub(super) fn gauges<L: EncodeLabelSet>(
    to: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    unit: Option<&Unit>,
    values: impl IntoIterator<Item = (L, i64)>,
) -> Encoded {
    let mut family = to.encode_descriptor(name, help, unit, MetricType::Gauge)?;
    let mut values = values.into_iter();
    values.try_for_each(|(labels, value)| ConstGauge::new(value).encode(family.encode_family(&labels)?))
}

/// A histogram with these buckets: the upper bound in seconds, and the count that no lower bucket has.
pub(super) fn histogram(
    to: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    buckets: &[(f64, u64)],
    sum_seconds: f64,
) -> Encoded {
    let mut metric = to.encode_descriptor(name, help, Some(&Unit::Seconds), MetricType::Histogram)?;
    let count = buckets.iter().map(|(_, count)| count).sum();
    metric.encode_histogram::<NoLabelSet>(sum_seconds, count, buckets, None)
}

pub(super) fn latencies(to: &mut DescriptorEncoder<'_>, name: &str, help: &str, latencies: &Latencies) -> Encoded {
    let bounds = LATENCY_BOUNDS_US.iter().map(|bound| *bound as f64 / 1e6).chain([f64::INFINITY]);
    let buckets: Vec<(f64, u64)> = bounds.zip(latencies.buckets()).collect();
    histogram(to, name, help, &buckets, latencies.sum_us() as f64 / 1e6)
}
