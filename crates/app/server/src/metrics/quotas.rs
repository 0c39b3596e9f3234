//! Metrics about quotas: what each team uses, and what it may use.

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::registry::Unit;
use thalweg_catalog::{Quota, QuotaLimits};
use thalweg_quotas::Flow;

use super::encode::{Encoded, counters, gauges};
use crate::quotas::Quotas;

type Labels = [(&'static str, String); 2];

/// What a node knows of the usage of quotas.
pub(crate) struct QuotaMetrics(pub(crate) Quotas);

impl std::fmt::Debug for QuotaMetrics {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("QuotaMetrics")
    }
}

impl Collector for QuotaMetrics {
    fn encode(&self, mut to: DescriptorEncoder<'_>) -> Encoded {
        let Quotas { access, host, .. } = &self.0;
        let catalog = access.catalog();
        let totals = Vec::from_iter(catalog.quotas().flat_map(|quota| {
            Flow::ALL.map(|flow| (labels(quota, "direction", flow.as_str()), access.meters().totals(&quota.name, flow)))
        }));
        let help = "Uncompressed bytes that clients have written or read through this node, by quota and direction";
        counters(&mut to, "bytes", help, totals.iter().map(|(labels, totals)| (labels.clone(), totals.bytes)))?;
        let help = "Time during which the quota has delayed or refused calls on this node, by direction";
        let mut family = to.encode_descriptor("throttled", help, Some(&Unit::Seconds), MetricType::Counter)?;
        for (labels, totals) in &totals {
            ConstCounter::new(totals.throttled.as_secs_f64()).encode(family.encode_family(labels)?)?;
        }
        let help = "Stored bytes, streams and shards of the quota's prefix, by resource; every node reports them";
        let used = catalog.quotas().filter(|quota| quota.prefix().is_some()).flat_map(|quota| {
            let counts = catalog.quota_counts(quota);
            [
                resource(quota, "stored_bytes", host.size_gate().quotas.stored_bytes(&quota.name)),
                resource(quota, "streams", counts.streams.into()),
                resource(quota, "shards", counts.shards.into()),
            ]
        });
        gauges(&mut to, "used", help, None, used)?;
        let help = "Limits of the quota for the whole cluster, by resource; every node reports them";
        gauges(&mut to, "limit", help, None, catalog.quotas().flat_map(|quota| limits(quota)))
    }
}

fn limits(quota: &Quota) -> impl Iterator<Item = (Labels, i64)> {
    let QuotaLimits { write_bytes_per_second, read_bytes_per_second, stored_bytes, streams, shards } = quota.limits;
    let all = [
        ("write_bytes_per_second", write_bytes_per_second),
        ("read_bytes_per_second", read_bytes_per_second),
        ("stored_bytes", stored_bytes),
        ("streams", streams.map(u64::from)),
        ("shards", shards.map(u64::from)),
    ];
    all.into_iter().filter_map(move |(name, limit)| Some(resource(quota, name, limit?)))
}

fn resource(quota: &Quota, name: &str, value: u64) -> (Labels, i64) {
    (labels(quota, "resource", name), i64::try_from(value).unwrap_or(i64::MAX))
}

fn labels(quota: &Quota, name: &'static str, value: &str) -> Labels {
    [("quota", quota.name.clone()), (name, value.to_owned())]
}
