//! The attributes of records that are sent, and the context of their trace. Pure.
//!
//! A cluster that does not know attributes yet refuses a whole batch for them. The producer then sends the batch again
//! without traces, and without the records that the application has given attributes. If the batch had large headers, only
//! the records with those are left out.
//!
//! Holds: the context of a trace never makes a record fail.

use std::sync::Arc;

use thalweg_proto::errors::{META_NOT_UPGRADED, Reason, WireError, not_upgraded};
use thalweg_types::{Attributes, BatchError, BatchFormat};

use super::ProduceError;

/// Gives the `traceparent` of the caller's trace.
#[derive(Clone)]
pub(super) struct TraceHook(pub(super) Arc<dyn Fn() -> Option<String> + Send + Sync>);

impl std::fmt::Debug for TraceHook {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("TraceHook")
    }
}

/// What few records have. It is boxed, so that the others do not pay for it.
pub(super) struct Extras {
    /// Those that the application has given.
    pub(super) attributes: Attributes,
    trace: Option<String>,
    /// By how much the record may grow. It is set when the stream's limit is known.
    pub(super) spare_bytes: usize,
}

impl Extras {
    pub(super) fn of(attributes: Attributes, trace: Option<String>) -> Option<Box<Extras>> {
        let has_any = trace.is_some() || !attributes.view().is_empty();
        has_any.then(|| Box::new(Extras { attributes, trace, spare_bytes: 0 }))
    }

    /// Bytes that they take in the producer's buffer.
    pub(super) fn buffered_bytes(&self) -> usize {
        self.attributes.counted_bytes() + self.trace.as_ref().map_or(0, String::len)
    }

    /// The attributes with the trace; `None` if there is none, or no room for it.
    pub(super) fn traced(&self) -> Option<Attributes> {
        self.attributes.traced(self.trace.as_ref()?, self.spare_bytes)
    }
}

/// Whether this refusal of a batch with attributes says that the cluster does not know them. A node of an earlier release
/// takes such a batch for none at all.
pub(super) fn is_too_new(error: &ProduceError) -> bool {
    let ProduceError::Refused(WireError { reason, message, metadata }) = error else { return false };
    metadata.contains_key(META_NOT_UPGRADED)
        || (*reason == Reason::InvalidArgument && message.contains(&BatchError::Malformed("").to_string()))
}

