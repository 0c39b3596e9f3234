//! The simple way to write: takes a vector of records and returns their positions.
//!
//! Calls for the same stream share one producer of the client, so that small concurrent calls share batches.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use thalweg_types::{Attributes, Record, StreamName};

use crate::client::Client;
use crate::producer::{ProduceError, Producer, RecordPosition};

/// The producers behind [`Client::append`], by stream.
#[derive(Default)]
pub(crate) struct Appenders(Mutex<HashMap<StreamName, Arc<Producer>>>);

impl Appenders {
    /// Makes the next append start a new producer.
    pub(crate) fn forget(&self, stream: &StreamName) {
        self.0.lock().remove(stream);
    }
}

/// Why some records of an append are not known to be written.
#[derive(Clone, Debug, thiserror::Error)]
#[error(
    "{failed} of {total} records were not acknowledged; first error: {first}",
    failed = self.failed(),
    total = self.outcomes.len(),
    first = self.first()
)]
pub struct AppendError {
    /// The outcome of each record, in the given order. At least one failed.
    pub outcomes: Vec<Result<RecordPosition, ProduceError>>,
}

impl AppendError {
    fn failed(&self) -> usize {
        self.outcomes.iter().filter(|outcome| outcome.is_err()).count()
    }

    /// The first failure.
    pub fn first(&self) -> &ProduceError {
        self.outcomes.iter().find_map(|outcome| outcome.as_ref().err()).expect("an append error has a failure")
    }

    /// Whether a failed record may have been written.
    pub fn perhaps_applied(&self) -> bool {
        self.outcomes.iter().any(|outcome| outcome.as_ref().is_err_and(ProduceError::perhaps_applied))
    }
}

impl Client {
    /// Appends records to the shards of their keys, and waits until all are durable or `request_timeout` has passed.
    /// Records of one partition key keep their order.
    pub async fn append(&self, stream: &StreamName, records: Vec<Record>) -> Result<Vec<RecordPosition>, AppendError> {
        self.append_each(stream, records, |record| (record, Attributes::NONE)).await
    }

    /// As [`Client::append`], with the headers and the producer's time of each record.
    pub async fn append_with(
        &self,
        stream: &StreamName,
        records: Vec<(Record, Attributes)>,
    ) -> Result<Vec<RecordPosition>, AppendError> {
        self.append_each(stream, records, std::convert::identity).await
    }

    async fn append_each<R>(
        &self,
        stream: &StreamName,
        records: Vec<R>,
        parts: fn(R) -> (Record, Attributes),
    ) -> Result<Vec<RecordPosition>, AppendError> {
        let producer = self.appender(stream);
        let mut deliveries = Vec::with_capacity(records.len());
        for record in records {
            let (record, attributes) = parts(record);
            deliveries.push(producer.send_with(record, attributes).await);
        }
        let mut outcomes = Vec::with_capacity(deliveries.len());
        for delivery in deliveries {
            outcomes.push(match delivery {
                Ok(delivery) => delivery.await,
                Err(error) => Err(error),
            });
        }
        if outcomes.iter().any(Result::is_err) {
            return Err(AppendError { outcomes });
        }
        Ok(outcomes.into_iter().flatten().collect())
    }

    fn appender(&self, stream: &StreamName) -> Arc<Producer> {
        let mut producers = self.appenders().0.lock();
        if let Some(producer) = producers.get(stream).filter(|producer| producer.is_running()) {
            return producer.clone();
        }
        let producer = self.producer(stream).delivery_deadline(self.request_timeout()).build();
        // Waiting for admission would extend the call beyond its timeout.
        let producer = Arc::new(Producer { is_paced: false, ..producer });
        producers.insert(stream.clone(), producer.clone());
        producer
    }
}
