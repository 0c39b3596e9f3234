//! Metrics about the health of readers. One node reports each reader, for all its shards.

use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::registry::Unit;
use thalweg_health::HealthMonitor;
use thalweg_proto::v1::{ReaderCondition, ReaderHealth};

use super::encode::{Encoded, gauges};

/// A metric in seconds: its name, its help, and its value in milliseconds.
type Time = (&'static str, &'static str, fn(&ReaderHealth) -> u64);

const TIMES: [Time; 3] = [
    ("lag", "Age of the reader's oldest unprocessed record", |reader| reader.millis_behind),
    ("last_success_timestamp", "When the reader last processed a record; 0 if never", |reader| reader.last_success_ms),
    ("last_error_timestamp", "When the reader last failed or rejected a record; 0 if never", |reader| {
        reader.last_error_ms
    }),
];

/// The readers that a node reports.
#[derive(Debug)]
pub(crate) struct ReaderMetrics(pub(crate) Arc<HealthMonitor>);

impl Collector for ReaderMetrics {
    fn encode(&self, mut to: DescriptorEncoder<'_>) -> Encoded {
        let readers = self.0.readers();
        let states = readers.iter().flat_map(|reader| {
            let all = [reader.state()].into_iter().chain(reader.conditions.iter().skip(1).map(ReaderCondition::state));
            all.map(|state| (labels(reader, Some(("state", state.name()))), 1))
        });
        gauges(
            &mut to,
            "state",
            "1 for each state that a reader is in; each reader is reported by one node",
            None,
            states,
        )?;
        let counts = readers.iter().flat_map(|reader| {
            reader.counts().map(|(outcome, records)| (labels(reader, Some(("outcome", outcome))), records as i64))
        });
        let help = "Records that the reader has processed, by outcome; excludes expired shards";
        gauges(&mut to, "records", help, None, counts)?;
        let unmapped = readers.iter().flat_map(|reader| {
            reader.unmapped_fields.iter().map(|field| {
                // The name comes from a record, and must not be able to end its label.
                let name = field.name.replace(['\\', '"'], "_");
                (labels(reader, Some(("field", &name))), field.records as i64)
            })
        });
        let help = "Records of a delivery in which the given field could not be mapped to a column";
        gauges(&mut to, "unmapped_field_records", help, None, unmapped)?;
        TIMES.into_iter().try_for_each(|(name, help, millis)| {
            let values = readers.iter().map(|reader| (labels(reader, None), (millis(reader) / 1_000) as i64));
            gauges(&mut to, name, help, Some(&Unit::Seconds), values)
        })
    }
}

fn labels(reader: &ReaderHealth, more: Option<(&'static str, &str)>) -> Vec<(&'static str, String)> {
    let own = [("kind", reader.kind().name()), ("stream", &reader.stream_name), ("reader", &reader.name)];
    own.into_iter().chain(more).map(|(label, value)| (label, value.to_owned())).collect()
}
