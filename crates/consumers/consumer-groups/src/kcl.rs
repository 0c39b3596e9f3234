//! Applications of the Kinesis Client Library, as operators see them beside the consumer groups.
//!
//! ```text
//!   PutMetricData ──► KclReports::take ──► the board of this node ──► /metrics, ListKclApplications
//!                            └── share ──► the boards of all other nodes
//!   lease tables ──► survey ──► matching: which stream? ──► checkpoints ──► health, loss previews, seek
//! ```
//! Holds: reports are in memory only, and are passed on once. A node that misses some has lower counts than the others,
//! and is up to date about lag with the next ones. Without reports, nothing is sent.

mod board;
mod checkpoints;
mod matching;
mod namespaces;
mod seek;
mod service;
mod survey;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_catalog::NodeState;
use thalweg_proto::v1::KclReport;
use thalweg_types::NodeId;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::Parts;
use board::Board;
pub use board::{KclProgress, KclSubject};
pub use checkpoints::{KclCheckpoints, kcl_group};
pub use service::{KclApi, KclReader, kcl_service};
pub use survey::{KclLeases, KclSurvey, MayRead};

/// How long reports are collected before they are passed on.
const SHARE_DELAY: Duration = Duration::from_millis(500);
/// How long another node may take to accept them.
const SHARE_TIMEOUT: Duration = Duration::from_secs(2);
/// Most reports in a call, so that it stays below the size of a message.
const SHARED_AT_ONCE_MAX: usize = 2_000;

/// What a node knows of the applications of the KCL.
#[derive(Default)]
pub struct KclReports {
    board: Mutex<Board>,
    /// What the other nodes have yet to be told.
    unshared: Mutex<Board>,
    has_unshared: Notify,
}

impl KclReports {
    /// Takes reports that an application has sent to this node.
    pub fn take(&self, reports: &[KclReport]) {
        if reports.is_empty() {
            return;
        }
        self.note(reports);
        self.unshared.lock().add(reports, Instant::now());
        self.has_unshared.notify_one();
    }

    fn note(&self, reports: &[KclReport]) {
        self.board.lock().add(reports, Instant::now());
    }

    /// What the applications have reported lately.
    pub fn progress(&self) -> Vec<(KclSubject, KclProgress)> {
        self.board.lock().progress(Instant::now())
    }

    /// The number of reports for which this node had no room.
    pub fn dropped(&self) -> u64 {
        self.board.lock().dropped()
    }

    /// Passes the reports of this node on to the others, for as long as it runs.
    pub async fn share(self: Arc<Self>, node: NodeId, parts: Parts) {
        loop {
            self.has_unshared.notified().await;
            tokio::time::sleep(SHARE_DELAY).await;
            let reports = std::mem::take(&mut *self.unshared.lock()).into_reports();
            let catalog = parts.node.catalog.borrow().clone();
            let is_up = |state| matches!(state, NodeState::Active | NodeState::Draining);
            let others = catalog.nodes().filter(|other| other.id != node && is_up(other.state));
            let calls = others.map(|other| tell(&parts, &other.public_address, &reports));
            futures::future::join_all(calls).await;
        }
    }
}

async fn tell(parts: &Parts, address: &str, reports: &[KclReport]) {
    for some in reports.chunks(SHARED_AT_ONCE_MAX) {
        if let Err(error) = parts.node.client.share_kcl_reports(address, some.to_vec(), SHARE_TIMEOUT).await {
            tracing::debug!(address, %error, "cannot send KCL application reports to a node");
            return;
        }
    }
}
