//! The health of all that reads streams: groups, KCL applications, deliveries, triggers, queues and schedules.

use std::time::Duration;

pub use thalweg_catalog::{SCHEDULE_PAUSED, SCHEDULES_TABLE};
use thalweg_proto::errors::WireError;
use thalweg_proto::v1;
pub use thalweg_proto::v1::{ReaderCondition, ReaderHealth, ReaderKind, ReaderState};
use thalweg_types::StreamName;
use tokio::time::Instant;

pub use super::kcl::KclSeek;
use crate::client::Client;
use crate::transport::call::ask_line_at;
use crate::transport::retry::{CallError, Idempotency};
use crate::transport::stub;

/// A reader is late if a record has waited this much longer than the reader's settings make it wait.
pub const LATE_AFTER_MS: u64 = 10_000;
/// How often Kafka's clients commit by default. Records that they have read count as waiting until then.
pub const KAFKA_COMMIT_INTERVAL_MS: u64 = 5_000;
/// How rarely a Kafka group may commit without being late. Kafka Streams commits every 30 seconds, and Connect every 60.
pub const KAFKA_COMMIT_INTERVAL_MS_MAX: u64 = 60_000;

/// Selects readers; at first all. Made by [`Client::readers`].
#[derive(Clone, Debug)]
#[must_use]
pub struct Readers {
    client: Client,
    request: v1::ListReadersRequest,
}

/// How readers are.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct HealthReport {
    /// Those that the access key may list or describe.
    pub readers: Vec<ReaderHealth>,
    /// Why some may be missing.
    pub problems: Vec<String>,
}

impl Client {
    /// The readers of all streams.
    pub fn readers(&self) -> Readers {
        Readers { client: self.clone(), request: v1::ListReadersRequest { with_warnings: true, ..Default::default() } }
    }

    /// For nodes: measures readers in the shards that the node at this address leads, once.
    pub async fn measure_readers(
        &self,
        address: &str,
        request: v1::MeasureReadersRequest,
        timeout: Duration,
    ) -> Result<v1::MeasureReadersResponse, WireError> {
        let measure = |channel| async move { stub::readers(channel).measure_readers(request).await };
        ask_line_at(self, address, "answer", Instant::now() + timeout, measure).await
    }
}

impl Readers {
    /// Only those of this stream, if one is given.
    pub fn of_stream(mut self, stream: Option<&StreamName>) -> Readers {
        self.request.stream_name = stream.map(ToString::to_string).unwrap_or_default();
        self
    }

    /// Only those of this kind.
    pub fn of_kind(mut self, kind: ReaderKind) -> Readers {
        self.request.set_kind(kind);
        self
    }

    /// Only those of this name.
    pub fn named(mut self, name: &str) -> Readers {
        self.request.name = name.to_owned();
        self
    }

    /// Measures them now.
    pub async fn health(mut self) -> Result<HealthReport, CallError> {
        let mut report = HealthReport::default();
        loop {
            let list = |channel| {
                let request = self.request.clone();
                async move { stub::readers(channel).list_readers(request).await }
            };
            let page = self.client.call(Idempotency::IdempotentAndSlow, list).await?;
            report.readers.extend(page.readers);
            report.problems.extend(page.problems);
            report.problems.dedup();
            if page.next.is_empty() {
                return Ok(report);
            }
            self.request.after = page.next;
        }
    }
}
