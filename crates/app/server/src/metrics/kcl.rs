//! What applications of the Kinesis Client Library report. Every node has the reports of all.

use std::collections::BTreeMap;
use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use thalweg_consumer_groups::{KclProgress, KclReports, KclSubject};

use super::ShardMetrics;
use super::encode::{Encoded, counter, counters, gauges};

/// Reads the reports at every scrape.
pub(crate) struct KclMetrics {
    pub(crate) reports: Arc<KclReports>,
    pub(crate) shown: ShardMetrics,
}

impl std::fmt::Debug for KclMetrics {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("KclMetrics")
    }
}

impl Collector for KclMetrics {
    fn encode(&self, mut to: DescriptorEncoder<'_>) -> Encoded {
        let (to, mut rows) = (&mut to, BTreeMap::<KclSubject, KclProgress>::new());
        for (subject, row) in self.reports.progress() {
            let shard = subject.shard.filter(|_| self.shown == ShardMetrics::All);
            rows.entry(KclSubject { shard, ..subject }).and_modify(|sum| *sum = sum.with(row)).or_insert(row);
        }
        let help = "Lag behind the newest record, as reported by a KCL application; the same on every node";
        let lag = |row: &KclProgress| Some(row.millis_behind?.try_into().unwrap_or(i64::MAX));
        gauges(to, "lag_milliseconds", help, None, rows.iter().filter_map(|(of, row)| Some((labels(of), lag(row)?))))?;
        let help = "Records processed, as reported by a KCL application; every node counts all of them";
        counters(to, "records", help, rows.iter().map(|(of, row)| (labels(of), row.records)))?;
        let help = "Failed operations, as reported by a KCL application; every node counts all of them";
        counters(to, "failures", help, rows.iter().map(|(of, row)| (labels(of), row.failures)))?;
        let help = "KCL metric reports that this node dropped because it had no capacity for them";
        counter(to, "dropped_reports", help, None, self.reports.dropped())
    }
}

fn labels(subject: &KclSubject) -> [(&'static str, String); 3] {
    let shard = subject.shard.map(|shard| shard.to_string()).unwrap_or_default();
    [("application", subject.application.clone()), ("stream", subject.stream.clone()), ("shard", shard)]
}