/// The error of a record that needs a format which the cluster does not know.
pub(super) fn refusal(format: BatchFormat) -> ProduceError {
    ProduceError::Refused(not_upgraded(Reason::InvalidArgument, format.feature()))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use thalweg_types::{HashRange, Header, ProducerId, Record, RecordBatch, ShardId, TRACEPARENT, is_extended};
    use tokio::sync::oneshot;
    use tokio::time::Instant;

    use super::super::failure_kind;
    use super::super::limits::{ATTRIBUTE_PATIENCE, ProducerLimits, TRACE_PAUSE};
    use super::super::shard_queue::ShardQueue;
    use super::super::ticket::{DeliveryResult, Pending, Ticket};
    use super::*;

    const LIMITS: ProducerLimits = ProducerLimits {
        batch_bytes: 10_000,
        batch_records: 10,
        in_flight: 1,
        adaptive: false,
        idempotent: true,
        compressed: false,
        attempt_timeout: Duration::from_secs(10),
        delivery_deadline: Duration::from_secs(120),
    };

    /// A queue for one shard, and its time.
    struct Sender(ShardQueue, Instant);

    impl Sender {
        fn new() -> Sender {
            let now = Instant::now();
            Sender(ShardQueue::new(ShardId(0), HashRange::FULL, ProducerId(1), 1, now), now)
        }

        fn push_traced(&mut self, attributes: Attributes, spare_bytes: usize) -> oneshot::Receiver<DeliveryResult> {
            let (reply, outcome) = oneshot::channel();
            let ticket = Ticket::new(reply, self.1 + LIMITS.delivery_deadline, None, Arc::default());
            let extras = Some(Box::new(Extras { attributes, trace: Some("00-1".to_owned()), spare_bytes }));
            let record = Record::new("k", "x");
            self.0.push(Pending { hash_key: record.hash_key(), record, extras, ticket });
            outcome
        }

        fn send_after(&mut self, pause: Duration) -> RecordBatch {
            self.1 += pause;
            let at = self.0.next_batch(self.1, &LIMITS).unwrap();
            self.0.send(at, 1, self.1, &LIMITS).batch
        }

        fn refuse(&mut self, error: WireError) {
            self.0
                .failed(1, &failure_kind::of(&error), ProduceError::Refused(error), self.1, &LIMITS, || ProducerId(2));
        }
    }

    fn names(batch: &RecordBatch) -> Vec<Vec<&str>> {
        batch.refs().map(|record| record.attributes.headers().map(|header| header.name).collect()).collect()
    }

    fn tenant() -> Attributes {
        Attributes::NONE.with_header(Header::new("tenant", "7")).unwrap()
    }

    fn of_earlier_clusters() -> [WireError; 2] {
        let of_earlier_node = WireError::new(Reason::InvalidArgument, "not a record batch: no batch header");
        [not_upgraded(Reason::Unavailable, "records with headers"), of_earlier_node]
    }

    #[test]
    fn an_earlier_cluster_gets_the_records_without_their_traces() {
        for refusal in of_earlier_clusters() {
            let mut sender = Sender::new();
            let mut outcome = sender.push_traced(Attributes::NONE, 100);
            assert_eq!(names(&sender.send_after(Duration::ZERO)), [[TRACEPARENT]]);
            sender.refuse(refusal);
            assert!(!is_extended(sender.send_after(TRACE_PAUSE).bytes()));
            assert!(outcome.try_recv().is_err(), "it waits for its answer");
        }
    }

    #[test]
    fn an_earlier_cluster_soon_fails_the_records_with_headers_and_no_others() {
        for refusal in of_earlier_clusters() {
            let mut sender = Sender::new();
            let mut outcome = sender.push_traced(tenant(), 100);
            let _other = sender.push_traced(Attributes::NONE, 100);
            for pause in [Duration::ZERO, ATTRIBUTE_PATIENCE] {
                assert_eq!(names(&sender.send_after(pause)), [vec!["tenant", TRACEPARENT], vec![TRACEPARENT]]);
                sender.refuse(refusal.clone());
            }
            let error = outcome.try_recv().unwrap().unwrap_err();
            assert!(!error.perhaps_applied() && error.to_string().contains("upgrade them"), "{error}");
            assert_eq!(names(&sender.send_after(TRACE_PAUSE)), [[""; 0]]);
        }
    }

    #[test]
    fn a_cluster_that_refuses_large_headers_gets_the_other_records_with_their_headers() {
        for refusal in of_earlier_clusters() {
            let mut sender = Sender::new();
            let large = Attributes::NONE.with_header(Header::new(&"n".repeat(257), "")).unwrap();
            let mut outcome = sender.push_traced(large, 0);
            let _other = sender.push_traced(tenant(), 0);
            for pause in [Duration::ZERO, ATTRIBUTE_PATIENCE] {
                assert_eq!(sender.send_after(pause).format(), BatchFormat::LargeHeaders);
                sender.refuse(refusal.clone());
            }
            let error = outcome.try_recv().unwrap().unwrap_err();
            assert!(!error.perhaps_applied() && error.to_string().contains("more than 128 headers"), "{error}");
            assert_eq!(names(&sender.send_after(TRACE_PAUSE)), [["tenant"]]);
        }
    }

    #[test]
    fn records_that_move_to_the_children_of_their_shard_keep_headers_and_traces() {
        let (mut parent, mut child) = (Sender::new(), Sender::new());
        let _outcomes = [100, 0].map(|spare_bytes| parent.push_traced(tenant(), spare_bytes));
        let sent = parent.send_after(Duration::ZERO);
        assert_eq!(names(&sent), [vec!["tenant", TRACEPARENT], vec!["tenant"]]);
        parent.refuse(WireError::new(Reason::ShardClosed, "closed"));
        parent.0.into_records().for_each(|pending| child.0.push(pending));
        assert_eq!(child.send_after(Duration::ZERO), sent);
    }
}
