//! Calls of one API by operation, and errors by operation and reason.

use std::fmt;
use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use thalweg_access::CallCounts;

use super::encode::{Encoded, counters};

/// Reads the counts at every scrape.
pub(crate) struct CallMetrics {
    words: Words,
    counts: Arc<CallCounts>,
}

impl CallMetrics {
    pub(crate) fn of_kinesis(counts: Arc<CallCounts>) -> CallMetrics {
        CallMetrics { words: KINESIS, counts }
    }

    pub(crate) fn of_grpc(counts: Arc<CallCounts>) -> CallMetrics {
        CallMetrics { words: GRPC, counts }
    }

    pub(crate) fn of_kafka(counts: Arc<CallCounts>) -> CallMetrics {
        CallMetrics { words: KAFKA, counts }
    }
}

impl fmt::Debug for CallMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("metrics of calls")
    }
}

/// The words of one API: the label for its operations, and names and help texts of its metrics.
struct Words {
    label: &'static str,
    requests: (&'static str, &'static str),
    errors: (&'static str, &'static str),
}

const KINESIS: Words = Words {
    label: "operation",
    requests: ("kinesis_requests", "Kinesis requests handled"),
    errors: ("kinesis_errors", "Kinesis requests that returned an error, and PutRecords requests with failed records"),
};

const KAFKA: Words = Words {
    label: "request",
    requests: ("kafka_requests", "Kafka requests handled"),
    errors: ("kafka_errors", "Errors returned to Kafka clients; each failed partition counts once"),
};

const GRPC: Words = Words {
    label: "method",
    requests: ("grpc_requests", "gRPC calls handled; a streaming call counts once, when its response begins"),
    errors: ("grpc_errors", "gRPC calls that were rejected or failed before their response began"),
};

impl Collector for CallMetrics {
    fn encode(&self, mut to: DescriptorEncoder<'_>) -> Encoded {
        let (to, CallMetrics { words, counts }) = (&mut to, self);
        let (name, help) = words.requests;
        counters(to, name, help, counts.calls().map(|(operation, count)| ([(words.label, operation)], count)))?;
        let errors = counts.errors().into_iter();
        let errors = errors.map(|error| ([(words.label, error.operation), ("reason", error.reason)], error.count));
        let (name, help) = words.errors;
        counters(to, name, help, errors)
    }
}
