//! Picks from the metrics of a request what the KCL says about its progress. Pure.
//!
//! The KCL uses the name of the application as the namespace, and gives each metric the dimension `Operation`.

use thalweg_proto::v1::KclReport;
use thalweg_types::{ShardId, StreamName};

use super::request::{Datum, MetricData};

/// The operation that hands records to the application.
const PROCESSING: &str = "ProcessTask";

/// A report for each datum about lag, records, failures or the owners of leases.
pub(super) fn of(data: &MetricData) -> Vec<KclReport> {
    data.metric_data.iter().filter_map(|datum| report(&data.namespace, datum)).collect()
}

fn report(application: &str, datum: &Datum) -> Option<KclReport> {
    let (operation, measured) = (datum.dimension("Operation")?, datum.statistics()?);
    let mut report = KclReport::default();
    // The casts saturate, so a negative value counts as none.
    match datum.metric_name.as_str() {
        "MillisBehindLatest" if operation == PROCESSING => report.millis_behind = Some(measured.maximum.0 as u64),
        "RecordsProcessed" if operation == PROCESSING => report.records = measured.sum.0 as u64,
        "CurrentLeases" if measured.maximum.0 > 0.0 => {
            report.worker = datum.dimension("WorkerIdentifier").filter(|worker| !worker.is_empty())?.to_owned();
        }
        // Each attempt is a sample, which is 1 if it succeeded.
        name if name == "Success" || name.ends_with(".Success") => {
            report.failures = (measured.sample_count.0 - measured.sum.0) as u64;
            // Most operations never fail, and would only fill the nodes with rows of zeros.
            if report.failures == 0 {
                return None;
            }
        }
        _ => return None,
    }
    let shard = datum.dimension("ShardId").and_then(|shard| shard.parse::<ShardId>().ok());
    // `account:stream:creation time`, from an application that reads several streams.
    let stream = datum.dimension("StreamId").and_then(|id| id.split(':').nth(1)?.parse::<StreamName>().ok());
    let stream = stream.map(|stream| stream.to_string()).unwrap_or_default();
    Some(KclReport { application: application.to_owned(), stream, shard: shard.map(|shard| shard.0), ..report })
}
