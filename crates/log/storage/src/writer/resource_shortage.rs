//! A time in which the process lacks file descriptors, memory or the like. The writer keeps its queue and
//! tries again until the resource is back.
//!
//! Holds: the start and the end of a shortage are logged once each. A shortage has no time limit, unless the
//! log is being closed.

use std::io;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// How long closing the log waits for the missing resource.
const CLOSING_WAIT_MAX: Duration = Duration::from_secs(5);

/// When the present shortage began, if there is one.
#[derive(Debug, Default)]
pub(crate) struct ResourceShortage(Mutex<Option<Instant>>);

impl ResourceShortage {
    /// A call failed because a resource was missing.
    pub(crate) fn on_failure(&self, error: &io::Error) {
        let mut since = self.0.lock();
        if since.is_none() {
            *since = Some(Instant::now());
            tracing::warn!(
                %error,
                "the log is paused until system resources become available; no data is lost. If the process has run \
                 out of file descriptors, raise the limit with `ulimit -n 65536`, or with LimitNOFILE=65536 in the \
                 systemd unit"
            );
        }
    }

    /// A call succeeded.
    pub(crate) fn on_success(&self) {
        let since = self.0.lock().take();
        if let Some(since) = since {
            tracing::info!(after = ?since.elapsed(), "the log has resumed");
        }
    }

    pub(crate) fn is_active(&self) -> bool {
        self.0.lock().is_some()
    }

    /// Whether closing the log should stop waiting.
    pub(crate) fn exceeds_closing_wait(&self) -> bool {
        self.0.lock().is_some_and(|since| since.elapsed() > CLOSING_WAIT_MAX)
    }
}
