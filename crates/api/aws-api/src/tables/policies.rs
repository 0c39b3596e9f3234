//! This node's copy of the policies of all tables. They are kept with the tables, and so are not in the catalog.
//!
//! Holds: a request is judged by policies that are at most [`AGE_MAX`] older than it. Requests cause at most one read in
//! that time, also refused ones, and without requests there is none.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use thalweg_access::TablePolicy;
use thalweg_aws_protocol::{ApiError, ErrorKind};
use thalweg_client::tables::{Operation, Tables};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

const AGE_MAX: Duration = Duration::from_secs(1);
/// How long a request waits for the policies.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// The policies by the names of their tables.
pub(super) type ByTable = Arc<BTreeMap<String, TablePolicy>>;

#[derive(Default)]
pub(crate) struct TablePolicies {
    known: Arc<Mutex<Known>>,
    is_outdated: AtomicBool,
}

#[derive(Default)]
struct Known {
    /// When the read began; `None` if the policies must be read again.
    read_at: Option<Instant>,
    /// Its answer, so that the same policies are not parsed again.
    answer: Bytes,
    by_table: ByTable,
}

impl TablePolicies {
    pub(super) async fn current(&self, tables: &Tables) -> Result<ByTable, ApiError> {
        let unknown = |why: String| {
            let text = format!("Nothing was changed; try again: the policies of the tables cannot be read: {why}");
            ApiError::new(ErrorKind::ServiceUnavailable, text)
        };
        let tables = tables.clone();
        let read =
            async move { tables.call(Operation::ListPolicies, "{}".into()).await.map_err(|error| error.to_string()) };
        let refreshed = timeout(WAIT_MAX, self.refreshed(read)).await;
        refreshed.unwrap_or_else(|_| Err("the shard that stores them is not responding".to_owned())).map_err(unknown)
    }

    /// Lets the next request see a change that this node has made.
    pub(super) fn forget(&self) {
        self.is_outdated.store(true, Ordering::SeqCst);
    }

    async fn refreshed(
        &self,
        read: impl Future<Output = Result<Bytes, String>> + Send + 'static,
    ) -> Result<ByTable, String> {
        let asked_at = Instant::now();
        let mut known = self.known.clone().lock_owned().await;
        if self.is_outdated.swap(false, Ordering::SeqCst) {
            known.read_at = None;
        }
        if known.read_at.is_some_and(|read_at| read_at + AGE_MAX >= asked_at) {
            return Ok(known.by_table.clone());
        }
        // After an outage, each request gets the lock just before its timeout, which must not cancel the read.
        let reading = tokio::spawn(async move {
            let began = Instant::now();
            known.replace(read.await?, began)
        });
        reading.await.map_err(|error| error.to_string())?
    }
}

impl Known {
    fn replace(&mut self, answer: Bytes, read_at: Instant) -> Result<ByTable, String> {
        if answer != self.answer {
            let texts: BTreeMap<String, String> = serde_json::from_slice(&answer).map_err(|error| error.to_string())?;
            self.by_table =
                Arc::new(texts.into_iter().map(|(table, text)| (table, TablePolicy::read(&text))).collect());
            self.answer = answer;
        }
        self.read_at = Some(read_at);
        Ok(self.by_table.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_read_serves_later_requests_even_if_its_own_request_has_timed_out() {
        let policies = TablePolicies::default();
        let slow = async {
            tokio::time::sleep(AGE_MAX / 2).await;
            Ok("{}".into())
        };
        assert!(timeout(AGE_MAX / 4, policies.refreshed(slow)).await.is_err());
        assert!(policies.refreshed(async { Err("a second read".to_owned()) }).await.is_ok());
    }
}
